/** The keys that changed lately, and which node has a copy of each. */
import type { CacheLine } from '../../protocol/node-state.js';
import { type CacheKeyView, selectCacheKeys } from '../session/cache-keys.js';
import { sortedNodes } from '../session/selectors.js';
import type { NodeView, ScreenState } from '../session/state.js';
import type { LivePanel } from './live-panel.js';
import { type Column, fittedColumn, listing } from './live-panel.js';
import type { Look } from './look.js';
import { dim, type ScreenRow, type Span, span } from './row.js';

/** A copy that changed is marked for so long, ms. */
const FRESH_MS = 1500;

export const CACHE: LivePanel = {
  name: 'cache',
  example: 'write city Oslo',
  legend: 'M=modified E=exclusive S=shared I=invalid',
  ...listing(selectCacheKeys, columnsOf, summaryOf),
};

function columnsOf(width: number, _: unknown, state: ScreenState, look: Look): Column<CacheKeyView>[] {
  const copyColumn = ({ id }: NodeView): Column<CacheKeyView> => ({
    head: id,
    width: id.length,
    cell: (view) => copyOf(view, id, state.now, look),
  });
  return [
    fittedColumn('KEY', width < 50 ? 12 : 32, ({ key }) => span(key)),
    ...sortedNodes(state).map(copyColumn),
    { head: 'LAST ACCESS', width: 0, cell: ({ last }) => dim(last) },
  ];
}

function summaryOf({ key, copies }: CacheKeyView, { now }: ScreenState): ScreenRow {
  const letters = [...copies].map(([id, { state, at }]) =>
    span(` ${id}:${state}`, { ...styleOf(state), inverse: now - at < FRESH_MS }),
  );
  return [span(` ${key}`, { bold: true }), ...letters, span(' ')];
}

function copyOf(view: CacheKeyView, node: string, now: number, look: Look): Span {
  const copy = view.copies.get(node);
  if (copy === undefined) return dim(look.glyphs.dot);
  return span(copy.state, { ...styleOf(copy.state), inverse: now - copy.at < FRESH_MS });
}

function styleOf(state: CacheLine['state']): { bold?: boolean; dim?: boolean } {
  return state === 'M' ? { bold: true } : state === 'I' ? { dim: true } : {};
}
