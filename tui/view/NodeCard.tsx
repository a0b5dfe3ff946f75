/** A node as a card: its role in the frame; its term and commit index, its work and its cache inside. */
import { formatCount, formatCountOrDash, formatRate } from '../spelling.js';
import { Lines } from './Lines.js';
import type { Look, Tone } from './look.js';
import type { NodeWords } from './node-words.js';
import { PANEL_MARGIN, panel } from './panel.js';
import { dim, faded, type ScreenRow, span, sparkline, spread } from './row.js';

/** A card of exactly `width` cells and CARD_ROWS rows. `top`: the most that any node has done in a second lately. */
export function NodeCard({ node, top, width, look }: { node: NodeWords; top: number; width: number; look: Look }) {
  const inner = width - PANEL_MARGIN;
  const work = node.isStale ? goneRows(node, inner) : liveRows(node, top, inner, look);
  const isUnknown = node.term === null && node.condition !== 'no-replica';
  const rows = isUnknown ? [[dim(node.line)], [], []] : [indexRow(node, inner), ...work];
  const framed = panel(rows, width, look, {
    title: [
      span(node.id, { bold: true }),
      span(` ${node.mark} ${node.word}`, { tone: node.tone, bold: node.word === node.word.toUpperCase() }),
      ...(node.since === '' ? [] : [dim(` ${node.since}`)]),
    ],
    corner: node.address === '' ? [] : [dim(portOf(node.address))],
    edge: edgeOf(node),
  });
  return <Lines rows={framed} width={width} look={look} />;
}

/** The frame of a leader and of whatever is wrong has the colour of its state; the others keep to the background. */
function edgeOf(node: NodeWords): { tone?: Tone; dim?: boolean } {
  return node.condition === 'follower' || node.tone === 'plain' ? { dim: true } : { tone: node.tone };
}

function portOf(address: string): string {
  return address.startsWith('127.0.0.1:') ? address.slice('127.0.0.1'.length) : address;
}

/** What it holds of the group in focus, or held when it went. */
function indexRow(node: NodeWords, width: number): ScreenRow {
  const indexes: ScreenRow = [
    dim('term '),
    span(formatCountOrDash(node.term)),
    dim('  commit '),
    span(formatCountOrDash(node.commit)),
  ];
  if (node.isStale) return spread(faded(indexes), [dim('last known')], width);
  return spread(indexes, [stepOf(node)], width);
}

function stepOf({ missing }: NodeWords) {
  return missing === 0 ? dim('in sync') : span(`${formatCount(missing)} behind`, { tone: 'warn' });
}

const SPARK_WIDTH = 16;

function liveRows(node: NodeWords, top: number, width: number, look: Look): ScreenRow[] {
  const { cache, note, rates } = node;
  const graph = sparkline(rates, Math.min(SPARK_WIDTH, Math.max(0, width - 16)), top, look);
  const work = spread([dim('load  '), span(graph)], [span(formatRate(rates.at(-1) ?? 0)), dim('/s')], width);
  const lines = cache === null ? [dim('cache -')] : [dim('cache '), span(cache.lines, { bold: true })];
  return [
    note === '' ? work : [span(`${look.glyphs.flag} ${note}`, { tone: 'warn' })],
    spread(lines, cache === null ? [] : [dim(cache.hits)], width),
  ];
}

/** What became of its work, and how to bring it back. */
function goneRows(node: NodeWords, width: number): ScreenRow[] {
  const { line, taken, mend } = node;
  const means: ScreenRow = [dim(taken.find((text) => text.length <= width) ?? taken.at(-1) ?? line)];
  return [means, mend === '' ? [] : [dim('to recover:  '), span(mend, { tone: 'command', bold: true })]];
}
