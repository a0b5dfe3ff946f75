/**
 * Thrifty replication. Under steady load, the leader sends each entry immediately only to the fastest voters that form
 * a majority. Replication to the other members is deferred: they get the entries of `thrift_ms` in one append, which
 * costs one sync. Syncs and process wake-ups dominate the cost of small batches, and a group of three saves up to a
 * third of them. The Raft groups of a node defer the same members until the same time (`thrift-schedule.ts`).
 *
 * A commit still needs a majority of disks. If a chosen voter hangs, commits wait at most `thrift_ms` for the deferred
 * members. Nothing is deferred if disks or links are about that slow anyway.
 */
import type { FollowerProgress } from './progress.js';
import { configurationOf, type RaftState } from './state.js';
import type { NodeId } from './types.js';

/** Disks and links count as fast if their latency is below this fraction of `thrift_ms`. */
export const FAST_LATENCY_FRACTION = 1 / 2;
/** Deferred entries are sent once they reach this fraction of `append_bytes_max`, as batching then saves little. */
const DEFERRED_BYTES_FRACTION = 1 / 2;

interface Candidate {
  readonly id: NodeId;
  /** The first entry that the voter has not been sent. */
  readonly next: number;
  readonly cost: number;
}

/** `now` is the time of the loop iteration, which is the same for the proposals of all groups. */
export function deferReplication(s: RaftState, first: number, bytes: number, now: number): void {
  const chosen = s.thrift.onProposal(now) ? chooseThriftyQuorum(s, first) : null;
  for (const [id, progress] of s.progress) {
    const isChosen = chosen === null || chosen.includes(id);
    progress.deferredBytes = bytes + (progress.deferredUntil === null ? 0 : progress.deferredBytes);
    const canDefer =
      !isChosen &&
      isCaughtUp(progress, first) &&
      progress.deferredBytes < s.settings.append_bytes_max * DEFERRED_BYTES_FRACTION;
    const until = canDefer ? s.thrift.defer(now) : null;
    progress.deferredUntil = until === null ? null : (progress.deferredUntil ?? until);
  }
}

/** Returns the earliest monotonic time at which a member must be sent its deferred entries, or Infinity. */
export function deferralDeadline(s: RaftState): number {
  let earliest = Number.POSITIVE_INFINITY;
  for (const { deferredUntil } of s.progress.values()) earliest = Math.min(earliest, deferredUntil ?? earliest);
  return earliest;
}

/** Returns the fast voters that form a majority with the leader, or null if too few or the membership is changing. */
function chooseThriftyQuorum(s: RaftState, first: number): NodeId[] | null {
  const { voters, outgoing } = configurationOf(s);
  const fast_ms = s.settings.thrift_ms * FAST_LATENCY_FRACTION;
  const ownWrite_ms = Math.max(s.lastWrite_ms, s.now - (s.pendingWrites[0]?.startedAt ?? s.now));
  if (outgoing.length > 0 || s.membership?.target != null || ownWrite_ms >= fast_ms) return null;
  const candidates: Candidate[] = [];
  for (const id of voters) {
    const progress = s.progress.get(id);
    if (progress === undefined || !isCaughtUp(progress, first) || s.isAvoided(id)) continue;
    const latency_ms = progress.estimateLatency(s.now);
    if (latency_ms < fast_ms) candidates.push({ id, next: progress.next, cost: s.thrift.rate(id, latency_ms) });
  }
  const neededCount = voters.length >> 1;
  if (candidates.length < neededCount) return null;
  const isLagDecisive = candidates.length > neededCount && candidates.some(({ next }) => next !== first);
  // Prefer voters that have been sent every entry, because the others would have to catch up first.
  while (candidates.length > neededCount) {
    const worst = candidates.reduce((a, b) => ((a.next - b.next || b.cost - a.cost) >= 0 ? b : a));
    candidates.splice(candidates.indexOf(worst), 1);
  }
  const chosen = candidates.map(({ id }) => id);
  // A group that is bound to an earlier choice until its deferred entries leave must not undo another group's switch.
  if (!isLagDecisive) for (const id of s.progress.keys()) s.thrift.setChosen(id, chosen.includes(id));
  return chosen;
}

/** True if the member has been sent every entry before `first`, apart from deferred entries. */
function isCaughtUp({ state, next, deferredUntil }: FollowerProgress, first: number): boolean {
  return state === 'replicate' && (next === first || deferredUntil !== null);
}
