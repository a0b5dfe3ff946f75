/** Computes the state that the TUI displays, either live or rewound to a past time, and the steps of a rewind. */
import type { Recording } from './recording/recording.js';
import { type OutputEntry, pickUiState, type ScreenState } from './state/screen-state.js';

/** Returns the state to display. While rewound, UI state stays live and new commands appear below the past output. */
export function displayedState(state: ScreenState, recording: Recording, isReplay = false): ScreenState {
  const { past } = state;
  if (past === null) return state;
  const pastState = recording.stateAt(past.at);
  const offset_ms = state.now - pastState.now;
  const newEntries = state.output
    .filter(({ id }) => id >= past.since)
    .map((entry): OutputEntry => (entry.form === 'running' ? { ...entry, since: entry.since - offset_ms } : entry));
  const displayed = { ...pastState, ...pickUiState(state), output: [...pastState.output, ...newEntries] };
  // The recorded entries can include some that a leader has since overwritten, so they are kept.
  if (past.log !== null) displayed.log = [...displayed.log, ...past.log];
  if (state.scrolledFrom !== null)
    displayed.scrolledFrom = displayedState({ ...state.scrolledFrom, past }, recording, isReplay);
  return isReplay ? displayed : { ...displayed, past: { ...past, liveState: state } };
}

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

/** A rewind step: a duration in ms, or a jump to the adjacent event, update (`news`) or end of the recording. */
export type RewindStep = number | 'event' | 'update' | 'end';

/** Returns the time after one step back (-1) or forward (1), clamped to the recording. */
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
    if (step === 'update') return recording.adjacentUpdateTime(at, direction);
    if (step === 'end') return direction === 1 ? bounds.to : bounds.from;
    const events = feed.filter((event) => event.at >= bounds.from);
    return (
      (direction === 1 ? events.find((event) => event.at > at) : events.findLast((event) => event.at < at))?.at ?? at
    );
  };
  return Math.min(bounds.to, Math.max(bounds.from, to()));
}
