/**
 * Thrifty replication. Under steady load, the leader sends each entry immediately only to the fastest voters that form
 * a majority. Replication to the other members is deferred: they get the entries of `thrift_ms` in one append, which
 * costs one sync. Syncs and process wake-ups dominate the cost of small batches, and a group of three saves up to a
 * third of them.
 *
 * A commit still needs a majority of disks. If a chosen voter hangs, commits wait at most `thrift_ms` for the deferred
 * members. Nothing is deferred if disks or links are about that slow anyway.
 */
import type { FollowerProgress } from './progress.js';
import { configurationOf, type RaftState } from './state.js';

/** The leader defers replication only after this many proposals in close succession, to spare interactive commands. */
const DEFERRAL_STREAK_MIN = 8;
/** Disks and links count as fast if their latency is below this fraction of `thrift_ms`. */
const FAST_LATENCY_FRACTION = 1 / 2;
/** A voter replaces a chosen voter only if it is this many times as fast, so that the choice does not flap. */
const VOTER_SWITCH_SPEED_FACTOR = 4;
/** Deferred entries are sent once they reach this fraction of `append_bytes_max`, as batching then saves little. */
const DEFERRED_BYTES_FRACTION = 1 / 2;

export function deferReplication(s: RaftState, first: number, bytes: number): void {
  const { thrift_ms, append_bytes_max } = s.settings;
  s.proposalStreak = s.now - s.proposedAt < thrift_ms ? s.proposalStreak + 1 : 0;
  s.proposedAt = s.now;
  const chosen = s.proposalStreak >= DEFERRAL_STREAK_MIN ? chooseThriftyQuorum(s, first) : null;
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

/** Returns the earliest monotonic time at which a member must be sent its deferred entries, or Infinity. */
export function deferralDeadline(s: RaftState): number {
  let earliest = Number.POSITIVE_INFINITY;
  for (const { deferredUntil } of s.progress.values()) earliest = Math.min(earliest, deferredUntil ?? earliest);
  return earliest;
}

/** Returns the fast voters that form a majority with the leader, or null if too few or the membership is changing. */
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
    progress.estimateLatency(s.now) * (progress.isInThriftyQuorum ? 1 : VOTER_SWITCH_SPEED_FACTOR);
  // Prefer voters that have been sent every entry, because the others would have to catch up first.
  while (candidates.length > neededCount) {
    const worst = candidates.reduce((a, b) => ((a.next - b.next || cost(b) - cost(a)) >= 0 ? b : a));
    candidates.splice(candidates.indexOf(worst), 1);
  }
  return candidates;
}

/** True if the member has been sent every entry before `first`, apart from deferred entries. */
function isCaughtUp({ state, next, deferredUntil }: FollowerProgress, first: number): boolean {
  return state === 'replicate' && (next === first || deferredUntil !== null);
}
