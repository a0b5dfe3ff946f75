/** Renders a node as a card: its role in the title, and its term, commit index, load and cache inside, and its groups below. */
import { formatCountOrDash, formatRate } from '../../format/format.js';
import type { Tone } from '../../format/tone.js';
import { wrapText } from '../../terminal/cells.js';
import { BOX_FRAME_WIDTH, drawBox } from './box.js';
import { ledGroupsRow, syncStatusSpan } from './group-row.js';
import { Lines } from './Lines.js';
import type { NodeDisplay } from './node-display.js';
import { dim, fadeRow, justify, rowWidth, type ScreenRow, span, sparkline } from './row.js';
import type { Theme } from './theme.js';

/** Renders exactly `width` cells by `CARD_ROWS` rows. `peakRate` is the highest recent request rate of any node. */
export function NodeCard({
  node,
  peakRate,
  width,
  isNarrow,
  theme,
}: {
  node: NodeDisplay;
  peakRate: number;
  width: number;
  isNarrow: boolean;
  theme: Theme;
}) {
  const innerWidth = width - BOX_FRAME_WIDTH;
  const detailRows = node.isStale
    ? absentNodeRows(node, innerWidth, isNarrow)
    : liveNodeRows(node, peakRate, innerWidth, isNarrow, theme);
  const isUnknown = node.term === null && node.condition !== 'no-replica';
  const rows = isUnknown ? detailRows.map((_, i) => (i === 0 ? [dim(node.description)] : [])) : detailRows;
  const framed = drawBox(rows, width, theme, {
    title: [
      span(node.id, { bold: true }),
      span(` ${node.glyph} ${node.label}`, { tone: node.tone, bold: node.label === node.label.toUpperCase() }),
      ...(node.absenceText === '' ? [] : [dim(` ${node.absenceText}`)]),
    ],
    topRightText: node.address === '' ? [] : [dim(shortenAddress(node.address))],
    footer: isUnknown ? [] : ledGroupsRow(node, innerWidth - 1),
    borderStyle: borderStyleOf(node),
  });
  return <Lines rows={framed} width={width} theme={theme} />;
}

/** The border of a leader or an unhealthy node has the colour of its state. Other borders are dim. */
function borderStyleOf(node: NodeDisplay): { tone?: Tone; dim?: boolean } {
  return node.condition === 'follower' || node.tone === 'plain' ? { dim: true } : { tone: node.tone };
}

function shortenAddress(address: string): string {
  return address.startsWith('127.0.0.1:') ? address.slice('127.0.0.1'.length) : address;
}

/** Returns the first variant that fits `width`, or else the last. */
function firstFitting(width: number, ...variants: ScreenRow[]): ScreenRow {
  return variants.find((row) => rowWidth(row) <= width) ?? variants.at(-1) ?? [];
}

function indexRow({ term, commit }: NodeDisplay, width: number): ScreenRow {
  const labelled = (termLabel: string, commitLabel: string): ScreenRow => [
    dim(termLabel),
    span(formatCountOrDash(term)),
    dim(commitLabel),
    span(formatCountOrDash(commit)),
  ];
  return firstFitting(width, labelled('term ', '  commit '), labelled('term ', ' commit '), labelled('term ', ' c'));
}

const SPARKLINE_WIDTH = 16;

function liveNodeRows(node: NodeDisplay, peakRate: number, width: number, isNarrow: boolean, theme: Theme) {
  const { cache, rates } = node;
  const graph = sparkline(rates, Math.min(SPARKLINE_WIDTH, Math.max(1, width - 14)), peakRate, theme);
  const loadRow = justify([dim('load  '), span(graph)], [span(formatRate(rates.at(-1) ?? 0)), dim('/s')], width);
  const lines = cache?.lines ?? [dim('-')];
  const cacheRow = justify(firstFitting(width, [dim('cache '), ...lines], lines), [dim(cache?.hits ?? '')], width);
  const status = node.condition === 'no-replica' ? dim(node.description) : syncStatusSpan(node);
  const warning = node.warning === '' ? '' : span(`${theme.glyphs.flag} ${node.warning}`).text;
  const warningRow = (text: string): ScreenRow => [span(text, { tone: 'warn' })];
  if (node.olderPart === 'role') return [indexRow(node, width), [status], ...(isNarrow ? [[]] : []), cacheRow];
  if (!isNarrow)
    return [justify(indexRow(node, width), [status], width), warning === '' ? loadRow : warningRow(warning), cacheRow];
  const [first, second] = warning === '' ? [loadRow] : wrapText(warning, width, 2).map(warningRow);
  return [indexRow(node, width), ...(second ? [first ?? [], second] : [[status], first ?? []]), cacheRow];
}

function absentNodeRows(node: NodeDisplay, width: number, isNarrow: boolean): ScreenRow[] {
  const { description, failoverTexts, remedy } = node;
  const [indexes, lastKnown] = [fadeRow(indexRow(node, width)), [dim('last known')]];
  const command = span(remedy, { tone: 'command', bold: true });
  return [
    ...(isNarrow ? [indexes, lastKnown] : [justify(indexes, lastKnown, width)]),
    firstFitting(width, ...(failoverTexts.length === 0 ? [description] : failoverTexts).map((text) => [dim(text)])),
    remedy === '' ? [] : firstFitting(width, [dim('to recover:  '), command], [dim('run '), command]),
  ];
}
