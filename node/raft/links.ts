/** What a replica concludes when links come up or go down. A closed connection is evidence; mere silence would only be a hint. */
import { askAgain, expectElection, replaceLeader, retryIfLost } from './election.js';
import { isQuorum } from './quorum.js';
import { dropReadsOf } from './reads.js';
import { probe } from './replication.js';
import { armElection, configurationOf, forgetLeader, leavesTurn, type State } from './state.js';
import type { NodeId } from './types.js';

/** A link to `peer` is up. Nothing that was sent before arrives over it. */
export function linkUp(s: State, peer: NodeId): void {
  s.connected.add(peer);
  const progress = s.progress.get(peer);
  if (progress !== undefined) {
    progress.connected = true;
    probe(s, peer, progress.restart);
  }
  askAgain(s, peer);
  if (peer === s.first && leavesTurn(s)) armElection(s);
  // When no leader is known and a majority can be asked, there is no reason to wait for silence. A running election goes on.
  const leaderless = s.role === 'follower' && s.leader === '';
  if (leaderless && isQuorum(configurationOf(s), (id) => id === s.self || s.connected.has(id))) expectElection(s);
}

/** The link to `peer` is down. */
export function linkDown(s: State, peer: NodeId): void {
  s.connected.delete(peer);
  const progress = s.progress.get(peer);
  if (progress !== undefined) {
    progress.connected = false;
    progress.probe(progress.restart);
    s.out.snapshots = s.out.snapshots.filter((id) => id !== peer);
    if (progress.parting) s.progress.delete(peer);
  }
  // A transfer target that was told to begin may be in its election already: wait for it.
  if (s.transfer?.to === peer && !s.transfer.told) s.transfer = null;
  dropReadsOf(s, peer);
  retryIfLost(s);
  if (peer === s.first && s.term === 0) armElection(s);
  if (s.leader !== peer) return;
  forgetLeader(s);
  if (s.role === 'follower') replaceLeader(s);
}
