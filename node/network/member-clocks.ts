/**
 * Derives the wall-clock time from the clocks of all members, so that a single wrong clock has no effect. Each clock is
 * sampled periodically. Between samples, and while a link is down, its time is extrapolated with this node's monotonic
 * clock. A slow response only corrects that extrapolation, because its time may be stale.
 */
import type { ClockSkew } from '../../protocol/schema/node-state.js';
import { quorumTime } from '../raft/quorum.js';
import type { Configuration } from '../raft/types.js';

/** Interval between clock samples. If clock rates differ by 5 %, the extrapolation error reaches 250 ms. */
const SAMPLE_INTERVAL_MS = 5000;
const SAMPLE_RETRY_MS = 500;
const ROUND_TRIP_MS_MAX = 500;
/**
 * For this long after startup, the node waits for unknown clocks if the known ones disagree. If all nodes restart and
 * one clock is wrong, the last node to start may be the one that determines how long the outage was.
 */
const STARTUP_WAIT_MS = 3000;
/**
 * A clock that has moved by more than this is reported, even if it has only drifted. An idle leader reads the clocks
 * only then, and would otherwise take the drift of its whole idle time for a jump.
 */
const REPORTED_MOVE_MS = 100;
/** The local wall clock was set if it has moved against the monotonic clock by more than this fraction of the time. */
const DRIFT_FRACTION_MAX = 0.1;

/** Clocks this close count as equal. It is half of the permitted time error of 1 s; sampling can cause the rest. */
const CLOCK_TOLERANCE_MS = 500;

/** Clock errors are reported in whole minutes, because the report would otherwise change constantly. */
const MINUTE_MS = 60_000;

export interface MemberClocksHost {
  now(): number;
  /** Returns this machine's wall-clock time, in ms since 1970. */
  wall(): number;
  /** Requests a member's wall-clock time. The response echoes `sent`. */
  requestTime(member: string, sent: number): void;
  /** Called when the agreed wall-clock time may have jumped or drifted. */
  onClockJump(): void;
}

interface ClockAgreement {
  /** The earliest possible wall-clock time minus the monotonic time, in ms. Undefined if no majority agrees. */
  readonly offset: number | undefined;
  readonly uncertainty_ms: number;
}

export class MemberClocks {
  readonly #self: string;
  readonly #host: MemberClocksHost;
  /** Each member's wall-clock time minus this node's monotonic time, in ms. */
  readonly #offsetByMember = new Map<string, number>();
  /** Each member's offset when its clock last caused `onClockJump`. */
  readonly #reportedOffsetByMember = new Map<string, number>();
  /** When each clock was last sampled, and the local clock's offset at that time. */
  readonly #lastSampleByMember = new Map<string, { readonly at: number; readonly localOffset: number }>();
  /** When to sample each clock next: the local clock, and those of connected members that support `clock_ask`. */
  readonly #nextSampleAt = new Map<string, number>();
  #earliestSampleAt = Number.NEGATIVE_INFINITY;
  /** Caches the majority's clock offset per Raft configuration. Each new clock sample clears the cache. */
  #agreements = new WeakMap<Configuration, ClockAgreement>();
  readonly #startupWaitUntil: number;

  constructor(self: string, host: MemberClocksHost) {
    this.#self = self;
    this.#host = host;
    this.#startupWaitUntil = host.now() + STARTUP_WAIT_MS;
    this.#nextSampleAt.set(self, Number.NEGATIVE_INFINITY);
  }

  /** Call only for members that support `clock_ask`. */
  onLinkUp(member: string): void {
    this.#sample(member, this.#host.now());
  }

  onLinkDown(member: string): void {
    this.#scheduleSample(member, Number.POSITIVE_INFINITY);
  }

  onTimeResponse(member: string, sent: number, wall: number): void {
    const now = this.#host.now();
    if (now - sent <= ROUND_TRIP_MS_MAX) this.#recordSample(member, wall, now);
    else this.#correctDrift(member, wall, now - sent, now);
  }

  onIterationEnd(now: number): void {
    if (now < this.#earliestSampleAt) return;
    for (const [member, at] of this.#nextSampleAt) if (now >= at) this.#sample(member, now);
  }

  deadline(): number {
    return this.#earliestSampleAt;
  }

  /** Returns the wall-clock time of a majority of clocks in ms since 1970, 0 if unknown, or undefined if pending. */
  majorityWallTime(configuration: Configuration): number | undefined {
    const { offset, uncertainty_ms } = this.#agreement(configuration);
    const now = this.#host.now();
    if ((offset === undefined || uncertainty_ms > 0) && now < this.#startupWaitUntil) {
      const voters = [...configuration.voters, ...configuration.outgoing];
      if (!voters.every((id) => this.#offsetByMember.has(id))) return undefined;
    }
    return offset === undefined ? 0 : Math.max(0, Math.floor(now + offset));
  }

  /**
   * Returns how much later than `time` the true time can be, in ms. This is 0 if the correct clocks outvote a wrong
   * one. If only two of three clocks are known and they differ, either can be wrong, so it is their difference.
   */
  uncertainty_ms(configuration: Configuration): number {
    return this.#agreement(configuration).uncertainty_ms;
  }

  /** Returns the members whose clocks appear wrong to this node, or null if there are none. */
  findWrongClocks(members: readonly string[]): ClockSkew | null {
    const agreed = quorumTime({ voters: members, outgoing: [], learners: [] }, (id) => this.#offsetByMember.get(id));
    const reference = agreed ?? this.#offsetByMember.get(this.#self) ?? this.#host.wall() - this.#host.now();
    const deviations = members.flatMap((id): [string, number][] => {
      const minutes = Math.trunc(((this.#offsetByMember.get(id) ?? reference) - reference) / MINUTE_MS);
      return minutes === 0 ? [] : [[id, minutes * MINUTE_MS]];
    });
    return deviations.length === 0 ? null : { agreed: agreed !== undefined, ahead_ms: Object.fromEntries(deviations) };
  }

  #agreement(configuration: Configuration): ClockAgreement {
    let agreement = this.#agreements.get(configuration);
    if (agreement === undefined) {
      const earliest = quorumTime(configuration, (id) => this.#offsetByMember.get(id));
      // Applied to negated offsets, `quorumTime` yields the earliest time that a majority has not passed.
      const latest = negate(quorumTime(configuration, (id) => negate(this.#offsetByMember.get(id))));
      const spread = earliest === undefined || latest === undefined ? 0 : Math.ceil(latest - earliest);
      agreement = { offset: earliest, uncertainty_ms: spread > CLOCK_TOLERANCE_MS ? spread : 0 };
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

  /**
   * On a congested link every response is slow, and the extrapolation would drift without a limit. The local wall clock
   * shows that drift even if its time is wrong. The response proves only that the time is within its round trip.
   */
  #correctDrift(member: string, wall: number, roundTrip_ms: number, now: number): void {
    const offset = this.#offsetByMember.get(member);
    const last = this.#lastSampleByMember.get(member);
    if (offset === undefined || last === undefined) return;
    const drift_ms = this.#host.wall() - now - last.localOffset;
    const estimate = now + offset + (Math.abs(drift_ms) <= DRIFT_FRACTION_MAX * (now - last.at) ? drift_ms : 0);
    this.#recordSample(member, Math.min(Math.max(estimate, wall), wall + roundTrip_ms), now);
  }

  #scheduleSample(member: string, at: number): void {
    if (at === Number.POSITIVE_INFINITY) this.#nextSampleAt.delete(member);
    else this.#nextSampleAt.set(member, at);
    this.#earliestSampleAt = Math.min(...this.#nextSampleAt.values());
  }

  #recordSample(member: string, wall: number, now: number): void {
    const offset = wall - now;
    this.#scheduleSample(member, now + SAMPLE_INTERVAL_MS);
    this.#offsetByMember.set(member, offset);
    this.#lastSampleByMember.set(member, { at: now, localOffset: this.#host.wall() - now });
    this.#agreements = new WeakMap();
    const reported = this.#reportedOffsetByMember.get(member);
    if (reported !== undefined && Math.abs(offset - reported) <= REPORTED_MOVE_MS) return;
    this.#reportedOffsetByMember.set(member, offset);
    this.#host.onClockJump();
  }
}

function negate(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : -ms;
}
