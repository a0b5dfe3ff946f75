/** A replica's reaction to peer links opening and closing. A closed link is stronger evidence than a timeout. */
import { expediteElection, resendVoteRequest, retryIfElectionLost, scheduleFailover } from './election.js';
import { isQuorum } from './quorum.js';
import { dropReadsOf } from './reads.js';
import { sendProbe } from './replication.js';
import { clearLeader, configurationOf, type RaftState, resetElectionTimer, shouldYieldElection } from './state.js';
import type { NodeId } from './types.js';

export function onLinkUp(s: RaftState, peer: NodeId): void {
  s.connectedPeers.add(peer);
  const progress = s.progress.get(peer);
  if (progress !== undefined) {
    progress.isConnected = true;
    sendProbe(s, peer, progress.resendIndex);
  }
  resendVoteRequest(s, peer);
  if (peer === s.firstCandidate && shouldYieldElection(s)) resetElectionTimer(s);
  // If no leader is known and a quorum is reachable, skip the election timeout. A running election continues.
  const isLeaderless = s.role === 'follower' && s.leader === '';
  if (isLeaderless && isQuorum(configurationOf(s), (id) => id === s.self || s.connectedPeers.has(id)))
    expediteElection(s);
}

export function onLinkDown(s: RaftState, peer: NodeId): void {
  s.connectedPeers.delete(peer);
  const progress = s.progress.get(peer);
  if (progress !== undefined) {
    progress.isConnected = false;
    progress.becomeProbe(progress.resendIndex);
    s.out.snapshotTargets = s.out.snapshotTargets.filter((id) => id !== peer);
    if (progress.isLeaving) s.progress.delete(peer);
  }
  // A transfer target that was sent TimeoutNow may already be campaigning, so keep waiting for it.
  if (s.transfer?.to === peer && !s.transfer.isTimeoutNowSent) s.transfer = null;
  dropReadsOf(s, peer);
  retryIfElectionLost(s);
  if (peer === s.firstCandidate && s.term === 0) resetElectionTimer(s);
  if (s.leader !== peer) return;
  s.history.onLeaderLost('disconnected');
  clearLeader(s);
  if (s.role !== 'follower') return;
  // An expired timer means that this node was paused, and the leader may only have replaced the silent link.
  if (s.electionAt <= s.now) resetElectionTimer(s);
  scheduleFailover(s);
}
