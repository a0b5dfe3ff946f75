/**
 * Decides which members are slow, from the latency reports of all members. A member's score is the round-trip time that
 * it needs to reach a majority. The member is slow if its score is far above that of the fastest majority, so nothing
 * changes if all members are busy or distant. The judge has no clock: it counts the rounds in which it is called.
 */
import type { RoundTrip, Slowness } from '../../../protocol/schema/node-state.js';
import { majorityOf } from '../../../protocol/schema/primitives/replication.js';
import { EMPTY_REPORT, type LatencyReport } from '../../network/latency-report.js';

export const ROUND_MS = 1000;
/** A verdict needs this many slow rounds among the recent ones. A single pause shows in fewer, however long it is. */
const SLOW_ROUNDS_MIN = 10;
const RECENT_ROUNDS = 14;
/** A slow score is at least this many times that of the fastest majority, and at least `SLOW_FLOOR`. */
const SLOW_RATIO = 4;
const SLOW_FLOOR: RoundTrip = { median_ms: 25, tail_ms: 50 };
/** A fast score is below this fraction of a slow one, so that a score near the threshold does not flap. */
const FAST_FRACTION = 0.75;
/** A verdict ends after this many fast rounds. The number doubles with each relapse. */
const QUIET_ROUNDS_MIN = 10;
const QUIET_ROUNDS_MAX = 320;
/** A slow round cancels this many fast ones. If it cancelled all, rare outliers could prolong a verdict forever. */
const SLOW_ROUND_PENALTY = 10;

/** A member's own work can explain its delays if its load is above `min`, and `ratio` times that of a fast member. */
const OWN_CPU_PERCENT = { min: 25, ratio: 1.25 };
const OWN_BYTES_PER_S = { min: 512 << 10, ratio: 1.5 };
/** At this CPU use, the event loop is saturated, whatever the other members do. */
const SATURATED_CPU_PERCENT = 75;
/** Traffic explains no delay unless it is this many times the traffic that the member has carried without delays. */
const UNPROVEN_TRAFFIC_RATIO = 1.25;

/**
 * Distance delays all replies equally, and a member's own work rarely does. So a busy member with a steady delay gets a
 * trial verdict, which shows whether the delay remains without the work.
 */
const STEADY_DELAY = { median_ms_min: 50, tailRatio_max: 1.25 };
/** A saturated link can also have a steady delay, so a trial waits this long if traffic can explain the delay. */
const TRAFFIC_TRIAL_ROUNDS = 30;
/** A round without a steady delay cancels this many rounds with one. */
const UNSTEADY_ROUND_PENALTY = 2;
/** After a failed trial, no member gets another until this many rounds have had no busy member with a steady delay. */
const TRIAL_BAN_ROUNDS = 600;

export interface JudgedMember {
  readonly id: string;
  /** Undefined if the member is down, or has not reported yet. */
  readonly report: LatencyReport | undefined;
  /** True while the member catches up, which delays its replies. */
  readonly isBehind: boolean;
  /** The member's current verdict. */
  readonly slow: Slowness | null;
  readonly relapses: number;
}

export interface VerdictChange {
  readonly id: string;
  readonly slow: Slowness | null;
}

/**
 * A member's result in one round. `busy`: the member has a steady delay, which its own work may explain. `unclear`:
 * there is no evidence either way.
 */
type Finding =
  | { readonly kind: 'slow'; readonly slowness: Slowness }
  | { readonly kind: 'busy'; readonly slowness: Slowness; readonly roundsBeforeTrial: number }
  | { readonly kind: 'fast' | 'unclear' };

interface MemberHistory {
  /** The recent rounds, oldest first. */
  readonly rounds: { readonly finding: Finding; readonly bytes_per_s: number }[];
  /** The fast rounds since the current verdict began, less the penalties. */
  quietRounds: number;
  /** The highest traffic that the member has sustained while it was fast, since its last verdict. */
  provenBytes_per_s: number;
  /** The slow and busy rounds since the member's last verdict, less the penalties. */
  delayedRounds: number;
  /** Positive from the start of the member's trial verdict, until the trial succeeds or the ban expires. */
  trialBanRounds: number;
  /** The consecutive rounds in which the member has had a slow link that neither end's score explains. */
  slowLinkRounds: number;
}

export class SlowJudge {
  #historyByMember = new Map<string, MemberHistory>();

  /**
   * True if more samples of the member's links are worth their traffic. One slow link is enough for a while, because a
   * link without heartbeats has so few samples that it can hide a loss of packets for many rounds.
   */
  needsSamples(id: string): boolean {
    const { slowLinkRounds } = this.#historyOf(id);
    return this.#isSuspect(id) || (slowLinkRounds > 0 && slowLinkRounds <= RECENT_ROUNDS);
  }

  /** True if all recent rounds have found the member slow, so that few samples are enough to notice its recovery. */
  isClearlySlow(id: string): boolean {
    return this.#slowRoundsOf(id).length === RECENT_ROUNDS;
  }

  /** Judges one round. Returns the next change of a verdict, and repeats it until `members` shows the change. */
  judge(members: readonly JudgedMember[]): VerdictChange | undefined {
    const scores = scoreMembers(members);
    this.#historyByMember = new Map(members.map((member) => [member.id, this.#advance(member, members, scores)]));
    const histories = [...this.#historyByMember.values()];
    if (histories.every(({ rounds }) => rounds.at(-1)?.finding.kind !== 'busy'))
      for (const history of histories) history.trialBanRounds = Math.max(0, history.trialBanRounds - 1);
    const slow = members.filter((member) => member.slow !== null);
    const vacancies = members.length - majorityOf(members.length) - slow.length;
    const recovered = slow.find(
      ({ id, relapses }) =>
        this.#historyOf(id).quietRounds >= Math.min(QUIET_ROUNDS_MIN * 2 ** relapses, QUIET_ROUNDS_MAX),
    );
    const released = recovered ?? (vacancies < 0 ? slow[0] : undefined);
    if (released !== undefined) return { id: released.id, slow: null };
    const candidate = members.find(({ id, slow }) => slow === null && this.#isPersistentlySlow(id));
    if (candidate === undefined) return vacancies > 0 ? this.#findTrial() : undefined;
    if (vacancies > 0) return { id: candidate.id, slow: typicalOf(this.#slowRoundsOf(candidate.id)) };
    // Only a minority can be slow, so a member that is dead or only serving its quiet period must make room.
    const replaced = slow.find(({ id }) => !this.#isSuspect(id));
    return replaced && { id: replaced.id, slow: null };
  }

  #findTrial(): VerdictChange | undefined {
    if ([...this.#historyByMember.values()].some(({ trialBanRounds }) => trialBanRounds > 0)) return undefined;
    for (const [id, { rounds, delayedRounds }] of this.#historyByMember) {
      const finding = rounds.at(-1)?.finding;
      if (finding?.kind === 'busy' && delayedRounds >= finding.roundsBeforeTrial)
        return { id, slow: typicalOf([finding.slowness]) };
    }
    return undefined;
  }

  #advance(member: JudgedMember, members: readonly JudgedMember[], scores: Scores): MemberHistory {
    const history = this.#historyOf(member.id);
    const { rounds } = history;
    const finding = examine(member, members, scores, history.provenBytes_per_s);
    rounds.push({ finding, bytes_per_s: member.report?.bytes_per_s ?? 0 });
    if (rounds.length > RECENT_ROUNDS) rounds.shift();
    history.slowLinkRounds = hasUnexplainedSlowLink(member, members, scores) ? history.slowLinkRounds + 1 : 0;
    if (member.slow === null) {
      const sustained = Math.min(...rounds.map((round) => (round.finding.kind === 'fast' ? round.bytes_per_s : 0)));
      if (rounds.length === RECENT_ROUNDS) history.provenBytes_per_s = Math.max(history.provenBytes_per_s, sustained);
      history.quietRounds = 0;
      const step = finding.kind === 'slow' || finding.kind === 'busy' ? 1 : -UNSTEADY_ROUND_PENALTY;
      history.delayedRounds = Math.min(Math.max(0, history.delayedRounds + step), TRAFFIC_TRIAL_ROUNDS);
      return history;
    }
    history.delayedRounds = 0;
    if (this.#isPersistentlySlow(member.id)) history.trialBanRounds = 0;
    else if (rounds.some((round) => round.finding.kind === 'busy')) history.trialBanRounds = TRIAL_BAN_ROUNDS;
    // If the member's own traffic was the cause after all, its work must not move a second time.
    history.provenBytes_per_s = 0;
    if (finding.kind === 'fast') history.quietRounds++;
    else if (finding.kind === 'slow') history.quietRounds = Math.max(0, history.quietRounds - SLOW_ROUND_PENALTY);
    return history;
  }

  #isSuspect(id: string): boolean {
    return this.#slowRoundsOf(id).length > 0;
  }

  #isPersistentlySlow(id: string): boolean {
    return (
      this.#historyOf(id).rounds.at(-1)?.finding.kind === 'slow' && this.#slowRoundsOf(id).length >= SLOW_ROUNDS_MIN
    );
  }

  #slowRoundsOf(id: string): Slowness[] {
    return this.#historyOf(id).rounds.flatMap(({ finding }) => (finding.kind === 'slow' ? [finding.slowness] : []));
  }

  #historyOf(id: string): MemberHistory {
    return (
      this.#historyByMember.get(id) ?? {
        rounds: [],
        quietRounds: 0,
        provenBytes_per_s: 0,
        delayedRounds: 0,
        trialBanRounds: 0,
        slowLinkRounds: 0,
      }
    );
  }
}

interface Scores {
  /** Lacks the members whose links to a majority have no measurements. */
  readonly byMember: ReadonlyMap<string, RoundTrip>;
  /** The highest score within the fastest majority, or undefined if no majority has scores. */
  readonly majority: RoundTrip | undefined;
}

function scoreMembers(members: readonly JudgedMember[]): Scores {
  const majority = majorityOf(members.length);
  const byMember = new Map<string, RoundTrip>();
  for (const member of members) {
    const links = members.flatMap((peer) => (peer === member ? [] : (roundTripBetween(member, peer) ?? [])));
    const score = nthLowest(links, majority - 1);
    if (score !== undefined) byMember.set(member.id, score);
  }
  return { byMember, majority: nthLowest([...byMember.values()], majority) };
}

/** Takes the worse of the two views, because a starved member measures only while it runs. */
function roundTripBetween(a: JudgedMember, b: JudgedMember): RoundTrip | undefined {
  const views = [a.report?.roundTrips.get(b.id), b.report?.roundTrips.get(a.id)].filter((view) => view !== undefined);
  return nthLowest(views, views.length);
}

/** Ranks the medians and the tails separately. `n` starts at 1. */
function nthLowest(roundTrips: readonly RoundTrip[], n: number): RoundTrip | undefined {
  if (n < 1 || n > roundTrips.length) return undefined;
  const rank = (key: keyof RoundTrip) =>
    roundTrips.map((roundTrip) => roundTrip[key]).sort((a, b) => a - b)[n - 1] ?? 0;
  return { median_ms: rank('median_ms'), tail_ms: rank('tail_ms') };
}

function examine(
  member: JudgedMember,
  members: readonly JudgedMember[],
  { byMember, majority }: Scores,
  provenBytes_per_s: number,
): Finding {
  const score = byMember.get(member.id);
  if (score === undefined || majority === undefined) return { kind: 'unclear' };
  const others = members.filter((other) => other !== member && other.slow === null && byMember.has(other.id));
  if (member.slow !== null && others.length < majorityOf(members.length)) {
    // Every remaining majority includes a slow member, so only the time before the verdict offers a comparison.
    const { others_ms } = member.slow;
    const isFast = !exceeds(score, { median_ms: others_ms, tail_ms: others_ms }, FAST_FRACTION);
    return { kind: isFast && member.report !== undefined ? 'fast' : 'unclear' };
  }
  if (!exceeds(score, majority, FAST_FRACTION)) return { kind: member.report === undefined ? 'unclear' : 'fast' };
  if (!exceeds(score, majority, 1)) return { kind: 'unclear' };
  const slowness = { ...score, others_ms: majority.tail_ms };
  const work = findOwnWork(member, others, provenBytes_per_s);
  if (work === undefined) return { kind: 'slow', slowness };
  if (work === 'overload' || !isSteady(score)) return { kind: 'unclear' };
  return { kind: 'busy', slowness, roundsBeforeTrial: work === 'traffic' ? TRAFFIC_TRIAL_ROUNDS : SLOW_ROUNDS_MIN };
}

function hasUnexplainedSlowLink(
  member: JudgedMember,
  members: readonly JudgedMember[],
  { byMember, majority }: Scores,
): boolean {
  const isSlow = (roundTrip: RoundTrip | undefined) =>
    roundTrip !== undefined && majority !== undefined && exceeds(roundTrip, majority, 1);
  return (
    !isSlow(byMember.get(member.id)) &&
    members.some((peer) => !isSlow(byMember.get(peer.id)) && isSlow(roundTripBetween(member, peer)))
  );
}

function isSteady({ median_ms, tail_ms }: RoundTrip): boolean {
  return median_ms >= STEADY_DELAY.median_ms_min && tail_ms <= STEADY_DELAY.tailRatio_max * median_ms;
}

/** True if `score` reaches the given fraction of the threshold for a slow score. */
function exceeds(score: RoundTrip, majority: RoundTrip, fraction: number): boolean {
  return (['median_ms', 'tail_ms'] as const).some(
    (key) => score[key] >= fraction * Math.max(SLOW_FLOOR[key], SLOW_RATIO * majority[key]),
  );
}

/** Returns the member's own work that can explain its delays. That work would delay any member that took it over. */
function findOwnWork(
  member: JudgedMember,
  others: readonly JudgedMember[],
  provenBytes_per_s: number,
): 'overload' | 'traffic' | 'cpu' | undefined {
  const own = member.report ?? EMPTY_REPORT;
  const standsOut = (key: 'cpu_percent' | 'bytes_per_s', { min, ratio }: typeof OWN_CPU_PERCENT) =>
    own[key] >= min && others.some(({ report }) => report !== undefined && own[key] >= ratio * report[key]);
  if (member.isBehind || own.cpu_percent >= SATURATED_CPU_PERCENT) return 'overload';
  if (standsOut('bytes_per_s', OWN_BYTES_PER_S) && own.bytes_per_s >= UNPROVEN_TRAFFIC_RATIO * provenBytes_per_s)
    return 'traffic';
  return standsOut('cpu_percent', OWN_CPU_PERCENT) ? 'cpu' : undefined;
}

/** Returns the round with the median tail, in whole milliseconds. */
function typicalOf(rounds: Slowness[]): Slowness {
  const { median_ms, tail_ms, others_ms } = rounds.sort((a, b) => a.tail_ms - b.tail_ms)[
    rounds.length >> 1
  ] as Slowness;
  return { median_ms: Math.round(median_ms), tail_ms: Math.round(tail_ms), others_ms: Math.ceil(others_ms) };
}
