/** What the screen shows: what is, or while time stands still what was. */
import type { Recording } from './recording.js';
import { focusedGroup, sortedNodes } from './selectors.js';
import { type OutputEntry, pickUiState, type ScreenState } from './state.js';

/** The state to be shown. What a person has made of the screen stays; what he types meanwhile is answered below what was answered then. `over`: the recording does not go on. */
export function displayedState(state: ScreenState, recording: Recording, isReplay = false): ScreenState {
  const { past } = state;
  if (past === null) return state;
  const pastState = recording.stateAt(past.at);
  const offset_ms = state.now - pastState.now;
  const newEntries = state.output
    .filter(({ id }) => id >= past.since)
    .map((entry): OutputEntry => (entry.form === 'running' ? { ...entry, since: entry.since - offset_ms } : entry));
  const displayed = { ...pastState, ...pickUiState(state), output: [...pastState.output, ...newEntries] };
  if (past.log !== null) displayed.log = logAtTime(displayed, past.log);
  return isReplay ? displayed : { ...displayed, past: { ...past, meanwhile: state } };
}

/** What of these entries the nodes had then, and which of them had it. */
function logAtTime(pastState: ScreenState, rows: ScreenState['log']): ScreenState['log'] {
  const group = focusedGroup(pastState);
  const on = (index: number) =>
    sortedNodes(pastState)
      .filter(({ groups }) => (groups[group]?.last ?? 0) >= index)
      .map(({ id }) => id);
  return rows.map((row) => ({ ...row, on: on(Number(row['index'])) })).filter((row) => row.on.length > 0);
}

/** The same of a store, made once for each of its states. */
export function memoizeDisplayedState(
  getState: () => ScreenState,
  recording: Recording,
  isReplay = false,
): () => ScreenState {
  let cached: { readonly state: ScreenState; readonly displayed: ScreenState } | null = null;
  return () => {
    const state = getState();
    if (cached?.state !== state) cached = { state, displayed: displayedState(state, recording, isReplay) };
    return cached.displayed;
  };
}

/** How time is gone through while it stands still: by so many milliseconds, by what happened, by each thing that was told; or to either end. */
export type RewindStep = number | 'event' | 'news' | 'end';

/** The moment that one step leads to, back (-1) or on (1). It stays within what is remembered. */
export function timeAfterStep(
  { feed, now }: ScreenState,
  recording: Recording,
  at: number,
  step: RewindStep,
  direction: -1 | 1,
): number {
  const bounds = { from: recording.startTime, to: Math.max(now, recording.endTime) };
  const to = () => {
    if (typeof step === 'number') return at + direction * step;
    if (step === 'news') return recording.adjacentUpdateTime(at, direction);
    if (step === 'end') return direction === 1 ? bounds.to : bounds.from;
    const events = feed.filter((event) => event.at >= bounds.from);
    return (
      (direction === 1 ? events.find((event) => event.at > at) : events.findLast((event) => event.at < at))?.at ?? at
    );
  };
  return Math.min(bounds.to, Math.max(bounds.from, to()));
}
