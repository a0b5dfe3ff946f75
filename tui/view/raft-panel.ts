/** How Raft keeps one group: each node's part in it with every word explained, and the newest entries of its log. */
import { selectGroup } from '../session/groups.js';
import { focusedGroup, sortedNodes } from '../session/selectors.js';
import type { ScreenState } from '../session/state.js';
import { formatCountOrDash, formatSize } from '../spelling.js';
import { fitToWidth } from '../terminal/cells.js';
import type { LivePanel } from './live-panel.js';
import type { Look } from './look.js';
import { type NodeWords, nodeWords } from './node-words.js';
import { dim, type ScreenRow, span } from './row.js';
import { tableRows } from './table.js';

/** A row of the table. `means` explains the label. */
function fact(label: string, means: string, of: (node: NodeWords) => string) {
  return { label, means, of };
}

/** Of a node without a replica of the group nothing is told. */
const ofGroup = (index: 'term' | 'commit' | 'applied') => (node: NodeWords) =>
  formatCountOrDash(node.condition === 'no-replica' ? null : node[index]);
const roleOf = ({ condition, mark, word }: NodeWords) =>
  condition === 'no-replica' ? 'no replica' : `${mark} ${word}`;
const leadsOf = ({ leads, holds }: NodeWords) => (leads === null ? '-' : `${leads} of ${holds}`);
const logSizeOf = ({ log_bytes }: NodeWords) => (log_bytes === null ? '-' : formatSize(log_bytes));

const FACTS = [
  fact('role', 'the leader orders entries; followers replicate them', roleOf),
  fact('term', 'election number; a higher term supersedes a lower one', ofGroup('term')),
  fact('commit', 'last entry known to be on disk on a majority', ofGroup('commit')),
  fact('applied', 'last entry that this node has applied to its state', ofGroup('applied')),
  fact('lag', 'entries behind the highest known commit index', ({ lag }) => formatCountOrDash(lag)),
  fact('leads', 'Raft groups that this node leads, of all that it hosts', leadsOf),
  fact('log', 'size of the write-ahead log, shared by all groups', logSizeOf),
  fact('uptime', 'time since the process started', ({ up }) => up ?? '-'),
  fact('pid', 'process ID', ({ pid }) => String(pid ?? '-')),
];

/** The title, the names of the nodes, a blank row, the head of the log. */
const HEAD_ROWS = 4;
const LABEL_WIDTH = 9;
const VALUE_WIDTH = 13;

export const RAFT: LivePanel = {
  name: 'raft',
  title: 'Raft',
  count: ({ log }) => FACTS.length + HEAD_ROWS + log.length,
  table(state, { width, from, rows }, look) {
    const means = isBeside(state, width)
      ? []
      : FACTS.map((fact): ScreenRow => [dim(`${fact.label}: `), span(fact.means)]);
    return [...factRows(state, width, look), ...means, [], ...logRows(state, width, look)].slice(from, from + rows);
  },
  line: () => [],
};

/** What the words mean stands beside the numbers where there is room, else below them. */
const MEANS_WIDTH = 56;

function isBeside(state: ScreenState, width: number): boolean {
  return width - LABEL_WIDTH - sortedNodes(state).length * VALUE_WIDTH >= MEANS_WIDTH;
}

function factRows(state: ScreenState, width: number, look: Look): ScreenRow[] {
  const group = focusedGroup(state);
  const { term = 0, leader = '' } = selectGroup(state, group) ?? {};
  const fits = Math.floor((width - LABEL_WIDTH) / VALUE_WIDTH);
  const nodes = sortedNodes(state)
    .slice(0, fits)
    .map((node) => nodeWords(state, node, look));
  const beside = isBeside(state, width);
  const led = leader === '' ? 'no leader' : `led by ${leader} in term ${term}`;
  const head: ScreenRow = [
    dim(fitToWidth('', LABEL_WIDTH)),
    ...nodes.map(({ id }) => span(fitToWidth(id, VALUE_WIDTH), { bold: true })),
    ...(beside ? [dim('description')] : []),
  ];
  const title: ScreenRow = [
    dim('Group '),
    span(group, { bold: true }),
    span(`, ${led}.  `),
    span('focus c', { tone: 'command' }),
    dim(' switches group'),
  ];
  return [
    title,
    head,
    ...FACTS.map(
      ({ label, means, of }): ScreenRow => [
        dim(fitToWidth(label, LABEL_WIDTH)),
        ...nodes.map((node) =>
          span(`${fitToWidth(span(of(node)).text, VALUE_WIDTH - 1)} `, label === 'role' ? { tone: node.tone } : {}),
        ),
        ...(beside ? [dim(means)] : []),
      ],
    ),
  ];
}

function logRows(state: ScreenState, width: number, look: Look): ScreenRow[] {
  if (state.log.length === 0) {
    const isRead = state.past === null || state.past.meanwhile !== undefined;
    return [[dim(isRead ? 'loading the log' : 'the log was not recorded at this time')]];
  }
  const rows = state.log
    .toReversed()
    .map(({ index, term, command, kind, on }) => ({ index, term, entry: command || kind, on }));
  return tableRows(rows, width, look);
}
