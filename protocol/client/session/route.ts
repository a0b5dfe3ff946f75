/** Where a lane sends its commands: to the leader of its group. After a refusal there is a pause. While no leader is known, one node after the other is asked. */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { Backoff } from '../links/backoff.js';
import type { Link } from '../links/link.js';
import type { LinkPool } from '../links/links.js';
import type { Call } from './call.js';
import type { Session } from './session.js';

/** Pauses before refused commands are sent again, ms. News of a leader ends a pause at once. */
const BACKOFF_MS_MIN = 25;
const BACKOFF_MS_MAX = 1000;

/** The route of one lane. */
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
  /** A pause has ended, and no leader is known yet: the next node may be asked. */
  #canProbe = false;
  /** How many nodes may still be asked before the next pause. */
  #probesLeft = 0;
  #lastProbed: Link | undefined;

  /** `ready` is called at the end of each pause. */
  constructor(group: string, { queries, follow }: Session, onBackoffEnd: () => void) {
    this.#group = group;
    this.#links = queries.links;
    this.#timers = queries.timers;
    this.#follow = follow;
    this.#backoff = new Backoff(queries.random, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
    this.#backoffTimer = new CallbackTimer(() => {
      this.#canProbe = true;
      this.#probesLeft = this.#links.all.length;
      onBackoffEnd();
    });
  }

  /** The link on which commands are pipelined. */
  get leader(): Link | undefined {
    return this.#leader;
  }

  /** True during a pause. */
  get isBackingOff(): boolean {
    return this.#backoffTimer.slot >= 0;
  }

  /** Looks for a new leader. Returns true if there is one: then a pause ends, and commands have to be sent again. */
  refreshLeader(): boolean {
    const leader = this.#links.leaderLink(this.#group);
    const epoch = this.#links.epoch(this.#group);
    const hasChanged = leader !== undefined && (leader !== this.#leader || epoch !== this.#epoch);
    this.#leader = leader;
    if (!hasChanged) return false;
    this.#epoch = epoch;
    this.#timers.clear(this.#backoffTimer);
    return true;
  }

  /** The link on which `call` can be sent now, or undefined. */
  chooseLink(call: Call): Link | undefined {
    if (!call.isLibraryOwned) {
      const chosen =
        call.node !== '' ? this.#links.get(call.node) : this.#follow ? undefined : this.#links.firstAvailable();
      if (chosen !== undefined || !this.#follow) return chosen;
    }
    if (this.#leader !== undefined || !this.#canProbe) return this.#leader;
    this.#canProbe = false;
    this.#probesLeft--;
    this.#lastProbed = this.#links.nextAfter(this.#lastProbed);
    return this.#lastProbed;
  }

  /** A command was answered on `link`: so that is the way to the leader. */
  recordSuccess(link: Link, term: number): void {
    this.#consecutiveRejections = 0;
    this.#backoff.reset();
    if (link !== this.#leader) this.#links.recordLeader(this.#group, term, link);
  }

  /** A command was refused. After the first refusal the next attempt comes at once, after further ones there is a pause. */
  scheduleRetry(): void {
    if (this.isBackingOff) return;
    if (this.#consecutiveRejections++ > 0) this.backOff();
    else this.#timers.set(this.#backoffTimer, 0);
  }

  /** The node that was asked has no part in the group, and knows no leader. The next node is asked at once, until all have been. */
  probeNextNode(): void {
    this.refreshLeader();
    if (this.#probesLeft > 0) this.#canProbe = true;
    else this.backOff();
  }

  /** Begins a pause, unless there is one. */
  backOff(): void {
    if (!this.isBackingOff) this.#timers.set(this.#backoffTimer, this.#backoff.next());
  }

  /** Ends a pause, and does not call `ready`. */
  cancelBackoff(): void {
    this.#timers.clear(this.#backoffTimer);
  }
}
