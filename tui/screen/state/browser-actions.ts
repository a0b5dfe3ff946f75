/** Marks jobs, and prepares the confirmation of an action. Pure. */
import type { ItemAction, ListItem, RemovalCheck } from '../browser/collection.js';
import { describeItem } from '../browser/collection-registry.js';
import type { ListWindow } from '../browser/window-reader.js';
import { actionTargets, type BrowserState, queueTarget } from './browser-state.js';

/** Bounds the reads with which each refresh checks a removal that waits for confirmation. */
const MARKED_JOBS_MAX = 200;

export const READONLY_REFUSAL = 'Jobs cannot be changed in read-only mode';

const ACTION_REQUIREMENTS = {
  retry: 'Only a dead letter can be retried.',
  promote: 'Only a delayed job can be promoted.',
  remove: 'The browser does not remove completed jobs.',
} as const;

function refuse(state: BrowserState, text: string): BrowserState {
  return { ...state, notice: { text, isGood: false } };
}

/** Marks the items, or unmarks them if all are marked. */
export function toggleMarks(state: BrowserState, items: readonly ListItem[]): BrowserState {
  const { list } = state;
  const others = list.marked.filter(({ id }) => !items.some((item) => item.id === id));
  const marked = others.length + items.length === list.marked.length ? others : [...others, ...items];
  const next = { ...state, list: { ...list, marked: marked.slice(0, MARKED_JOBS_MAX) } };
  if (marked.length <= MARKED_JOBS_MAX) return next;
  return refuse(next, `Only ${MARKED_JOBS_MAX} jobs can be marked. For more, run \`redrive\` or \`purge\`.`);
}

/** A marked item that is not in the window has left only if the window is the whole list. */
export function refreshMarks(marked: readonly ListItem[], { items, starts, hasMore }: ListWindow): ListItem[] {
  const isWholeList = starts.length === 0 && !hasMore;
  return marked.flatMap((item) => items.find(({ id }) => id === item.id) ?? (isWholeList ? [] : item));
}

/** Asks for confirmation. `pause` and `resume` both request the one of them that applies to the queue. */
export function requestAction(state: BrowserState, action: ItemAction, isReadonly: boolean): BrowserState {
  const { address } = state.list;
  if (state.requested !== null) return state;
  if (isReadonly) return refuse(state, `${READONLY_REFUSAL}. Run concord without --readonly.`);
  if (action === 'pause' || action === 'resume') {
    const queue = queueTarget(state);
    if (queue?.actions?.[0] === undefined) return state;
    return {
      ...state,
      requested: { address: { collection: 'queues' }, action: queue.actions[0], targets: [queue], phase: 'asking' },
    };
  }
  const candidates = actionTargets(state);
  if (address.collection !== 'jobs' || candidates.length === 0) return state;
  const targets = candidates.filter(({ actions }) => actions?.includes(action));
  if (targets.length === 0) return refuse(state, ACTION_REQUIREMENTS[action]);
  return { ...state, requested: { address, action, targets, phase: 'asking' } };
}

/** Cancels a removal if one of its items has changed state, and asks again if the removal has a new warning. */
export function applyRemovalChecks(state: BrowserState, removals: readonly (RemovalCheck | null)[]): BrowserState {
  const { requested, list } = state;
  if (requested === null) return state;
  const targets = [];
  for (const [index, target] of requested.targets.entries()) {
    const removal = removals[index] ?? null;
    if (removal === null || removal.state !== target.removal?.state) {
      const reason = removal === null ? 'it no longer exists' : `it is now ${removal.state}`;
      const others = removals.length > 1 ? '. No other job was removed either.' : '';
      const marked = list.marked.filter(({ id }) => id !== target.id);
      const text = `${describeItem(requested.address, target.id)} was not removed: ${reason}${others}`;
      return refuse({ ...state, requested: null, list: { ...list, marked } }, text);
    }
    targets.push({ ...target, removal });
  }
  const isUnchanged = requested.targets.every(({ removal }, index) => removal?.warning === removals[index]?.warning);
  return isUnchanged ? state : { ...state, requested: { ...requested, targets, phase: 'asking' } };
}
