/** Nodes as one line each, where there is no room for cards or there are many of them. */
import { formatCount, formatCountOrDash, formatRate } from '../spelling.js';
import { fitToWidth } from '../terminal/cells.js';
import { Lines } from './Lines.js';
import type { Look } from './look.js';
import type { NodeWords } from './node-words.js';
import { dim, type ScreenRow, span } from './row.js';

/** A line per node; `hidden` more do not fit. */
export function NodeTable(props: { nodes: readonly NodeWords[]; hidden: number; width: number; look: Look }) {
  const { nodes, hidden, width, look } = props;
  const names = Math.max(2, ...nodes.map(({ id }) => Math.min(ID_WIDTH_MAX, id.length)));
  const words = Math.max(...nodes.map(({ word, since }) => word.length + (since === '' ? 0 : since.length + 1)));
  const rows = nodes.map((node) => nodeRow(node, names, Math.min(WORD_WIDTH_MAX, words), width, look));
  const rest: ScreenRow[] = hidden > 0 ? [[dim(` and ${hidden} more: see \`nodes\``)]] : [];
  return <Lines rows={[...rows, ...rest]} width={width} look={look} />;
}

const ID_WIDTH_MAX = 12;
const WORD_WIDTH_MAX = 20;
/** From this width on words stand where letters would do. */
const ROOMY = 76;

function nodeRow(node: NodeWords, names: number, words: number, width: number, look: Look): ScreenRow {
  const { id, mark, word, since, tone, isStale, term, commit, missing, rates, cache, note } = node;
  const isRoomy = width >= ROOMY;
  const state = fitToWidth(`${word}${since === '' ? '' : ` ${since}`}`, words);
  const head: ScreenRow = [
    span(` ${fitToWidth(span(id).text, names)}`, { bold: true }),
    span(` ${mark} ${state}`, { tone, bold: word === word.toUpperCase() }),
  ];
  if (term === null && (isStale || node.condition !== 'no-replica'))
    return [...head, span('  '), ...mendOf(node), dim(node.line)];
  const [termWord, commitWord] = isRoomy ? ['term ', 'commit '] : ['t', 'c'];
  const indexes: ScreenRow = [
    dim(`  ${termWord}`),
    span(String(term ?? '-').padEnd(isRoomy ? 2 : 1), { dim: isStale }),
    dim(`  ${commitWord}`),
    span(formatCountOrDash(commit).padEnd(isRoomy ? 8 : 6), { dim: isStale }),
  ];
  if (isStale) return [...head, ...indexes, span('  '), ...mendOf(node), dim(node.taken.at(-1) ?? node.line)];
  const speed: ScreenRow = [span(`${formatRate(rates.at(-1) ?? 0).padStart(isRoomy ? 6 : 5)}`), dim('/s  ')];
  const lines: ScreenRow = cache === null ? [dim('-')] : [span(cache.lines, { bold: true })];
  if (note !== '') return [...head, ...indexes, ...lines, span(`  ${look.glyphs.flag} ${note}`, { tone: 'warn' })];
  const step: ScreenRow =
    missing === 0 ? [dim('  in sync')] : [span(`  ${formatCount(missing)} behind`, { tone: 'warn' })];
  return [...head, ...indexes, ...speed, ...lines, ...(isRoomy || missing > 0 ? step : [])];
}

function mendOf({ mend }: NodeWords): ScreenRow {
  return mend === '' ? [] : [span(mend, { tone: 'command', bold: true }), span('  ')];
}
