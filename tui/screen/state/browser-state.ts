/** The state of the browser, which lists the queues, jobs, locks, keys and files of a live cluster. Not recorded. */
import type { ItemAction, ItemDetails, Links, ListAddress, ListItem, ListSummary } from '../browser/collection.js';
import type { ListWindow, WindowStart } from '../browser/window-reader.js';

export interface ListState {
  readonly address: ListAddress;
  readonly filter: string;
  /** An index into the collection's `orders`; -1 for the collection's own order. */
  readonly order: number;
  /** The items to which the next action applies, as they were last displayed. */
  readonly marked: readonly ListItem[];
  /**
   * What the list waits for. `loading`: its first window. `sliding`: a window that overlaps the displayed one.
   * `seeking`: its last window. `current`: only the next refresh.
   */
  readonly phase: 'loading' | 'sliding' | 'seeking' | 'current';
  /** The starts of the window to read. They differ from those of `window` until that window has arrived. */
  readonly starts: readonly WindowStart[];
  readonly window: ListWindow;
  /** The index of the selected item in the window. */
  readonly selected: number;
  /** The screen line of the selected item, counted from the first displayed item. */
  readonly line: number;
  /** The number of items in each tab, if known. */
  readonly counts: readonly (number | null)[];
  readonly summary: ListSummary;
  /** The ID of the selected item that has left the list, until the user selects another item. Blocks all actions. */
  readonly departedId: string | null;
}

export interface OpenedItem {
  readonly id: string;
  /** The last known details; null until the first have arrived. */
  readonly details: ItemDetails | null;
  readonly isGone: boolean;
  readonly scroll: number;
  /** True if a link led here, so that going back skips the item's list. */
  readonly isLinked: boolean;
}

export type ActionTarget = Pick<ListItem, 'id' | 'cursor' | 'actions' | 'removal'>;

/** An action that waits for confirmation or is running. A change of the selection does not affect it. */
export interface RequestedAction {
  readonly address: ListAddress;
  readonly action: ItemAction;
  readonly targets: readonly ActionTarget[];
  /** Typed text still cancels a `confirmed` action, because the `y` was then a part of a word. */
  readonly phase: 'asking' | 'confirmed' | 'running';
}

export interface BrowserState {
  /** A closed browser keeps its place, and reopens there. */
  readonly isOpen: boolean;
  /** Increases whenever different data must be read. */
  readonly generation: number;
  /** The places to which Esc returns, the nearest last. Empty at a root collection. */
  readonly trail: readonly Pick<BrowserState, 'list' | 'opened'>[];
  readonly list: ListState;
  /** The item whose details are displayed instead of the list. */
  readonly opened: OpenedItem | null;
  readonly isEditingFilter: boolean;
  /** True after a character that is no browser key. The user is then typing text, whose letters must not act as keys. */
  readonly isIgnoringText: boolean;
  readonly requested: RequestedAction | null;
  /** The outcome of the last action, displayed until the next key press. */
  readonly notice: { readonly text: string; readonly isGood: boolean } | null;
  /** Why the last refresh failed; '' if it succeeded. */
  readonly problem: string;
}

export function createList(address: ListAddress): ListState {
  const window = { starts: [], items: [], hasMore: false, scanned: 0, unavailable: [] };
  return {
    address,
    filter: '',
    phase: 'loading',
    starts: [],
    window,
    selected: 0,
    line: 0,
    counts: [],
    summary: {},
    order: -1,
    marked: [],
    departedId: null,
  };
}

export function initialBrowserState(): BrowserState {
  return {
    isOpen: false,
    generation: 0,
    trail: [],
    list: createList({ collection: 'queues' }),
    opened: null,
    isEditingFilter: false,
    isIgnoringText: false,
    requested: null,
    notice: null,
    problem: '',
  };
}

export function selectedItem({ window, selected }: ListState): ListItem | undefined {
  return window.items[selected];
}

/** Returns the opened item, or else the marked items, or else the selected item. Omits an item that is gone. */
export function actionTargets({ opened, list }: BrowserState): readonly ActionTarget[] {
  const item = selectedItem(list);
  if (opened === null) {
    if (list.marked.length > 0) return list.marked;
    return item === undefined || list.departedId !== null ? [] : [item];
  }
  const { actions = [], removal } = opened.details ?? item ?? {};
  return opened.isGone ? [] : [{ id: opened.id, cursor: item?.cursor ?? '', actions, ...(removal && { removal }) }];
}

/** Returns the selected queue, or the queue whose jobs are listed. Its only action is `pause` or `resume`. */
export function queueTarget(state: BrowserState): ActionTarget | undefined {
  const { address, summary } = state.list;
  if (address.collection === 'queues') return actionTargets(state)[0];
  if (address.collection !== 'jobs' || state.opened !== null || summary.isPaused === undefined) return undefined;
  return { id: address.queue, cursor: address.queue, actions: [summary.isPaused ? 'resume' : 'pause'] };
}

export function displayedLinks({ opened, list }: BrowserState): Links {
  return (opened === null ? list.summary : opened.details)?.links ?? {};
}
