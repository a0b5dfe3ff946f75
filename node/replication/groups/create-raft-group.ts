/** Creates a Raft group's consensus core from the hard state, log and checkpoint that were recovered from disk. */
import type { DataCorruption } from '../../../protocol/schema/node-state.js';
import type { StateStore } from '../../environment/state-store.js';
import { readConfiguration } from '../../raft/configuration.js';
import { decodeEntryBatch } from '../../raft/entry-batch.js';
import { RaftGroup } from '../../raft/group.js';
import type { RaftGroupOptions } from '../../raft/initial-state.js';
import type { RandomSource } from '../../raft/state.js';
import type { Configuration, GroupId, NodeId, RaftSettings } from '../../raft/types.js';
import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import type { EntryBatchHeader, RecoveredGroups, WriteAheadLog } from '../../storage/write-ahead-log.js';

/** An entry batch's header, plus the other fields that log recovery returns. */
export interface RecoveredEntryBatch extends EntryBatchHeader {
  readonly time: number;
  readonly size: number;
  readonly configuration: Configuration | null;
}

/** Decodes the header fields of an entry batch for log recovery. @throws `EntryBatchError` */
export function describeEntryBatch(bytes: Buffer): RecoveredEntryBatch {
  const batch = decodeEntryBatch(bytes);
  const { group, first, count, term, time, size } = batch;
  return { group, first, count, term, time, size, configuration: readConfiguration(batch) };
}

export interface RecoveredStorage {
  readonly store: StateStore;
  readonly checkpointMetadata: ReadonlyMap<GroupId, CheckpointMetadata>;
  readonly log: WriteAheadLog;
  readonly recoveredLog: RecoveredGroups<RecoveredEntryBatch>;
  /** The stored data that was found corrupt at startup and was recreated empty. */
  readonly corruptions: readonly DataCorruption[];
}

export interface SharedRaftOptions {
  readonly self: NodeId;
  /** The initial members of the cluster, which are every Raft group's configuration before its first entry. */
  readonly initialMembers: readonly NodeId[];
  readonly settings: RaftSettings;
  readonly random: RandomSource;
  readonly recoveredLog: RecoveredGroups<RecoveredEntryBatch>;
  /** The metadata of the checkpoints that replace the compacted log. The state machines must still load their rows. */
  readonly checkpointMetadata: ReadonlyMap<GroupId, CheckpointMetadata>;
  /** The Raft groups for which this node has lost data. Its replicas of them cannot vote yet. */
  readonly groupsUnderRepair: readonly GroupId[];
}

/** Creates a replica's Raft core. `groupNumber` is the position among all Raft groups; `now` is monotonic time. */
export function createRaftGroup(
  id: GroupId,
  groupNumber: number,
  options: SharedRaftOptions,
  host: Pick<
    RaftGroupOptions,
    'bytesInFlightTo' | 'takeLinkTurn' | 'isPeerBehind' | 'isAvoided' | 'thrift' | 'onDirty'
  >,
  now: number,
): RaftGroup {
  const { self, initialMembers, settings, random, recoveredLog, checkpointMetadata, groupsUnderRepair } = options;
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
    repairing: groupsUnderRepair.includes(id),
    ...host,
    now,
  });
}
