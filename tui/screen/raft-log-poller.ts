/** Polls the focused group's latest Raft log entries while the Raft panel is open, up to the displayed time. */
import type { Timer } from '../../protocol/platform/env.js';
import type { ScreenStore } from './command-runner.js';
import type { ScreenContext } from './screen-context.js';
import type { ScreenState } from './state/screen-state.js';
import { focusedGroup } from './state/selectors.js';
import type { ScreenClock } from './state/store.js';

const POLLED_ENTRY_COUNT = 40;
const POLL_INTERVAL_MS = 1000;

/** `getDisplayed` returns the displayed state, which can be rewound. Returns a function that stops polling. */
export function pollRaftLog(
  context: ScreenContext,
  store: ScreenStore,
  clock: ScreenClock,
  getDisplayed: () => ScreenState,
): () => void {
  const controller = new AbortController();
  let timer: Timer | null = null;
  let isReading = false;
  /** The rewind time of the last read; null for the live view. */
  let lastReadTime: number | null = null;
  const read = async (): Promise<void> => {
    timer = null;
    isReading = true;
    lastReadTime = rewindTimeOf(store.get());
    const isRewound = lastReadTime !== null;
    const line = isRewound
      ? `log ${POLLED_ENTRY_COUNT} --from ${Math.max(1, highestLastIndex(getDisplayed()) - POLLED_ENTRY_COUNT + 1)}`
      : `log ${POLLED_ENTRY_COUNT}`;
    const { ok, result } = await context.execute(line, controller.signal, () => {});
    isReading = false;
    if (controller.signal.aborted || store.get().open !== 'raft') return clearLog();
    timer = clock.after(POLL_INTERVAL_MS, () => void read());
    // A read fails while the group has no leader. The previous entries are then still the newest known.
    if (ok && Array.isArray(result)) store.dispatch({ kind: isRewound ? 'earlier' : 'log', rows: result }, 'soon');
  };
  /** Clears the entries, so that they are not mistaken for the current log later. */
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

function highestLastIndex(state: ScreenState): number {
  const group = focusedGroup(state);
  return Math.max(0, ...Object.values(state.nodes).map(({ groups }) => groups[group]?.last ?? 0));
}
