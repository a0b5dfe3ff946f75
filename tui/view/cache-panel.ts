/** The keys that changed lately, and which node has a copy of each. */
import type { CacheLine } from '../../protocol/node-state.js';
import { type KeyView, keysOf } from '../session/cache-keys.js';
import { nodesInOrder } from '../session/selectors.js';
import type { LivePanel } from './live-panel.js';
import { type Column, columnRows, nameWidth } from './live-panel.js';
import type { Look } from './look.js';
import { dim, type ScreenRow, type Span, span } from './row.js';

/** A copy that changed is marked for so long, ms. */
const FRESH_MS = 1500;

export const CACHE: LivePanel = {
  name: 'cache',
  example: 'write city Oslo',
  legend: 'M=modified E=exclusive S=shared I=invalid',
  count: (state) => keysOf(state).length,
  table(state, { width, from, rows }, look) {
    const shown = keysOf(state).slice(from, from + rows - 1);
    const name = nameWidth(
      shown.map(({ key }) => key),
      4,
      width < 50 ? 12 : 32,
    );
    const columns: Column<KeyView>[] = [
      { head: 'KEY', width: name, cell: ({ key }) => span(key) },
      ...nodesInOrder(state).map(({ id }) => ({
        head: id,
        width: id.length,
        cell: (view: KeyView) => copyOf(view, id, state.now, look),
      })),
      { head: 'LAST ACCESS', width: 0, cell: ({ last }) => dim(last) },
    ];
    return columnRows(shown, columns, width);
  },
  line: (state) =>
    keysOf(state).flatMap(
      (view): ScreenRow => [
        span(` ${view.key}`, { bold: true }),
        ...[...view.copies].map(([id, { state: letter, at }]) =>
          span(` ${id}:${letter}`, { ...styleOf(letter), inverse: state.now - at < FRESH_MS }),
        ),
        span(' '),
      ],
    ),
};

function copyOf(view: KeyView, node: string, now: number, look: Look): Span {
  const copy = view.copies.get(node);
  if (copy === undefined) return dim(look.glyphs.dot);
  return span(copy.state, { ...styleOf(copy.state), inverse: now - copy.at < FRESH_MS });
}

function styleOf(state: CacheLine['state']): { bold?: boolean; dim?: boolean } {
  return state === 'M' ? { bold: true } : state === 'I' ? { dim: true } : {};
}
