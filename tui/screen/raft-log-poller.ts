/** Polls the displayed group's latest Raft log entries while the Raft panel is open, up to the displayed time. */
import type { Timer } from '../../protocol/platform/env.js';
import { toDisplayedLogRow } from '../commands/definitions/cluster/log-rows.js';
import type { Reply } from '../commands/runtime/reply.js';
import type { ScreenStore } from './command-runner.js';
import type { ScreenContext } from './screen-context.js';
import { findNewestLeader, selectNodeLogs } from './state/raft-logs.js';
import type { ScreenState } from './state/screen-state.js';
import { focusedGroup, isLive, isStatusRestricted } from './state/selectors.js';
import type { ScreenClock } from './state/store.js';

const POLLED_ENTRY_COUNT = 40;
const POLL_INTERVAL_MS = 1000;
/** The minimum time between reads that a change of the logs causes, so that a busy cluster is not read constantly. */
const CHANGE_INTERVAL_MS = 250;
/** A node that hangs must not keep the panel from reading the node that takes over. */
const READ_TIMEOUT = '1s';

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
  let lastRead = { at: Number.NEGATIVE_INFINITY, key: '' };
  const read = async (): Promise<void> => {
    const displayed = getDisplayed();
    const kind = displayed.past === null ? 'log' : 'earlier';
    timer?.cancel();
    isReading = true;
    lastRead = { at: clock.now(), key: readKey(displayed) };
    const rows = await readEntries(displayed, (line) => context.execute(line, controller.signal, () => {}));
    isReading = false;
    if (controller.signal.aborted) return;
    timer = clock.after(POLL_INTERVAL_MS, () => void read());
    // If no node responded, the previous entries are still the newest known.
    if (store.get().open !== 'raft') onStateChange();
    else if (rows.length > 0) store.dispatch({ kind, rows }, 'soon');
  };
  const onStateChange = () => {
    if (isReading) return;
    if (store.get().open === 'raft') {
      const isDue = clock.now() - lastRead.at >= CHANGE_INTERVAL_MS && readKey(getDisplayed()) !== lastRead.key;
      if (timer === null || isDue) void read();
    } else if (timer !== null) {
      timer.cancel();
      timer = null;
      // Clear the entries, so that they are not mistaken for the current log later.
      if (store.get().log.length > 0) store.dispatch({ kind: 'log', rows: [] });
    }
  };
  const unsubscribe = store.subscribe(onStateChange);
  return () => {
    controller.abort();
    timer?.cancel();
    unsubscribe();
  };
}

function readKey(displayed: ScreenState): string {
  return `${displayed.past?.at} ${readCommands(displayed).join()}`;
}

async function readEntries(state: ScreenState, execute: (line: string) => Promise<Reply>): Promise<ScreenState['log']> {
  const replies = await Promise.all(readCommands(state).map(execute));
  return replies.flatMap(entriesOf);
}

/** Returns the entries in a reply of `log`, each with its Raft group. */
export function entriesOf({ ok, result, group }: Reply): ScreenState['log'] {
  return ok && Array.isArray(result) ? result.map((row) => ({ ...toDisplayedLogRow(row), group })) : [];
}

/** Reads the leader's log, or else the longest, and each log that has entries which conflict with the leader's. */
function readCommands(displayed: ScreenState): string[] {
  const live = displayed.past?.liveState ?? displayed;
  if (isStatusRestricted(live)) return [];
  const logs = selectNodeLogs(displayed)
    .filter(({ node: { id } }) => live.nodes[id] !== undefined && isLive(live, live.nodes[id]))
    .sort((a, b) => b.replica.last - a.replica.last);
  const main = findNewestLeader(logs) ?? logs[0];
  return logs
    .filter((log) => log === main || log.conflict !== null)
    .map(({ node, replica }) => {
      const from = Math.max(1, replica.last - POLLED_ENTRY_COUNT + 1);
      return `log ${POLLED_ENTRY_COUNT} --from ${from} --group ${focusedGroup(displayed)} --timeout ${READ_TIMEOUT} @${node.id}`;
    });
}
