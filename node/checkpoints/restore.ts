/** Restores a state machine from a checkpoint: reads its rows from the state store, some in each turn. */
import type { Scheduler } from '../../protocol/env.js';
import type { GroupMachine } from '../services/group-machine.js';
import type { CheckpointMetadata } from '../storage/checkpoint-head.js';
import type { StateStore } from '../world/state-store.js';

/** Most bytes of keys and values that are taken over in one turn. */
const SLICE_BYTES_MAX = 256 << 10;
/** The same at first, and where rows were skipped: the next ones may be skipped too, and reading them would be in vain. */
const SLICE_BYTES_MIN = 256;

/** Where a machine is restored from. */
export interface RestoreSource {
  readonly scheduler: Scheduler;
  readonly store: StateStore;
  /** True when the state store is being closed: then nothing more is read, and `done` is not called. */
  isClosed(): boolean;
}

/** Fills an empty machine. `done` is called later, with an error when rows are damaged or of an unknown format. */
export function restoreCheckpoint(
  { scheduler, store, isClosed }: RestoreSource,
  machine: GroupMachine,
  metadata: CheckpointMetadata,
  done: (error: Error | null) => void,
): void {
  let reader = store.read(metadata.space, null);
  let bytes_max = SLICE_BYTES_MIN;
  const loadSlice = () => {
    // A reader of a closed state store returns no rows, which is not the end of the rows.
    if (isClosed()) return;
    try {
      const rows = reader.next(bytes_max);
      bytes_max = Math.min(4 * bytes_max, SLICE_BYTES_MAX);
      for (const { key, value } of rows) {
        const resumeAfter = machine.loadRow(key, value);
        if (resumeAfter === undefined) continue;
        reader.close();
        reader = store.read(metadata.space, resumeAfter);
        bytes_max = SLICE_BYTES_MIN;
        break;
      }
      if (rows.length > 0) {
        scheduler.defer(loadSlice);
        return;
      }
      machine.onRestored(metadata.time);
    } catch (error) {
      reader.close();
      done(error as Error);
      return;
    }
    reader.close();
    done(null);
  };
  scheduler.defer(loadSlice);
}
