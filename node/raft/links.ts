/** What a replica concludes when links come up or go down. A closed connection is evidence; mere silence would only be a hint. */
import { expediteElection, resendVoteRequest, retryIfLost, scheduleFailover } from './election.js';
import { isQuorum } from './quorum.js';
import { dropReadsOf } from './reads.js';
import { sendProbe } from './replication.js';
import { clearLeader, configurationOf, type RaftState, resetElectionTimer, shouldYieldElection } from './state.js';
import type { NodeId } from './types.js';

/** A link to `peer` is up. Nothing that was sent before arrives over it. */
export function onLinkUp(s: RaftState, peer: NodeId): void {
  s.connectedPeers.add(peer);
  const progress = s.progress.get(peer);
  if (progress !== undefined) {
    progress.isConnected = true;
    sendProbe(s, peer, progress.resendIndex);
  }
  resendVoteRequest(s, peer);
  if (peer === s.firstCandidate && shouldYieldElection(s)) resetElectionTimer(s);
  // When no leader is known and a majority can be asked, there is no reason to wait for silence. A running election goes on.
  const isLeaderless = s.role === 'follower' && s.leader === '';
  if (isLeaderless && isQuorum(configurationOf(s), (id) => id === s.self || s.connectedPeers.has(id)))
    expediteElection(s);
}

/** The link to `peer` is down. */
export function onLinkDown(s: RaftState, peer: NodeId): void {
  s.connectedPeers.delete(peer);
  const progress = s.progress.get(peer);
  if (progress !== undefined) {
    progress.isConnected = false;
    progress.becomeProbe(progress.resendIndex);
    s.out.snapshots = s.out.snapshots.filter((id) => id !== peer);
    if (progress.isLeaving) s.progress.delete(peer);
  }
  // A transfer target that was told to begin may be in its election already: wait for it.
  if (s.transfer?.to === peer && !s.transfer.isTimeoutNowSent) s.transfer = null;
  dropReadsOf(s, peer);
  retryIfLost(s);
  if (peer === s.firstCandidate && s.term === 0) resetElectionTimer(s);
  if (s.leader !== peer) return;
  clearLeader(s);
  if (s.role === 'follower') scheduleFailover(s);
}
