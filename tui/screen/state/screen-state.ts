/** The TUI's state: its types, limits and initial value. Times are monotonic readings of `ScreenClock`, in ms. */
import type { SessionInfo } from '../../../protocol/client/types.js';
import type { GroupState, NodeStateDelta, QueueState } from '../../../protocol/schema/node-state.js';
import type { Reply } from '../../commands/runtime/reply.js';
import type { CommandGroup } from '../../connection/selection.js';
import type { Tone } from '../../format/tone.js';
import type { LogLine } from '../../health/log-tail.js';
import type { ProcessState } from '../../supervisor/types.js';
import { type EditorState, emptyEditor } from '../editor/editor.js';
import { type BrowserState, initialBrowserState } from './browser-state.js';
import { NO_RAFT_MESSAGES, type RaftMessages } from './raft-messages.js';

/** Limits on the parts of the state that grow. The oldest items are dropped first. */
export const SCREEN_LIMITS = {
  nodes_max: 64,
  feed_events_max: 500,
  output_entries_max: 500,
  /** Maximum estimated size of all results in the output. The latest result is kept whatever its size. */
  output_bytes_max: 16 << 20,
  /** Maximum number of command lines that wait to run. Further lines are rejected. */
  queued_lines_max: 1000,
  messages_max: 40,
  /** Maximum number of lines in all node panes together. Each Raft group has an equal share. */
  node_lines_max: 1200,
  log_lines_max: 500,
  /** Maximum length of a node's log line, in characters. The rest is dropped. */
  log_line_length_max: 1000,
} as const;

/** A replica of a Raft group, as its node last reported it. */
export interface ReplicaView extends GroupState {
  /** When the replica took its current Raft role. */
  readonly since: number;
  /** When the replica lost its leader; null while it has one. */
  readonly alone: number | null;
}

export interface Disconnect {
  readonly peer: string;
  /** When the node first reported that the connection is missing. */
  readonly at: number;
}

export interface NodeView {
  readonly id: string;
  readonly address: string;
  /** The state of this client's connection to the node. */
  readonly link: 'unknown' | 'up' | 'down';
  readonly linkSince: number;
  readonly reason: string;
  /** True if the node has refused to report its status to this user. */
  readonly isForbidden?: boolean;
  /** True if the link is down because the node refuses the user's login. */
  readonly isRefused?: boolean;
  /** When the node last reported its status; null if it never has. */
  readonly heard: number | null;
  /** When a leader's report proved that the node has changed since `heard`; otherwise null or absent. */
  readonly reportDue?: number | null;
  /** The members to which the node has no connection. Absent in recordings up to release 0.7.0. */
  readonly disconnects?: readonly Disconnect[];
  /** When the node last reported its connections or its faults. Absent in recordings up to release 0.7.0. */
  readonly linksTold?: number;
  /** When the node last reported its cache. Ages in that report are relative to this time. */
  readonly cacheTold: number | null;
  /** When the node last reported its locks. Ages in that report are relative to this time. */
  readonly locksTold: number | null;
  /** The node's last report as leader of the coordination group, until it follows another leader. */
  readonly formerReport?: CoordinationReport | null;
  /** When the node's process started, according to its report. */
  readonly started: number | null;
  /** While the node replays its log after a start: where each Raft group's replay ends. Otherwise null or absent. */
  readonly replayEnds?: Readonly<Record<string, number>> | null;
  /** The latest reported value of each status field. */
  readonly told: NodeStateDelta;
  readonly groups: Readonly<Record<string, ReplicaView>>;
  /** The node's process; null unless this client is attached to its supervisor. */
  readonly process: ProcessView | null;
}

/** What only the leader of the coordination group reports. */
export interface CoordinationReport extends Pick<NodeView, 'locksTold'> {
  readonly told: Pick<NodeStateDelta, 'locks' | 'files'>;
}

export interface ProcessView {
  readonly state: ProcessState;
  readonly pid: number | null;
  readonly reason: string;
  readonly since: number;
  /** True if the process already had its state when the TUI attached, so that `since` is not the state's start. */
  readonly isOlder?: true;
}

export type EventKind = 'up' | 'down' | 'leader' | 'warn' | 'good' | 'process';

/** An event before it gets its ID and timestamp. */
export interface NewEvent {
  readonly kind: EventKind;
  readonly text: string;
  /** A merge key: an event replaces one with the same cause from the last 3 s. '' disables merging. */
  readonly cause: string;
  /** If true, events with the same cause are merged however late they occur. */
  readonly lasting?: boolean;
  /** The cause that this event ends. A later event with that cause updates no event before this one. */
  readonly ends?: string;
  /** What the event affects, such as Raft groups or links. It replaces no event that affects anything else. */
  readonly extent?: readonly string[];
  /** Set for an event that a workload can cause constantly: how many it stands for. `text` describes the latest. */
  readonly occurrences?: number;
  /** For a leader change, maps each affected Raft group to its new leader. */
  readonly leads?: Readonly<Record<string, string>>;
  /** For a leader change, why the previous leader gave the groups up, as in `n1 is slow`. */
  readonly reason?: string;
  readonly snapshots?: ReceivedSnapshots;
}

export interface ReceivedSnapshots {
  readonly node: string;
  /** The size and duration of each Raft group's snapshot; null while the node is receiving it. */
  readonly costs: Readonly<Record<string, { readonly bytes: number; readonly ms: number } | null>>;
}

export function createEvent(kind: EventKind, text: string): NewEvent {
  return { kind, text, cause: '' };
}

export interface LoggedEvent extends NewEvent {
  readonly id: number;
  readonly at: number;
  readonly wall: number;
  /** When further occurrences were last merged into the event. */
  readonly updatedAt?: number;
}

/** A sentence about a node, which omits the node as its subject: `voted for n3 in term 2`. */
export interface NodeSentence {
  /** The Raft group that the sentence is about; '' for the whole node. */
  readonly group: string;
  readonly text: string;
  readonly tone: Tone;
  /** Among the sentences of one `group`, a cause has a lower rank than its effects. null if no order is known. */
  readonly rank: number | null;
  /** Set for the invalidation of a cache line: the number of earlier invalidations that have no line of their own. */
  readonly omitted?: number;
}

export interface NodeLine extends NodeSentence {
  readonly node: string;
  readonly wall: number;
  /** Set for a line that sums up a burst of invalidations: the wall-clock time of the latest. */
  readonly updatedAt?: number;
}

/** A line of output of an app of a batch or drill. */
export interface AppLine {
  /** The name of the app's copy, such as `worker-1`. */
  readonly name: string;
  /** The name that all copies share, such as `worker`. */
  readonly app: string;
  readonly wall: number;
  readonly text: string;
}

/** What `tail` shows. */
export interface TailOptions {
  /** A node or an app; null for all of them. */
  readonly node: string | null;
  /** `group`: sentences about the displayed Raft group. `all`: about every group. `raw`: the lines of the log files. */
  readonly content: 'group' | 'all' | 'raw';
}

export type OutputEntry =
  | {
      readonly form: 'note';
      readonly id: number;
      readonly text: string;
      readonly tone: 'plain' | 'good' | 'warn';
      /** The entry ID of the drill or batch that printed the note. */
      readonly stepOf?: number;
    }
  | {
      readonly form: 'queued';
      readonly id: number;
      readonly line: string;
      /** True if the line needs confirmation before it runs. */
      readonly asked: boolean;
      /** The name of the cluster that the line waits for, if that is not the displayed one. */
      readonly heldFor?: string;
    }
  | { readonly form: 'dropped'; readonly id: number; readonly line: string }
  | {
      readonly form: 'running';
      readonly id: number;
      readonly line: string;
      readonly since: number;
      readonly givenUp: boolean;
      readonly progress: string;
    }
  | {
      readonly form: 'done';
      readonly id: number;
      readonly line: string;
      readonly reply: Reply;
      /** The approximate memory use of the result, in bytes. */
      readonly weight: number;
    };

export interface Confirmation {
  readonly text: string;
  /** The line to execute once confirmed: the original, or a variant that includes the confirmation. */
  readonly line: string;
}

/** An open confirmation. It blocks the queued commands, but the prompt keeps accepting lines. */
export interface PendingConfirmation extends Confirmation {
  readonly purpose: 'run' | 'paste' | 'leave';
  readonly lines: readonly string[];
  /**
   * `key`: the user's last key opened the confirmation, so `y` alone confirms. `line`: the text in the prompt was begun
   * while the confirmation was displayed, so it can be the answer. If absent, that text was typed ahead.
   */
  readonly answerBy?: 'key' | 'line';
}

/** A queue's counters at the last sample, and its rates in messages per second. */
export interface QueueSample {
  readonly at: number;
  readonly last: QueueState;
  readonly in: number;
  readonly out: number;
}

export interface RewindState {
  /** The past time that is displayed. */
  readonly at: number;
  /** The ID of the first output entry that was added after the rewind began. */
  readonly since: number;
  /** The focused Raft group's log entries up to the time `at`, fetched after rewinding; null until fetched. */
  readonly log: ScreenState['log'] | null;
  /** The live state, which keeps updating while the display is rewound. Absent when replaying a recording. */
  readonly liveState?: ScreenState;
}

export interface PeerMessageView {
  readonly from: string;
  readonly to: string;
  readonly text: string;
  readonly sent: number;
  /** When the message arrives; null if it is lost. */
  readonly due: number | null;
}

export type PanelName = 'raft' | 'queues' | 'locks' | 'cache' | 'files' | 'events' | 'slowest' | 'messages' | 'logs';

export interface ReportedQueue {
  readonly queue: QueueState;
  readonly isLastKnown: boolean;
}

export interface ScreenState {
  readonly title: string;
  readonly outputTitle: string;
  readonly size: { readonly columns: number; readonly rows: number };
  /** The displayed time, from which ages are computed. */
  readonly now: number;
  /** The displayed time as wall-clock time. */
  readonly wall: number;
  readonly began: number;
  readonly nodes: Readonly<Record<string, NodeView>>;
  readonly view: { readonly use: string; readonly focus: string };
  readonly session: SessionInfo;
  readonly heldLocks: readonly string[];
  readonly readonly: boolean;
  readonly work: Readonly<Record<string, RequestRateSample>>;
  readonly progress: CommitProgress;
  /** The outage of each node that is absent or has only recently recovered. */
  readonly outages: Outages;
  /** The Raft groups that have lost their quorum and have no leader yet; null if there are none. */
  readonly quorumLoss: QuorumLoss | null;
  /** The description of all injected faults at the last tick. */
  readonly faults: string;
  /** The description of the partition and the cut links at the last tick. */
  readonly partition: string;
  /** When `partition` last changed from '' to a description; null if that is unknown. */
  readonly partitionSince: number | null;
  /** The last known leader of each Raft group, which may since have failed. */
  readonly leaders: Readonly<Record<string, string>>;
  /** The Raft group of the last data command; null before the first. */
  readonly followed: CommandGroup | null;
  readonly queues: Readonly<Record<string, QueueSample>>;
  /** The queues that the user may read, if the nodes withhold their status. */
  readonly queueListing: {
    readonly queues: readonly ReportedQueue[];
    /** True if further queues can exist, because a shard's page is full or a shard has never responded. */
    readonly isPartial: boolean;
  };
  readonly feed: readonly LoggedEvent[];
  /** The lines of the node panes, oldest first. */
  readonly nodeLines: readonly NodeLine[];
  readonly output: readonly OutputEntry[];
  /** The scroll offset in rows: from the end of the output or the node panes, or from the top of the help or a panel. */
  readonly scroll: number;
  /** The state in which the user began to scroll. While `scroll` is above 0, the scrolled view shows this state. */
  readonly scrolledFrom: ScreenState | null;
  readonly editor: EditorState;
  readonly question: PendingConfirmation | null;
  readonly help: boolean;
  readonly open: PanelName | null;
  /** The options of `tail`, and the lines that it has read from the nodes' log files, oldest first. */
  readonly logs: TailOptions & { readonly lines: readonly LogLine[] };
  /** The last lines of the apps of the latest batch or drill, oldest first. */
  readonly appLines: readonly AppLine[];
  readonly browser: BrowserState;
  /** The latest Raft log entries of the focused group, while the Raft panel is open. */
  readonly log: readonly Readonly<Record<string, unknown>>[];
  /** The messages and election timers of the Raft group that the Raft panel last showed. */
  readonly raftMessages: RaftMessages;
  /** The latest messages between nodes, newest first. Only the simulator reports them. */
  readonly messages: readonly PeerMessageView[];
  /** The rewind state; null in the live view. */
  readonly past: RewindState | null;
  readonly nextId: number;
}

/** The fields that the user controls. They stay live during a rewind, and are not recorded. */
const UI_FIELDS = [
  'outputTitle',
  'size',
  'view',
  'readonly',
  'scroll',
  'scrolledFrom',
  'editor',
  'question',
  'help',
  'open',
  'logs',
  'appLines',
  'browser',
  'past',
] as const;
type UiState = Pick<ScreenState, (typeof UI_FIELDS)[number]>;

export function pickUiState(state: ScreenState): UiState {
  return Object.fromEntries(UI_FIELDS.map((key) => [key, state[key]])) as unknown as UiState;
}

export function pickRecordedState(state: ScreenState): Omit<ScreenState, keyof UiState> {
  const uiFields = new Set<string>(UI_FIELDS);
  return Object.fromEntries(Object.entries(state).filter(([key]) => !uiFields.has(key))) as unknown as ScreenState;
}

export function initialScreenState(title: string, readonly: boolean, now: number): ScreenState {
  return {
    title,
    outputTitle: 'output',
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
    quorumLoss: null,
    faults: '',
    partition: '',
    partitionSince: null,
    leaders: {},
    followed: null,
    queues: {},
    queueListing: { queues: [], isPartial: false },
    feed: [],
    nodeLines: [],
    output: [],
    scroll: 0,
    scrolledFrom: null,
    editor: emptyEditor(),
    question: null,
    help: false,
    open: null,
    logs: { node: null, content: 'group', lines: [] },
    appLines: [],
    browser: initialBrowserState(),
    log: [],
    raftMessages: NO_RAFT_MESSAGES,
    messages: [],
    past: null,
    nextId: 1,
  };
}

/** The reason why a node's displayed state is not current. */
export type NodeAbsence = 'down' | 'silent' | 'connecting' | 'forbidden' | Exclude<ProcessState, 'running'>;

export type OutageCause = NodeAbsence | 'cut-off';

export interface Outage {
  readonly at: number;
  readonly why: OutageCause;
  /** Why the node is absent now, which can differ from `why`, as when a paused node is killed. */
  readonly latestCause?: OutageCause;
  /** True if at some time neither the supervisor nor a peer knew the node to run. */
  readonly isUnreachable?: boolean;
  /** True if a Raft group that the node led has had no quorum, so that an election could not replace the node. */
  readonly isFailoverBlocked?: boolean;
  /** Why the node's process failed, or else the first error of this client's connection to the node. */
  readonly reason?: string;
  /** True if the node has had an injected link fault during the outage. */
  readonly isInjected?: boolean;
  /** The Raft groups that the node led when the outage began. */
  readonly led: readonly string[];
  /** The failover: the nodes that took over the led groups, and its duration in ms if known. null until complete. */
  readonly taken: { readonly by: readonly string[]; readonly ms: number | null } | null;
  /** True if no other node was absent during the outage, so in-memory writes survived on a backup replica. */
  readonly alone: boolean;
  /** When the node returned; null while it is absent. */
  readonly back: number | null;
  /** When the node had caught up with the other nodes after its return; null until then. */
  readonly whole: number | null;
}

/** The latest outage of each node, kept until shortly after its recovery. */
export type Outages = Readonly<Record<string, Outage>>;

export interface QuorumLoss {
  /** When each Raft group lost its quorum. */
  readonly since: Readonly<Record<string, number>>;
  /** False if the outage began before the TUI connected. */
  readonly isStartKnown: boolean;
  /** False while the only evidence is that no node responds to this client. */
  readonly isConfirmed: boolean;
}

/** The highest commit index of each Raft group, at the latest sample and one second earlier. */
export interface CommitProgress {
  readonly at: number;
  readonly newest: Readonly<Record<string, number>>;
  readonly earlier: Readonly<Record<string, number>>;
}

/** A node's request count at the last sample, and its past rates per second, oldest first. */
export interface RequestRateSample {
  readonly at: number;
  /** The number of requests served; null if the node was absent or does not report it. */
  readonly served: number | null;
  readonly rates: readonly number[];
}
