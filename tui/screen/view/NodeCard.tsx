/** Renders a node as a card: its role in the title, and its term, commit index, load and cache inside. */
import { formatCount, formatCountOrDash, formatRate } from '../../format/format.js';
import { BOX_FRAME_WIDTH, drawBox } from './box.js';
import { Lines } from './Lines.js';
import type { NodeDisplay } from './node-display.js';
import { dim, fadeRow, justify, type ScreenRow, span, sparkline } from './row.js';
import type { Theme, Tone } from './theme.js';

/** Renders exactly `width` cells by `CARD_ROWS` rows. `peakRate` is the highest recent request rate of any node. */
export function NodeCard({
  node,
  peakRate,
  width,
  theme,
}: {
  node: NodeDisplay;
  peakRate: number;
  width: number;
  theme: Theme;
}) {
  const innerWidth = width - BOX_FRAME_WIDTH;
  const detailRows = node.isStale ? absentNodeRows(node, innerWidth) : liveNodeRows(node, peakRate, innerWidth, theme);
  const isUnknown = node.term === null && node.condition !== 'no-replica';
  const rows = isUnknown ? [[dim(node.description)], [], []] : [termAndCommitRow(node, innerWidth), ...detailRows];
  const framed = drawBox(rows, width, theme, {
    title: [
      span(node.id, { bold: true }),
      span(` ${node.glyph} ${node.label}`, { tone: node.tone, bold: node.label === node.label.toUpperCase() }),
      ...(node.absenceText === '' ? [] : [dim(` ${node.absenceText}`)]),
    ],
    topRightText: node.address === '' ? [] : [dim(shortenAddress(node.address))],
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

function termAndCommitRow(node: NodeDisplay, width: number): ScreenRow {
  const indexes: ScreenRow = [
    dim('term '),
    span(formatCountOrDash(node.term)),
    dim('  commit '),
    span(formatCountOrDash(node.commit)),
  ];
  if (node.isStale) return justify(fadeRow(indexes), [dim('last known')], width);
  return justify(indexes, [syncStatusSpan(node)], width);
}

function syncStatusSpan({ missingEntries }: NodeDisplay) {
  return missingEntries === 0 ? dim('in sync') : span(`${formatCount(missingEntries)} behind`, { tone: 'warn' });
}

const SPARKLINE_WIDTH = 16;

function liveNodeRows(node: NodeDisplay, peakRate: number, width: number, theme: Theme): ScreenRow[] {
  const { cache, warning, rates } = node;
  const graph = sparkline(rates, Math.min(SPARKLINE_WIDTH, Math.max(0, width - 16)), peakRate, theme);
  const loadRow = justify([dim('load  '), span(graph)], [span(formatRate(rates.at(-1) ?? 0)), dim('/s')], width);
  const cacheRow = cache === null ? [dim('cache -')] : [dim('cache '), span(cache.lines, { bold: true })];
  return [
    warning === '' ? loadRow : [span(`${theme.glyphs.flag} ${warning}`, { tone: 'warn' })],
    justify(cacheRow, cache === null ? [] : [dim(cache.hits)], width),
  ];
}

function absentNodeRows(node: NodeDisplay, width: number): ScreenRow[] {
  const { description, failoverTexts, remedy } = node;
  const failoverRow: ScreenRow = [
    dim(failoverTexts.find((text) => text.length <= width) ?? failoverTexts.at(-1) ?? description),
  ];
  return [failoverRow, remedy === '' ? [] : [dim('to recover:  '), span(remedy, { tone: 'command', bold: true })]];
}
