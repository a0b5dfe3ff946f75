/** Reads a *window*: the few screens of a list that the browser keeps in memory, however long the list is. */
import type { ListWindow, WindowStart } from '../state/browser-state.js';
import type { ClusterRequest, Collection, ListItem } from './collection.js';

/** The page size of a read that passes over rows: a search, or a jump to the end. */
const SCAN_PAGE_ROWS = 500;
/** Maximum number of remembered window starts. Scrolling back past the oldest one jumps to the first item. */
const WINDOW_STARTS_MAX = 10_000;
/** Maximum number of rows that one read passes over to find a selected item that new items have pushed down. */
const FOLLOWED_ROWS_MAX = 10_000;

export interface WindowQuery {
  readonly starts: readonly WindowStart[];
  /** The maximum number of items in the window. */
  readonly size: number;
  /** Selects the items whose text contains this text, ignoring case. */
  readonly filter: string;
  /** If true, the window advances to the end of the list. */
  readonly toEnd: boolean;
  readonly selectedId: string | undefined;
}

/** Calls `onProgress` after each page that does not complete the window, with the items found so far. */
export async function readWindow(
  collection: Pick<Collection, 'list' | 'isNewestFirst'>,
  request: ClusterRequest,
  query: WindowQuery,
  onProgress: (window: ListWindow) => void,
): Promise<ListWindow> {
  const { size, toEnd } = query;
  const filter = query.filter.toLowerCase();
  let { starts } = query;
  let items: readonly ListItem[] = [];
  let scanned = 0;
  const unavailable: string[] = [];
  const toWindow = () => ({ starts, items: items.slice(0, size), hasMore: items.length > size, scanned, unavailable });
  const followedId = collection.isNewestFirst ? query.selectedId : undefined;
  const isBeforeSelection = () =>
    followedId !== undefined &&
    scanned < FOLLOWED_ROWS_MAX &&
    !items.slice(0, size).some(({ id }) => id === followedId);
  const pages = collection.list({
    ...request,
    after: starts.at(-1)?.after ?? '',
    // One extra row shows whether the list continues.
    pageRows: filter === '' && !toEnd ? size + 1 : SCAN_PAGE_ROWS,
    matches(getText) {
      scanned++;
      return filter === '' || getText().toLowerCase().includes(filter);
    },
    onUnavailable: (shard) => unavailable.push(shard),
  });
  for await (const page of pages) {
    items = [...items, ...page];
    for (const half = size >> 1; items.length > size && (toEnd || isBeforeSelection()); items = items.slice(half))
      starts = advanceStart(starts, items, half);
    if (items.length > size) break;
    onProgress(toWindow());
  }
  return toWindow();
}

/** Adds the start of a window that omits the first `count` of the current window's items. */
export function advanceStart(starts: readonly WindowStart[], items: readonly ListItem[], count: number): WindowStart[] {
  const start = { after: items[count - 1]?.cursor ?? '', offset: (starts.at(-1)?.offset ?? 0) + count };
  return [...starts.slice(1 - WINDOW_STARTS_MAX), start];
}
