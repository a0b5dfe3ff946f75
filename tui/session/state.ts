/** What the screen knows: the types of its state, its limits and its beginning. Ages are kept as moments of the screen's clock. */
import type { SessionInfo } from '../../protocol/client/types.js';
import type { GroupState, NodeStateDelta, QueueState } from '../../protocol/node-state.js';
import type { ProcessState } from '../cluster/types.js';
import { type EditorState, emptyEditor } from '../editor/editor.js';
import type { Reply } from './reply.js';

/** What may grow, and how far. The oldest goes first. */
export const SCREEN_LIMITS = {
  nodes_max: 64,
  feed_events_max: 500,
  output_entries_max: 500,
  /** Results kept in the output, bytes as `weigh` counts them. The newest is kept whatever its size. */
  output_bytes_max: 16 << 20,
  /** Lines waiting behind the command that runs. More are refused. */
  queued_lines_max: 1000,
  messages_max: 40,
} as const;

/** A replica of a group as its node told it last. */
export interface ReplicaView extends GroupState {
  /** When it took its role. */
  readonly since: number;
  /** Since when it follows nobody; null while it has a leader. */
  readonly alone: number | null;
}

/** What is known of a member. */
export interface NodeView {
  readonly id: string;
  readonly address: string;
  /** This terminal's connection to it. */
  readonly link: 'unknown' | 'up' | 'down';
  /** Since when the link is as it is. */
  readonly linkSince: number;
  /** Why the link is down. */
  readonly reason: string;
  /** When it last told its state; null: never. */
  readonly heard: number | null;
  /** Since when others hold something newer of a group while nothing came from it; null while they do not. */
  readonly overtaken: number | null;
  /** When it last told of its cache: ages in that count from then. */
  readonly cacheTold: number | null;
  /** The same of locks. */
  readonly locksTold: number | null;
  /** When its process began, as it told. */
  readonly started: number | null;
  /** Everything else that it told last. */
  readonly told: NodeStateDelta;
  readonly groups: Readonly<Record<string, ReplicaView>>;
  /** Its process, where the keeper is ours. */
  readonly process: ProcessView | null;
}

/** The process of a local node. */
export interface ProcessView {
  readonly state: ProcessState;
  readonly pid: number | null;
  readonly reason: string;
  readonly since: number;
}

/** What an event means, for its mark and colour. */
export type EventKind = 'up' | 'down' | 'leader' | 'warn' | 'good' | 'process';

/** An event before it gets its number and time. */
export interface NewEvent {
  readonly kind: EventKind;
  /** A sentence. */
  readonly text: string;
  /** What follows from the same cause soon after is told in the same event; '' for what stands alone. */
  readonly cause: string;
  /** What follows is told there whenever it comes. */
  readonly lasting?: boolean;
  /** The groups that have other leaders than before, and these, if that is it. */
  readonly leads?: Readonly<Record<string, string>>;
}

/** A new event that stands alone. */
export function createEvent(kind: EventKind, text: string): NewEvent {
  return { kind, text, cause: '' };
}

/** One line of the feed. */
export interface LoggedEvent extends NewEvent {
  readonly id: number;
  readonly at: number;
  readonly wall: number;
}

/** One entry of the output. */
export type OutputEntry =
  | { readonly form: 'note'; readonly id: number; readonly text: string; readonly tone: 'plain' | 'good' | 'warn' }
  /** `asked`: it needs a yes before it is run. */
  | { readonly form: 'queued'; readonly id: number; readonly line: string; readonly asked: boolean }
  /** It was taken back before it was run. */
  | { readonly form: 'dropped'; readonly id: number; readonly line: string }
  | {
      readonly form: 'running';
      readonly id: number;
      readonly line: string;
      readonly since: number;
      readonly givenUp: boolean;
      /** How far it is, '' when it does not say. */
      readonly progress: string;
    }
  | {
      readonly form: 'done';
      readonly id: number;
      readonly line: string;
      readonly reply: Reply;
      /** What its result takes in memory, about, bytes. */
      readonly weight: number;
    };

/** Asked before a line is run that destroys something. */
export interface Confirmation {
  /** What is about to happen, one line: `kill n1: one of three nodes goes, without warning`. */
  readonly text: string;
  /** What is executed then: the line itself or a form of it that carries its yes. */
  readonly line: string;
}

/** Something asked that has to be answered before anything else. */
export interface PendingConfirmation extends Confirmation {
  readonly purpose: 'run' | 'paste' | 'leave';
  /** The lines of the paste that was asked about. */
  readonly lines: readonly string[];
}

/** What a queue had counted when it was last looked at, and how fast that grew, a second. */
export interface QueueSample {
  readonly at: number;
  /** What was told of it then. */
  readonly last: QueueState;
  readonly in: number;
  readonly out: number;
}

/** What is shown while time stands still. */
export interface RewindState {
  /** The moment. */
  readonly at: number;
  /** Entries of the output that came since time was stopped have this number or a greater one. */
  readonly since: number;
  /** Entries of the log of the group in focus up to then: they never change, and can be read later. null while they were not. */
  readonly log: ScreenState['log'] | null;
  /** What the screen would show if time went on; absent where it does not go on. */
  readonly meanwhile?: ScreenState;
}

/** A message from one node to another. */
export interface PeerMessageView {
  readonly from: string;
  readonly to: string;
  readonly text: string;
  readonly sent: number;
  /** When it arrives; null when it does not. */
  readonly due: number | null;
}

/** The panels that a key opens in a large form. */
export type PanelName = 'raft' | 'queues' | 'locks' | 'cache' | 'files' | 'events' | 'slowest' | 'messages';

/** Everything on the screen. */
export interface ScreenState {
  readonly title: string;
  readonly size: { readonly columns: number; readonly rows: number };
  /** The moment shown: ages count up to it. */
  readonly now: number;
  /** The same by the wall clock. */
  readonly wall: number;
  readonly began: number;
  readonly nodes: Readonly<Record<string, NodeView>>;
  readonly view: { readonly use: string; readonly focus: string };
  readonly session: SessionInfo;
  /** The names of the locks that this terminal holds. */
  readonly heldLocks: readonly string[];
  readonly readonly: boolean;
  /** What each node does, and how far the groups are. */
  readonly work: Readonly<Record<string, RequestRateSample>>;
  readonly progress: CommitProgress;
  /** Nodes that are away, or came back and are not whole yet. */
  readonly outages: Outages;
  /** Faults in words, as they were told last. */
  readonly faults: string;
  /** Who led each group last, though it may be gone. */
  readonly leaders: Readonly<Record<string, string>>;
  /** Queues by name. */
  readonly queues: Readonly<Record<string, QueueSample>>;
  readonly feed: readonly LoggedEvent[];
  readonly output: readonly OutputEntry[];
  /** Rows that the output is scrolled up from its end. */
  readonly scroll: number;
  readonly editor: EditorState;
  readonly question: PendingConfirmation | null;
  readonly help: boolean;
  /** The panel that is open in its large form; null for none. */
  readonly open: PanelName | null;
  /** The newest entries of the log of the group in focus, while that is open. */
  readonly log: readonly Readonly<Record<string, unknown>>[];
  /** The newest messages between nodes, newest first. Only a simulator can tell them. */
  readonly messages: readonly PeerMessageView[];
  /** null while time goes on. */
  readonly past: RewindState | null;
  /** Number of the next event or entry. */
  readonly nextId: number;
}

/** What a person makes of the screen: it stays while time stands still, and is in no recording. */
const UI_FIELDS = ['size', 'view', 'readonly', 'scroll', 'editor', 'question', 'help', 'open', 'past'] as const;
type UiState = Pick<ScreenState, (typeof UI_FIELDS)[number]>;

/** What a person has made of this screen. */
export function pickUiState(state: ScreenState): UiState {
  return Object.fromEntries(UI_FIELDS.map((key) => [key, state[key]])) as unknown as UiState;
}

/** What was told to this screen. */
export function pickRecordedState(state: ScreenState): Omit<ScreenState, keyof UiState> {
  const uiFields = new Set<string>(UI_FIELDS);
  return Object.fromEntries(Object.entries(state).filter(([key]) => !uiFields.has(key))) as unknown as ScreenState;
}

/** A screen that knows nothing yet. */
export function initialScreenState(title: string, readonly: boolean, now: number): ScreenState {
  return {
    title,
    size: { columns: 80, rows: 24 },
    now,
    wall: 0,
    began: now,
    nodes: {},
    view: { use: 'auto', focus: 'auto' },
    session: { id: 0, state: 'none' },
    heldLocks: [],
    readonly,
    work: {},
    progress: { at: Number.MIN_SAFE_INTEGER, newest: {}, earlier: {} },
    outages: {},
    faults: '',
    leaders: {},
    queues: {},
    feed: [],
    output: [],
    scroll: 0,
    editor: emptyEditor(),
    question: null,
    help: false,
    open: null,
    log: [],
    messages: [],
    past: null,
    nextId: 1,
  };
}

/** Why nothing that is shown of a node is what it is now. */
export type NodeAbsence = 'down' | 'silent' | 'connecting' | Exclude<ProcessState, 'running'>;

/** Why a node does not do its part. */
export type OutageCause = NodeAbsence | 'cut-off';

/** One absence of a node. */
export interface Outage {
  readonly at: number;
  readonly why: OutageCause;
  /** The groups that it led. */
  readonly led: readonly string[];
  /** Who leads them since, and how long it took until each had a leader, ms; null while one has none. */
  readonly taken: { readonly by: readonly string[]; readonly ms: number } | null;
  /** No other node was away meanwhile: what was only in memory has survived in that of another one. */
  readonly alone: boolean;
  /** When it was there again; null while it is away. */
  readonly back: number | null;
  /** When it had what the others have; null before that. */
  readonly whole: number | null;
}

/** The last outage of each node, up to some time after it. */
export type Outages = Readonly<Record<string, Outage>>;

/** The highest commit index of each group, as it was lately and a second before that. */
export interface CommitProgress {
  readonly at: number;
  readonly newest: Readonly<Record<string, number>>;
  readonly earlier: Readonly<Record<string, number>>;
}

/** What a node had answered when it was last looked at, and how much a second before that, oldest first. */
export interface RequestRateSample {
  readonly at: number;
  /** null while it was away, or does not tell. */
  readonly served: number | null;
  readonly rates: readonly number[];
}
