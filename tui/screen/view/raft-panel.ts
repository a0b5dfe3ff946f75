/** The Raft panel: the nodes' logs of the displayed group side by side, its last election, messages and entries. */
import { wrapWholeText } from '../../terminal/cells.js';
import { type NodeLog, selectNodeLogs, termAt } from '../state/raft-logs.js';
import { tellRaftStory } from '../state/raft-story.js';
import type { ScreenState } from '../state/screen-state.js';
import { focusedGroup, isStatusRestricted, showsRaftMessages } from '../state/selectors.js';
import { BOX_FRAME_WIDTH } from './box.js';
import type { LivePanel } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { raftGridRows } from './raft-grid.js';
import { messageRows, timerRows } from './raft-message-rows.js';
import { dim, fitRow, type ScreenRow, span } from './row.js';
import { tableRows } from './table.js';
import { createTheme, type Theme } from './theme.js';

/** Every glyph is one cell wide, so the number of rows is the same in all themes. */
const COUNTING_THEME = createTheme({ ascii: false, colour: false });

/** The widths that the messages and the entries need side by side. */
const COLUMN_WIDTHS_MIN = { messages: 67, entries: 47 };
/** In a narrower panel, the entries follow this many rows of messages. */
const STACKED_MESSAGE_ROWS = { live: 12, rewound: 6 };

export const RAFT_PANEL: LivePanel = {
  name: 'raft',
  title: 'Raft',
  legend: [dim("a cell is an entry's term; [ ] not committed")],
  // The first row counts as the panel's header.
  count: (state) => panelRows(state, state.size.columns - BOX_FRAME_WIDTH, COUNTING_THEME).length - 1,
  renderTable: (state, { width, offset, rows }, theme) => panelRows(state, width, theme).slice(offset, offset + rows),
  renderSummary: () => [],
};

function panelRows(state: ScreenState, width: number, theme: Theme): ScreenRow[] {
  const logs = selectNodeLogs(state);
  if (logs.length === 0) return [[dim('no node has reported its log yet')]];
  const story = tellRaftStory(state, logs).flatMap(({ text, isWarning }) =>
    wrapWholeText(span(text).text, width).map((line): ScreenRow => [span(line, isWarning ? { tone: 'warn' } : {})]),
  );
  const grid = raftGridRows(state, logs, width, theme);
  if (!showsRaftMessages(state)) return [...grid, ...story, [], ...entryRows(state, logs, width, theme)];
  return [...grid, ...timerRows(state, logs, width, theme), ...rowsBelowTimers(state, logs, story, width, theme)];
}

/** Arranges the story, the messages and the entries. */
function rowsBelowTimers(
  state: ScreenState,
  logs: readonly NodeLog[],
  story: readonly ScreenRow[],
  width: number,
  theme: Theme,
): ScreenRow[] {
  const messages = messageRows(state, logs, theme);
  const divider = dim(`${theme.glyphs.box.vertical} `);
  const spareWidth = width - COLUMN_WIDTHS_MIN.messages - COLUMN_WIDTHS_MIN.entries - divider.text.length;
  if (spareWidth < 0) {
    // A long story must not hide the message at which a rewind stands.
    const [above, below] = state.past === null ? [story, []] : [[], story];
    const shown = messages.slice(0, STACKED_MESSAGE_ROWS[state.past === null ? 'live' : 'rewound']);
    return [...above, ...shown, ...below, [], ...entryRows(state, logs, width, theme)];
  }
  const messageWidth = COLUMN_WIDTHS_MIN.messages + Math.ceil(spareWidth / 2);
  const entries = entryRows(state, logs, width - messageWidth - divider.text.length, theme);
  const rows = Array.from({ length: Math.max(messages.length, entries.length) }, (_, row) => [
    ...fitRow(messages[row] ?? [], messageWidth, theme),
    divider,
    ...(entries[row] ?? []),
  ]);
  return [...story, [], ...rows];
}

/** Lists the entries that any node has at the displayed time, newest first, with the nodes that have each. */
function entryRows(state: ScreenState, logs: readonly NodeLog[], width: number, theme: Theme): ScreenRow[] {
  const displayedGroup = focusedGroup(state);
  const rows = new Map<string, { index: number; term: number; entry: string; on: string[] }>();
  // Recordings of 0.5.0 and earlier do not name the group of an entry.
  for (const { group = displayedGroup, command, kind, ...position } of state.log) {
    const [index, term] = [Number(position['index']), Number(position['term'])];
    // Index and term identify an entry on all nodes (the Log Matching Property).
    const hasEntry = (log: NodeLog) => index <= log.replica.last && (termAt(log, index) ?? term) === term;
    const on = logs.filter(hasEntry).map(({ node }) => node.id);
    if (group === displayedGroup && on.length > 0)
      rows.set(`${index} ${term}`, { index, term, entry: maskSessionIds(String(command || kind)), on });
  }
  if (rows.size > 0)
    return tableRows(
      [...rows.values()].sort((a, b) => b.index - a.index || b.term - a.term),
      width,
      theme,
    );
  if (isStatusRestricted(state)) return [[dim('the entries need the permission `read all`')]];
  const canLoad = state.past === null || state.past.liveState !== undefined;
  return [[dim(canLoad ? 'loading the entries' : 'the entries were not recorded at this time')]];
}
