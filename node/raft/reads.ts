/** Linearizable reads by ReadIndex (thesis 6.4). The leader's heartbeat rounds confirm reads in batches. */

import { assignReadIndexes, readIndexOf } from './entries.js';
import { quorumValue } from './quorum.js';
import { acceptRepairTarget, checkRepairComplete } from './repair.js';
import { replicateNow } from './replication.js';
import { completeRead, configurationOf, type RaftState, send, type UnconfirmedRead } from './state.js';
import type { NodeId, ReadIndex, ReadIndexReply } from './types.js';

/**
 * Starts a read for this node (`from` is '') or a follower. `round` is the next heartbeat round, because only a round
 * sent after the read arrived can confirm it. A non-urgent read waits for the next regular round.
 */
export function requestReadIndex(s: RaftState, from: NodeId, context: number, round: number, isUrgent = true): void {
  const read: UnconfirmedRead = { from, context, index: readIndexOf(s), round, isUrgent };
  if (s.role === 'leader' && !s.transfer?.isTimeoutNowSent && s.reads.length < s.settings.reads_max) {
    s.reads.push(read);
    confirmReads(s);
  } else if (from === '' && s.role !== 'leader' && s.leader !== '' && s.forwardedAtByRead.size < s.settings.reads_max) {
    forwardRead(s, context);
  } else completeRead(s, read, true);
}

/** Handles a follower's read index request. Rejects a former member, which may never get the entries it needs. */
export function onReadIndex(s: RaftState, from: NodeId, message: ReadIndex, round: number): void {
  const { term, context } = message;
  if (term !== s.term || s.progress.get(from)?.isLeaving !== false) {
    completeRead(s, { from, context, index: -1 }, true);
    return;
  }
  // The follower cannot serve the read until it has all committed entries, so send any deferred entries now.
  replicateNow(s, from);
  requestReadIndex(s, from, context, round);
}

/** Resends overdue read index requests with their original IDs, because any reply is newer than the read. */
export function resendForwardedReads(s: RaftState): void {
  for (const [context, sentAt] of s.forwardedAtByRead) {
    if (s.now - sentAt <= s.settings.resend_ms) return;
    forwardRead(s, context);
  }
}

// Reinserts the read, because the map must stay ordered by send time.
function forwardRead(s: RaftState, context: number): void {
  s.forwardedAtByRead.delete(context);
  s.forwardedAtByRead.set(context, s.now);
  send(s, s.leader, { kind: 'read_index', group: s.group, term: s.term, context });
}

export function onReadIndexReply(s: RaftState, reply: ReadIndexReply): void {
  const { context, index, refused } = reply;
  if (acceptRepairTarget(s, reply)) checkRepairComplete(s);
  else if (s.forwardedAtByRead.delete(context)) s.out.readResults.push({ context, index, refused });
}

/** Completes the reads whose heartbeat round a quorum has answered, provided the leader's no-op is committed. */
export function confirmReads(s: RaftState): void {
  if (s.reads.length === 0) return;
  const round = quorumValue(configurationOf(s), (id) =>
    id === s.self ? Number.POSITIVE_INFINITY : (s.progress.get(id)?.lastAckedRound ?? 0),
  );
  const firstUnconfirmed = s.reads.findIndex((read) => read.round > round || read.index < 0);
  const confirmed = s.reads.splice(0, firstUnconfirmed < 0 ? s.reads.length : firstUnconfirmed);
  for (const read of confirmed) completeRead(s, read, false);
}

export function holdReads(s: RaftState, isHeld: boolean): void {
  s.holdsReads = isHeld;
  assignReadIndexes(s);
  confirmReads(s);
}

/** Drops the reads of a disconnected peer, because after a restart it may reuse their request IDs. */
export function dropReadsOf(s: RaftState, peer: NodeId): void {
  s.reads = s.reads.filter(({ from }) => from !== peer);
}
