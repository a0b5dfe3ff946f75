/** Applies a surviving replica's whole log, including uncommitted entries, to the copy of its checkpoint. */

import type { LogPosition } from '../../engine/service.js';
import type { Environment } from '../../environment/environment.js';
import { forEachEntry } from '../../raft/entry-batch.js';
import { errorText, isConfinedToReplica } from '../../replication/replicas/stop.js';
import { operationNameOf } from '../../state-machine/explain.js';
import type { GroupMachine } from '../../state-machine/group-machine.js';
import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { OfflineStateMachine } from '../startup/offline-machine.js';
import type { SurvivingReplica } from './survivor.js';

/** Entries of lower kinds belong to the consensus core, not to the state machine. */
const FIRST_STATE_MACHINE_KIND = 16;
/** Changed rows are written to the state store once they exceed this size. */
const DIRTY_BYTES_MAX = 16 << 20;
/** If more log entries than this throw during a replay, the replica's state is assumed to be corrupt. */
const FAULTY_ENTRIES_MAX = 16;

export interface FaultyEntry {
  readonly index: number;
  readonly operation: string;
  readonly error: string;
}

export interface ReplayResult {
  /** The checkpoint that the survivor's state store holds after the replay. */
  readonly metadata: CheckpointMetadata;
  readonly machine: GroupMachine;
  readonly faultyEntries: readonly FaultyEntry[];
}

/**
 * `isSkipped` identifies the entries that an operator has skipped. Any other entry that throws is skipped in the same
 * way and reported, because `concord skip` would need a running majority.
 * @throws if the checkpoint does not load, the log cannot be read, or too many entries throw
 */
export async function replayReplica(
  env: Environment,
  replica: SurvivingReplica,
  isSkipped: (position: LogPosition) => boolean,
): Promise<ReplayResult> {
  const { survivor, group, batches, configuration } = replica;
  const faultyEntries: FaultyEntry[] = [];
  let metadata = replica.checkpoint;

  /** Returns false if the entry threw, which leaves the state machine unusable. */
  const apply = (machine: GroupMachine, entry: Buffer, position: LogPosition): boolean => {
    if ((entry[0] ?? 0) < FIRST_STATE_MACHINE_KIND) return true;
    if (isSkipped(position) || faultyEntries.some(({ index }) => index === position.index)) {
      machine.skipEntry(entry, position);
      return true;
    }
    try {
      machine.applyEntry(entry, position);
      return true;
    } catch (error) {
      if (!isConfinedToReplica(error) || faultyEntries.length === FAULTY_ENTRIES_MAX) throw error;
      faultyEntries.push({ index: position.index, operation: operationNameOf(entry), error: errorText(error) });
      return false;
    }
  };

  /** Replays from the last flush. Returns null if an entry threw. */
  const tryReplay = async (): Promise<GroupMachine | null> => {
    const offline = await OfflineStateMachine.load(
      env,
      survivor.scratchStore,
      group,
      metadata,
      survivor.identity.shards,
    );
    const { machine } = offline;
    for (const batch of batches) {
      const { term } = batch;
      const last = batch.first + batch.count - 1;
      if (last <= metadata.index) continue;
      let isUsable = true;
      forEachEntry(await survivor.readEntryBatch(batch.location), batch.first, last, (index, entry, time, version) => {
        isUsable &&= apply(machine, entry, { index, term, time, version });
      });
      if (!isUsable) return null;
      if (machine.dirtyBytes < DIRTY_BYTES_MAX && batch !== batches.at(-1)) continue;
      await offline.flush();
      metadata = {
        space: metadata.space,
        index: last,
        term,
        time: machine.time,
        configuration,
        rows: machine.rowsVersion,
      };
    }
    return machine;
  };

  for (;;) {
    const machine = await tryReplay();
    if (machine !== null) return { metadata, machine, faultyEntries };
  }
}
