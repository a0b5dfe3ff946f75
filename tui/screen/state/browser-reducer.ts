/** The browser's actions, and the pure reducer that applies them. */

import type {
  ItemAction,
  ItemDetails,
  Link,
  LinkName,
  ListSummary,
  RemovalCheck,
  RootCollectionName,
} from '../browser/collection.js';
import { collectionAt, tabsAt } from '../browser/collection-registry.js';
import type { ListWindow } from '../browser/window-reader.js';
import { dropLastCharacter } from '../editor/text-boundaries.js';
import { applyRemovalChecks, refreshMarks, requestAction, toggleMarks } from './browser-actions.js';
import { applyProgress, applyWindow, listHeight, moveSelection, restartList } from './browser-list.js';
import { type BrowserState, createList, displayedLinks, type ListState, selectedItem } from './browser-state.js';

type UserAction =
  /** Opens the browser at `collection`. Default: where it was closed. */
  | { readonly do: 'open'; readonly collection?: RootCollectionName }
  | { readonly do: 'close' | 'back' | 'enter' | 'filter.edit' | 'filter.accept' | 'filter.clear' }
  | { readonly do: 'sort' | 'mark' | 'mark.all' | 'text.ignore' | 'text.end' }
  | { readonly do: 'follow'; readonly link: LinkName }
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
      readonly summary?: ListSummary;
    }
  /** Has one entry per target of the requested removal, which is null if the target no longer exists. */
  | { readonly do: 'checked'; readonly removals: readonly (RemovalCheck | null)[] }
  | { readonly do: 'started' }
  /** `details` is null if the opened item no longer exists. */
  | { readonly do: 'described'; readonly details: ItemDetails | null }
  | { readonly do: 'failed'; readonly text: string }
  | { readonly do: 'performed'; readonly doneIds: readonly string[]; readonly text: string };

/** The parts of the screen state on which the browser depends. */
interface BrowserEnvironment {
  readonly size: { readonly rows: number };
  readonly readonly: boolean;
}

const FILTER_LENGTH_MAX = 255;
/** Links can lead in circles. At this length, the trail keeps its root and drops the oldest other place. */
const TRAIL_LENGTH_MAX = 50;

export function reduceBrowser(state: BrowserState, action: BrowserAction, screen: BrowserEnvironment): BrowserState {
  switch (action.do) {
    case 'progress':
      return { ...state, list: applyProgress(state.list, action.window) };
    case 'listed': {
      const { window, counts, summary = {} } = action;
      const next = applyWindow(state.list, window, listHeight(screen.size.rows));
      const marked = refreshMarks(next.marked, window);
      const list = { ...next, counts, summary, marked, departedId: findDepartedId(state.list, next) };
      return list.phase === 'current' ? { ...state, list, problem: '' } : reload(state, { list });
    }
    case 'checked': {
      const next = applyRemovalChecks(state, action.removals);
      return next.requested === null ? reload(next, {}) : next;
    }
    case 'started':
      return { ...state, requested: state.requested && { ...state.requested, phase: 'running' } };
    case 'described':
      return applyDetails(state, action.details);
    case 'failed':
      return { ...state, problem: action.text };
    case 'performed':
      return applyOutcome(state, action.doneIds, action.text);
    default:
      return applyUserAction({ ...state, notice: null, isIgnoringText: false }, action, screen);
  }
}

/** Only a list with actions tracks a departure, and only while the user is not filtering it or jumping to its end. */
function findDepartedId(previous: ListState, next: ListState): string | null {
  const { address, phase, departedId } = previous;
  if (collectionAt(address).perform === undefined || phase === 'loading' || phase === 'seeking') return null;
  const id = selectedItem(previous)?.id ?? null;
  return departedId ?? (id === selectedItem(next)?.id ? null : id);
}

/** Jobs for which the action failed stay marked. The user can have moved to another list in the meantime. */
function applyOutcome(state: BrowserState, doneIds: readonly string[], text: string): BrowserState {
  const { requested, opened, list } = state;
  const isDone = ({ id }: { readonly id: string }) => requested?.address === list.address && doneIds.includes(id);
  const next = reload(state, {
    requested: null,
    notice: { text, isGood: doneIds.length === requested?.targets.length },
    list: { ...list, marked: list.marked.filter((item) => !isDone(item)) },
  });
  return requested?.action === 'remove' && opened !== null && isDone(opened) ? goBack(next) : next;
}

function applyUserAction(state: BrowserState, action: UserAction, screen: BrowserEnvironment): BrowserState {
  const { list, opened, requested } = state;
  switch (action.do) {
    case 'open': {
      const { collection } = action;
      const place = collection === undefined ? {} : { trail: [], list: createList({ collection }), opened: null };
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
    case 'filter.type': {
      const filter = list.filter + action.text.replace(/\p{Cc}/gu, '');
      if (filter.length <= FILTER_LENGTH_MAX) return setFilter(state, filter);
      const text = `input rejected: a filter can have at most ${FILTER_LENGTH_MAX} characters`;
      return { ...state, notice: { text, isGood: false } };
    }
    case 'filter.shorten':
      return setFilter(state, action.extent === 'all' ? '' : dropLastCharacter(list.filter));
    case 'sort': {
      const { orders = [] } = collectionAt(list.address);
      if (opened !== null || orders.length === 0) return state;
      return reload(state, {
        list: restartList({ ...list, order: list.order + 1 < orders.length ? list.order + 1 : -1 }),
      });
    }
    case 'mark':
    case 'mark.all':
      return mark(state, action.do === 'mark.all', screen);
    case 'follow':
      return follow(state, displayedLinks(state)[action.link]);
    case 'text.ignore':
      return { ...state, isIgnoringText: true, requested: requested?.phase === 'running' ? requested : null };
    case 'text.end':
      return state;
    case 'request': {
      const next = requestAction(state, action.action, screen.readonly);
      // A refresh reads the warnings for the confirmation.
      return action.action === 'remove' && next.requested !== requested ? reload(next, {}) : next;
    }
    case 'confirm':
      return { ...state, requested: action.isConfirmed && requested ? { ...requested, phase: 'confirmed' } : null };
  }
}

/** Applies a change after which the displayed data must be read immediately. */
function reload(state: BrowserState, change: Partial<BrowserState>): BrowserState {
  return { ...state, ...change, generation: state.generation + 1, problem: '' };
}

function goBack(state: BrowserState): BrowserState {
  const { opened, list, trail } = state;
  if (opened?.isLinked === false) return reload(state, { opened: null });
  if (list.marked.length > 0) return { ...state, list: { ...list, marked: [] } };
  if (list.filter !== '') return setFilter(state, '');
  return trail.length === 0
    ? { ...state, isOpen: false }
    : reload(state, { ...trail.at(-1), trail: trail.slice(0, -1) });
}

function follow(state: BrowserState, link: Link | undefined): BrowserState {
  if (link === undefined) return state;
  const { list, opened, trail } = state;
  return reload(state, {
    trail: [...(trail.length < TRAIL_LENGTH_MAX ? trail : trail.toSpliced(1, 1)), { list, opened }],
    list: createList(link.address),
    opened: link.id === undefined ? null : { id: link.id, details: null, isGone: false, scroll: 0, isLinked: true },
  });
}

/** A list that is loading can still display jobs that its new filter excludes. */
function mark(state: BrowserState, isAll: boolean, screen: BrowserEnvironment): BrowserState {
  const { list, opened } = state;
  const item = selectedItem(list);
  if (screen.readonly || opened !== null || list.address.collection !== 'jobs' || list.phase === 'loading' || !item)
    return state;
  const next = toggleMarks({ ...state, list: { ...list, departedId: null } }, isAll ? list.window.items : [item]);
  return isAll ? next : move(next, 1, 0, listHeight(screen.size.rows));
}

function openSelected(state: BrowserState): BrowserState {
  const item = selectedItem(state.list);
  if (item === undefined || state.opened !== null) return state;
  if (item.link !== undefined || collectionAt(state.list.address).describe === undefined)
    return follow(state, item.link);
  return reload(state, {
    list: { ...state.list, departedId: null },
    opened: { id: item.id, details: null, isGone: false, scroll: 0, isLinked: false },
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
  const { address, filter, counts } = state.list;
  const { tabs, current } = tabsAt(address);
  const list = createList(tabs.at((current + direction) % tabs.length)?.address ?? address);
  return reload(state, { list: state.trail.length === 0 ? list : { ...list, filter, counts } });
}

/** Clears the marks, so that no action applies to a job that the filter hides. */
function setFilter(state: BrowserState, filter: string): BrowserState {
  if (filter === state.list.filter) return state;
  const window = { ...state.list.window, scanned: 0 };
  return reload(state, { list: { ...state.list, filter, phase: 'loading', starts: [], window, marked: [] } });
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
