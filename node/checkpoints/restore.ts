/** Restores a state machine from a checkpoint, reading a slice of rows from the state store per loop iteration. */
import type { Scheduler } from '../../protocol/platform/env.js';
import type { StateStore } from '../environment/state-store.js';
import type { GroupMachine } from '../state-machine/group-machine.js';
import type { CheckpointMetadata } from '../storage/checkpoint-metadata.js';

/** Maximum bytes of keys and values that are loaded per loop iteration. */
const SLICE_BYTES_MAX = 256 << 10;
/** The slice size at the start and after rows were skipped, because the next rows may be skipped too. */
const SLICE_BYTES_MIN = 256;

export interface RestoreSource {
  readonly scheduler: Scheduler;
  readonly store: StateStore;
  /** True once the state store is closing. The restore then stops without calling `done`. */
  isClosed(): boolean;
}

/** Loads an empty state machine asynchronously. `done` receives an error if rows are corrupt or of unknown format. */
export function restoreCheckpoint(
  { scheduler, store, isClosed }: RestoreSource,
  machine: GroupMachine,
  metadata: CheckpointMetadata,
  done: (error: Error | null) => void,
): void {
  let reader = store.read(metadata.space, null);
  let bytes_max = SLICE_BYTES_MIN;
  const loadSlice = () => {
    // A reader of a closed state store returns no rows, which must not be mistaken for the end of the checkpoint.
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
