/** Reads a *window*: the few screens of a list that the browser keeps in memory, however long the list is. */
import type { ClusterRequest, Collection, ListItem, ListOrder } from './collection.js';

/** The page size of a read that passes over rows: a search, or a jump to the end. */
const SCAN_PAGE_ROWS = 500;
/** Maximum number of remembered window starts. Scrolling back past the oldest one jumps to the first item. */
const WINDOW_STARTS_MAX = 10_000;
/** Maximum number of rows that one read passes over to find a selected item that new items have pushed down. */
const FOLLOWED_ROWS_MAX = 10_000;
/** Maximum number of items that the browser sorts, because each refresh must read all of them. */
export const SORTED_ITEMS_MAX = 10_000;

export interface WindowStart {
  /** The cursor of the item before the window. */
  readonly after: string;
  /** The number of items that preceded the window when the user scrolled past them. */
  readonly offset: number;
}

/** The part of a list that is in memory. */
export interface ListWindow {
  /** The starts of all earlier windows and of this one, because listings cannot run backwards. Empty at the top. */
  readonly starts: readonly WindowStart[];
  readonly items: readonly ListItem[];
  readonly hasMore: boolean;
  /** The number of rows that were read, including those that the filter rejected. */
  readonly scanned: number;
  /** The shards whose items are missing. */
  readonly unavailable: readonly string[];
  /** True if the list was too long to sort, so that its later items are missing. */
  readonly isPartlySorted?: boolean;
}

export interface WindowQuery {
  readonly starts: readonly WindowStart[];
  /** The maximum number of items in the window. */
  readonly size: number;
  /** Selects the items whose text contains this text, ignoring case. */
  readonly filter: string;
  /** If true, the window advances to the end of the list. */
  readonly toEnd: boolean;
  readonly order: ListOrder | undefined;
  /** The selected item and those after it, to which the selection moves if the selected item has left. */
  readonly followedIds: readonly string[];
}

/** Calls `onProgress` after each page that does not complete the window, with the items found so far. */
export async function readWindow(
  collection: Pick<Collection, 'list' | 'isNewestFirst'>,
  request: ClusterRequest,
  query: WindowQuery,
  onProgress: (window: ListWindow) => void,
): Promise<ListWindow> {
  const { size, toEnd, order } = query;
  const filter = query.filter.toLowerCase();
  let { starts } = query;
  let items: readonly ListItem[] = [];
  let scanned = 0;
  const unavailable: string[] = [];
  let isPartlySorted = false;
  const toWindow = () => ({
    starts,
    items: items.slice(0, size),
    hasMore: items.length > size,
    scanned,
    unavailable,
    isPartlySorted,
  });
  const rank = order?.rank;
  const start = starts.at(-1);
  let pages: AsyncIterable<readonly ListItem[]> | ListItem[][] = collection.list({
    ...request,
    after: rank === undefined ? (start?.after ?? '') : '',
    isReversed: order !== undefined && rank === undefined,
    // One extra row shows whether the list continues.
    pageRows: filter === '' && !toEnd && rank === undefined ? size + 1 : SCAN_PAGE_ROWS,
    matches(getText) {
      scanned++;
      return filter === '' || getText().toLowerCase().includes(filter);
    },
    onUnavailable: (shard) => unavailable.push(shard),
  });
  if (rank !== undefined) {
    const all: ListItem[] = [];
    for await (const page of pages) {
      if (all.push(...page) > SORTED_ITEMS_MAX) break;
      onProgress(toWindow());
    }
    isPartlySorted = all.splice(SORTED_ITEMS_MAX).length > 0;
    pages = [all.sort((a, b) => (b.ranks?.[rank] ?? 0) - (a.ranks?.[rank] ?? 0)).slice(start?.offset)];
  }
  const followed = new Set(collection.isNewestFirst || order !== undefined ? query.followedIds : []);
  const isBeforeSelection = () => followed.size > 0 && !items.slice(0, size).some(({ id }) => followed.has(id));
  let firstWindow: ListWindow | undefined;
  for await (const page of pages) {
    items = [...items, ...page];
    if (items.length > size) firstWindow ??= toWindow();
    const mustAdvance = () => toEnd || (scanned < FOLLOWED_ROWS_MAX && isBeforeSelection());
    for (const half = size >> 1; items.length > size && mustAdvance(); items = items.slice(half))
      starts = advanceStart(starts, items, half);
    if (items.length > size) break;
    onProgress(toWindow());
  }
  return !toEnd && isBeforeSelection() ? (firstWindow ?? toWindow()) : toWindow();
}

/** Adds the start of a window that omits the first `count` of the current window's items. */
export function advanceStart(starts: readonly WindowStart[], items: readonly ListItem[], count: number): WindowStart[] {
  const start = { after: items[count - 1]?.cursor ?? '', offset: (starts.at(-1)?.offset ?? 0) + count };
  return [...starts.slice(1 - WINDOW_STARTS_MAX), start];
}
