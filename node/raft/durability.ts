/** The order in which things become durable: saves, and the messages that wait for them (thesis 3.8; openraft, I/O ordering). */
import type { Save, State } from './state.js';
import { send } from './state.js';
import type { HardState, NodeId, PeerMessage } from './types.js';

/** Kinds of messages that wait for a save: votes and acknowledgements. One of each kind may wait for each member. */
export const HELD_KINDS = 2;

/** Sends a message once the present hard state is durable: at once if it is. It replaces a waiting message of the same kind to the same peer. */
export function sendDurably(s: State, to: NodeId, message: PeerMessage): void {
  const sequence = s.stateDirty ? s.saveSequence + 1 : s.stateSave;
  if (sequence <= s.savedSequence) send(s, to, message);
  else s.held.set(`${to} ${message.kind}`, { sequence, term: s.term, outgoing: { to, message } });
}

/** True when the present term and vote are durable. */
export function isStateSaved(s: State): boolean {
  return !s.stateDirty && s.stateSave <= s.savedSequence;
}

/** True when there is something to save. */
export function hasSave(s: State): boolean {
  return s.stateDirty || s.unsavedStart !== null || s.unsaved.length > 0;
}

/** What has to be saved now, or null. Afterwards the whole log is saved or being saved. */
export function takeSave(s: State, now: number): Save | null {
  if (!hasSave(s)) return null;
  const sequence = ++s.saveSequence;
  const state: HardState | null = s.stateDirty ? { term: s.term, vote: s.vote } : null;
  if (state !== null) s.stateSave = sequence;
  s.stateDirty = false;
  const start = s.unsavedStart;
  s.unsavedStart = null;
  const runs = s.unsaved;
  s.unsaved = [];
  s.saves.push({ sequence, term: s.term, last: s.log.last, since: now });
  return { sequence, state, start, runs };
}

/**
 * Saves all entries that are not applied here again, at the end of the log on disk: after that, no older part of the log is needed for them. For replicas that
 * wait long to hear whether entries are committed, because they are cut off from a majority or in no configuration any more. While some of the entries still
 * have to be read back, it only asks for them.
 */
export function rewrite(s: State, bytes_max: number): void {
  if (s.unsaved.length > 0 || s.saves.length > 0) return;
  const { missing, runs } = s.log.behind(s.applied);
  if (runs.reduce((sum, { size }) => sum + size, 0) > bytes_max) return;
  for (const run of missing)
    if (!s.loading.has(run)) {
      s.loading.add(run);
      s.out.loads.push(run);
    }
  if (missing.length === 0) s.unsaved = runs;
}

/**
 * The saves up to `sequence` are durable, and so are their entries that are still in the log. Sends the messages that waited for them. Returns how long it took
 * to save the present term and vote, ms, if this made them durable.
 */
export function onSaved(s: State, sequence: number): number | undefined {
  let took: number | undefined;
  s.savedSequence = sequence;
  for (let save = s.saves[0]; save !== undefined && save.sequence <= sequence; save = s.saves[0]) {
    s.log.saved(save.last);
    s.saved.note(save.last, s.now);
    s.durableTerm = save.term;
    s.saveTook = s.now - save.since;
    if (save.sequence === s.stateSave && !s.stateDirty) took = s.saveTook;
    s.saves.shift();
  }
  for (const [key, held] of s.held) {
    if (held.sequence > sequence) continue;
    s.held.delete(key);
    // A message of an earlier term would promise what no longer holds.
    if (held.term === s.term) send(s, held.outgoing.to, held.outgoing.message);
  }
  return took;
}
