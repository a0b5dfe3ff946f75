/** The Raft panel: each node's state in the focused group, with descriptions, and the latest log entries. */

import { formatCountOrDash, formatSize } from '../../format/format.js';
import { fitToWidth } from '../../terminal/cells.js';
import { selectGroup } from '../state/group-summaries.js';
import type { ScreenState } from '../state/screen-state.js';
import { focusedGroup, highestCommit, sortedNodes } from '../state/selectors.js';
import { BOX_FRAME_WIDTH } from './box.js';
import type { LivePanel } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { describeNode, type NodeDisplay } from './node-display.js';
import { dim, type ScreenRow, span } from './row.js';
import { tableRows } from './table.js';
import type { Theme } from './theme.js';

function defineField(label: string, description: string, format: (node: NodeDisplay) => string) {
  return { label, description, format };
}

/** Formats a term or index, or a dash if the node has no replica of the focused group. */
const replicaFieldFormatter = (index: 'term' | 'commit' | 'applied') => (node: NodeDisplay) =>
  formatCountOrDash(node.condition === 'no-replica' ? null : node[index]);
const formatRole = ({ condition, glyph, label }: NodeDisplay) =>
  condition === 'no-replica' ? 'no replica' : `${glyph} ${label}`;
const formatLedGroups = ({ ledCount, replicaCount }: NodeDisplay) =>
  ledCount === null ? '-' : `${ledCount} of ${replicaCount}`;
const formatLogSize = ({ log_bytes }: NodeDisplay) => (log_bytes === null ? '-' : formatSize(log_bytes));

const NODE_FIELDS = [
  defineField('role', 'the leader orders entries; followers replicate them', formatRole),
  defineField('term', 'election number; a higher term supersedes a lower one', replicaFieldFormatter('term')),
  defineField('commit', 'last entry known to be on disk on a majority', replicaFieldFormatter('commit')),
  defineField('applied', 'last entry that this node has applied to its state', replicaFieldFormatter('applied')),
  defineField('lag', 'entries behind the highest known commit index', ({ lag }) => formatCountOrDash(lag)),
  defineField('leads', 'Raft groups that this node leads, of all that it hosts', formatLedGroups),
  defineField('log', 'size of the write-ahead log, shared by all groups', formatLogSize),
  defineField('uptime', 'time since the process started', ({ uptime }) => uptime ?? '-'),
  defineField('pid', 'process ID', ({ pid }) => String(pid ?? '-')),
];

/** Rows for the node names, a blank line and the header of the log table. The title is the panel's own header. */
const HEADER_ROWS = 3;
const LABEL_WIDTH = 9;
const VALUE_WIDTH_MIN = 13;

export const RAFT_PANEL: LivePanel = {
  name: 'raft',
  title: 'Raft',
  count(state) {
    const rowsPerField = hasInlineDescriptions(state, state.size.columns - BOX_FRAME_WIDTH) ? 1 : 2;
    return NODE_FIELDS.length * rowsPerField + HEADER_ROWS + state.log.length;
  },
  renderTable(state, { width, offset, rows }, theme) {
    const description = hasInlineDescriptions(state, width)
      ? []
      : NODE_FIELDS.map((field): ScreenRow => [dim(`${field.label}: `), span(field.description)]);
    return [...fieldRows(state, width, theme), ...description, [], ...logRows(state, width, theme)].slice(
      offset,
      offset + rows,
    );
  },
  renderSummary: () => [],
};

/** Field descriptions are displayed next to the values if this width is free, and below them otherwise. */
const DESCRIPTION_WIDTH = 56;

function hasInlineDescriptions(state: ScreenState, width: number): boolean {
  return width - LABEL_WIDTH - sortedNodes(state).length * valueWidthOf(state) >= DESCRIPTION_WIDTH;
}

/** The commit index is the longest figure. */
function valueWidthOf(state: ScreenState): number {
  const commit = highestCommit(state, focusedGroup(state));
  return Math.max(VALUE_WIDTH_MIN, formatCountOrDash(commit).length + 1);
}

function fieldRows(state: ScreenState, width: number, theme: Theme): ScreenRow[] {
  const group = focusedGroup(state);
  const { term = 0, leader = '' } = selectGroup(state, group) ?? {};
  const valueWidth = valueWidthOf(state);
  const nodeCount = sortedNodes(state).length;
  const nodesMax = Math.floor((width - LABEL_WIDTH) / valueWidth);
  const nodes = sortedNodes(state)
    .slice(0, nodesMax)
    .map((node) => describeNode(state, node, theme));
  const isInline = hasInlineDescriptions(state, width);
  const leaderText = leader === '' ? 'no leader' : `led by ${leader} in term ${term}`;
  const header: ScreenRow = [
    dim(fitToWidth(nodeCount > nodesMax ? `${nodesMax} of ${nodeCount}` : '', LABEL_WIDTH)),
    ...nodes.map(({ id }) => span(fitToWidth(id, valueWidth), { bold: true })),
    ...(isInline ? [dim('description')] : []),
  ];
  const title: ScreenRow = [
    dim('Group '),
    span(group, { bold: true }),
    span(`, ${leaderText}.  `),
    span('focus c', { tone: 'command' }),
    dim(' switches group'),
  ];
  return [
    title,
    header,
    ...NODE_FIELDS.map(
      ({ label, description, format }): ScreenRow => [
        dim(fitToWidth(label, LABEL_WIDTH)),
        ...nodes.map((node) =>
          span(`${fitToWidth(span(format(node)).text, valueWidth - 1)} `, label === 'role' ? { tone: node.tone } : {}),
        ),
        ...(isInline ? [dim(description)] : []),
      ],
    ),
  ];
}

function logRows(state: ScreenState, width: number, theme: Theme): ScreenRow[] {
  if (state.log.length === 0) {
    const canLoad = state.past === null || state.past.liveState !== undefined;
    return [[dim(canLoad ? 'loading the log' : 'the log was not recorded at this time')]];
  }
  const rows = state.log
    .toReversed()
    .map(({ index, term, command, kind, on }) => ({ index, term, entry: maskSessionIds(String(command || kind)), on }));
  return tableRows(rows, width, theme);
}
