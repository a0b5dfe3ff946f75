/**
 * Keeps a leader in office while its heartbeats wait behind data on a slow link. The first congested term still ends in
 * an election, because another member may have faster links. If the congestion outlasts that term, data that keeps
 * moving counts as contact. Otherwise every new leader would send the same data and be deposed for it.
 *
 * This contact only postpones elections and quorum checks. It confirms no read, so safety does not depend on it.
 */
import { type RaftState, resetElectionTimer } from './state.js';
import type { NodeId } from './types.js';

/** A heartbeat or its reply is overdue after this fraction of an election timeout. */
export const OVERDUE_HEARTBEAT_FRACTION = 1 / 2;
/** Congestion that returns within this many election timeouts counts as the same congestion. */
const CONGESTION_MEMORY_ELECTION_TIMEOUTS = 60;

/** Called while data from `peer` arrives, but no heartbeat. `heartbeatAt` is when the peer's last heartbeat arrived. */
export function onDataFromPeer(s: RaftState, peer: NodeId, heartbeatAt: number): void {
  // If the last heartbeat omitted this Raft group, the peer no longer leads it.
  if (s.leader === peer && s.leaderContactAt >= heartbeatAt && toleratesDelay(s, s.leaderContactAt))
    resetElectionTimer(s);
}

/** Called while `peer` receives this node's data, but has not answered a recent heartbeat. */
export function onDataReachingPeer(s: RaftState, peer: NodeId): void {
  const progress = s.role === 'leader' ? s.progress.get(peer) : undefined;
  if (progress !== undefined && toleratesDelay(s, progress.contactAt)) progress.receivingAt = s.now;
}

/** Records the congestion if the last contact is overdue. Returns true if the congestion began in an earlier term. */
function toleratesDelay({ congestion, now, term, settings }: RaftState, contactAt: number): boolean {
  if (now - contactAt < OVERDUE_HEARTBEAT_FRACTION * settings.election_ms) return false;
  if (now - congestion.seenAt > CONGESTION_MEMORY_ELECTION_TIMEOUTS * settings.election_ms) congestion.firstTerm = term;
  congestion.seenAt = now;
  return term > congestion.firstTerm;
}
