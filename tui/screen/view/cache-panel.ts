/** The cache panel: recently changed keys, and their state on each node. */

import type { CacheLine } from '../../../protocol/schema/node-state.js';
import { type CacheKeyView, selectCacheKeys } from '../state/cache-keys.js';
import type { NodeView, ScreenState } from '../state/screen-state.js';
import { sortedNodes } from '../state/selectors.js';
import { fittedColumn, type LivePanel, listPanel, type PanelColumn } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

const CHANGE_HIGHLIGHT_MS = 1500;

export const CACHE_PANEL: LivePanel = {
  name: 'cache',
  example: 'write city Oslo',
  legend: 'M=modified E=exclusive S=shared I=invalid',
  ...listPanel(selectCacheKeys, cacheColumns, keySummaryRow),
};

function cacheColumns(width: number, _: unknown, state: ScreenState, theme: Theme): PanelColumn<CacheKeyView>[] {
  const copyColumn = ({ id }: NodeView): PanelColumn<CacheKeyView> => ({
    header: id,
    width: id.length,
    cell: (view) => lineStateSpan(view, id, state.now, theme),
  });
  return [
    fittedColumn('KEY', width < 50 ? 12 : 32, ({ key }) => span(maskSessionIds(key))),
    ...sortedNodes(state).map(copyColumn),
    { header: 'LAST ACCESS', width: 0, cell: ({ last }) => dim(last) },
  ];
}

function keySummaryRow({ key, copies }: CacheKeyView, { now }: ScreenState): ScreenRow {
  const copySpans = [...copies].map(([id, { state, at }]) =>
    span(` ${id}:${state}`, { ...styleOf(state), inverse: now - at < CHANGE_HIGHLIGHT_MS }),
  );
  return [span(` ${maskSessionIds(key)}`, { bold: true }), ...copySpans, span(' ')];
}

function lineStateSpan(view: CacheKeyView, node: string, now: number, theme: Theme): TextSpan {
  const copy = view.copies.get(node);
  if (copy === undefined) return dim(theme.glyphs.dot);
  return span(copy.state, { ...styleOf(copy.state), inverse: now - copy.at < CHANGE_HIGHLIGHT_MS });
}

function styleOf(state: CacheLine['state']): { bold?: boolean; dim?: boolean } {
  return state === 'M' ? { bold: true } : state === 'I' ? { dim: true } : {};
}
