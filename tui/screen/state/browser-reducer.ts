/** The browser's actions, and the pure reducer that applies them. */
import type { ItemAction, ItemDetails, RemovalCheck, RootCollectionName } from '../browser/collection.js';
import { collectionAt, describeItem, tabsAt } from '../browser/collection-registry.js';
import { applyProgress, applyWindow, listHeight, moveSelection } from './browser-list.js';
import {
  actionTarget,
  type BrowserState,
  createList,
  type ListState,
  type ListWindow,
  selectedItem,
} from './browser-state.js';

type UserAction =
  /** Opens the browser at `collection`. Default: where it was closed. */
  | { readonly do: 'open'; readonly collection?: RootCollectionName }
  | { readonly do: 'close' | 'back' | 'enter' | 'filter.edit' | 'filter.accept' | 'filter.clear' }
  /** Moves the selection, or scrolls the opened item up to the offset `scrollMax`. */
  | { readonly do: 'move'; readonly rows: number; readonly scrollMax: number }
  | { readonly do: 'tab'; readonly direction: 1 | -1 }
  | { readonly do: 'filter.type'; readonly text: string }
  | { readonly do: 'filter.shorten'; readonly extent: 'character' | 'all' }
  | { readonly do: 'request'; readonly action: ItemAction }
  | { readonly do: 'confirm'; readonly isConfirmed: boolean };

export type BrowserAction =
  | UserAction
  | { readonly do: 'progress'; readonly window: ListWindow }
  | {
      readonly do: 'listed';
      readonly window: ListWindow;
      readonly counts: ListState['counts'];
      readonly status?: string;
    }
  /** `removal` is null if the item of the requested removal no longer exists. */
  | { readonly do: 'checked'; readonly removal: RemovalCheck | null }
  /** `details` is null if the opened item no longer exists. */
  | { readonly do: 'described'; readonly details: ItemDetails | null }
  | { readonly do: 'failed'; readonly text: string }
  | { readonly do: 'performed'; readonly isDone: boolean; readonly text: string };

/** The parts of the screen state on which the browser depends. */
interface BrowserEnvironment {
  readonly size: { readonly rows: number };
  readonly readonly: boolean;
}

const FILTER_LENGTH_MAX = 255;

export const READONLY_REFUSAL = 'Jobs cannot be changed in read-only mode';

const ACTION_REQUIREMENTS: Readonly<Record<ItemAction, string>> = {
  retry: 'Only a dead letter can be retried.',
  promote: 'Only a delayed job can be promoted.',
  remove: 'A job that has ended cannot be removed.',
};

export function reduceBrowser(state: BrowserState, action: BrowserAction, screen: BrowserEnvironment): BrowserState {
  switch (action.do) {
    case 'progress':
      return { ...state, list: applyProgress(state.list, action.window) };
    case 'listed': {
      const { window, counts, status = '' } = action;
      const next = applyWindow(state.list, window, listHeight(screen.size.rows));
      const list = { ...next, counts, status, departedId: findDepartedId(state.list, next) };
      return list.phase === 'current' ? { ...state, list, problem: '' } : reload(state, { list });
    }
    case 'checked':
      return applyRemovalCheck(state, action.removal);
    case 'described':
      return applyDetails(state, action.details);
    case 'failed':
      return { ...state, problem: action.text };
    case 'performed': {
      const { requested, opened } = state;
      const isRemoved = action.isDone && requested?.action === 'remove' && requested.id === opened?.id;
      const notice = { text: action.text, isGood: action.isDone };
      return reload(state, { requested: null, notice, opened: isRemoved ? null : opened });
    }
    default:
      return applyUserAction({ ...state, notice: null }, action, screen);
  }
}

/** Only a list with actions tracks a departure, and only while the user is not filtering it or jumping to its end. */
function findDepartedId(previous: ListState, next: ListState): string | null {
  const { address, phase, departedId } = previous;
  if (collectionAt(address).perform === undefined || phase === 'loading' || phase === 'seeking') return null;
  const id = selectedItem(previous)?.id ?? null;
  return departedId ?? (id === selectedItem(next)?.id ? null : id);
}

/** Cancels a removal if its item has changed state, and asks again if the removal has a new warning. */
function applyRemovalCheck(state: BrowserState, removal: RemovalCheck | null): BrowserState {
  const { requested } = state;
  if (requested === null) return state;
  if (removal !== null && removal.state === requested.removal?.state) {
    const isUnchanged = removal.warning === requested.removal.warning;
    return isUnchanged ? state : { ...state, requested: { ...requested, removal, isConfirmed: false } };
  }
  const reason = removal === null ? 'it no longer exists' : `it is now ${removal.state}`;
  const text = `${describeItem(requested.address, requested.id)} was not removed: ${reason}`;
  return reload(state, { requested: null, notice: { text, isGood: false } });
}

function applyUserAction(state: BrowserState, action: UserAction, screen: BrowserEnvironment): BrowserState {
  const { list, opened, requested } = state;
  switch (action.do) {
    case 'open': {
      const { collection } = action;
      const place = collection === undefined ? {} : { parent: null, list: createList({ collection }), opened: null };
      return reload(state, { ...place, isOpen: true });
    }
    case 'close':
      return { ...state, isOpen: false, isEditingFilter: false };
    case 'back':
      return goBack(state);
    case 'enter':
      return openSelected(state);
    case 'move':
      return move(state, action.rows, action.scrollMax, listHeight(screen.size.rows));
    case 'tab':
      return opened === null ? switchTab(state, action.direction) : state;
    case 'filter.edit':
      return { ...state, isEditingFilter: opened === null };
    case 'filter.accept':
      return { ...state, isEditingFilter: false };
    case 'filter.clear':
      return { ...setFilter(state, ''), isEditingFilter: false };
    case 'filter.type':
      return setFilter(state, (list.filter + action.text.replace(/\p{Cc}/gu, '')).slice(0, FILTER_LENGTH_MAX));
    case 'filter.shorten':
      return setFilter(state, action.extent === 'all' ? '' : [...list.filter].slice(0, -1).join(''));
    case 'request':
      return requestAction(state, action.action, screen.readonly);
    case 'confirm':
      return { ...state, requested: action.isConfirmed && requested ? { ...requested, isConfirmed: true } : null };
  }
}

/** Applies a change after which the displayed data must be read immediately. */
function reload(state: BrowserState, change: Partial<BrowserState>): BrowserState {
  return { ...state, ...change, generation: state.generation + 1, problem: '' };
}

function goBack(state: BrowserState): BrowserState {
  if (state.opened !== null) return reload(state, { opened: null });
  if (state.list.filter !== '') return setFilter(state, '');
  return state.parent === null ? { ...state, isOpen: false } : reload(state, { parent: null, list: state.parent });
}

function openSelected(state: BrowserState): BrowserState {
  const item = selectedItem(state.list);
  if (item === undefined || state.opened !== null) return state;
  if (item.child !== undefined) return reload(state, { parent: state.list, list: createList(item.child) });
  return reload(state, {
    list: { ...state.list, departedId: null },
    opened: { id: item.id, details: null, isGone: false, scroll: 0 },
  });
}

function move(state: BrowserState, rows: number, scrollMax: number, height: number): BrowserState {
  const { opened } = state;
  if (opened !== null) {
    const scroll = Math.max(0, Math.min(scrollMax, Math.min(scrollMax, opened.scroll) + rows));
    return { ...state, opened: { ...opened, scroll } };
  }
  const list = moveSelection(state.list, rows, height);
  const isSameRead = list.phase === state.list.phase && list.starts === state.list.starts;
  return isSameRead ? { ...state, list } : reload(state, { list });
}

/** The tabs of one queue share their filter and counts. The root collections have nothing in common. */
function switchTab(state: BrowserState, direction: 1 | -1): BrowserState {
  const { address, filter, counts, status } = state.list;
  const { tabs, current } = tabsAt(address);
  const list = createList(tabs.at((current + direction) % tabs.length)?.address ?? address);
  return reload(state, { list: state.parent === null ? list : { ...list, filter, counts, status } });
}

function setFilter(state: BrowserState, filter: string): BrowserState {
  if (filter === state.list.filter) return state;
  const window = { ...state.list.window, scanned: 0 };
  return reload(state, { list: { ...state.list, filter, phase: 'loading', starts: [], window } });
}

function requestAction(state: BrowserState, action: ItemAction, isReadonly: boolean): BrowserState {
  const { address } = state.list;
  const refuse = (text: string) => ({ ...state, notice: { text, isGood: false } });
  if (collectionAt(address).perform === undefined || state.requested !== null) return state;
  if (isReadonly) return refuse(`${READONLY_REFUSAL}. Run concord without --readonly.`);
  const target = actionTarget(state);
  if (target === null) return state;
  if (!target.actions?.includes(action)) return refuse(ACTION_REQUIREMENTS[action]);
  const requested = { ...target, address, action, isConfirmed: action !== 'remove' };
  // A refresh reads the warning for the confirmation.
  return requested.isConfirmed ? { ...state, requested } : reload(state, { requested });
}

function applyDetails(state: BrowserState, details: ItemDetails | null): BrowserState {
  const { opened } = state;
  if (opened === null) return state;
  if (details === null) return { ...state, problem: '', opened: { ...opened, isGone: true } };
  // An unchanged block keeps its identity, so that the view does not wrap a long text again after each refresh.
  const blocks = details.blocks.map(
    (block) => opened.details?.blocks.find(({ title, text }) => title === block.title && text === block.text) ?? block,
  );
  return { ...state, problem: '', opened: { ...opened, isGone: false, details: { ...details, blocks } } };
}
