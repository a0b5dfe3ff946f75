/** The duties of a leader: beginning its term, watching that it may go on, and transferring leadership (thesis 3.10). */
import { trackMembers } from './entries.js';
import type { FollowerProgress } from './progress.js';
import { isVoter, quorumValue } from './quorum.js';
import { appendAsLeader, replicateAll, replicateNow } from './replication.js';
import {
  becomeFollower,
  CLUSTER_TIME_STEP_MS_MAX,
  clusterTime,
  configurationOf,
  type RaftState,
  send,
} from './state.js';
import { invariant, NOOP_ENTRY, type NodeId } from './types.js';

/**
 * A voter that missed this many heartbeats cannot take over, because it may be hanging although its link is up. Where intervals are short, the limit is a
 * quarter of an election timeout, since contact is recorded less often than that (multi.ts).
 */
const MISSED_HEARTBEATS_MAX = 3;

/** A disk is slow when another one takes less than this part of its time. */
const SLOW_DISK_FACTOR = 4;

/** A check is put off when it is due within this share of an election timeout: in time before the next round at rest, and seldom where reads bring many. */
const POSTPONE_FRACTION = 2 / 3;

/** This replica has won an election. Its no-op commits the entries of earlier terms, and only after that may reads be answered (paper 5.4.2, 8). */
export function becomeLeader(s: RaftState): void {
  invariant(s.role !== 'leader', 'a replica that is already the leader must not be elected again');
  s.role = 'leader';
  s.leader = s.self;
  s.electionAttempts = 0;
  s.isTransferTarget = false;
  s.electionAt = Number.POSITIVE_INFINITY;
  s.timeUpdatedAt = s.now;
  s.transfer = null;
  s.uncommittedBytes = 0;
  s.quorumCheckAt = s.now + s.settings.election_ms;
  s.out.changed = true;
  s.membership = { target: null, catchUpIndex: 0, roundStartedAt: Number.NEGATIVE_INFINITY, nextTransferAt: s.now };
  s.progress.clear();
  trackMembers(s, s.log.last + 1);
  s.termStart = s.log.last + 1;
  appendAsLeader(s, [{ kind: NOOP_ENTRY, payload: Buffer.alloc(0) }]);
  replicateAll(s);
}

/**
 * Begins to transfer leadership to `to`. False when this replica does not lead, `to` is no fit voter, or a transfer is under way. From now on proposals are
 * refused, until the transfer target has won, its link is gone or an election timeout has passed.
 */
export function beginTransfer(s: RaftState, to: NodeId): boolean {
  const progress = s.progress.get(to);
  if (s.role !== 'leader' || s.transfer !== null || progress === undefined) return false;
  if (!isVoter(configurationOf(s), to) || !canTakeOver(s, progress)) return false;
  s.transfer = { to, deadline: s.now + s.settings.election_ms, isTimeoutNowSent: false };
  replicateNow(s, to);
  sendTimeoutNowIfReady(s);
  return true;
}

/** Tells the transfer target to begin its election once it has all entries. Called whenever it acknowledges some. */
export function sendTimeoutNowIfReady(s: RaftState): void {
  if (s.transfer === null || s.transfer.isTimeoutNowSent) return;
  const progress = s.progress.get(s.transfer.to);
  if (progress?.match !== s.log.last || progress.isRepairing) return;
  s.transfer.isTimeoutNowSent = true;
  send(s, s.transfer.to, { kind: 'timeout_now', group: s.group, term: s.term });
}

/**
 * The best transfer target: of the voters that are connected and were heard lately, the one with the longest durable log; '' when there is none. A voter that
 * is about to leave the group is never chosen.
 */
export function bestTransferTarget(s: RaftState, isEligible: (id: NodeId) => boolean = () => true): NodeId {
  let best = '';
  let bestMatch = -1;
  for (const [id, progress] of s.progress) {
    if (
      !canTakeOver(s, progress) ||
      !configurationOf(s).voters.includes(id) ||
      progress.match <= bestMatch ||
      !isEligible(id)
    )
      continue;
    best = id;
    bestMatch = progress.match;
  }
  return best;
}

// Commands wait until the transfer target has won: they would wait in vain for a voter that hangs, has no vote yet or is far behind.
function canTakeOver(
  { now, settings }: RaftState,
  { isConnected, contactAt, isRepairing, state }: FollowerProgress,
): boolean {
  const contactCutoff = now - Math.max(MISSED_HEARTBEATS_MAX * settings.heartbeat_ms, settings.election_ms / 4);
  return isConnected && contactAt >= contactCutoff && !isRepairing && state !== 'snapshot';
}

/** Lets a leader check whether it may go on leading. */
export function checkLeadership(s: RaftState): void {
  clusterTime(s);
  if (s.transfer !== null && s.now >= s.transfer.deadline) s.transfer = null;
  if (s.now < s.quorumCheckAt) return;
  const { election_ms } = s.settings;
  const contactAt = quorumContactAt(s);
  // Not before contact can have been lost for too long, unless the disk has to be watched.
  s.quorumCheckAt = Math.max(s.now + election_ms / 4, s.pendingWrites.length > 0 ? 0 : contactAt + election_ms);
  if (s.now - contactAt >= election_ms) becomeFollower(s, s.term, '', 'no majority answers');
  else if (s.transfer === null && hasSlowDisk(s)) beginTransfer(s, bestTransferTarget(s));
}

/** A member has answered a heartbeat. Puts off a check that would find nothing wrong, so that a leader at rest does not wake for it. */
export function postponeQuorumCheck(s: RaftState): void {
  const { election_ms } = s.settings;
  if (s.pendingWrites.length > 0 || s.quorumCheckAt - s.now > election_ms * POSTPONE_FRACTION) return;
  s.quorumCheckAt = Math.max(s.quorumCheckAt, quorumContactAt(s) + election_ms);
}

/** When `watchOver` has to be called next. */
export function leadershipDeadline(s: RaftState): number {
  return Math.min(
    s.quorumCheckAt,
    s.timeUpdatedAt + CLUSTER_TIME_STEP_MS_MAX,
    s.transfer?.deadline ?? Number.POSITIVE_INFINITY,
  );
}

// A majority of voters has answered heartbeats that were sent then or later. A leader needs that within an election timeout (CheckQuorum, thesis 6.2).
function quorumContactAt(s: RaftState): number {
  return quorumValue(configurationOf(s), (id) =>
    id === s.self ? s.now : (s.progress.get(id)?.contactAt ?? Number.NEGATIVE_INFINITY),
  );
}

/**
 * True when this leader's disk does not sync, but that of another voter does: the other voter has already saved what is still being saved here, in far less
 * time. If all disks are equally slow, the leader stays, because an election would have to wait for them too.
 */
function hasSlowDisk(s: RaftState): boolean {
  const [write] = s.pendingWrites;
  const target = s.progress.get(bestTransferTarget(s));
  if (write === undefined || target === undefined) return false;
  const waited_ms = s.now - write.startedAt;
  return (
    waited_ms > s.settings.election_ms &&
    target.match >= write.last &&
    target.ackLatency_ms * SLOW_DISK_FACTOR < waited_ms
  );
}

/**
 * True when a transfer to `to` makes commands wait for less time than an election: neither disk is slow, and `to` has all that is committed, except what it is
 * being spared.
 */
export function canTransferQuickly(s: RaftState, to: NodeId): boolean {
  const limit_ms = s.settings.election_ms / 4;
  const [write] = s.pendingWrites;
  const target = s.progress.get(to);
  if (target === undefined) return false;
  const requiredIndex = target.deferredUntil === null ? s.commit : Math.min(s.commit, target.next - 1);
  if (target.match < requiredIndex) return false;
  return s.now - (write?.startedAt ?? s.now) < limit_ms && target.estimateLatency(s.now) < limit_ms;
}
