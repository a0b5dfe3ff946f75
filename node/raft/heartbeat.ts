/** One Raft group's part in the node's coalesced heartbeats: builds its row, and handles rows and replies. */
import { advanceCommit } from './entries.js';
import { onLeaderContact } from './follower.js';
import { postponeQuorumCheck } from './leadership.js';
import { confirmReads, resendForwardedReads } from './reads.js';
import { retryRepairTarget } from './repair.js';
import { sendProbe, tryQueryInFlight } from './replication.js';
import { adoptLeaderTime, becomeFollower, clusterTime, type RaftState } from './state.js';
import { type Heartbeat, LostEntriesError, type NodeId } from './types.js';

/** The backoff before entries are resent to a member doubles at most this many times. Its disk may be slow. */
const RESEND_DOUBLINGS_MAX = 6;

export function heartbeatFor(s: RaftState, peer: NodeId, round: number): Heartbeat['groups'][number] | null {
  const progress = s.progress.get(peer);
  if (s.role !== 'leader' || progress === undefined) return null;
  if (progress.firstHeartbeatRound === 0) progress.firstHeartbeatRound = round;
  // Cap the commit index at the peer's match index, because the peer's log may differ after that index.
  return [s.group, s.term, Math.min(progress.match, s.commit), clusterTime(s)];
}

/**
 * Returns null if this replica follows the heartbeat's sender in that term, and otherwise its own durable term.
 * @throws LostEntriesError if this replica has acknowledged entries that are no longer in its log
 */
export function onHeartbeat(s: RaftState, from: NodeId, term: number, commit: number, time: number): number | null {
  if (term < s.term || s.repair?.phase === 'asking') return Math.min(s.term, s.durableTerm);
  onLeaderContact(s, from, term);
  // Adopt a leader's cluster time only once this log has an entry of that leader's term.
  if (term === s.log.lastTerm) adoptLeaderTime(s, term, time);
  s.knownCommit = Math.max(s.knownCommit, commit);
  if (s.repair !== null) {
    // The leader may rely on acknowledgements of lost entries, so commit only what was verified since the loss.
    advanceCommit(s, Math.min(commit, s.leaderMatchIndex));
    retryRepairTarget(s);
  } else {
    // A heartbeat's commit index never exceeds what this replica acknowledged, so a shorter log means data loss.
    if (commit > s.log.last)
      throw new LostEntriesError(
        `this replica of Raft group ${s.group} acknowledged entries up to ${commit}, but its log ends at ${s.log.last}`,
      );
    advanceCommit(s, commit);
  }
  resendForwardedReads(s);
  return null;
}

export function onHeartbeatReply(
  s: RaftState,
  from: NodeId,
  round: number,
  sentAt: number,
  peerTerm: number | null,
): void {
  if (peerTerm !== null) {
    if (peerTerm > s.term) becomeFollower(s, peerTerm, '', `${from} is in term ${peerTerm}`);
    return;
  }
  const progress = s.progress.get(from);
  if (s.role !== 'leader' || progress === undefined) return;
  // Heartbeat rounds are numbered per node, not per group, so ignore replies to rounds before this leadership.
  if (progress.firstHeartbeatRound === 0 || round < progress.firstHeartbeatRound) return;
  progress.lastAckedRound = Math.max(progress.lastAckedRound, round);
  progress.contactAt = Math.max(progress.contactAt, sentAt);
  postponeQuorumCheck(s);
  // Retry if the member answers heartbeats but its append reply is overdue: a message was lost or a snapshot failed.
  const hasPendingEntries = progress.appendsInFlight > 0 || progress.next <= s.log.last;
  const needsProgress = progress.state === 'snapshot' ? !progress.isSendingSnapshot : hasPendingEntries;
  const isOverdue =
    sentAt - progress.awaitingReplySince >
    s.settings.resend_ms * 2 ** Math.min(progress.resendCount, RESEND_DOUBLINGS_MAX);
  if (needsProgress && isOverdue && !progress.isLoading) {
    progress.resendCount++;
    if (!tryQueryInFlight(s, from, progress)) sendProbe(s, from, progress.resendIndex);
  }
  confirmReads(s);
}
