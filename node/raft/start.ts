/** What a replica starts with, and its first state. */
import { INITIAL_LOG_START, RaftLog } from './log.js';
import { isQuorum } from './quorum.js';
import { newRepair } from './repair.js';
import type { EntryBatch } from './run.js';
import type { RaftCheckpoint } from './snapshots.js';
import {
  becomeFollower,
  configurationOf,
  type IndexedConfiguration,
  type RaftState,
  type RandomSource,
} from './state.js';
import { IndexTimeline } from './steps.js';
import {
  type Configuration,
  type GroupId,
  type HardState,
  invariant,
  type NodeId,
  type RaftSettings,
} from './types.js';

/** What a replica starts with. */
export interface RaftGroupOptions {
  readonly group: GroupId;
  readonly self: NodeId;
  /** The configuration before the first entry. If there is a checkpoint, its configuration is used instead. */
  readonly configuration: Configuration;
  readonly settings: RaftSettings;
  readonly random: RandomSource;
  /** Found on disk, like `runs`. */
  readonly hardState: HardState;
  readonly batches: readonly EntryBatch[];
  /** The configurations in `runs`, in order. */
  readonly configurations: readonly IndexedConfiguration[];
  /** The newest flushed checkpoint: everything up to it is applied. `runs` begin right behind it, or hold its entry. */
  readonly checkpoint?: RaftCheckpoint | null;
  /** In a group that has never had a leader, the member that may stand for election first: the others leave it time. Default: all may stand at once. */
  readonly firstCandidate?: NodeId;
  /** The number of this group among all, the same on every node. Default 0. */
  readonly groupNumber?: number;
  /** True when data on disk was lost, in part or all of it (repair.ts). */
  readonly repairing?: boolean;
  /** Bytes of entries on their way to a peer, of all groups that share the link. Default: there is no other group. */
  readonly bytesInFlightTo?: (to: NodeId) => number;
  /** Called when the replica has had an event: its outbox has to be looked at. */
  readonly onDirty?: () => void;
  readonly now: number;
}

/** Runs that were read back stay in memory up to the size of this many appends, because several followers may wait for the same ones. */
const RELOADED_APPENDS_MAX = 8;

/** The first state of a replica: a follower that knows of no leader. */
export function createRaftState(options: RaftGroupOptions): RaftState {
  const { group, self, settings, random, hardState, checkpoint = null, repairing = false, now } = options;
  const { bytesInFlightTo = () => 0, firstCandidate = '', groupNumber = 0 } = options;
  const log = new RaftLog(
    options.batches,
    settings.log_cache_bytes_max,
    RELOADED_APPENDS_MAX * settings.append_bytes_max,
    checkpoint ?? INITIAL_LOG_START,
  );
  // On a damaged disk, the newest hard state may be lost.
  const term = repairing ? Math.max(hardState.term, log.lastTerm) : hardState.term;
  invariant(
    log.lastTerm <= term,
    `the log on disk has entries of term ${log.lastTerm}, but the stored hard state has the earlier term ${term}`,
  );
  const startIndex = checkpoint?.index ?? 0;
  const s: RaftState = {
    group,
    self,
    settings,
    random,
    firstCandidate,
    groupNumber,
    bytesInFlightTo,
    log,
    term,
    vote: hardState.vote,
    commit: startIndex,
    applied: startIndex,
    checkpointIndex: startIndex,
    role: 'follower',
    leader: '',
    appendTimes: new IndexTimeline(),
    durableTimes: new IndexTimeline(),
    commitTimes: new IndexTimeline(),
    configurations: [
      { index: startIndex, configuration: checkpoint?.configuration ?? options.configuration },
      ...options.configurations.filter(({ index }) => index > startIndex),
    ],
    now,
    time: Math.max(log.lastTime, checkpoint?.time ?? 0),
    timeTerm: log.lastTerm,
    timeUpdatedAt: now,
    electionAt: 0,
    leaderContactAt: Number.NEGATIVE_INFINITY,
    verified: 0,
    knownCommit: 0,
    ackOwed: false,
    forwardedReads: new Map(),
    votes: new Map(),
    electionAttempts: 0,
    isTransferTarget: false,
    connectedPeers: new Set(),
    preVoteRefusedAt: new Map(),
    cutOffAt: new Map(),
    progress: new Map(),
    termStart: 0,
    transfer: null,
    membership: null,
    uncommittedBytes: 0,
    proposedAt: Number.NEGATIVE_INFINITY,
    proposalStreak: 0,
    quorumCheckAt: 0,
    reads: [],
    isHardStateDirty: false,
    hardStateSequence: 0,
    durableTerm: hardState.term,
    // The log on disk may be one that did not agree with the checkpoint: so a new start has to be saved before any entry.
    unsavedStart:
      checkpoint !== null && options.batches.length === 0 ? { index: checkpoint.index, term: checkpoint.term } : null,
    unsaved: [],
    writeSequence: 0,
    durableSequence: 0,
    pendingWrites: [],
    lastWrite_ms: 0,
    heldMessages: new Map(),
    loadingBatches: new Set(),
    repair: repairing ? newRepair() : null,
    out: { messages: [], reads: [], loads: [], snapshots: [], repaired: false, changed: true, stepDownReason: '' },
  };
  becomeFollower(s, s.term, '', '');
  // A group of one member need not wait for silence.
  if (isQuorum(configurationOf(s), (id) => id === self)) s.electionAt = now;
  return s;
}
