/**
 * Thrifty replication. An entry is committed once a majority has it, so while proposals follow each other closely, only the quickest voters that make one get
 * each of them at once. The others are spared: they get all that came in `thrift_ms` in one append, for one sync. A sync and the waking of a process are most of
 * what a small batch costs, and a group of three saves up to a third of them.
 *
 * Nothing is committed on fewer disks for it. When a voter that was counted on hangs, its entries wait for the spared ones, `thrift_ms` at most. That would be
 * a bad trade where disks or links take as long anyway, and there nobody is spared.
 */
import type { FollowerProgress } from './progress.js';
import { configurationOf, type RaftState } from './state.js';

/** Nobody is spared before so many proposals have followed each other closely: what a person types reaches every member at once. */
const PROPOSAL_STREAK_MIN = 8;
/** Disks and links are quick when they take less than this share of `thrift_ms`. */
const FAST_LATENCY_FRACTION = 1 / 2;
/** One voter takes the place of another when it is so many times as quick: to take turns by chance would have both work in fits. */
const SWITCH_SPEED_FACTOR = 4;
/** Of so many bytes a sync is the smaller part, and nothing more is gained. As a share of what one append may have. */
const DEFERRED_BYTES_FRACTION = 1 / 2;

/** Decides who is spared the entries from `first` on, which were just proposed and have so many bytes. */
export function deferReplication(s: RaftState, first: number, bytes: number): void {
  const { thrift_ms, append_bytes_max } = s.settings;
  s.proposalStreak = s.now - s.proposedAt < thrift_ms ? s.proposalStreak + 1 : 0;
  s.proposedAt = s.now;
  const chosen = s.proposalStreak >= PROPOSAL_STREAK_MIN ? chooseThriftyQuorum(s, first) : null;
  for (const progress of s.progress.values()) {
    const deadline = progress.lastAppendAt + thrift_ms;
    progress.isInThriftyQuorum = chosen?.includes(progress) ?? true;
    progress.deferredBytes = bytes + (progress.deferredUntil === null ? 0 : progress.deferredBytes);
    const canDefer =
      deadline > s.now &&
      isCaughtUp(progress, first) &&
      progress.deferredBytes < append_bytes_max * DEFERRED_BYTES_FRACTION;
    progress.deferredUntil = canDefer && !progress.isInThriftyQuorum ? deadline : null;
  }
}

/** When the first member that is spared has to get its entries, monotonic ms; Infinity when there is none. */
export function deferralDeadline(s: RaftState): number {
  let earliest = Number.POSITIVE_INFINITY;
  for (const { deferredUntil } of s.progress.values()) earliest = Math.min(earliest, deferredUntil ?? earliest);
  return earliest;
}

/** The voters that make a quick majority with this leader; null when there are too few, or the members are changing. */
function chooseThriftyQuorum(s: RaftState, first: number): FollowerProgress[] | null {
  const { voters, outgoing } = configurationOf(s);
  const fast_ms = s.settings.thrift_ms * FAST_LATENCY_FRACTION;
  const ownWrite_ms = Math.max(s.lastWrite_ms, s.now - (s.pendingWrites[0]?.startedAt ?? s.now));
  if (outgoing.length > 0 || s.membership?.target != null || ownWrite_ms >= fast_ms) return null;
  const candidates: FollowerProgress[] = [];
  for (const id of voters) {
    const progress = s.progress.get(id);
    if (progress !== undefined && isCaughtUp(progress, first) && progress.estimateLatency(s.now) < fast_ms)
      candidates.push(progress);
  }
  const neededCount = voters.length >> 1;
  if (candidates.length < neededCount) return null;
  const cost = (progress: FollowerProgress) =>
    progress.estimateLatency(s.now) * (progress.isInThriftyQuorum ? 1 : SWITCH_SPEED_FACTOR);
  // Those that lack nothing come first: the others would have to catch up before they could answer.
  while (candidates.length > neededCount) {
    const worst = candidates.reduce((a, b) => ((a.next - b.next || cost(b) - cost(a)) >= 0 ? b : a));
    candidates.splice(candidates.indexOf(worst), 1);
  }
  return candidates;
}

/** True for a member that was sent everything before `first`, unless it was spared. */
function isCaughtUp({ state, next, deferredUntil }: FollowerProgress, first: number): boolean {
  return state === 'replicate' && (next === first || deferredUntil !== null);
}
