/** Reads the newest entries of the log of the group in focus for as long as the panel that shows them is open; while time stands still those up to then. */
import type { Timer } from '../protocol/env.js';
import type { ScreenStore } from './runner.js';
import type { ScreenContext } from './session/context.js';
import { focusedGroup } from './session/selectors.js';
import type { ScreenState } from './session/state.js';
import type { ScreenClock } from './session/store.js';

/** Entries asked for, and how long after an answer the next question waits, ms. */
const ENTRY_COUNT = 40;
const POLL_INTERVAL_MS = 1000;

/** Begins to watch whether it is open. `shown`: what the screen shows, be it earlier. Returns the way to stop. */
export function pollRaftLog(
  context: ScreenContext,
  store: ScreenStore,
  clock: ScreenClock,
  getDisplayed: () => ScreenState,
): () => void {
  const controller = new AbortController();
  let timer: Timer | null = null;
  let isReading = false;
  /** The moment of which it was read last; null for the present. */
  let lastReadTime: number | null = null;
  const read = async (): Promise<void> => {
    timer = null;
    isReading = true;
    lastReadTime = rewindTimeOf(store.get());
    const isRewound = lastReadTime !== null;
    const line = isRewound
      ? `log ${ENTRY_COUNT} --from ${Math.max(1, highestLastIndex(getDisplayed()) - ENTRY_COUNT + 1)}`
      : `log ${ENTRY_COUNT}`;
    const { ok, result } = await context.execute(line, controller.signal, () => {});
    isReading = false;
    if (controller.signal.aborted || store.get().open !== 'raft') return clearLog();
    timer = clock.after(POLL_INTERVAL_MS, () => void read());
    // While there is no leader what it told last is still the newest that is known.
    if (ok && Array.isArray(result)) store.dispatch({ kind: isRewound ? 'earlier' : 'log', rows: result }, 'soon');
  };
  /** Nobody is to take it for what is in the log later on. */
  const clearLog = () => {
    if (store.get().log.length > 0) store.dispatch({ kind: 'log', rows: [] });
  };
  const onStateChange = () => {
    const isOpen = store.get().open === 'raft';
    const isDue = timer === null || rewindTimeOf(store.get()) !== lastReadTime;
    if (timer !== null && (!isOpen || isDue)) timer.cancel();
    if (isOpen && isDue && !isReading) void read();
    if (isOpen || timer === null) return;
    timer = null;
    clearLog();
  };
  const unsubscribe = store.subscribe(onStateChange);
  return () => {
    controller.abort();
    timer?.cancel();
    unsubscribe();
  };
}

function rewindTimeOf({ past }: ScreenState): number | null {
  return past?.at ?? null;
}

/** The index of the last entry that any node has of the group in focus. */
function highestLastIndex(state: ScreenState): number {
  const group = focusedGroup(state);
  return Math.max(0, ...Object.values(state.nodes).map(({ groups }) => groups[group]?.last ?? 0));
}
