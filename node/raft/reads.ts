/** Linearizable reads without writing to the log: ReadIndex (thesis 6.4). Heartbeat rounds confirm them in batches; followers ask the leader. */

import { quorumValue } from './quorum.js';
import { acceptRepairTarget, checkRepairComplete } from './repair.js';
import { replicateNow } from './replication.js';
import { completeRead, configurationOf, type RaftState, send, type UnconfirmedRead } from './state.js';
import type { NodeId, ReadIndex, ReadIndexReply } from './types.js';

/**
 * Takes a read of this node (`from` '') or of a follower. `round` is the number of the next heartbeat round: only its answers are sent after the read arrived,
 * and an older round proves nothing about now. One that is not urgent is content with the next round that is due anyway.
 */
export function requestReadIndex(s: RaftState, from: NodeId, context: number, round: number, isUrgent = true): void {
  const read: UnconfirmedRead = { from, context, index: s.commit >= s.termStart ? s.commit : -1, round, isUrgent };
  if (s.role === 'leader' && !s.transfer?.isTimeoutNowSent && s.reads.length < s.settings.reads_max) {
    s.reads.push(read);
    confirmReads(s);
  } else if (from === '' && s.role !== 'leader' && s.leader !== '' && s.forwardedReads.size < s.settings.reads_max) {
    forwardRead(s, context);
  } else completeRead(s, read, true);
}

/** A follower asks for a read index. A former member is refused, because it may never get the entries that the read has to wait for. */
export function onReadIndex(s: RaftState, from: NodeId, message: ReadIndex, round: number): void {
  const { term, context } = message;
  if (term !== s.term || s.progress.get(from)?.isLeaving !== false) {
    completeRead(s, { from, context, index: -1 }, true);
    return;
  }
  // It cannot answer before it has what is committed.
  replicateNow(s, from);
  requestReadIndex(s, from, context, round);
}

/**
 * Called when the leader is heard: sends reads again that it has not answered for long, because a message may be lost. The context stays the same, since any
 * answer to it was given after the read arrived.
 */
export function resendForwardedReads(s: RaftState): void {
  for (const [context, sentAt] of s.forwardedReads) {
    if (s.now - sentAt <= s.settings.resend_ms) return;
    forwardRead(s, context);
  }
}

// Moves the read to the end: the map is ordered by the time of sending.
function forwardRead(s: RaftState, context: number): void {
  s.forwardedReads.delete(context);
  s.forwardedReads.set(context, s.now);
  send(s, s.leader, { kind: 'read_index', group: s.group, term: s.term, context });
}

/** The leader has answered a read of this follower. */
export function onReadIndexReply(s: RaftState, reply: ReadIndexReply): void {
  const { context, index, refused } = reply;
  if (acceptRepairTarget(s, reply)) checkRepairComplete(s);
  else if (s.forwardedReads.delete(context)) s.out.reads.push({ context, index, refused });
}

/** Answers the reads that a quorum has confirmed: it followed this leader after they arrived, and the no-op of the term is committed. */
export function confirmReads(s: RaftState): void {
  if (s.reads.length === 0) return;
  const round = quorumValue(configurationOf(s), (id) =>
    id === s.self ? Number.POSITIVE_INFINITY : (s.progress.get(id)?.round ?? 0),
  );
  const firstUnconfirmed = s.reads.findIndex((read) => read.round > round || read.index < 0);
  const confirmed = s.reads.splice(0, firstUnconfirmed < 0 ? s.reads.length : firstUnconfirmed);
  for (const read of confirmed) completeRead(s, read, false);
}

/** Drops the reads of a peer whose link is gone: after a restart it may use their contexts for other reads. */
export function dropReadsOf(s: RaftState, peer: NodeId): void {
  s.reads = s.reads.filter(({ from }) => from !== peer);
}
