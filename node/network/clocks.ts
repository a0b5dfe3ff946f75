/**
 * The date, according to the wall clocks of the members, so that a single wrong clock decides nothing. Each clock is read now and then; in between, and while
 * there is no link, its time goes on by the monotonic clock of this node. An answer that took long does not count, because it may tell a time that is long
 * past.
 */
import type { WrongClocks } from '../../protocol/node-state.js';
import { quorumTime } from '../raft/quorum.js';
import type { Configuration } from '../raft/types.js';

/**
 * Interval between two readings of a clock, ms. When rates differ by 5 %, the error has grown to a quarter of a second by then. ASK_AGAIN_MS: the interval
 * while a member has not answered in time.
 */
const SAMPLE_INTERVAL_MS = 5000;
const SAMPLE_RETRY_MS = 500;
/** An answer that took longer than this does not count, ms. */
const ROUND_TRIP_MS_MAX = 500;
/**
 * For this long after the start of this process it is worth waiting for unknown clocks when the others do not agree, ms. When all nodes are restarted and one
 * clock is wrong, the last node to come may be the one that tells how long the stop was.
 */
const STARTUP_WAIT_MS = 3000;
/** A clock that has moved by more than this against this node's clock was set, ms: rates differ by less between two readings. */
const JUMP_THRESHOLD_MS = 1000;

/**
 * Clocks that differ by at most this much count as equal, ms. The wrong one of them can make a date early by this much,
 * which leaves half of the permitted second for the error of the readings.
 */
const TOLERANCE_MS = 500;

/** Errors of clocks are reported in whole minutes, because the report would change all the time otherwise. */
const MINUTE_MS = 60_000;

/** What the clocks need from their node. */
export interface MemberClocksHost {
  /** Monotonic, ms. */
  now(): number;
  /** The wall clock of this machine, ms since 1970. */
  wall(): number;
  /** Asks a member for the time of its clock; the answer repeats `sent`. */
  requestTime(member: string, sent: number): void;
  /** Called when the date may differ from what was known. */
  onClockJump(): void;
}

/** What a majority of the voters' clocks shows. */
interface ClockAgreement {
  /** The earliest possible wall time minus the monotonic time, ms. Undefined if no majority agrees. */
  readonly offset: number | undefined;
  readonly spread: number;
}

export class MemberClocks {
  readonly #self: string;
  readonly #host: MemberClocksHost;
  /** By member: its wall clock minus the monotonic clock of this node, ms. */
  readonly #offsets = new Map<string, number>();
  /** When each clock is read next: that of this machine, and those of connected members that understand the question. */
  readonly #nextSampleAt = new Map<string, number>();
  /** The earliest of these. */
  #earliestSampleAt = Number.NEGATIVE_INFINITY;
  /** The time of a majority, minus the monotonic clock. Forgotten at each reading. */
  #agreements = new WeakMap<Configuration, ClockAgreement>();
  readonly #startupWaitUntil: number;

  constructor(self: string, host: MemberClocksHost) {
    this.#self = self;
    this.#host = host;
    this.#startupWaitUntil = host.now() + STARTUP_WAIT_MS;
    this.#nextSampleAt.set(self, Number.NEGATIVE_INFINITY);
  }

  /** There is a link to a member that understands the question. */
  onLinkUp(member: string): void {
    this.#sample(member, this.#host.now());
  }

  onLinkDown(member: string): void {
    this.#scheduleSample(member, Number.POSITIVE_INFINITY);
  }

  /** A member has answered. */
  onTimeResponse(member: string, sent: number, wall: number): void {
    const now = this.#host.now();
    if (now - sent <= ROUND_TRIP_MS_MAX) this.#recordSample(member, wall, now);
  }

  /** Called in every turn. */
  onIterationEnd(now: number): void {
    if (now < this.#earliestSampleAt) return;
    for (const [member, at] of this.#nextSampleAt) if (now >= at) this.#sample(member, now);
  }

  deadline(): number {
    return this.#earliestSampleAt;
  }

  /** The date by a majority of the voters, ms since 1970; 0 when it is not known, undefined when it may be known in a moment. */
  time(configuration: Configuration): number | undefined {
    const { offset, spread } = this.#agreement(configuration);
    const now = this.#host.now();
    if ((offset === undefined || spread > 0) && now < this.#startupWaitUntil) {
      const voters = [...configuration.voters, ...configuration.outgoing];
      if (!voters.every((id) => this.#offsets.has(id))) return undefined;
    }
    return offset === undefined ? 0 : Math.max(0, Math.floor(now + offset));
  }

  /**
   * How much later than `time` the true time can be, ms. It is 0 if the right clocks outvote a wrong one. If only two
   * clocks of three are known and they differ, either can be the wrong one, so the spread is their difference.
   */
  spread(configuration: Configuration): number {
    return this.#agreement(configuration).spread;
  }

  /** Members whose clocks are wrong, as far as this node can tell; null when there are none. */
  findWrongClocks(members: readonly string[]): WrongClocks | null {
    const agreed = quorumTime({ voters: members, outgoing: [], learners: [] }, (id) => this.#offsets.get(id));
    const reference = agreed ?? this.#offsets.get(this.#self) ?? 0;
    const deviations = members.flatMap((id): [string, number][] => {
      const minutes = Math.trunc(((this.#offsets.get(id) ?? reference) - reference) / MINUTE_MS);
      return minutes === 0 ? [] : [[id, minutes * MINUTE_MS]];
    });
    return deviations.length === 0 ? null : { agreed: agreed !== undefined, ahead_ms: Object.fromEntries(deviations) };
  }

  #agreement(configuration: Configuration): ClockAgreement {
    let agreement = this.#agreements.get(configuration);
    if (agreement === undefined) {
      const earliest = quorumTime(configuration, (id) => this.#offsets.get(id));
      // The same rule on negated clocks yields the earliest time that a majority has not passed.
      const latest = negate(quorumTime(configuration, (id) => negate(this.#offsets.get(id))));
      const spread = earliest === undefined || latest === undefined ? 0 : Math.ceil(latest - earliest);
      agreement = { offset: earliest, spread: spread > TOLERANCE_MS ? spread : 0 };
      this.#agreements.set(configuration, agreement);
    }
    return agreement;
  }

  #sample(member: string, now: number): void {
    if (member === this.#self) {
      this.#recordSample(member, this.#host.wall(), now);
      return;
    }
    this.#scheduleSample(member, now + SAMPLE_RETRY_MS);
    this.#host.requestTime(member, Math.floor(now));
  }

  #scheduleSample(member: string, at: number): void {
    if (at === Number.POSITIVE_INFINITY) this.#nextSampleAt.delete(member);
    else this.#nextSampleAt.set(member, at);
    this.#earliestSampleAt = Math.min(...this.#nextSampleAt.values());
  }

  #recordSample(member: string, wall: number, now: number): void {
    const previous = this.#offsets.get(member);
    const offset = wall - now;
    this.#scheduleSample(member, now + SAMPLE_INTERVAL_MS);
    this.#offsets.set(member, offset);
    this.#agreements = new WeakMap();
    if (previous === undefined || Math.abs(offset - previous) > JUMP_THRESHOLD_MS) this.#host.onClockJump();
  }
}

function negate(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : -ms;
}
