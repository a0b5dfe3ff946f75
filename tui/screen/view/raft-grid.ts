/** Draws the nodes' logs side by side, as in the Raft paper: a column per log index, and in each cell a term. */
import { formatCount } from '../../format/format.js';
import { fitToWidth } from '../../terminal/cells.js';
import { type NodeLog, termAt } from '../state/raft-logs.js';
import { findLastMessage } from '../state/raft-messages.js';
import type { ReplicaView, ScreenState } from '../state/screen-state.js';
import { focusedGroup, isLive, showsRaftMessages } from '../state/selectors.js';
import { OLDER_REPORT_TEXT } from './group-row.js';
import { describeNode } from './node-display.js';
import { dim, fadeRow, fitRow, LAST_KNOWN_MARK, rowWidth, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

/** The width of the ellipsis that stands for omitted entries, with its padding. */
const GAP_WIDTH = 2;
/** The votes are omitted if they would leave room for fewer log entries. */
const COLUMNS_BESIDE_VOTES_MIN = 8;
/** Room for the note is always reserved, so that the columns do not shift when it appears. */
const SHORT_NOTE = 'older';

export function raftGridRows(state: ScreenState, logs: readonly NodeLog[], width: number, theme: Theme): ScreenRow[] {
  const highest = (figureOf: (log: NodeLog) => number) => Math.max(0, ...logs.map(figureOf));
  const newestTerm = highest(({ replica }) => replica.term);
  const [ids, roles, terms, commits] = alignColumns(
    logs.map((log) => describeLog(state, log, theme)),
    theme,
  );
  const labelWidth = rowWidth([ids, roles, terms].flatMap((column) => column?.[0] ?? []));
  // Without it, the node's own term would look like its first entry.
  const divider = dim(theme.glyphs.box.vertical);
  const termWidth = String(newestTerm).length + 2;
  const cellWidth = Math.max(termWidth, String(highest(({ replica }) => replica.last)).length + 1);
  const freeWidth = width - labelWidth - rowWidth([divider]) - rowWidth(commits?.[0] ?? []) - 1;
  const votes = logs.map((log) => describeVote(log, newestTerm));
  const widthBesideVotes = freeWidth - Math.max(OLDER_REPORT_TEXT.length + 1, ...votes.map(rowWidth));
  const showsVotes = widthBesideVotes >= COLUMNS_BESIDE_VOTES_MIN * cellWidth;
  const noteWidth = logs.every(({ node }) => isLive(state, node)) ? SHORT_NOTE.length : LAST_KNOWN_MARK.text.length;
  const indexes = chooseIndexes(logs, cellWidth, showsVotes ? widthBesideVotes : freeWidth - noteWidth);
  const cells = (cellAt: (index: number) => TextSpan, last: number): ScreenRow =>
    indexes.flatMap((index, column) => {
      const cell = cellAt(index);
      const gap = dim(fitToWidth(index <= last ? theme.glyphs.more : '', GAP_WIDTH));
      return [...(hasGapBefore(indexes, column) ? [gap] : []), span(' '.repeat(cellWidth - cell.text.length)), cell];
    });
  const header = [
    dim(fitToWidth('log index', labelWidth)),
    divider,
    ...cells((index) => dim(`${index} `), Number.POSITIVE_INFINITY),
  ];
  const rows = logs.map((log, row): ScreenRow => {
    const label = [ids, roles, terms].flatMap((column) => column?.[row] ?? []);
    const entries = cells((index) => entryCell(log, index, theme), log.replica.last);
    const { isStale, olderPart } = describeNode(state, log.node, theme);
    const figures = [...entries, span(' '), ...(commits?.[row] ?? [])];
    if (isStale) return [...label, divider, ...fadeRow(figures), LAST_KNOWN_MARK];
    const olderNote = span(showsVotes ? ` ${OLDER_REPORT_TEXT}` : SHORT_NOTE, { tone: 'warn' });
    return [
      ...label,
      divider,
      ...figures,
      ...(olderPart === null && findNewerRole(state, log) === null ? (showsVotes && votes[row]) || [] : [olderNote]),
    ];
  });
  return [header, ...rows];
}

/** Transposes rows of cells into columns, and pads the cells of each column to one width. */
function alignColumns(table: readonly (readonly ScreenRow[])[], theme: Theme): ScreenRow[][] {
  return (table[0] ?? []).map((_, position) => {
    const column = table.map((row) => row[position] ?? []);
    const width = Math.max(...column.map(rowWidth)) + 1;
    return column.map((cell) => fitRow(cell, width, theme));
  });
}

/** A whole election can pass between two status reports, so a rewind takes the role and term from a newer message. */
function findNewerRole(state: ScreenState, { node, replica }: NodeLog): Pick<ReplicaView, 'role' | 'term'> | null {
  if (state.past === null || !showsRaftMessages(state)) return null;
  const message = findLastMessage(state.raftMessages, node.id, state.now);
  if (message === undefined || (message.at <= (node.heard ?? 0) && message.ownTerm <= replica.term)) return null;
  const { role, ownTerm: term } = message;
  return role === replica.role && term === replica.term ? null : { role, term };
}

/** Returns a node's name, role, term and commit index. */
function describeLog(state: ScreenState, log: NodeLog, theme: Theme): ScreenRow[] {
  const newer = findNewerRole(state, log);
  const replica = { ...log.replica, ...newer };
  const node = newer ? { ...log.node, groups: { ...log.node.groups, [focusedGroup(state)]: replica } } : log.node;
  const { glyph, label, tone } = describeNode(state, node, theme);
  return [
    [span(node.id, { bold: true })],
    [span(`${glyph} ${label}`, { tone })],
    [dim(' term '), span(formatCount(replica.term), { term: replica.term, bold: true })],
    [dim(' commit '), span(formatCount(replica.commit))],
  ];
}

function describeVote({ node, replica, history }: NodeLog, newestTerm: number): ScreenRow {
  // A vote of an earlier term could be mistaken for one in the election that the panel tells.
  const vote = replica.term === newestTerm ? (history?.vote ?? '') : '';
  return vote === '' ? [] : [dim(` voted for ${vote === node.id ? 'itself' : vote}`)];
}

function entryCell(log: NodeLog, index: number, { glyphs }: Theme): TextSpan {
  const { replica, history, conflict } = log;
  if (index > replica.last) return span('');
  const term = termAt(log, index);
  const [text, colour] = term === undefined ? [glyphs.dot, {}] : [term, { term }];
  if (index > replica.commit) return span(`[${text}]`, { ...colour, inverse: conflict !== null && index >= conflict });
  const discarded = history?.discarded;
  const wasReplaced = discarded?.term === replica.term && index >= discarded.first && index <= discarded.last;
  return span(`${text} `, { ...colour, bold: wasReplaced });
}

function hasGapBefore(indexes: readonly number[], column: number): boolean {
  return indexes[column] !== (indexes[column - 1] ?? 0) + 1;
}

/**
 * Returns the log indexes to display, in ascending order. Under load, the place where logs diverge is soon far behind
 * their end, so the indexes that explain the logs come first, and the newest entries fill the remaining width.
 */
function chooseIndexes(logs: readonly NodeLog[], cellWidth: number, width: number): number[] {
  const end = Math.max(0, ...logs.map(({ replica }) => replica.last));
  const divergences = logs.flatMap(({ conflict, replica, history }) => {
    const first = conflict ?? (history?.discarded?.term === replica.term ? history.discarded.first : null);
    return first === null ? [] : [first, first - 1];
  });
  const termStart = Math.max(0, ...logs.map(({ history }) => history?.terms.at(-1)?.index ?? 0));
  const wanted = [
    end,
    ...divergences,
    ...logs.map(({ replica }) => replica.last),
    termStart,
    termStart - 1,
    ...logs.map(({ replica }) => replica.commit),
    ...Array.from({ length: Math.max(0, Math.floor(width / cellWidth)) }, (_, back) => end - back),
  ];
  let chosen: number[] = [];
  for (const index of new Set(wanted.filter((item) => item > 0))) {
    const next = [...chosen, index].sort((a, b) => a - b);
    const gaps = next.filter((_, column) => hasGapBefore(next, column)).length;
    if (next.length * cellWidth + gaps * GAP_WIDTH <= width) chosen = next;
  }
  return chosen;
}
