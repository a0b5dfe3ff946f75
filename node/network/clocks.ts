/**
 * The date, according to the wall clocks of the members, so that a single wrong clock decides nothing. Each clock is read now and then; in between, and while
 * there is no link, its time goes on by the monotonic clock of this node. An answer that took long does not count, because it may tell a time that is long
 * past.
 */
import type { WrongClocks } from '../../protocol/node-state.js';
import { agreedTime } from '../raft/quorum.js';
import type { Configuration } from '../raft/types.js';

/**
 * Interval between two readings of a clock, ms. When rates differ by 5 %, the error has grown to a quarter of a second by then. ASK_AGAIN_MS: the interval
 * while a member has not answered in time.
 */
const LOOK_MS = 5000;
const ASK_AGAIN_MS = 500;
/** An answer that took longer than this does not count, ms. */
const ANSWER_MS_MAX = 500;
/**
 * For this long after the start of this process it is worth waiting for unknown clocks when the others do not agree, ms. When all nodes are restarted and one
 * clock is wrong, the last node to come may be the one that tells how long the stop was.
 */
const PATIENCE_MS = 3000;
/** A clock that has moved by more than this against this node's clock was set, ms: rates differ by less between two readings. */
const SET_MS = 1000;

/**
 * Clocks that differ by at most this much count as equal, ms. The wrong one of them can make a date early by this much,
 * which leaves half of the permitted second for the error of the readings.
 */
const EQUAL_MS = 500;

/** Errors of clocks are reported in whole minutes, because the report would change all the time otherwise. */
const MINUTE_MS = 60_000;

/** What the clocks need from their node. */
export interface ClocksHost {
  /** Monotonic, ms. */
  now(): number;
  /** The wall clock of this machine, ms since 1970. */
  wall(): number;
  /** Asks a member for the time of its clock; the answer repeats `sent`. */
  ask(member: string, sent: number): void;
  /** Called when the date may differ from what was known. */
  moved(): void;
}

/** What a majority of the voters' clocks shows. */
interface Agreement {
  /** The earliest possible wall time minus the monotonic time, ms. Undefined if no majority agrees. */
  readonly ahead: number | undefined;
  readonly spread: number;
}

export class Clocks {
  readonly #self: string;
  readonly #host: ClocksHost;
  /** By member: its wall clock minus the monotonic clock of this node, ms. */
  readonly #ahead = new Map<string, number>();
  /** When each clock is read next: that of this machine, and those of connected members that understand the question. */
  readonly #lookAt = new Map<string, number>();
  /** The earliest of these. */
  #nextAt = Number.NEGATIVE_INFINITY;
  /** The time of a majority, minus the monotonic clock. Forgotten at each reading. */
  #agreed = new WeakMap<Configuration, Agreement>();
  readonly #patientUntil: number;

  constructor(self: string, host: ClocksHost) {
    this.#self = self;
    this.#host = host;
    this.#patientUntil = host.now() + PATIENCE_MS;
    this.#lookAt.set(self, Number.NEGATIVE_INFINITY);
  }

  /** There is a link to a member that understands the question. */
  up(member: string): void {
    this.#look(member, this.#host.now());
  }

  down(member: string): void {
    this.#plan(member, Number.POSITIVE_INFINITY);
  }

  /** A member has answered. */
  heard(member: string, sent: number, wall: number): void {
    const now = this.#host.now();
    if (now - sent <= ANSWER_MS_MAX) this.#see(member, wall, now);
  }

  /** Called in every turn. */
  turn(now: number): void {
    if (now < this.#nextAt) return;
    for (const [member, at] of this.#lookAt) if (now >= at) this.#look(member, now);
  }

  deadline(): number {
    return this.#nextAt;
  }

  /** The date by a majority of the voters, ms since 1970; 0 when it is not known, undefined when it may be known in a moment. */
  time(configuration: Configuration): number | undefined {
    const { ahead, spread } = this.#agreement(configuration);
    const now = this.#host.now();
    if ((ahead === undefined || spread > 0) && now < this.#patientUntil) {
      const voters = [...configuration.voters, ...configuration.outgoing];
      if (!voters.every((id) => this.#ahead.has(id))) return undefined;
    }
    return ahead === undefined ? 0 : Math.max(0, Math.floor(now + ahead));
  }

  /**
   * How much later than `time` the true time can be, ms. It is 0 if the right clocks outvote a wrong one. If only two
   * clocks of three are known and they differ, either can be the wrong one, so the spread is their difference.
   */
  spread(configuration: Configuration): number {
    return this.#agreement(configuration).spread;
  }

  /** Members whose clocks are wrong, as far as this node can tell; null when there are none. */
  wrong(members: readonly string[]): WrongClocks | null {
    const agreed = agreedTime({ voters: members, outgoing: [], learners: [] }, (id) => this.#ahead.get(id));
    const right = agreed ?? this.#ahead.get(this.#self) ?? 0;
    const apart = members.flatMap((id): [string, number][] => {
      const minutes = Math.trunc(((this.#ahead.get(id) ?? right) - right) / MINUTE_MS);
      return minutes === 0 ? [] : [[id, minutes * MINUTE_MS]];
    });
    return apart.length === 0 ? null : { agreed: agreed !== undefined, ahead_ms: Object.fromEntries(apart) };
  }

  #agreement(configuration: Configuration): Agreement {
    let agreement = this.#agreed.get(configuration);
    if (agreement === undefined) {
      const earliest = agreedTime(configuration, (id) => this.#ahead.get(id));
      // The same rule on negated clocks yields the earliest time that a majority has not passed.
      const latest = negate(agreedTime(configuration, (id) => negate(this.#ahead.get(id))));
      const spread = earliest === undefined || latest === undefined ? 0 : Math.ceil(latest - earliest);
      agreement = { ahead: earliest, spread: spread > EQUAL_MS ? spread : 0 };
      this.#agreed.set(configuration, agreement);
    }
    return agreement;
  }

  #look(member: string, now: number): void {
    if (member === this.#self) {
      this.#see(member, this.#host.wall(), now);
      return;
    }
    this.#plan(member, now + ASK_AGAIN_MS);
    this.#host.ask(member, Math.floor(now));
  }

  #plan(member: string, at: number): void {
    if (at === Number.POSITIVE_INFINITY) this.#lookAt.delete(member);
    else this.#lookAt.set(member, at);
    this.#nextAt = Math.min(...this.#lookAt.values());
  }

  #see(member: string, wall: number, now: number): void {
    const before = this.#ahead.get(member);
    const ahead = wall - now;
    this.#plan(member, now + LOOK_MS);
    this.#ahead.set(member, ahead);
    this.#agreed = new WeakMap();
    if (before === undefined || Math.abs(ahead - before) > SET_MS) this.#host.moved();
  }
}

function negate(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : -ms;
}
