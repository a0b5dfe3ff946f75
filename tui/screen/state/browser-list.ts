/** Moves the selection of a browser list, and slides the list's window along with it. Pure. */
import { collectionAt } from '../browser/collection-registry.js';
import { advanceStart, type ListWindow, type WindowQuery } from '../browser/window-reader.js';
import { createList, type ListState } from './browser-state.js';

/** The rows that the header, the borders, the tabs, the column headers and the status line take. */
const LIST_FRAME_ROWS = 6;
const WINDOW_SCREENS = 4;
const WINDOW_SIZE_MIN = 40;

/** Returns the number of items that fit on a terminal of `rows` rows. */
export function listHeight(rows: number): number {
  return Math.max(1, rows - LIST_FRAME_ROWS);
}

/** Describes the window that a list needs next. */
export function windowQuery(list: ListState, height: number): WindowQuery {
  const { starts, filter, phase } = list;
  const followedIds = phase === 'loading' ? [] : list.window.items.slice(list.selected).map(({ id }) => id);
  const order = collectionAt(list.address).orders?.[list.order];
  return { starts, filter, order, size: windowSize(list, height), toEnd: phase === 'seeking', followedIds };
}

/** Returns a list that is read again from its first item. */
export function restartList({ address, filter, counts, summary, order, marked }: ListState): ListState {
  return { ...createList(address), filter, counts, summary, order, marked };
}

/** A window does not shrink with the terminal, because it could lose the selected item. */
function windowSize({ window }: ListState, height: number): number {
  return Math.max(WINDOW_SIZE_MIN, WINDOW_SCREENS * height, window.items.length);
}

/** Returns the index of the first displayed item. The selection stays on its screen line, unless that leaves a gap. */
export function firstVisibleIndex({ window, selected, line }: ListState, height: number): number {
  return clamp(selected - Math.min(line, height - 1), window.items.length - height);
}

/** Moves the selection by `rows` items. An infinite number selects the first or last item of the whole list. */
export function moveSelection(list: ListState, rows: number, height: number): ListState {
  const { window } = list;
  if (rows === Number.NEGATIVE_INFINITY && (window.starts.length > 0 || list.phase !== 'current'))
    return restartList(list);
  // The marker has already moved to the item after a departed one, so Down only selects the marked item.
  const step = rows === 1 && list.departedId !== null ? 0 : rows;
  const selected = clamp(list.selected + step, window.items.length - 1);
  const moved = {
    ...list,
    selected,
    departedId: null,
    line: clamp(selected - firstVisibleIndex(list, height), height - 1),
  };
  if (rows === Number.POSITIVE_INFINITY && (window.hasMore || list.phase !== 'current'))
    return { ...moved, phase: 'seeking' };
  return slideWindow(moved, height);
}

/** Displays the items that a search has found so far. A list that is already displayed only updates its progress. */
export function applyProgress(list: ListState, window: ListWindow): ListState {
  if (list.phase === 'current') return list;
  if (list.phase === 'loading') return { ...list, window, selected: followSelection(list, window) };
  return { ...list, window: { ...list.window, scanned: window.scanned } };
}

export function applyWindow(list: ListState, window: ListWindow, height: number): ListState {
  const last = Math.max(0, window.items.length - 1);
  const selection =
    list.phase === 'seeking' ? { selected: last, line: last } : { selected: followSelection(list, window) };
  return slideWindow({ ...list, ...selection, window, starts: window.starts, phase: 'current' }, height);
}

/** Returns the index of the selected item in a new window or, if the item has left, that of its nearest neighbour. */
function followSelection({ window: { items }, selected, phase }: ListState, next: ListWindow): number {
  const indexById = new Map(next.items.map(({ id }, index) => [id, index]));
  const candidates =
    phase === 'loading'
      ? items.slice(selected, selected + 1)
      : [...items.slice(selected), ...items.slice(0, selected).reverse()];
  const index = indexById.get(candidates.find(({ id }) => indexById.has(id))?.id ?? '');
  // An index in the last quarter would slide the window, and chase the end of a queue that workers are draining.
  return index ?? (phase === 'loading' ? 0 : Math.min(selected, next.items.length >> 1));
}

/** Requests a window that is half a window further on or back, if the selection is in the last or first quarter. */
function slideWindow(list: ListState, height: number): ListState {
  const { starts, items } = list.window;
  const size = windowSize(list, height);
  if (list.phase !== 'current') return list;
  if (list.selected >= size - (size >> 2))
    return { ...list, phase: 'sliding', starts: advanceStart(starts, items, size >> 1) };
  if (starts.length > 0 && list.selected < size >> 2) return { ...list, phase: 'sliding', starts: starts.slice(0, -1) };
  return list;
}

function clamp(value: number, max: number): number {
  return Math.max(0, Math.min(max, value));
}
