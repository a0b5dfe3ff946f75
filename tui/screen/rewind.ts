/** Computes the state that the TUI displays, either live or rewound to a past time, and the steps of a rewind. */
import { POLL_TIMEOUT_MS } from './raft-message-poller.js';
import type { Recording } from './recording/recording.js';
import { type RaftMessages, selectTimeline } from './state/raft-messages.js';
import { type OutputEntry, pickUiState, type ScreenState } from './state/screen-state.js';
import { showsRaftMessages } from './state/selectors.js';

/** A node's report of a Raft message arrives within this time after the message. */
const REPORT_DELAY_MS_MAX = 2 * POLL_TIMEOUT_MS;
/** A step searches this far for the next Raft message, because decoding a whole recording would block the screen. */
const MESSAGE_SEARCH_MS = 30_000;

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
  if (showsRaftMessages(displayed)) displayed.raftMessages = messagesAround(pastState, recording);
  if (state.scrolledFrom !== null)
    displayed.scrolledFrom = displayedState({ ...state.scrolledFrom, past }, recording, isReplay);
  return isReplay ? displayed : { ...displayed, past: { ...past, liveState: state } };
}

const messagesByState = new WeakMap<ScreenState, RaftMessages>();

/** Adds the Raft messages that were reported soon after a past state, because some of them had happened by then. */
function messagesAround(pastState: ScreenState, recording: Recording): RaftMessages {
  const cached = messagesByState.get(pastState);
  if (cached !== undefined) return cached;
  const { raftMessages, now } = pastState;
  const until = now + REPORT_DELAY_MS_MAX;
  const records = [...raftMessages.records];
  for (const { at, action } of recording.actions(now)) {
    if (at > until) break;
    if (action.kind === 'raft-messages' && action.batch.group === raftMessages.group)
      records.push(...action.batch.records);
  }
  const messages = { ...raftMessages, records };
  if (recording.endTime > until) messagesByState.set(pastState, messages);
  return messages;
}

/** Returns the time of the Raft message before (-1) or after (1) the time `at`, or undefined if there is none. */
function adjacentMessageTime(recording: Recording, at: number, direction: -1 | 1): number | undefined {
  const findAround = (time: number) => {
    const times = selectTimeline(messagesAround(recording.stateAt(time), recording))
      .filter((item) => item.record.event !== 'gap' && item.at >= recording.startTime)
      .map((item) => item.at);
    return direction === 1 ? times.find((other) => other > at) : times.findLast((other) => other < at);
  };
  const near = findAround(at);
  if (near !== undefined || direction === -1) return near;
  const { group } = recording.stateAt(at).raftMessages;
  for (const { at: reportedAt, action } of recording.actions(at)) {
    if (reportedAt > at + MESSAGE_SEARCH_MS + REPORT_DELAY_MS_MAX) return at + MESSAGE_SEARCH_MS;
    if (action.kind !== 'raft-messages' || action.batch.group !== group || action.batch.records.length === 0) continue;
    const next = findAround(reportedAt);
    if (next !== undefined) return next;
  }
  return undefined;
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

/** The smallest step in time. `message` falls back to it before the first Raft message and after the last. */
export const SHORT_STEP_MS = 100;

/** A rewind step: a duration in ms, or a jump to the adjacent event, Raft message, update or end of the recording. */
export type RewindStep = number | 'event' | 'message' | 'update' | 'end';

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
    if (step === 'message') return adjacentMessageTime(recording, at, direction) ?? at + direction * SHORT_STEP_MS;
    if (step === 'update') return recording.adjacentUpdateTime(at, direction);
    if (step === 'end') return direction === 1 ? bounds.to : bounds.from;
    const events = feed.filter((event) => event.at >= bounds.from);
    return (
      (direction === 1 ? events.find((event) => event.at > at) : events.findLast((event) => event.at < at))?.at ?? at
    );
  };
  return Math.min(bounds.to, Math.max(bounds.from, to()));
}
