/** Makes the consensus core of a group from what was found on disk: its hard state, its log, and the checkpoint that replaces the rest of the log. */
import type { Damage } from '../../protocol/node-state.js';
import { readConfiguration } from '../raft/configuration.js';
import { RaftGroup } from '../raft/group.js';
import { decodeEntryBatch } from '../raft/run.js';
import type { RaftGroupOptions } from '../raft/start.js';
import type { RandomSource } from '../raft/state.js';
import type { Configuration, GroupId, NodeId, RaftSettings } from '../raft/types.js';
import type { CheckpointMetadata } from '../storage/checkpoint-head.js';
import type { EntryBatchHeader, RecoveredGroups, WriteAheadLog } from '../storage/log.js';
import type { StateStore } from '../world/state-store.js';

/** What recovery returns of a run besides its head. */
export interface RecoveredEntryBatch extends EntryBatchHeader {
  readonly time: number;
  readonly size: number;
  readonly configuration: Configuration | null;
}

/** Reads the head of a run for recovery. @throws RunError */
export function describeEntryBatch(bytes: Buffer): RecoveredEntryBatch {
  const batch = decodeEntryBatch(bytes);
  const { group, first, count, term, time, size } = batch;
  return { group, first, count, term, time, size, configuration: readConfiguration(batch) };
}

/** What was found on the disk of a node. */
export interface RecoveredStorage {
  readonly store: StateStore;
  /** The heads of the checkpoints in `store`. */
  readonly checkpointMetadata: ReadonlyMap<GroupId, CheckpointMetadata>;
  readonly log: WriteAheadLog;
  readonly recoveredLog: RecoveredGroups<RecoveredEntryBatch>;
  /** What was damaged, and was begun anew. */
  readonly corruptions: readonly Damage[];
}

/** What all cores of a node start with. */
export interface SharedRaftOptions {
  readonly self: NodeId;
  /** The first members of the cluster: the configuration of every group before its first entry. */
  readonly initialMembers: readonly NodeId[];
  readonly settings: RaftSettings;
  readonly random: RandomSource;
  readonly recoveredLog: RecoveredGroups<RecoveredEntryBatch>;
  /** The heads of the checkpoints that replace the rest of the log. The state machines still have to load their rows. */
  readonly checkpointMetadata: ReadonlyMap<GroupId, CheckpointMetadata>;
  /** Groups of which this node has lost data: its replicas of them have no vote yet. */
  readonly repairing: readonly GroupId[];
}

/** The core of the group `id`. `order`: its number among all groups. `now`: monotonic ms. */
export function createRaftGroup(
  id: GroupId,
  groupNumber: number,
  options: SharedRaftOptions,
  host: Pick<RaftGroupOptions, 'bytesInFlightTo' | 'onDirty'>,
  now: number,
): RaftGroup {
  const { self, initialMembers, settings, random, recoveredLog, checkpointMetadata, repairing } = options;
  const { term = 0, vote = '', batches = [] } = recoveredLog.get(id) ?? {};
  const voters = [...initialMembers].sort();
  return new RaftGroup({
    group: id,
    self,
    firstCandidate: voters[groupNumber % voters.length] ?? '',
    groupNumber,
    configuration: { voters, outgoing: [], learners: [] },
    settings,
    random,
    hardState: { term, vote },
    batches: batches.map(({ configuration: _, ...batch }) => ({ ...batch, bytes: null })),
    configurations: batches.flatMap(({ first, configuration }) =>
      configuration === null ? [] : [{ index: first, configuration }],
    ),
    checkpoint: checkpointMetadata.get(id) ?? null,
    repairing: repairing.includes(id),
    ...host,
    now,
  });
}
