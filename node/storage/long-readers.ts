/**
 * Supervises the readers that keep a snapshot of the state store open across checkpoints. The store cannot reuse any
 * page that is freed meanwhile, so it uses up its unused pages and then grows its file, which only a compaction
 * shrinks. Such a reader is therefore aborted well before the node would run out of space.
 */
import type { RowReader, StateStore } from '../environment/state-store.js';

/** Readers can hold this fraction of the space that the node would have for new data without them. */
const HELD_SPACE_FRACTION = 1 / 2;
/** Readers can grow the file only until its pages without rows take this fraction of that space. */
const GROWN_SPACE_FRACTION = 1 / 4;

/** What the disk can spare for long readers. */
export interface ReaderLimits {
  /** The space for new data if no reader were open. Can be negative. */
  readonly spareBytes: number;
  /** What readers can take even from a full disk, where a backup must still be possible. */
  readonly toleratedBytes: number;
}

export interface LongRead {
  /** The name of the task in the node's log. */
  readonly task: 'backup' | 'comparison' | 'search' | 'state copy';
  readonly group: string;
  readonly space: number;
  /** Called once if the read is aborted. From then on, its readers throw. */
  onAborted(): void;
}

/** One snapshot of a key space. */
export interface LongReader {
  /** Reads the rows after the key `after` (null: all). Must be called in the same loop iteration as `open`. */
  read(after: Buffer | null): RowReader;
  /** Closes all of the snapshot's row readers. */
  close(): void;
}

interface OpenRead extends LongRead {
  readonly fileBytesAtStart: number;
  abort(): void;
}

type AbortListener = (fields: Readonly<Record<string, unknown>>) => void;

export class LongReaders {
  readonly #store: Pick<StateStore, 'read' | 'usage' | 'isDiskFull'>;
  readonly #onAborted: AbortListener;
  /** Oldest first. */
  readonly #reads = new Set<OpenRead>();

  constructor(store: Pick<StateStore, 'read' | 'usage' | 'isDiskFull'>, onAborted: AbortListener) {
    this.#store = store;
    this.#onAborted = onAborted;
  }

  /** The space that aborting all long readers would make available. */
  get reclaimableBytes(): number {
    return this.#reads.size === 0 ? 0 : (this.#store.usage().heldBytes ?? 0);
  }

  open(request: LongRead): LongReader {
    const readers: RowReader[] = [];
    let isAborted = false;
    const close = () => {
      this.#reads.delete(read);
      for (const reader of readers.splice(0)) reader.close();
    };
    const read: OpenRead = {
      ...request,
      fileBytesAtStart: this.#store.usage().fileBytes,
      abort() {
        isAborted = true;
        close();
      },
    };
    this.#reads.add(read);
    return {
      read: (after) => {
        const reader = this.#store.read(request.space, after);
        readers.push(reader);
        return {
          next(bytes_max) {
            // A closed reader returns no rows, which would pass for the end of the key space.
            if (isAborted) throw new Error(`the ${request.task} of ${request.group} was aborted`);
            return reader.next(bytes_max);
          },
          close,
        };
      },
      close,
    };
  }

  /** Aborts the oldest readers until the rest are within the limits. Returns true if it aborted any. */
  enforce(limits: ReaderLimits): boolean {
    const count = this.#reads.size;
    for (const read of this.#reads) {
      const { fileBytes, unusedBytes, pinnedBytes = 0, heldBytes = 0 } = this.#store.usage();
      const emptyBytes = unusedBytes + pinnedBytes;
      // New rows would have grown the file without the reader too.
      const grownBytes = Math.max(0, Math.min(fileBytes - read.fileBytesAtStart, emptyBytes));
      const isHarmful =
        heldBytes > Math.max(limits.toleratedBytes, limits.spareBytes * HELD_SPACE_FRACTION) ||
        (grownBytes > limits.toleratedBytes && emptyBytes > limits.spareBytes * GROWN_SPACE_FRACTION) ||
        (this.#store.isDiskFull && heldBytes > 0);
      if (!isHarmful) break;
      read.abort();
      this.#onAborted({ task: read.task, group: read.group, held_bytes: heldBytes, grown_bytes: grownBytes });
      read.onAborted();
    }
    return this.#reads.size < count;
  }
}
