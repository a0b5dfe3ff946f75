/** What a replica starts with, and its first state. */
import { LOG_BEGIN, RaftLog } from './log.js';
import { isQuorum } from './quorum.js';
import { newRepair } from './repair.js';
import type { Run } from './run.js';
import type { Checkpoint } from './snapshots.js';
import { type ConfigurationAt, configurationOf, follow, type Random, type State } from './state.js';
import { Steps } from './steps.js';
import {
  type Configuration,
  type GroupId,
  type HardState,
  invariant,
  type NodeId,
  type RaftSettings,
} from './types.js';

/** What a replica starts with. */
export interface GroupOptions {
  readonly group: GroupId;
  readonly self: NodeId;
  /** The configuration before the first entry. If there is a checkpoint, its configuration is used instead. */
  readonly configuration: Configuration;
  readonly settings: RaftSettings;
  readonly random: Random;
  /** Found on disk, like `runs`. */
  readonly hardState: HardState;
  readonly runs: readonly Run[];
  /** The configurations in `runs`, in order. */
  readonly configurations: readonly ConfigurationAt[];
  /** The newest flushed checkpoint: everything up to it is applied. `runs` begin right behind it, or hold its entry. */
  readonly start?: Checkpoint | null;
  /** In a group that has never had a leader, the member that may stand for election first: the others leave it time. Default: all may stand at once. */
  readonly first?: NodeId;
  /** The number of this group among all, the same on every node. Default 0. */
  readonly order?: number;
  /** True when data on disk was lost, in part or all of it (repair.ts). */
  readonly repairing?: boolean;
  /** Bytes of entries on their way to a peer, of all groups that share the link. Default: there is no other group. */
  readonly underWay?: (to: NodeId) => number;
  /** Called when the replica has had an event: its outbox has to be looked at. */
  readonly stir?: () => void;
  readonly now: number;
}

/** Runs that were read back stay in memory up to the size of this many appends, because several followers may wait for the same ones. */
const APPENDS_RELOADED_MAX = 8;

/** The first state of a replica: a follower that knows of no leader. */
export function initialState(options: GroupOptions): State {
  const { group, self, settings, random, hardState, start = null, repairing = false, now } = options;
  const { underWay = () => 0, first = '', order = 0 } = options;
  const log = new RaftLog(
    options.runs,
    settings.log_cache_bytes_max,
    APPENDS_RELOADED_MAX * settings.append_bytes_max,
    start ?? LOG_BEGIN,
  );
  // On a damaged disk, the newest hard state may be lost.
  const term = repairing ? Math.max(hardState.term, log.lastTerm) : hardState.term;
  invariant(
    log.lastTerm <= term,
    `the log on disk has entries of term ${log.lastTerm}, but the stored hard state has the earlier term ${term}`,
  );
  const begin = start?.index ?? 0;
  const s: State = {
    group,
    self,
    settings,
    random,
    first,
    order,
    underWay,
    log,
    term,
    vote: hardState.vote,
    commit: begin,
    applied: begin,
    snapshot: begin,
    role: 'follower',
    leader: '',
    appended: new Steps(),
    saved: new Steps(),
    committed: new Steps(),
    configurations: [
      { index: begin, configuration: start?.configuration ?? options.configuration },
      ...options.configurations.filter(({ index }) => index > begin),
    ],
    now,
    time: Math.max(log.lastTime, start?.time ?? 0),
    timeTerm: log.lastTerm,
    timeAt: now,
    electionAt: 0,
    contactAt: Number.NEGATIVE_INFINITY,
    verified: 0,
    told: 0,
    ackOwed: false,
    forwarded: new Map(),
    votes: new Map(),
    attempts: 0,
    transferring: false,
    connected: new Set(),
    refusedBy: new Map(),
    cutOff: new Map(),
    progress: new Map(),
    termStart: 0,
    transfer: null,
    change: null,
    uncommittedBytes: 0,
    proposedAt: Number.NEGATIVE_INFINITY,
    streak: 0,
    quorumCheckAt: 0,
    reads: [],
    stateDirty: false,
    stateSave: 0,
    durableTerm: hardState.term,
    // The log on disk may be one that did not agree with the checkpoint: so a new start has to be saved before any entry.
    unsavedStart: start !== null && options.runs.length === 0 ? { index: start.index, term: start.term } : null,
    unsaved: [],
    saveSequence: 0,
    savedSequence: 0,
    saves: [],
    saveTook: 0,
    held: new Map(),
    loading: new Set(),
    repair: repairing ? newRepair() : null,
    out: { messages: [], reads: [], loads: [], snapshots: [], repaired: false, changed: true, reason: '' },
  };
  follow(s, s.term, '', '');
  // A group of one member need not wait for silence.
  if (isQuorum(configurationOf(s), (id) => id === self)) s.electionAt = now;
  return s;
}
