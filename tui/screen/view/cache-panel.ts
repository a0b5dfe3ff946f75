/** The cache panel: the budget of evictable keys, keys being loaded, and recently changed keys with their states. */

import { describeLoader } from '../../format/cache-text.js';
import { describeEvictableUsage } from '../../format/evictable-usage.js';
import { type CacheKeyView, NO_LEASE_TEXT, selectKeysWithLoads } from '../state/cache-keys.js';
import { isGroupAvailable, isShardAvailable, selectGroups } from '../state/group-summaries.js';
import type { NodeView, ScreenState } from '../state/screen-state.js';
import { isLive, isStatusRestricted, sortedNodes } from '../state/selectors.js';
import { cacheStateStyle, styleCacheStates } from './cache-states.js';
import { fittedColumn, type LivePanel, listPanel, type PanelColumn } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, LAST_KNOWN_MARK, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

const CHANGE_HIGHLIGHT_MS = 1500;
/** The cells that a summary needs for one key and the count of the others. */
const KEY_SUMMARY_WIDTH_MIN = 20;

const KEY_LIST = listPanel<CacheKeyView>(
  (state) => selectKeysWithLoads(state).map((view) => ({ ...view, isLastKnown: !isShardAvailable(state, view.key) })),
  cacheColumns,
  keySummaryRow,
);

/** If the cluster has evictable keys, their budget is the first entry. */
export const CACHE_PANEL: LivePanel = {
  name: 'cache',
  example: 'write city Oslo',
  legend: styleCacheStates([dim('M=modified E=exclusive S=shared I=invalid')], /([MESI])/),
  count: (state) => KEY_LIST.count(state) + Number(budgetText(state) !== ''),
  renderTable(state, viewport, theme) {
    const { width, offset, rows } = viewport;
    const budget = budgetText(state, width);
    if (budget === '') return KEY_LIST.renderTable(state, viewport, theme);
    if (offset > 0) return KEY_LIST.renderTable(state, { width, offset: offset - 1, rows }, theme);
    return [[span(budget)], ...KEY_LIST.renderTable(state, { width, offset, rows: rows - 1 }, theme)];
  },
  renderSummary(state, theme, width = Number.POSITIVE_INFINITY) {
    const budget = budgetText(state, width - 2);
    if (budget === '') return KEY_LIST.renderSummary(state, theme, width);
    const rest = width - budget.length - 2;
    return [span(` ${budget} `), ...(rest < KEY_SUMMARY_WIDTH_MIN ? [] : KEY_LIST.renderSummary(state, theme, rest))];
  },
};

function budgetText(state: ScreenState, width = Number.POSITIVE_INFINITY): string {
  // The budget alone would open a panel that can never list a key.
  if (isStatusRestricted(state)) return '';
  const isCurrent = selectGroups(state).every(({ id }) => isGroupAvailable(state, id));
  const usages = sortedNodes(state)
    .filter((node) => !isCurrent || isLive(state, node))
    .flatMap(({ id, told }) => (told.evictable ? { ...told.evictable, node: id } : []));
  const mark = isCurrent ? '' : LAST_KNOWN_MARK.text;
  const text = describeEvictableUsage(usages, width - mark.length);
  return text && text + mark;
}

function cacheColumns(width: number, _: unknown, state: ScreenState, theme: Theme): PanelColumn<CacheKeyView>[] {
  const copyColumn = ({ id }: NodeView): PanelColumn<CacheKeyView> => ({
    header: id,
    width: id.length,
    cell: (view) => lineStateSpan(view, id, state.now, theme),
  });
  return [
    fittedColumn('KEY', width < 50 ? 12 : 32, ({ key }) => span(maskSessionIds(key))),
    ...sortedNodes(state).map(copyColumn),
    { header: 'LAST ACCESS', width: 0, cell: lastAccessSpan },
  ];
}

function lastAccessSpan({ last, isEvictable, load }: CacheKeyView): TextSpan {
  if (load !== undefined) return span(`loading: ${describeLoader(load)}`);
  return dim(isEvictable ? `evictable, ${last}` : last);
}

function keySummaryRow({ key, copies, withoutLease, load }: CacheKeyView, { now }: ScreenState): ScreenRow {
  const copySpans = [...copies].map(([id, { state, at }]) =>
    span(` ${id}:${state}`, { ...cacheStateStyle(state), inverse: now - at < CHANGE_HIGHLIGHT_MS }),
  );
  const leaseSpans = withoutLease.map((id) => span(` ${id}:${NO_LEASE_TEXT}`, { tone: 'warn' }));
  const loadSpans = load === undefined ? [] : [span(' loading'), dim(` by ${describeLoader(load)}`)];
  return [span(` ${maskSessionIds(key)}`, { bold: true }), ...loadSpans, ...copySpans, ...leaseSpans, span(' ')];
}

function lineStateSpan(view: CacheKeyView, node: string, now: number, theme: Theme): TextSpan {
  if (view.withoutLease.includes(node)) return span(theme.glyphs.flag, { tone: 'warn' });
  const copy = view.copies.get(node);
  if (copy === undefined) return dim(theme.glyphs.dot);
  return span(copy.state, { ...cacheStateStyle(copy.state), inverse: now - copy.at < CHANGE_HIGHLIGHT_MS });
}
