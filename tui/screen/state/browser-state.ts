/** The state of the browser, which lists the queues, jobs, locks, keys and files of a live cluster. Not recorded. */
import type { ItemAction, ItemDetails, ListAddress, ListItem } from '../browser/collection.js';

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
}

export interface ListState {
  readonly address: ListAddress;
  readonly filter: string;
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
  /** A condition of the whole list, such as `paused`; '' if there is none. */
  readonly status: string;
  /** The ID of the selected item that has left the list, until the user selects another item. Blocks all actions. */
  readonly departedId: string | null;
}

export interface OpenedItem {
  readonly id: string;
  /** The last known details; null until the first have arrived. */
  readonly details: ItemDetails | null;
  readonly isGone: boolean;
  readonly scroll: number;
}

export type ActionTarget = Pick<ListItem, 'id' | 'cursor' | 'actions' | 'removal'>;

/** An action on one item, which waits for confirmation or is running. A change of the selection does not affect it. */
export interface RequestedAction extends ActionTarget {
  readonly address: ListAddress;
  readonly action: ItemAction;
  readonly isConfirmed: boolean;
}

export interface BrowserState {
  /** A closed browser keeps its place, and reopens there. */
  readonly isOpen: boolean;
  /** Increases whenever different data must be read. */
  readonly generation: number;
  /** The list from which `list` was opened; null if `list` is a root collection. */
  readonly parent: ListState | null;
  readonly list: ListState;
  /** The item whose details are displayed instead of the list. */
  readonly opened: OpenedItem | null;
  readonly isEditingFilter: boolean;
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
    status: '',
    departedId: null,
  };
}

export function initialBrowserState(): BrowserState {
  return {
    isOpen: false,
    generation: 0,
    parent: null,
    list: createList({ collection: 'queues' }),
    opened: null,
    isEditingFilter: false,
    requested: null,
    notice: null,
    problem: '',
  };
}

export function selectedItem({ window, selected }: ListState): ListItem | undefined {
  return window.items[selected];
}

/** Returns the opened or else the selected item, as it is displayed. Returns null if that item is gone. */
export function actionTarget({ opened, list }: BrowserState): ActionTarget | null {
  const item = selectedItem(list);
  if (item === undefined || (opened === null && list.departedId !== null)) return null;
  const { actions = [], removal } = opened?.details ?? item;
  return opened?.isGone
    ? null
    : { id: opened?.id ?? item.id, cursor: item.cursor, actions, ...(removal && { removal }) };
}
