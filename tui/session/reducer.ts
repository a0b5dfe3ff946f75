/** How the state of the screen changes: one pure function over all that can happen. */

import type { Observation, SessionInfo } from '../../protocol/client/types.js';
import { ownValue } from '../../protocol/records.js';
import type { LocalNode } from '../cluster/types.js';
import { type EditorCommand, reduceEditor } from '../editor/editor.js';
import { observed, processesChanged } from './cluster.js';
import { eventsBetween, faultText, withEvent } from './events.js';
import { groupsOf } from './groups.js';
import { outagesAfter } from './outages.js';
import { type OutputAction, reduceOutput } from './output.js';
import { sampled } from './queues.js';
import { type NewEvent, type OpenQuestion, type PanelName, SCREEN_LIMITS, type ScreenState } from './state.js';
import type { Stamp } from './store.js';
import { progressed, worked } from './work.js';

/** What the screen is told: by the nodes, by their keeper, by commands and by time. A recording is made of this. */
export type Told =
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
export type Handled =
  | { readonly kind: 'view'; readonly use: string; readonly focus: string }
  | { readonly kind: 'resize'; readonly columns: number; readonly rows: number }
  | { readonly kind: 'scroll'; readonly to: number }
  | { readonly kind: 'edit'; readonly command: EditorCommand }
  | { readonly kind: 'question'; readonly question: OpenQuestion | null }
  | { readonly kind: 'help'; readonly open: boolean }
  /** Opens a panel in its large form, or with null none. */
  | { readonly kind: 'open'; readonly panel: PanelName | null }
  /** Has time stand still at a moment, or with null go on. */
  | { readonly kind: 'stand'; readonly at: number | null }
  /** Earlier entries of the log of the group in focus, read while time stands still. */
  | { readonly kind: 'earlier'; readonly rows: ScreenState['log'] };

/** Everything that can happen to the screen. */
export type ScreenAction = Told | Handled;

const HANDLED: ReadonlySet<string> = new Set<Handled['kind']>([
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
export function isTold(action: ScreenAction): action is Told {
  return !HANDLED.has(action.kind);
}

/** The state after an action. Whatever the screen is told also moves the moment that ages are counted to. */
export function reduceScreen(state: ScreenState, action: ScreenAction, stamp: Stamp): ScreenState {
  // What is shown has to follow from what was told alone: so it can be told again.
  if (!isTold(action)) return changed(state, action, stamp);
  const known = { ...changed(state, action, stamp), now: stamp.at, wall: stamp.wall };
  if (known.nodes === state.nodes && action.kind !== 'tick') return known;
  if (action.kind === 'observation' && isRoutine(state, action.news)) return known;
  const next = { ...known, outages: outagesAfter(state, known), leaders: leadersAfter(known) };
  const events = eventsBetween(state, next);
  if (events.length === 0) return next;
  const feed = events.reduce((all, event, nth) => withEvent(all, event, next.nextId + nth, stamp), next.feed);
  return { ...next, feed, nextId: next.nextId + events.length };
}

/** What of a node's news goes on all the time, and changes nothing that is told of. */
const ROUTINE: ReadonlySet<string> = new Set([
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
const ROLE = ['role', 'term', 'leader', 'repairing', 'installing', 'installed', 'aim', 'stopped', 'differs'] as const;

/** True for news of a busy cluster in which nothing happens: entries are committed, messages come and go. */
function isRoutine({ nodes, outages }: ScreenState, news: Observation): boolean {
  const known = ownValue(nodes, news.node);
  if (news.kind !== 'status' || news.whole || known?.link !== 'up' || Object.keys(outages).length > 0) return false;
  if (!Object.keys(news.state).every((key) => ROUTINE.has(key))) return false;
  return Object.entries(news.state.groups ?? {}).every(([id, group]) => {
    const old = known.groups[id];
    return group !== null && old !== undefined && ROLE.every((key) => isSame(group[key], old[key]));
  });
}

/** Of small values that were told twice. */
function isSame(one: unknown, other: unknown): boolean {
  return one === other || (typeof one === 'object' && JSON.stringify(one) === JSON.stringify(other));
}

/** Who leads each group, or did so last. */
function leadersAfter(state: ScreenState): ScreenState['leaders'] {
  const changed = groupsOf(state).filter(({ id, leader }) => leader !== '' && state.leaders[id] !== leader);
  return changed.length === 0
    ? state.leaders
    : { ...state.leaders, ...Object.fromEntries(changed.map(({ id, leader }) => [id, leader])) };
}

function changed(state: ScreenState, action: ScreenAction, stamp: Stamp): ScreenState {
  switch (action.kind) {
    case 'observation':
      return { ...state, nodes: observed(state.nodes, action.news, stamp.at) };
    case 'processes':
      return { ...state, nodes: processesChanged(state.nodes, action.nodes, stamp.at) };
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
        queues: sampled(state, stamp.at),
        work: worked(state, stamp.at),
        progress: progressed(state, stamp.at),
        faults: faultText(state),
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
      return { ...state, feed: withEvent(state.feed, action.event, state.nextId, stamp), nextId: state.nextId + 1 };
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
