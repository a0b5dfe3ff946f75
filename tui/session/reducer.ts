/** How the state of the screen changes: one pure function over all that can happen. */

import type { Observation, SessionInfo } from '../../protocol/client/types.js';
import { ownValue } from '../../protocol/records.js';
import type { LocalNode } from '../cluster/types.js';
import { type EditorCommand, reduceEditor } from '../editor/editor.js';
import { applyObservation, applyProcessList } from './cluster.js';
import { appendEvent, deriveEvents, describeAllFaults } from './events.js';
import { selectGroups } from './groups.js';
import { updateOutages } from './outages.js';
import { type OutputAction, reduceOutput } from './output.js';
import { sampleQueues } from './queues.js';
import { type NewEvent, type PanelName, type PendingConfirmation, SCREEN_LIMITS, type ScreenState } from './state.js';
import type { ActionTime } from './store.js';
import { sampleCommitProgress, sampleRequestRates } from './work.js';

/** What the screen is told: by the nodes, by their keeper, by commands and by time. A recording is made of this. */
export type RecordedAction =
  | { readonly kind: 'observation'; readonly news: Observation }
  | { readonly kind: 'processes'; readonly nodes: readonly LocalNode[] }
  /** What this terminal is in the cluster: its session, and the locks it holds. */
  | { readonly kind: 'session'; readonly session: SessionInfo; readonly heldLocks: readonly string[] }
  | { readonly kind: 'tick' }
  | { readonly kind: 'output'; readonly change: OutputAction }
  /** The newest entries of the log of the group in focus. */
  | { readonly kind: 'log'; readonly rows: ScreenState['log'] }
  /** A node has sent another one something, which takes `ms`; null when it gets lost. */
  | {
      readonly kind: 'message';
      readonly from: string;
      readonly to: string;
      readonly text: string;
      readonly ms: number | null;
    }
  /** What somebody knows who watches the cluster from outside. */
  | { readonly kind: 'event'; readonly event: NewEvent };

/** What a person does with the screen itself: also while it shows what was. */
export type UiAction =
  | { readonly kind: 'view'; readonly use: string; readonly focus: string }
  | { readonly kind: 'resize'; readonly columns: number; readonly rows: number }
  | { readonly kind: 'scroll'; readonly to: number }
  | { readonly kind: 'edit'; readonly command: EditorCommand }
  | { readonly kind: 'question'; readonly question: PendingConfirmation | null }
  | { readonly kind: 'help'; readonly open: boolean }
  /** Opens a panel in its large form, or with null none. */
  | { readonly kind: 'open'; readonly panel: PanelName | null }
  /** Has time stand still at a moment, or with null go on. */
  | { readonly kind: 'stand'; readonly at: number | null }
  /** Earlier entries of the log of the group in focus, read while time stands still. */
  | { readonly kind: 'earlier'; readonly rows: ScreenState['log'] };

/** Everything that can happen to the screen. */
export type ScreenAction = RecordedAction | UiAction;

const UI_ACTION_KINDS: ReadonlySet<string> = new Set<UiAction['kind']>([
  'view',
  'resize',
  'scroll',
  'edit',
  'question',
  'help',
  'open',
  'stand',
  'earlier',
]);

/** True for what belongs into a recording. */
export function isRecordedAction(action: ScreenAction): action is RecordedAction {
  return !UI_ACTION_KINDS.has(action.kind);
}

/** The state after an action. Whatever the screen is told also moves the moment that ages are counted to. */
export function reduceScreen(state: ScreenState, action: ScreenAction, stamp: ActionTime): ScreenState {
  // What is shown has to follow from what was told alone: so it can be told again.
  if (!isRecordedAction(action)) return applyAction(state, action, stamp);
  const applied = { ...applyAction(state, action, stamp), now: stamp.at, wall: stamp.wall };
  if (applied.nodes === state.nodes && action.kind !== 'tick') return applied;
  if (action.kind === 'observation' && isRoutine(state, action.news)) return applied;
  const next = { ...applied, outages: updateOutages(state, applied), leaders: updateLeaders(applied) };
  const events = deriveEvents(state, next);
  if (events.length === 0) return next;
  const feed = events.reduce((log, event, index) => appendEvent(log, event, next.nextId + index, stamp), next.feed);
  return { ...next, feed, nextId: next.nextId + events.length };
}

/** What of a node's news goes on all the time, and changes nothing that is told of. */
const ROUTINE_FIELDS: ReadonlySet<string> = new Set([
  'groups',
  'served',
  'slowest',
  'queues',
  'cache',
  'bytes',
  'clients',
  'sessions',
  'files',
]);
const ROLE_FIELDS = [
  'role',
  'term',
  'leader',
  'repairing',
  'installing',
  'installed',
  'aim',
  'stopped',
  'differs',
] as const;

/** True for news of a busy cluster in which nothing happens: entries are committed, messages come and go. */
function isRoutine({ nodes, outages }: ScreenState, observation: Observation): boolean {
  const node = ownValue(nodes, observation.node);
  if (observation.kind !== 'status' || observation.whole || node?.link !== 'up' || Object.keys(outages).length > 0)
    return false;
  if (!Object.keys(observation.state).every((key) => ROUTINE_FIELDS.has(key))) return false;
  return Object.entries(observation.state.groups ?? {}).every(([id, group]) => {
    const old = node.groups[id];
    return group !== null && old !== undefined && ROLE_FIELDS.every((key) => isDeepEqual(group[key], old[key]));
  });
}

/** Of small values that were told twice. */
function isDeepEqual(a: unknown, b: unknown): boolean {
  return a === b || (typeof a === 'object' && JSON.stringify(a) === JSON.stringify(b));
}

/** Who leads each group, or did so last. */
function updateLeaders(state: ScreenState): ScreenState['leaders'] {
  const changedGroups = selectGroups(state).filter(({ id, leader }) => leader !== '' && state.leaders[id] !== leader);
  return changedGroups.length === 0
    ? state.leaders
    : { ...state.leaders, ...Object.fromEntries(changedGroups.map(({ id, leader }) => [id, leader])) };
}

function applyAction(state: ScreenState, action: ScreenAction, stamp: ActionTime): ScreenState {
  switch (action.kind) {
    case 'observation':
      return { ...state, nodes: applyObservation(state.nodes, action.news, stamp.at) };
    case 'processes':
      return { ...state, nodes: applyProcessList(state.nodes, action.nodes, stamp.at) };
    case 'view':
      return {
        ...state,
        view: { use: action.use, focus: action.focus },
        past: state.past && { ...state.past, log: null },
      };
    case 'session':
      return { ...state, session: action.session, heldLocks: action.heldLocks };
    case 'tick':
      return {
        ...state,
        queues: sampleQueues(state, stamp.at),
        work: sampleRequestRates(state, stamp.at),
        progress: sampleCommitProgress(state, stamp.at),
        faults: describeAllFaults(state),
      };
    case 'resize':
      return { ...state, size: { columns: action.columns, rows: action.rows }, scroll: 0 };
    case 'output':
      return reduceOutput(state, action.change, stamp.at);
    case 'scroll':
      return { ...state, scroll: Math.max(0, action.to) };
    case 'edit':
      return { ...state, editor: reduceEditor(state.editor, action.command) };
    case 'question':
      return { ...state, question: action.question };
    case 'help':
      return { ...state, help: action.open, scroll: 0 };
    case 'open':
      return { ...state, open: action.panel, scroll: 0 };
    case 'log':
      return { ...state, log: action.rows };
    case 'message': {
      const { from, to, text, ms } = action;
      const message = { from, to, text, sent: stamp.at, due: ms === null ? null : stamp.at + ms };
      return { ...state, messages: [message, ...state.messages].slice(0, SCREEN_LIMITS.messages_max) };
    }
    case 'event':
      return { ...state, feed: appendEvent(state.feed, action.event, state.nextId, stamp), nextId: state.nextId + 1 };
    case 'stand':
      return {
        ...state,
        past: action.at === null ? null : { since: state.nextId, log: null, ...state.past, at: action.at },
      };
    case 'earlier':
      return { ...state, past: state.past && { ...state.past, log: action.rows } };
    default:
      // A later Concord may have recorded what this one does not know.
      return state;
  }
}
