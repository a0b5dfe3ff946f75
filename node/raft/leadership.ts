/** A leader's duties: starting its term, checking its quorum, and transferring leadership (thesis 3.10). */
import { syncFollowerProgress } from './entries.js';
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
 * A voter that missed this many heartbeats cannot be a transfer target, because it may be hung although its link is up.
 * The limit is at least a quarter of an election timeout, because contact can be recorded that rarely.
 */
const MISSED_HEARTBEATS_MAX = 3;

/** The leader's disk counts as slow if another voter's disk is more than this many times as fast. */
const SLOW_DISK_FACTOR = 4;

/**
 * A quorum check is postponed only if it is due within this fraction of an election timeout. That is early enough for
 * an idle group's next heartbeat round, and rare when reads cause many rounds.
 */
const QUORUM_CHECK_POSTPONE_FRACTION = 2 / 3;

/** Each step of a transfer can wait for a disk sync that is in progress, and then for its own. */
const COMMITS_PER_TRANSFER_STEP = 2;
/** Limits the time for one step, in election timeouts, because one stall can have inflated the measured latency. */
const TRANSFER_STEP_ELECTION_TIMEOUTS_MAX = 30;

/** Makes this replica leader and appends a no-op, which commits earlier entries and unblocks reads (paper 5.4.2, 8). */
export function becomeLeader(s: RaftState): void {
  invariant(s.role !== 'leader', 'a replica that is already the leader must not be elected again');
  s.role = 'leader';
  s.leader = s.self;
  s.history.onElected(s.self, s.votes);
  s.electionAttempts = 0;
  s.isTransferTarget = false;
  s.electionAt = Number.POSITIVE_INFINITY;
  s.timeUpdatedAt = s.now;
  s.transfer = null;
  s.uncommittedBytes = 0;
  s.quorumCheckAt = s.now + s.settings.election_ms;
  s.out.hasStateChanged = true;
  s.membership = {
    target: null,
    catchUpIndex: 0,
    roundStartedAt: Number.NEGATIVE_INFINITY,
    followsSlowRound: false,
    nextTransferAt: s.now,
  };
  s.progress.clear();
  syncFollowerProgress(s, s.log.last + 1);
  s.termStartIndex = s.log.last + 1;
  appendAsLeader(s, [{ kind: NOOP_ENTRY, payload: Buffer.alloc(0) }]);
  replicateAll(s);
}

/**
 * Returns false if this replica is not the leader, `to` is not eligible or a transfer is in progress. Otherwise,
 * proposals are rejected until `to` has won, its link has closed or the transfer has timed out. That takes an election
 * timeout, plus the time that the group's disks and links need to send `to` the log and to elect it.
 */
export function beginTransfer(s: RaftState, to: NodeId): boolean {
  const progress = s.progress.get(to);
  if (s.role !== 'leader' || s.transfer !== null || progress === undefined) return false;
  if (!isVoter(configurationOf(s), to) || !canTakeOver(s, progress)) return false;
  s.transfer = { to, deadline: s.now + s.settings.election_ms + transferStepTime(s), isTimeoutNowSent: false };
  replicateNow(s, to);
  sendTimeoutNowIfReady(s);
  return true;
}

/** Sends TimeoutNow to the transfer target once it has all entries. Called whenever a follower's log advances. */
export function sendTimeoutNowIfReady(s: RaftState): void {
  if (s.transfer === null || s.transfer.isTimeoutNowSent) return;
  const progress = s.progress.get(s.transfer.to);
  if (progress?.match !== s.log.last || progress.isRepairing) return;
  // An entry that the leader accepted while the target writes its vote would make the target lose the election.
  s.transfer = { ...s.transfer, deadline: s.transfer.deadline + transferStepTime(s), isTimeoutNowSent: true };
  send(s, s.transfer.to, { kind: 'timeout_now', group: s.group, term: s.term });
}

/** Follows the latency of a quorum, not that of the target, so that one slow member cannot block commands for long. */
function transferStepTime(s: RaftState): number {
  const latencyOf = (id: NodeId) => {
    const { isConnected = true, ackLatency_ms = 0 } = s.progress.get(id) ?? {};
    return isConnected ? ackLatency_ms : Number.POSITIVE_INFINITY;
  };
  const commit_ms = -quorumValue(configurationOf(s), (id) => -latencyOf(id));
  return Math.min(COMMITS_PER_TRANSFER_STEP * commit_ms, TRANSFER_STEP_ELECTION_TIMEOUTS_MAX * s.settings.election_ms);
}

/**
 * Returns the connected, responsive voter with the longest durable log, or ''. Skips voters that are leaving, and
 * returns an avoided voter only if there is no other.
 */
export function bestTransferTarget(s: RaftState, isEligible: (id: NodeId) => boolean = () => true): NodeId {
  return findLongestLog(s, (id) => isEligible(id) && !s.isAvoided(id)) || findLongestLog(s, isEligible);
}

function findLongestLog(s: RaftState, isEligible: (id: NodeId) => boolean): NodeId {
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

// Commands wait during a transfer, so exclude a voter that is hung, under repair or in need of a snapshot.
function canTakeOver(s: RaftState, { isConnected, contactAt, isRepairing, state }: FollowerProgress): boolean {
  const { settings } = s;
  // All replies reach a slow leader late, so it compares a voter with the voter that has responded last.
  const now = s.isAvoided(s.self) ? Math.max(...[...s.progress.values()].map((other) => other.contactAt)) : s.now;
  const contactCutoff = now - Math.max(MISSED_HEARTBEATS_MAX * settings.heartbeat_ms, settings.election_ms / 4);
  return isConnected && contactAt >= contactCutoff && !isRepairing && state !== 'snapshot';
}

/** Steps down if the leader has lost its quorum, and transfers leadership if the leader's disk is slow. */
export function checkLeadership(s: RaftState): void {
  clusterTime(s);
  if (s.transfer !== null && s.now >= s.transfer.deadline) s.transfer = null;
  if (s.now < s.quorumCheckAt) return;
  const { election_ms } = s.settings;
  const contactAt = quorumContactAt(s);
  // Check again when quorum contact could have expired, or sooner if a pending disk write must be monitored.
  s.quorumCheckAt = Math.max(s.now + election_ms / 4, s.pendingWrites.length > 0 ? 0 : contactAt + election_ms);
  if (s.now - contactAt >= election_ms) becomeFollower(s, s.term, '', 'no majority answers');
  else if (s.transfer === null && hasSlowDisk(s)) beginTransfer(s, bestTransferTarget(s));
}

/** After a heartbeat reply, postpones a quorum check that would pass, so that an idle leader need not wake for it. */
export function postponeQuorumCheck(s: RaftState): void {
  const { election_ms } = s.settings;
  if (s.pendingWrites.length > 0 || s.quorumCheckAt - s.now > election_ms * QUORUM_CHECK_POSTPONE_FRACTION) return;
  s.quorumCheckAt = Math.max(s.quorumCheckAt, quorumContactAt(s) + election_ms);
}

export function leadershipDeadline(s: RaftState): number {
  return Math.min(
    s.quorumCheckAt,
    s.timeUpdatedAt + CLUSTER_TIME_STEP_MS_MAX,
    s.transfer?.deadline ?? Number.POSITIVE_INFINITY,
  );
}

// When the leader last reached a quorum, for CheckQuorum (thesis 6.2).
function quorumContactAt(s: RaftState): number {
  return quorumValue(configurationOf(s), (id) =>
    id === s.self ? s.now : (s.progress.get(id)?.reachedAt ?? Number.NEGATIVE_INFINITY),
  );
}

/**
 * True if the leader's disk write is stalled and another voter has already persisted the same entries much faster. If
 * all disks are equally slow, or a majority needs the leader's disk, the leader stays, because an election would have
 * to wait for them too.
 */
function hasSlowDisk(s: RaftState): boolean {
  const [write] = s.pendingWrites;
  const target = s.progress.get(bestTransferTarget(s));
  if (write === undefined || target === undefined) return false;
  const waited_ms = s.now - write.startedAt;
  return (
    waited_ms > s.settings.election_ms &&
    Math.min(target.match, s.commit) >= write.last &&
    target.ackLatency_ms * SLOW_DISK_FACTOR < waited_ms
  );
}

/** True if `to`, as leader, might transfer the leadership back because of its disk, to judge by its last write. */
export function mayHaveSlowDisk(s: RaftState, to: NodeId): boolean {
  const target = s.progress.get(to);
  if (target === undefined || target.match < s.termStartIndex) return true;
  const latency_ms = Math.max(target.ackLatency_ms, target.estimateLatency(s.now));
  return latency_ms > s.settings.election_ms && s.lastWrite_ms * SLOW_DISK_FACTOR < latency_ms;
}

/** True if a transfer is faster than an election: no disk is slow, and `to` has all committed, undeferred entries. */
export function canTransferQuickly(s: RaftState, to: NodeId): boolean {
  const limit_ms = s.settings.election_ms / 4;
  const [write] = s.pendingWrites;
  const target = s.progress.get(to);
  if (target === undefined) return false;
  const requiredIndex = target.deferredUntil === null ? s.commit : Math.min(s.commit, target.next - 1);
  if (target.match < requiredIndex) return false;
  return s.now - (write?.startedAt ?? s.now) < limit_ms && target.estimateLatency(s.now) < limit_ms;
}
