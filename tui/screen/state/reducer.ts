/** The TUI's actions, and the pure reducer that applies them to the screen state. */

import type { NodeEvent, SessionInfo } from '../../../protocol/client/types.js';
import { ownValue } from '../../../protocol/util/records.js';
import type { LogLine } from '../../health/log-tail.js';
import { describeSnapshotFailure } from '../../health/snapshot-problems.js';
import type { LocalNode } from '../../supervisor/types.js';
import { type EditorCommand, reduceEditor } from '../editor/editor.js';
import { type BrowserAction, reduceBrowser } from './browser-reducer.js';
import { appendEvent, deriveEvents, describeAllFaults, describePartition } from './event-log.js';
import { selectGroups } from './group-summaries.js';
import { updateNodeLines } from './node-lines.js';
import { applyObservation, applyProcessList } from './node-views.js';
import { updateOutages } from './outages.js';
import { isPending, type OutputAction, reduceOutput } from './output-reducer.js';
import { sampleQueues } from './queue-rows.js';
import { updateQuorumLoss } from './quorum-events.js';
import { addMessageBatch, type MessageBatch } from './raft-messages.js';
import { sampleCommitProgress, sampleRequestRates } from './rate-samples.js';
import {
  type NewEvent,
  type PanelName,
  type PendingConfirmation,
  SCREEN_LIMITS,
  type ScreenState,
  type TailOptions,
} from './screen-state.js';
import { isLoginRefused, isStatusForbidden } from './selectors.js';
import type { ActionTime } from './store.js';

/** An action that is stored in recordings: input from nodes, the supervisor, commands or the clock. */
export type RecordedAction =
  | { readonly kind: 'observation'; readonly news: NodeEvent }
  | { readonly kind: 'processes'; readonly nodes: readonly LocalNode[] }
  | { readonly kind: 'session'; readonly session: SessionInfo; readonly heldLocks: readonly string[] }
  | { readonly kind: 'follow'; readonly followed: ScreenState['followed'] }
  | { readonly kind: 'tick' }
  | { readonly kind: 'output'; readonly change: OutputAction }
  /** Removes the output, except for queued and running commands. */
  | { readonly kind: 'clear' }
  | { readonly kind: 'log'; readonly rows: ScreenState['log'] }
  | { readonly kind: 'raft-messages'; readonly batch: MessageBatch }
  | { readonly kind: 'queues'; readonly listing: ScreenState['queueListing'] }
  /** A message from one node to another. `ms` is its transit time; null if the message is lost. */
  | {
      readonly kind: 'message';
      readonly from: string;
      readonly to: string;
      readonly text: string;
      readonly ms: number | null;
    }
  /** An event that an outside observer of the cluster adds to the event log. */
  | { readonly kind: 'event'; readonly event: NewEvent };

/** A user's interaction with the TUI. It is not recorded, and also applies while the display is rewound. */
export type UiAction =
  | { readonly kind: 'view'; readonly use: string; readonly focus: string }
  | { readonly kind: 'resize'; readonly columns: number; readonly rows: number }
  | { readonly kind: 'scroll'; readonly to: number }
  | { readonly kind: 'edit'; readonly command: EditorCommand }
  | { readonly kind: 'question'; readonly question: PendingConfirmation | null }
  | { readonly kind: 'help'; readonly open: boolean }
  /** Opens a panel at full size; null closes it. */
  | { readonly kind: 'open'; readonly panel: PanelName | null }
  /** Opens the node panes, and drops the lines that were read from log files. */
  | { readonly kind: 'tail'; readonly options: TailOptions }
  | { readonly kind: 'log-lines'; readonly lines: readonly LogLine[] }
  | { readonly kind: 'app-lines'; readonly lines: ScreenState['appLines'] }
  | { readonly kind: 'browser'; readonly action: BrowserAction }
  /** Rewinds the display to the time `at`; null returns to the live view. */
  | { readonly kind: 'stand'; readonly at: number | null }
  /** Past Raft log entries of the focused group, read while the display is rewound. */
  | { readonly kind: 'earlier'; readonly rows: ScreenState['log'] };

export type ScreenAction = RecordedAction | UiAction;

const UI_ACTION_KINDS: ReadonlySet<string> = new Set<UiAction['kind']>([
  'view',
  'resize',
  'scroll',
  'edit',
  'question',
  'help',
  'open',
  'tail',
  'log-lines',
  'app-lines',
  'browser',
  'stand',
  'earlier',
]);

export function isRecordedAction(action: ScreenAction): action is RecordedAction {
  return !UI_ACTION_KINDS.has(action.kind);
}

/** Applies an action. A recorded action also advances `now`, the time from which ages are computed. */
export function reduceScreen(state: ScreenState, action: ScreenAction, stamp: ActionTime): ScreenState {
  // A UI action must not create events, so that the recorded actions alone reproduce the state in a replay.
  if (!isRecordedAction(action)) return applyAction(state, action, stamp);
  const applied = { ...applyAction(state, action, stamp), now: stamp.at, wall: stamp.wall };
  // A withheld status or a refused login must not look like an outage.
  if (isStatusForbidden(applied) || isLoginRefused(applied)) return { ...applied, outages: {}, quorumLoss: null };
  if (applied.nodes === state.nodes && action.kind !== 'tick') return applied;
  if (action.kind === 'observation' && isRoutineUpdate(state, action.news)) return applied;
  const next = {
    ...applied,
    outages: updateOutages(state, applied),
    quorumLoss: updateQuorumLoss(applied),
    leaders: updateLeaders(applied),
    nodeLines: updateNodeLines(state, applied),
  };
  const events = deriveEvents(state, next);
  if (events.length === 0) return next;
  const feed = events.reduce((log, event, index) => appendEvent(log, event, next.nextId + index, stamp), next.feed);
  return { ...next, feed, nextId: next.nextId + events.length };
}

/** Fields of a node's status that change constantly and produce no events. */
const ROUTINE_STATUS_FIELDS: ReadonlySet<string> = new Set([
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
const EVENT_TRIGGERING_FIELDS = [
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

/** True for a status update that cannot produce an event, such as new commit indexes or queue counts. */
function isRoutineUpdate({ nodes, outages }: ScreenState, observation: NodeEvent): boolean {
  const node = ownValue(nodes, observation.node);
  if (observation.kind !== 'status' || observation.whole || node?.link !== 'up' || Object.keys(outages).length > 0)
    return false;
  if (!Object.keys(observation.state).every((key) => ROUTINE_STATUS_FIELDS.has(key))) return false;
  return Object.entries(observation.state.groups ?? {}).every(([id, group]) => {
    const old = node.groups[id];
    return (
      group !== null &&
      old !== undefined &&
      EVENT_TRIGGERING_FIELDS.every((key) => isDeepEqual(group[key], old[key])) &&
      describeSnapshotFailure(group) === describeSnapshotFailure(old)
    );
  });
}

function isDeepEqual(a: unknown, b: unknown): boolean {
  return a === b || (typeof a === 'object' && JSON.stringify(a) === JSON.stringify(b));
}

/** Returns the current leader of each Raft group, or its last leader if it has none. */
function updateLeaders(state: ScreenState): ScreenState['leaders'] {
  const changedGroups = selectGroups(state).filter(({ id, leader }) => leader !== '' && state.leaders[id] !== leader);
  return changedGroups.length === 0
    ? state.leaders
    : { ...state.leaders, ...Object.fromEntries(changedGroups.map(({ id, leader }) => [id, leader])) };
}

function addLogLines(state: ScreenState, added: readonly LogLine[]): ScreenState {
  const { log_lines_max, log_line_length_max } = SCREEN_LIMITS;
  const shortened = added.map((line) => ({ ...line, text: line.text.slice(0, log_line_length_max) }));
  const lines = [...state.logs.lines, ...shortened].sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  return { ...state, logs: { ...state.logs, lines: lines.slice(-log_lines_max) } };
}

function scrollTo(state: ScreenState, to: number): ScreenState {
  if (to <= 0) return { ...state, scroll: 0, scrolledFrom: null };
  return {
    ...state,
    scroll: to,
    scrolledFrom: state.scroll > 0 ? state.scrolledFrom : { ...state, scrolledFrom: null },
  };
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
        scroll: state.open === null ? state.scroll : 0,
      };
    case 'session':
      return { ...state, session: action.session, heldLocks: action.heldLocks };
    case 'follow':
      return { ...state, followed: action.followed };
    case 'tick': {
      const partition = describePartition({ ...state, now: stamp.at });
      return {
        ...state,
        queues: sampleQueues(state, stamp.at),
        work: sampleRequestRates(state, stamp.at),
        progress: sampleCommitProgress(state, stamp.at),
        faults: describeAllFaults(state),
        partition,
        partitionSince: state.partition === '' && partition !== '' ? stamp.at : state.partitionSince,
      };
    }
    case 'resize':
      return { ...state, size: { columns: action.columns, rows: action.rows }, scroll: 0 };
    case 'output':
      return reduceOutput(state, action.change, stamp.at);
    case 'clear':
      return { ...state, output: state.output.filter(isPending), appLines: [], scroll: 0 };
    case 'scroll':
      return scrollTo(state, action.to);
    case 'edit':
      return { ...state, editor: reduceEditor(state.editor, action.command) };
    case 'question':
      return { ...state, question: action.question };
    case 'help':
      return { ...state, help: action.open, scroll: 0 };
    case 'open':
      // Only the simulator reports messages, so their panel would stay empty anywhere else.
      if (action.panel === 'messages' && state.messages.length === 0) return state;
      return { ...state, open: action.panel, scroll: 0 };
    case 'tail':
      return { ...state, open: 'logs', logs: { ...action.options, lines: [] }, scroll: 0 };
    case 'log-lines':
      return addLogLines(state, action.lines);
    case 'app-lines':
      return { ...state, appLines: action.lines };
    case 'browser':
      return { ...state, browser: reduceBrowser(state.browser, action.action, state) };
    case 'log':
      return { ...state, log: action.rows };
    case 'raft-messages':
      return { ...state, raftMessages: addMessageBatch(state.raftMessages, action.batch, stamp) };
    case 'queues':
      return { ...state, queueListing: action.listing };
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
        scroll: (state.past === null) === (action.at === null) ? state.scroll : 0,
        past: action.at === null ? null : { since: state.nextId, log: null, ...state.past, at: action.at },
      };
    case 'earlier':
      return { ...state, past: state.past && { ...state.past, log: action.rows } };
    default:
      // Ignore unknown actions, which a later release may have recorded.
      return state;
  }
}
