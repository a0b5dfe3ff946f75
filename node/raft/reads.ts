/** Linearizable reads without writing to the log: ReadIndex (thesis 6.4). Heartbeat rounds confirm them in batches; followers ask the leader. */

import { reached } from './quorum.js';
import { onTarget, settleRepair } from './repair.js';
import { hurry } from './replication.js';
import { answerRead, configurationOf, type State, send, type WaitingRead } from './state.js';
import type { NodeId, ReadIndex, ReadIndexReply } from './types.js';

/**
 * Takes a read of this node (`from` '') or of a follower. `round` is the number of the next heartbeat round: only its answers are sent after the read arrived,
 * and an older round proves nothing about now. One that is not urgent is content with the next round that is due anyway.
 */
export function read(s: State, from: NodeId, context: number, round: number, isUrgent = true): void {
  const waiting: WaitingRead = { from, context, index: s.commit >= s.termStart ? s.commit : -1, round, isUrgent };
  if (s.role === 'leader' && !s.transfer?.told && s.reads.length < s.settings.reads_max) {
    s.reads.push(waiting);
    confirmReads(s);
  } else if (from === '' && s.role !== 'leader' && s.leader !== '' && s.forwarded.size < s.settings.reads_max) {
    passOn(s, context);
  } else answerRead(s, waiting, true);
}

/** A follower asks for a read index. A former member is refused, because it may never get the entries that the read has to wait for. */
export function onReadIndex(s: State, from: NodeId, message: ReadIndex, round: number): void {
  const { term, context } = message;
  if (term !== s.term || s.progress.get(from)?.parting !== false) {
    answerRead(s, { from, context, index: -1 }, true);
    return;
  }
  // It cannot answer before it has what is committed.
  hurry(s, from);
  read(s, from, context, round);
}

/**
 * Called when the leader is heard: sends reads again that it has not answered for long, because a message may be lost. The context stays the same, since any
 * answer to it was given after the read arrived.
 */
export function passOnAgain(s: State): void {
  for (const [context, sentAt] of s.forwarded) {
    if (s.now - sentAt <= s.settings.resend_ms) return;
    passOn(s, context);
  }
}

// Moves the read to the end: the map is ordered by the time of sending.
function passOn(s: State, context: number): void {
  s.forwarded.delete(context);
  s.forwarded.set(context, s.now);
  send(s, s.leader, { kind: 'read_index', group: s.group, term: s.term, context });
}

/** The leader has answered a read of this follower. */
export function onReadIndexReply(s: State, reply: ReadIndexReply): void {
  const { context, index, refused } = reply;
  if (onTarget(s, reply)) settleRepair(s);
  else if (s.forwarded.delete(context)) s.out.reads.push({ context, index, refused });
}

/** Answers the reads that a quorum has confirmed: it followed this leader after they arrived, and the no-op of the term is committed. */
export function confirmReads(s: State): void {
  if (s.reads.length === 0) return;
  const round = reached(configurationOf(s), (id) =>
    id === s.self ? Number.POSITIVE_INFINITY : (s.progress.get(id)?.round ?? 0),
  );
  const waiting = s.reads.findIndex((one) => one.round > round || one.index < 0);
  const done = s.reads.splice(0, waiting < 0 ? s.reads.length : waiting);
  for (const one of done) answerRead(s, one, false);
}

/** Drops the reads of a peer whose link is gone: after a restart it may use their contexts for other reads. */
export function dropReadsOf(s: State, peer: NodeId): void {
  s.reads = s.reads.filter(({ from }) => from !== peer);
}
