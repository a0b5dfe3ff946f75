/** Draws what `tail` shows, newest line last: a pane for each node and one for the apps, or else one list. */
import { formatTimeWithMs, pluralize } from '../../format/format.js';
import type { LogLine } from '../../health/log-tail.js';
import { formatLogMessage } from '../../health/log-view.js';
import { displayWidth, fitToWidth, wrapText } from '../../terminal/cells.js';
import type { ScrollRange } from '../state/browser-input.js';
import { type NodeLine, SCREEN_LIMITS, type ScreenState } from '../state/screen-state.js';
import { focusedGroup, isStatusForbidden, scrolledState, sortedNodes } from '../state/selectors.js';
import { BOX_FRAME_WIDTH, drawBox } from './box.js';
import { type ScreenLayout, WIDE_CARD_WIDTH_MIN, widthAt } from './layout.js';
import { forbiddenPanelText } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, joinSegments, rowWidth, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

const FRAME_ROWS = 2;
/** The cells of a border that a caption cannot use. */
export const CAPTION_MARGIN = 5;
const LINE_ROWS_MAX = 4;
const APP_PANE_SHARE = 1 / 3;
/** The warnings of a node's log that the sentence `lost contact with n2` already covers. */
const CONTACT_WARNING = /^peer (down|unreachable)\b/;

interface Pane {
  readonly title: string;
  readonly width: number;
  readonly rows: readonly ScreenRow[];
}

/** Returns exactly `layout.paneRows` rows. */
export function nodePaneRows(current: ScreenState, layout: ScreenLayout, theme: Theme): ScreenRow[] {
  const state = scrolledState(current);
  const panes = buildPanes(state, layout);
  const height = layout.paneRows - FRAME_ROWS;
  const hints = commandHints(state);
  const boxes = panes.map(({ title, width, rows }, index) => {
    const end = Math.max(height, rows.length - state.scroll);
    const isLast = index === panes.length - 1;
    const position =
      end < rows.length
        ? [span('paused, PgDn', { tone: 'warn' })]
        : end > height
          ? [dim(`${end - height} above, PgUp`)]
          : [];
    const segments = hints
      .slice(index, isLast ? undefined : index + 1)
      .map((variants) => ({ variants, dropPriority: 1 }));
    return drawBox(
      Array.from({ length: height }, (_, row) => rows[end - height + row] ?? []),
      width,
      theme,
      {
        title: [span(title, { bold: true })],
        topRightText: position,
        footer: joinSegments(segments, width - CAPTION_MARGIN, '   '),
        borderStyle: { tone: 'command' },
      },
    );
  });
  return (boxes[0] ?? []).map((_, row) => boxes.flatMap((box) => box[row] ?? []));
}

export function nodePaneScrollRange(state: ScreenState, layout: ScreenLayout): ScrollRange {
  const height = layout.paneRows - FRAME_ROWS;
  const longest = Math.max(...buildPanes(state, layout).map(({ rows }) => rows.length));
  return { page: Math.max(1, height - 1), max: Math.max(0, longest - height) };
}

/** Returns the other forms of `tail`, each with and without its description. */
function commandHints(state: ScreenState): ScreenRow[][] {
  const { node, content } = state.logs;
  // An app has no Raft groups or log files.
  if (node !== null && selectAppLines(state).length > 0) return [];
  const isReplay = state.past !== null && state.past.liveState === undefined;
  const hasLogFiles = !isReplay && sortedNodes(state).some(({ process }) => process !== null);
  const hint = (flag: string, description: string): ScreenRow[] => {
    const command = span(['tail', node ?? '', flag].filter((word) => word !== '').join(' '), { tone: 'command' });
    return [[command, dim(` for ${description}`)], [command]];
  };
  return [
    ...(content === 'group' ? [] : [hint('', nameDisplayedGroup(state))]),
    ...(content === 'all' ? [] : [hint('--all', 'all groups')]),
    ...(content === 'raw' || !hasLogFiles ? [] : [hint('--raw', 'log files')]),
  ];
}

function nameDisplayedGroup(state: ScreenState): string {
  const group = focusedGroup(state);
  return group === '' ? 'one group' : `group ${group}`;
}

function buildPanes(state: ScreenState, { mode, columns }: ScreenLayout): Pane[] {
  const { node, content } = state.logs;
  const isOneList = mode !== 'cards' || node !== null || content === 'raw';
  const appLines = selectAppLines(state);
  const lines = [...selectLines(state), ...(isOneList ? appLines : [])];
  if (isOneList && appLines.length > 0) lines.sort((a, b) => a.wall - b.wall);
  const appPane = (title: string, width: number) => ({
    title,
    width,
    rows: lineRows(appLines, ['node'], width, isOneList),
  });
  if (node !== null && appLines.length > 0) return [appPane(`${node}: output`, columns)];
  const appWidth = isOneList || appLines.length === 0 ? 0 : Math.floor(columns * APP_PANE_SHARE);
  const subject = content === 'raw' ? 'log files' : content === 'all' ? 'all groups' : nameDisplayedGroup(state);
  const emptyText = content !== 'raw' && isStatusForbidden(state) ? forbiddenPanelText('monitor') : 'nothing yet';
  const ids = isOneList ? [node] : sortedNodes(state).map(({ id }) => id);
  const panes = ids.map((id, index) => {
    const width = widthAt(index, ids.length, columns - appWidth);
    const own = lines.filter((line) => id === null || line.node === id);
    const labels = [...(id === null ? (['node'] as const) : []), ...(content === 'all' ? (['group'] as const) : [])];
    const emptyRows = wrapText(emptyText, width - BOX_FRAME_WIDTH, LINE_ROWS_MAX).map((line) => [dim(line)]);
    const rows = own.length === 0 ? emptyRows : lineRows(own, labels, width, isOneList);
    return { title: `${id ?? 'all nodes'}: ${subject}`, width, rows };
  });
  return appWidth === 0 ? panes : [...panes, appPane('apps', appWidth)];
}

function selectAppLines({ appLines, logs: { node }, past, wall }: ScreenState): NodeLine[] {
  return appLines
    .filter(
      (line) => (node === null || node === line.name || node === line.app) && (past === null || line.wall <= wall),
    )
    .slice(-SCREEN_LIMITS.log_lines_max)
    .map((line) => ({ node: line.name, wall: line.wall, group: '', text: line.text, tone: 'plain', rank: null }));
}

/** Returns the sentences with the warnings of the log files, or else all lines of the log files. */
function selectLines(state: ScreenState): NodeLine[] {
  const { logs, nodeLines, past, wall } = state;
  const fromFiles = logs.lines
    .filter(({ level, text }) => logs.content === 'raw' || (level >= 40 && !CONTACT_WARNING.test(text)))
    .map(toNodeLine)
    // A rewind hides the lines that were written after the displayed time.
    .filter((line) => past === null || line.wall <= wall);
  if (logs.content === 'raw') return fromFiles;
  const displayed = focusedGroup(state);
  const sentences = nodeLines.filter(({ group }) => logs.content === 'all' || group === '' || group === displayed);
  return fromFiles.length === 0 ? sentences : [...sentences, ...fromFiles].sort((a, b) => a.wall - b.wall);
}

function toNodeLine(line: LogLine): NodeLine {
  const tone = line.level >= 50 ? 'bad' : line.level >= 40 ? 'warn' : 'plain';
  return { node: line.node, wall: Date.parse(line.time), group: '', text: formatLogMessage(line), tone, rank: null };
}

/** The count comes first, where a long key cannot truncate it. */
function lineText({ text, omitted }: NodeLine): string {
  if (omitted === undefined) return text;
  return `${omitted === 0 ? '' : `${pluralize(omitted, 'invalidation')} not shown, then `}${maskSessionIds(text)}`;
}

function lineRows(
  lines: readonly NodeLine[],
  labels: readonly ('node' | 'group')[],
  paneWidth: number,
  isOneList: boolean,
): ScreenRow[] {
  const labelWidths = labels.map((label) => Math.max(...lines.map((line) => displayWidth(line[label]))) + 1);
  // Of `12:04:26.1`, a pane shows `04:26.1`, and a narrow one `26.1`.
  const timeStart = isOneList ? 0 : paneWidth >= WIDE_CARD_WIDTH_MIN ? 'hh:'.length : 'hh:mm:'.length;
  return lines.flatMap((line) => {
    const prefix = [
      dim(`${formatTimeWithMs(line.wall).slice(timeStart, 'hh:mm:ss.s'.length)} `),
      ...labels.map((label, index) => span(fitToWidth(line[label], labelWidths[index] ?? 0), { bold: true })),
    ];
    const indent = [span(' '.repeat(rowWidth(prefix)))];
    const width = Math.max(1, paneWidth - BOX_FRAME_WIDTH - rowWidth(prefix));
    return wrapText(span(lineText(line)).text, width, LINE_ROWS_MAX).map(
      (text, index): ScreenRow => [...(index === 0 ? prefix : indent), span(text, { tone: line.tone })],
    );
  });
}
