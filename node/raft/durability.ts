/** Orders a replica's disk writes and the messages that depend on them (thesis 3.8; openraft, I/O ordering). */
import { type LogWrite, type RaftState, send } from './state.js';
import type { HardState, NodeId, PeerMessage } from './types.js';

/** Two kinds of message wait for a disk write: votes and acknowledgements. One of each can wait per member. */
export const HELD_MESSAGES_PER_MEMBER = 2;

/** Sends a message once the term and vote are durable. Replaces a waiting message of the same kind to the same peer. */
export function sendWhenDurable(s: RaftState, to: NodeId, message: PeerMessage): void {
  const writeSequence = s.isHardStateDirty ? s.writeSequence + 1 : s.hardStateSequence;
  if (writeSequence <= s.durableSequence) send(s, to, message);
  else s.heldMessages.set(`${to} ${message.kind}`, { writeSequence, term: s.term, outgoing: { to, message } });
}

export function isHardStateDurable(s: RaftState): boolean {
  return !s.isHardStateDirty && s.hardStateSequence <= s.durableSequence;
}

export function hasUnsavedChanges(s: RaftState): boolean {
  return s.isHardStateDirty || s.unsavedStart !== null || s.unsavedBatches.length > 0;
}

/** Returns the next disk write, or null if none is needed. Afterwards every entry is durable or being written. */
export function takeWrite(s: RaftState, now: number): LogWrite | null {
  if (!hasUnsavedChanges(s)) return null;
  const sequence = ++s.writeSequence;
  const hardState: HardState | null = s.isHardStateDirty ? { term: s.term, vote: s.vote } : null;
  if (hardState !== null) s.hardStateSequence = sequence;
  s.isHardStateDirty = false;
  const start = s.unsavedStart;
  s.unsavedStart = null;
  const batches = s.unsavedBatches;
  s.unsavedBatches = [];
  s.pendingWrites.push({ sequence, term: s.term, last: s.log.last, startedAt: now });
  return { sequence, hardState, start, batches };
}

/**
 * Rewrites all unapplied entries at the end of the write-ahead log, so that its older segments can be deleted. This
 * serves replicas that wait a long time for a commit, because they are cut off from a majority or were removed. If some
 * entries are not in memory, this call only requests that they be loaded.
 */
export function rewriteUnapplied(s: RaftState, bytes_max: number): void {
  if (s.unsavedBatches.length > 0 || s.pendingWrites.length > 0) return;
  const { missing, batches } = s.log.batchesAfter(s.applied);
  if (batches.reduce((sum, { size }) => sum + size, 0) > bytes_max) return;
  for (const batch of missing)
    if (!s.loadingBatches.has(batch)) {
      s.loadingBatches.add(batch);
      s.out.batchesToLoad.push(batch);
    }
  if (missing.length === 0) s.unsavedBatches = batches;
}

/**
 * Marks the disk writes up to `sequence`, and their entries still in the log, as durable, and sends the held messages.
 * If this made the current term and vote durable, returns that write's duration in ms.
 */
export function onWriteDurable(s: RaftState, sequence: number): number | undefined {
  let hardStateWrite_ms: number | undefined;
  s.durableSequence = sequence;
  for (let write = s.pendingWrites[0]; write !== undefined && write.sequence <= sequence; write = s.pendingWrites[0]) {
    s.log.markDurable(write.last);
    s.durableTimes.record(write.last, s.now);
    s.durableTerm = write.term;
    s.lastWrite_ms = s.now - write.startedAt;
    if (write.sequence === s.hardStateSequence && !s.isHardStateDirty) hardStateWrite_ms = s.lastWrite_ms;
    s.pendingWrites.shift();
  }
  for (const [key, held] of s.heldMessages) {
    if (held.writeSequence > sequence) continue;
    s.heldMessages.delete(key);
    // Drop a held message of an earlier term, because the vote or acknowledgement in it may no longer be valid.
    if (held.term === s.term) send(s, held.outgoing.to, held.outgoing.message);
  }
  return hardStateWrite_ms;
}
