/** Routes a lane's commands to the leader. Backs off after rejections, and probes each node if no leader is known. */

import { Backoff } from '../../../platform/backoff.js';
import { CallbackTimer, type TimerHeap } from '../../../platform/timer-heap.js';
import type { Link } from '../../links/link.js';
import type { LinkPool } from '../../links/links.js';
import type { Call } from '../calls/call.js';
import type { Session } from '../session.js';

/** Backoff before rejected commands are resent. Learning of a new leader ends the backoff immediately. */
const BACKOFF_MS_MIN = 25;
const BACKOFF_MS_MAX = 1000;

export class LeaderRoute {
  readonly #group: string;
  readonly #links: LinkPool;
  readonly #timers: TimerHeap;
  readonly #follow: boolean;
  readonly #backoff: Backoff;
  readonly #backoffTimer: CallbackTimer;
  #leader: Link | undefined;
  #epoch = 0;
  #consecutiveRejections = 0;
  /** True if the next node can be probed for the leader, because a backoff has ended. */
  #canProbeForLeader = false;
  #probesLeft = 0;
  #lastProbed: Link | undefined;

  constructor(group: string, { queries, followsRedirects }: Session, onBackoffEnd: () => void) {
    this.#group = group;
    this.#links = queries.links;
    this.#timers = queries.timers;
    this.#follow = followsRedirects;
    this.#backoff = new Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX, queries.random);
    this.#backoffTimer = new CallbackTimer(() => {
      this.#canProbeForLeader = true;
      this.#probesLeft = this.#links.all.length;
      onBackoffEnd();
    });
  }

  get leader(): Link | undefined {
    return this.#leader;
  }

  /** A redirect of another request changes the known leader without refreshing this route. */
  isStillLeader(link: Link): boolean {
    return this.#links.leaderLink(this.#group) === link && this.#links.leaderEpoch(this.#group) === this.#epoch;
  }

  get isBackingOff(): boolean {
    return this.#backoffTimer.slot >= 0;
  }

  /** Returns true if the leader has changed. The backoff then ends, and the caller must resend its commands. */
  refreshLeader(): boolean {
    const leader = this.#links.leaderLink(this.#group);
    const epoch = this.#links.leaderEpoch(this.#group);
    const hasChanged = leader !== undefined && (leader !== this.#leader || epoch !== this.#epoch);
    this.#leader = leader;
    if (!hasChanged) return false;
    this.#epoch = epoch;
    this.#timers.clear(this.#backoffTimer);
    return true;
  }

  chooseLink(call: Call): Link | undefined {
    if (!call.isSentInternally) {
      const chosen =
        call.node !== ''
          ? this.#links.connectedLink(call.node)
          : this.#follow
            ? undefined
            : this.#links.firstAvailable();
      if (call.node === '') this.#links.demandAny();
      else if (chosen === undefined) this.#links.demand(call.node);
      if (chosen !== undefined || !this.#follow) return chosen;
    }
    if (this.#leader !== undefined || !this.#canProbeForLeader) return this.#leader;
    this.#canProbeForLeader = false;
    this.#probesLeft--;
    this.#lastProbed = this.#links.nextAfter(this.#lastProbed);
    return this.#lastProbed;
  }

  /** Records that a command got a response on `link`, which shows that the link leads to the leader. */
  recordSuccess(link: Link, term: number): void {
    if (link !== this.#leader) this.#links.recordLeader(this.#group, term, link);
  }

  resetBackoff(): void {
    this.#consecutiveRejections = 0;
    this.#backoff.reset();
  }

  /** Retries immediately after the first rejection, and with backoff after further consecutive rejections. */
  scheduleRetry(): void {
    if (this.isBackingOff) return;
    if (this.#consecutiveRejections++ > 0) this.backOff();
    else this.#timers.set(this.#backoffTimer, 0);
  }

  /** Tries the next node, after one that has no replica and knows no leader. Backs off once all nodes were tried. */
  probeNextNode(): void {
    this.refreshLeader();
    if (this.#probesLeft > 0) this.#canProbeForLeader = true;
    else this.backOff();
  }

  backOff(): void {
    if (!this.isBackingOff) this.#timers.set(this.#backoffTimer, this.#backoff.nextDelayMs());
  }

  /** Cancels the backoff without calling `onBackoffEnd`. */
  cancelBackoff(): void {
    this.#timers.clear(this.#backoffTimer);
  }
}
