/** Restores a state machine from a checkpoint, reading a slice of rows from the state store per loop iteration. */
import type { Scheduler } from '../../../protocol/platform/env.js';
import type { StateStore } from '../../environment/state-store.js';
import type { GroupMachine } from '../../state-machine/group-machine.js';
import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';

/** Maximum bytes of keys and values that are loaded per loop iteration. */
const SLICE_BYTES_MAX = 256 << 10;
/** The size of a read at the start and after rows were skipped, because the next rows may be skipped too. */
const READ_BYTES_MIN = 256;
/** What a read costs apart from its rows, in bytes of a slice. */
const READ_OVERHEAD_BYTES = 1 << 10;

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
  let bytes_max = READ_BYTES_MIN;
  /** Returns false at the end of the checkpoint. */
  const loadRows = (): boolean => {
    // A shard skips the rows of dozens of tables. A loop iteration for each would take seconds on a busy node.
    for (let bytesLeft = SLICE_BYTES_MAX; bytesLeft > 0; bytesLeft -= READ_OVERHEAD_BYTES) {
      const rows = reader.next(Math.min(bytes_max, bytesLeft));
      if (rows.length === 0) return false;
      bytes_max = Math.min(4 * bytes_max, SLICE_BYTES_MAX);
      let resumeAfter: Buffer | undefined;
      for (const { key, value } of rows) {
        bytesLeft -= key.length + value.length;
        if (resumeAfter === undefined || key.compare(resumeAfter) > 0) resumeAfter = machine.loadRow(key, value);
      }
      if (resumeAfter === undefined) continue;
      reader.close();
      reader = store.read(metadata.space, resumeAfter);
      bytes_max = READ_BYTES_MIN;
    }
    return true;
  };
  const loadSlice = () => {
    // A reader of a closed state store returns no rows, which must not be mistaken for the end of the checkpoint.
    if (isClosed()) return;
    try {
      if (loadRows()) {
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
