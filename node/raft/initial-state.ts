/** The options of a Raft replica, and the initial state that is built from them. */

import type { EntryBatch } from './entry-batch.js';
import { RaftHistory } from './history.js';
import { IndexTimeline } from './index-timeline.js';
import { isQuorum } from './quorum.js';
import { INITIAL_LOG_START, RaftLog } from './raft-log.js';
import { createRepairState } from './repair.js';
import type { RaftCheckpoint } from './snapshots.js';
import {
  becomeFollower,
  configurationOf,
  createOutbox,
  type IndexedConfiguration,
  type RaftState,
  type RandomSource,
} from './state.js';
import { ThriftSchedule } from './thrift-schedule.js';
import {
  type Configuration,
  type GroupId,
  type HardState,
  invariant,
  type NodeId,
  type RaftSettings,
} from './types.js';

export interface RaftGroupOptions {
  readonly group: GroupId;
  readonly self: NodeId;
  /** The configuration before the first log entry. Ignored if there is a checkpoint. */
  readonly configuration: Configuration;
  readonly settings: RaftSettings;
  readonly random: RandomSource;
  readonly hardState: HardState;
  readonly batches: readonly EntryBatch[];
  readonly configurations: readonly IndexedConfiguration[];
  /** The newest flushed checkpoint. `batches` must contain its entry or begin right after it. */
  readonly checkpoint?: RaftCheckpoint | null;
  /** The member that gets a head start in the group's first election. Default: none. */
  readonly firstCandidate?: NodeId;
  /** The Raft group's position among all groups, which must be the same on every node. Default: 0. */
  readonly groupNumber?: number;
  /** True if some or all of the replica's data on disk was lost. */
  readonly repairing?: boolean;
  /** Returns the bytes of entries that all groups have in flight to a peer. Default: always 0. */
  readonly bytesInFlightTo?: (to: NodeId) => number;
  /** Returns true if the group can exceed the window of the link to a peer now. Default: always true. */
  readonly takeLinkTurn?: (to: NodeId) => boolean;
  /** True if a peer could not serve clients as leader, although its log may be complete. Default: always false. */
  readonly isPeerBehind?: (peer: NodeId) => boolean;
  /** True if a member is slow or drained, so that it should lead only as a last resort. Default: always false. */
  readonly isAvoided?: (member: NodeId) => boolean;
  /** The schedule of thrifty replication that all groups of the node share. Default: one for this group alone. */
  readonly thrift?: ThriftSchedule;
  /** Called when the replica has had an event, so its outbox must be checked. */
  readonly onDirty?: () => void;
  readonly now: number;
}

/** Memory limit for entry batches read back from disk, as a multiple of `append_bytes_max`. Followers share them. */
const RELOADED_BYTES_FACTOR = 8;

export function createRaftState(options: RaftGroupOptions): RaftState {
  const { group, self, settings, random, hardState, checkpoint = null, repairing = false, now } = options;
  const { bytesInFlightTo = () => 0, isPeerBehind = () => false, firstCandidate = '', groupNumber = 0 } = options;
  const log = new RaftLog(
    options.batches,
    settings.log_cache_bytes_max,
    RELOADED_BYTES_FACTOR * settings.append_bytes_max,
    checkpoint ?? INITIAL_LOG_START,
  );
  // If the disk was corrupt, the newest hard state may be lost, so the log can have a later term.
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
    takeLinkTurn: options.takeLinkTurn ?? (() => true),
    isPeerBehind,
    isAvoided: options.isAvoided ?? (() => false),
    congestion: { seenAt: Number.NEGATIVE_INFINITY, firstTerm: 0 },
    thrift: options.thrift ?? new ThriftSchedule(settings.thrift_ms),
    log,
    history: new RaftHistory(),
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
    timeSourceTerm: log.lastTerm,
    timeUpdatedAt: now,
    electionAt: 0,
    leaderContactAt: Number.NEGATIVE_INFINITY,
    leaderMatchIndex: 0,
    knownCommit: 0,
    owesAckToLeader: false,
    forwardedAtByRead: new Map(),
    votes: new Map(),
    electionAttempts: 0,
    isTransferTarget: false,
    connectedPeers: new Set(),
    preVoteRefusedAt: new Map(),
    cutOffAtByPeer: new Map(),
    progress: new Map(),
    termStartIndex: 0,
    transfer: null,
    membership: null,
    uncommittedBytes: 0,
    quorumCheckAt: 0,
    reads: [],
    holdsReads: false,
    isHardStateDirty: false,
    hardStateSequence: 0,
    durableTerm: hardState.term,
    // The log on disk may have conflicted with the checkpoint, so write a new start record before any entry.
    unsavedStart:
      checkpoint !== null && options.batches.length === 0 ? { index: checkpoint.index, term: checkpoint.term } : null,
    unsavedBatches: [],
    writeSequence: 0,
    durableSequence: 0,
    pendingWrites: [],
    lastWrite_ms: 0,
    heldMessages: new Map(),
    loadingBatches: new Set(),
    repair: repairing ? createRepairState() : null,
    out: createOutbox(),
  };
  s.out.hasStateChanged = true;
  becomeFollower(s, s.term, '', '');
  // A sole voter campaigns immediately instead of waiting for the election timeout.
  if (isQuorum(configurationOf(s), (id) => id === self)) s.electionAt = now;
  return s;
}
