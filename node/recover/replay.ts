/** Applies the whole log of one surviving replica, committed or not, to the copy of its checkpoint. */
import { forEachEntry } from '../raft/run.js';
import { errorText, isContainable } from '../replicas/stop.js';
import { operationNameOf } from '../services/explain.js';
import type { GroupMachine } from '../services/group-machine.js';
import type { LogPosition } from '../services/machine.js';
import type { CheckpointHead } from '../storage/checkpoint-head.js';
import type { World } from '../world/world.js';
import { OfflineMachine } from './offline-machine.js';
import type { SurvivingReplica } from './survivor.js';

/** Entries of lower kinds belong to Raft. */
const FIRST_APPLICATION_KIND = 16;
/** Changed rows are written to the state store once they exceed this size. */
const DIRTY_BYTES_MAX = 16 << 20;
/** If more entries throw, the cause is the replica's state and not the entries. */
const FAULTS_MAX = 16;

/** An entry that threw an exception, and was skipped for that reason. */
export interface FaultyEntry {
  readonly index: number;
  readonly operation: string;
  readonly error: string;
}

export interface Replayed {
  /** Describes the rows that the survivor's state store has now. */
  readonly head: CheckpointHead;
  readonly machine: GroupMachine;
  readonly faults: readonly FaultyEntry[];
}

/**
 * `isSkipped`: true for an entry that an operator has skipped. `concord skip` needs a running majority, so any other
 * entry that throws is skipped here in the same way, and reported.
 * @throws if the checkpoint does not load, the log cannot be read, or too many entries throw
 */
export async function replay(
  world: World,
  replica: SurvivingReplica,
  isSkipped: (at: LogPosition) => boolean,
): Promise<Replayed> {
  const { survivor, group, runs, configuration } = replica;
  const faults: FaultyEntry[] = [];
  let head = replica.checkpoint;

  /** Returns false if the entry threw, which leaves the machine unusable. */
  const apply = (machine: GroupMachine, entry: Buffer, at: LogPosition): boolean => {
    if ((entry[0] ?? 0) < FIRST_APPLICATION_KIND) return true;
    if (isSkipped(at) || faults.some(({ index }) => index === at.index)) {
      machine.skipEntry(entry, at);
      return true;
    }
    try {
      machine.applyEntry(entry, at);
      return true;
    } catch (error) {
      if (!isContainable(error) || faults.length === FAULTS_MAX) throw error;
      faults.push({ index: at.index, operation: operationNameOf(entry), error: errorText(error) });
      return false;
    }
  };

  /** Continues from the last flush. Returns null if an entry threw. */
  const attempt = async (): Promise<GroupMachine | null> => {
    const offline = await OfflineMachine.load(world, survivor.store, group, head);
    const { machine } = offline;
    for (const run of runs) {
      const { term } = run;
      const last = run.first + run.count - 1;
      if (last <= head.index) continue;
      let isUsable = true;
      forEachEntry(await survivor.readRun(run.location), run.first, last, (index, entry, time, version) => {
        isUsable &&= apply(machine, entry, { index, term, time, version });
      });
      if (!isUsable) return null;
      if (machine.dirty < DIRTY_BYTES_MAX && run !== runs.at(-1)) continue;
      await offline.flush();
      head = { space: head.space, index: last, term, time: machine.time, configuration, rows: machine.rowsVersion };
    }
    return machine;
  };

  for (;;) {
    const machine = await attempt();
    if (machine !== null) return { head, machine, faults };
  }
}
