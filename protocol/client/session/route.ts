/** Where a lane sends its commands: to the leader of its group. After a refusal there is a pause. While no leader is known, one node after the other is asked. */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { Backoff } from '../links/backoff.js';
import type { Link } from '../links/link.js';
import type { LinkPool } from '../links/links.js';
import type { Call } from './call.js';
import type { Session } from './session.js';

/** Pauses before refused commands are sent again, ms. News of a leader ends a pause at once. */
const PAUSE_FIRST_MS = 25;
const PAUSE_LAST_MS = 1000;

/** The route of one lane. */
export class Route {
  readonly #group: string;
  readonly #links: LinkPool;
  readonly #alarms: TimerHeap;
  readonly #follow: boolean;
  readonly #backoff: Backoff;
  readonly #reminder: CallbackTimer;
  #leader: Link | undefined;
  #epoch = 0;
  #refusals = 0;
  /** A pause has ended, and no leader is known yet: the next node may be asked. */
  #askRound = false;
  /** How many nodes may still be asked before the next pause. */
  #left = 0;
  #asked: Link | undefined;

  /** `ready` is called at the end of each pause. */
  constructor(group: string, { questions, follow }: Session, ready: () => void) {
    this.#group = group;
    this.#links = questions.links;
    this.#alarms = questions.alarms;
    this.#follow = follow;
    this.#backoff = new Backoff(questions.random, PAUSE_FIRST_MS, PAUSE_LAST_MS);
    this.#reminder = new CallbackTimer(() => {
      this.#askRound = true;
      this.#left = this.#links.all.length;
      ready();
    });
  }

  /** The link on which commands are pipelined. */
  get leader(): Link | undefined {
    return this.#leader;
  }

  /** True during a pause. */
  get paused(): boolean {
    return this.#reminder.slot >= 0;
  }

  /** Looks for a new leader. Returns true if there is one: then a pause ends, and commands have to be sent again. */
  refresh(): boolean {
    const leader = this.#links.leaderLink(this.#group);
    const epoch = this.#links.epoch(this.#group);
    const moved = leader !== undefined && (leader !== this.#leader || epoch !== this.#epoch);
    this.#leader = leader;
    if (!moved) return false;
    this.#epoch = epoch;
    this.#alarms.clear(this.#reminder);
    return true;
  }

  /** The link on which `call` can be sent now, or undefined. */
  choose(call: Call): Link | undefined {
    if (!call.own) {
      const named =
        call.node !== '' ? this.#links.get(call.node) : this.#follow ? undefined : this.#links.firstAvailable();
      if (named !== undefined || !this.#follow) return named;
    }
    if (this.#leader !== undefined || !this.#askRound) return this.#leader;
    this.#askRound = false;
    this.#left--;
    this.#asked = this.#links.nextAfter(this.#asked);
    return this.#asked;
  }

  /** A command was answered on `link`: so that is the way to the leader. */
  passed(link: Link, term: number): void {
    this.#refusals = 0;
    this.#backoff.reset();
    if (link !== this.#leader) this.#links.recordLeader(this.#group, term, link);
  }

  /** A command was refused. After the first refusal the next attempt comes at once, after further ones there is a pause. */
  again(): void {
    if (this.paused) return;
    if (this.#refusals++ > 0) this.pause();
    else this.#alarms.set(this.#reminder, 0);
  }

  /** The node that was asked has no part in the group, and knows no leader. The next node is asked at once, until all have been. */
  onwards(): void {
    this.refresh();
    if (this.#left > 0) this.#askRound = true;
    else this.pause();
  }

  /** Begins a pause, unless there is one. */
  pause(): void {
    if (!this.paused) this.#alarms.set(this.#reminder, this.#backoff.next());
  }

  /** Ends a pause, and does not call `ready`. */
  stop(): void {
    this.#alarms.clear(this.#reminder);
  }
}
