/** Heartbeats from the view of one group: its row in a round of the node, and what the answer to a round tells the leader (multi.ts). */
import { advanceCommit } from './entries.js';
import { onLeaderContact } from './following.js';
import { postponeQuorumCheck } from './leadership.js';
import { confirmReads, resendForwardedReads } from './reads.js';
import { retryRepairTarget } from './repair.js';
import { sendProbe } from './replication.js';
import { adoptLeaderTime, becomeFollower, clusterTime, type RaftState } from './state.js';
import { type Heartbeat, LostEntriesError, type NodeId } from './types.js';

/** The pause before a silent member is sent something again doubles this many times: its disk may be slow. */
const RESEND_DOUBLINGS_MAX = 6;

/** The row of a leader for `peer` in heartbeat `round`, or null when this replica does not lead `peer`. */
export function heartbeatFor(s: RaftState, peer: NodeId, round: number): Heartbeat['groups'][number] | null {
  const progress = s.progress.get(peer);
  if (s.role !== 'leader' || progress === undefined) return null;
  if (progress.firstRound === 0) progress.firstRound = round;
  // The commit index is limited to what this peer is known to hold: behind that, its log may differ.
  return [s.group, s.term, Math.min(progress.match, s.commit), clusterTime(s)];
}

/**
 * Takes a leader's heartbeat. Returns null when this replica follows that leader in that term, else this replica's own term, as far as it is durable.
 * @throws ForgottenError when the leader has acknowledgements from this replica for entries that are not here
 */
export function onHeartbeat(s: RaftState, from: NodeId, term: number, commit: number, time: number): number | null {
  if (term < s.term || s.repair?.phase === 'asking') return Math.min(s.term, s.durableTerm);
  onLeaderContact(s, from, term);
  // The cluster time of a leader counts only when the leader's first entry is here.
  if (term === s.log.lastTerm) adoptLeaderTime(s, term, time);
  s.knownCommit = Math.max(s.knownCommit, commit);
  if (s.repair !== null) {
    // The leader may rely on acknowledgements of entries that are lost here: only entries that were verified since the loss count.
    advanceCommit(s, Math.min(commit, s.verified));
    retryRepairTarget(s);
  } else {
    // The leader knows only from this replica itself that it holds these entries.
    if (commit > s.log.last)
      throw new LostEntriesError(
        `this replica of Raft group ${s.group} acknowledged entries up to ${commit}, but its log ends at ${s.log.last}`,
      );
    advanceCommit(s, commit);
  }
  resendForwardedReads(s);
  return null;
}

/** `from` has answered heartbeat `round`, which was sent at `sentAt`: it follows (`stray` null), or is in term `stray`. */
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
  // Rounds are numbered for the node, not for the group: answers to rounds before this leadership prove nothing.
  if (progress.firstRound === 0 || round < progress.firstRound) return;
  progress.round = Math.max(progress.round, round);
  progress.contactAt = Math.max(progress.contactAt, sentAt);
  postponeQuorumCheck(s);
  // The member hears this leader, but has owed an answer for long: the append or its answer was lost, or a snapshot has failed. So try again.
  const hasPendingEntries = progress.appendsInFlight > 0 || progress.next <= s.log.last;
  const needsProgress = progress.state === 'snapshot' ? !progress.isSendingSnapshot : hasPendingEntries;
  const isOverdue =
    sentAt - progress.waitingSince > s.settings.resend_ms * 2 ** Math.min(progress.resendCount, RESEND_DOUBLINGS_MAX);
  if (needsProgress && isOverdue && !progress.isLoading) {
    progress.resendCount++;
    sendProbe(s, from, progress.resendIndex);
  }
  confirmReads(s);
}
