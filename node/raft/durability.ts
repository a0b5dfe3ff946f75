/** The order in which things become durable: saves, and the messages that wait for them (thesis 3.8; openraft, I/O ordering). */
import type { LogWrite, RaftState } from './state.js';
import { send } from './state.js';
import type { HardState, NodeId, PeerMessage } from './types.js';

/** Kinds of messages that wait for a save: votes and acknowledgements. One of each kind may wait for each member. */
export const HELD_MESSAGE_KINDS = 2;

/** Sends a message once the present hard state is durable: at once if it is. It replaces a waiting message of the same kind to the same peer. */
export function sendWhenDurable(s: RaftState, to: NodeId, message: PeerMessage): void {
  const sequence = s.isHardStateDirty ? s.writeSequence + 1 : s.hardStateSequence;
  if (sequence <= s.durableSequence) send(s, to, message);
  else s.heldMessages.set(`${to} ${message.kind}`, { sequence, term: s.term, outgoing: { to, message } });
}

/** True when the present term and vote are durable. */
export function isHardStateDurable(s: RaftState): boolean {
  return !s.isHardStateDirty && s.hardStateSequence <= s.durableSequence;
}

/** True when there is something to save. */
export function hasUnsavedChanges(s: RaftState): boolean {
  return s.isHardStateDirty || s.unsavedStart !== null || s.unsaved.length > 0;
}

/** What has to be saved now, or null. Afterwards the whole log is saved or being saved. */
export function takeWrite(s: RaftState, now: number): LogWrite | null {
  if (!hasUnsavedChanges(s)) return null;
  const sequence = ++s.writeSequence;
  const hardState: HardState | null = s.isHardStateDirty ? { term: s.term, vote: s.vote } : null;
  if (hardState !== null) s.hardStateSequence = sequence;
  s.isHardStateDirty = false;
  const start = s.unsavedStart;
  s.unsavedStart = null;
  const batches = s.unsaved;
  s.unsaved = [];
  s.pendingWrites.push({ sequence, term: s.term, last: s.log.last, startedAt: now });
  return { sequence, hardState, start, batches };
}

/**
 * Saves all entries that are not applied here again, at the end of the log on disk: after that, no older part of the log is needed for them. For replicas that
 * wait long to hear whether entries are committed, because they are cut off from a majority or in no configuration any more. While some of the entries still
 * have to be read back, it only asks for them.
 */
export function rewriteUnapplied(s: RaftState, bytes_max: number): void {
  if (s.unsaved.length > 0 || s.pendingWrites.length > 0) return;
  const { missing, batches } = s.log.batchesAfter(s.applied);
  if (batches.reduce((sum, { size }) => sum + size, 0) > bytes_max) return;
  for (const batch of missing)
    if (!s.loadingBatches.has(batch)) {
      s.loadingBatches.add(batch);
      s.out.loads.push(batch);
    }
  if (missing.length === 0) s.unsaved = batches;
}

/**
 * The saves up to `sequence` are durable, and so are their entries that are still in the log. Sends the messages that waited for them. Returns how long it took
 * to save the present term and vote, ms, if this made them durable.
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
    if (held.sequence > sequence) continue;
    s.heldMessages.delete(key);
    // A message of an earlier term would promise what no longer holds.
    if (held.term === s.term) send(s, held.outgoing.to, held.outgoing.message);
  }
  return hardStateWrite_ms;
}
