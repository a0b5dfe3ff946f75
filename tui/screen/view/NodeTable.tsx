/** Renders one row per node, for terminals that have no space for node cards. */
import { formatCountOrDash, formatRate } from '../../format/format.js';
import { fitToWidth } from '../../terminal/cells.js';
import { ledGroupsRow, syncStatusSpan } from './group-row.js';
import { Lines } from './Lines.js';
import type { NodeDisplay } from './node-display.js';
import { dim, LAST_KNOWN_MARK, rowWidth, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

export function NodeTable(props: { nodes: readonly NodeDisplay[]; hidden: number; width: number; theme: Theme }) {
  const { nodes, hidden, width, theme } = props;
  const idWidth = Math.max(2, ...nodes.map(({ id }) => Math.min(ID_WIDTH_MAX, id.length)));
  const labelWidth = Math.max(
    ...nodes.map(({ label, absenceText }) => label.length + (absenceText === '' ? 0 : absenceText.length + 1)),
  );
  const commitWidth = Math.max(COMMIT_WIDTH_MIN, ...nodes.map(({ commit }) => formatCountOrDash(commit).length));
  const widths = { idWidth, labelWidth: Math.min(LABEL_WIDTH_MAX, labelWidth), commitWidth };
  const rows = nodes.map((node) => {
    const row = nodeRow(node, widths, width, theme);
    const led = node.isStale || node.ledGroups.length === 0 ? [] : ledGroupsRow(node, width - rowWidth(row) - 2);
    return led.length === 0 ? row : [...row, span('  '), ...led];
  });
  const overflowRows: ScreenRow[] = hidden > 0 ? [[dim(` and ${hidden} more: see \`nodes\``)]] : [];
  return <Lines rows={[...rows, ...overflowRows]} width={width} theme={theme} />;
}

const ID_WIDTH_MAX = 12;
const LABEL_WIDTH_MAX = 20;
const COMMIT_WIDTH_MIN = 3;
/** From this table width, the labels `term` and `commit` are spelled out rather than abbreviated. */
const FULL_LABELS_WIDTH_MIN = 76;

type ColumnWidths = Readonly<Record<'idWidth' | 'labelWidth' | 'commitWidth', number>>;

function nodeRow(node: NodeDisplay, widths: ColumnWidths, width: number, theme: Theme): ScreenRow {
  const { idWidth, labelWidth, commitWidth } = widths;
  const { id, glyph, label, absenceText, tone, isStale, term, commit, laggingGroups, rates, cache, warning } = node;
  const isWide = width >= FULL_LABELS_WIDTH_MIN;
  const state = fitToWidth(`${label}${absenceText === '' ? '' : ` ${absenceText}`}`, labelWidth);
  const prefix: ScreenRow = [
    span(` ${fitToWidth(span(id).text, idWidth)}`, { bold: true }),
    span(` ${glyph} ${state}`, { tone, bold: label === label.toUpperCase() }),
  ];
  if (term === null && (isStale || node.condition !== 'no-replica'))
    return [...prefix, span('  '), ...remedyRow(node), dim(node.description)];
  const [termLabel, commitLabel] = isWide ? ['term ', 'commit '] : ['t', 'c'];
  const indexes: ScreenRow = [
    dim(`  ${termLabel}`),
    span(String(term ?? '-').padEnd(isWide ? 2 : 1), { dim: isStale }),
    dim(`  ${commitLabel}`),
    span(formatCountOrDash(commit).padEnd(commitWidth), { dim: isStale }),
  ];
  if (isStale) {
    const advice = [span('  '), ...remedyRow(node), dim(node.failoverTexts.at(-1) ?? node.description)];
    const marked = [...prefix, ...indexes, dim(LAST_KNOWN_MARK.text), ...advice];
    return rowWidth(marked) <= width ? marked : [...prefix, ...indexes, ...advice];
  }
  if (node.olderPart === 'role') return [...prefix, ...indexes, span('  '), syncStatusSpan(node)];
  const rateRow: ScreenRow = [span(`${formatRate(rates.at(-1) ?? 0).padStart(6)}`), dim('/s  ')];
  const cacheRow = cache?.lines ?? [dim('-')];
  if (warning !== '') {
    const warningSpan = span(`  ${theme.glyphs.flag} ${warning}`, { tone: 'warn' });
    const full = [
      ...prefix,
      ...indexes,
      span('  '),
      ...(node.uncommitted > 0 ? [syncStatusSpan(node)] : cacheRow),
      warningSpan,
    ];
    return rowWidth(full) <= width ? full : [...prefix, ...indexes, warningSpan];
  }
  const syncRow: ScreenRow = [span('  '), syncStatusSpan(node)];
  return [...prefix, ...indexes, ...rateRow, ...cacheRow, ...(isWide || laggingGroups.length > 0 ? syncRow : [])];
}

function remedyRow({ remedy }: NodeDisplay): ScreenRow {
  return remedy === '' ? [] : [span(remedy, { tone: 'command', bold: true }), span('  ')];
}
