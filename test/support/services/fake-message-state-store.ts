/** An in-memory state store for message store tests. It receives checkpoints in slices. */

import type { RowSink, RowStore } from '../../../node/engine/tables/row-store.js';
import { MessageStore } from '../../../node/services/messages/message-store.js';
import { BodiesRow, PAGE_KEY, ROW_KIND } from '../../../node/services/messages/row-formats.js';

/** A row in comparable form: a hexadecimal key and a latin1 value. */
export type ComparableRow = readonly [key: string, value: string];

/** A fake state store that contains the rows of flushed checkpoints. */
export class FakeMessageStateStore {
  /** Values by hexadecimal key. */
  readonly rows = new Map<string, Buffer>();
  /** Number of single-row reads. */
  reads = 0;
  /** Total size of all row values written. */
  bytesWritten = 0;
  #pendingRows: [string, Buffer | null][] = [];

  /** The callback with which a message store reads a row back. */
  readonly read = (key: Buffer): Buffer | undefined => {
    this.reads++;
    return this.rows.get(key.toString('hex'));
  };

  /**
   * Lets `source` write one slice of about `bytes_max` bytes of the current checkpoint. Returns true once all rows are
   * written.
   */
  writeSlice(source: RowStore, bytes_max: number): boolean {
    let bytes = 0;
    const addRow = (key: Buffer, value: Buffer | null) => {
      const hex = key.toString('hex');
      const before = this.#pendingRows[this.#pendingRows.length - 1]?.[0] ?? '';
      if (hex <= before) throw new Error(`row ${hex} is out of order after ${before}`);
      if (value === null && !this.rows.has(hex))
        throw new Error(`row ${hex} is deleted but was never in the state store`);
      const copy = value && Buffer.from(value);
      this.#pendingRows.push([hex, copy]);
      bytes += key.length + (value?.length ?? 0);
      this.bytesWritten += value?.length ?? 0;
      return copy;
    };
    const out: RowSink = {
      get isFull() {
        return bytes >= bytes_max;
      },
      put: addRow,
      reserve: (key, length) => addRow(key, Buffer.alloc(length)) as Buffer,
      delete: (key) => addRow(key, null),
    };
    return source.write(out);
  }

  /** Returns the queue and ID of each message whose body the current checkpoint has written. */
  messagesWritten(): [string, number][] {
    return this.#pendingRows.flatMap(([hex, value]) => {
      const [queue, firstId, kind] = PAGE_KEY.decode(Buffer.from(hex, 'hex'));
      if (kind !== ROW_KIND.bodies || value === null) return [];
      const row = new BodiesRow(value);
      return Array.from({ length: row.count }, (_, slot): [string, number] => [queue, firstId + row.idOffsetAt(slot)]);
    });
  }

  /** Number of rows that the current checkpoint has written. */
  get pendingRowCount(): number {
    return this.#pendingRows.length;
  }

  /** Commits the rows of the current checkpoint. */
  flush(source: RowStore): void {
    for (const [key, value] of this.#pendingRows) {
      if (value === null) this.rows.delete(key);
      else this.rows.set(key, value);
    }
    this.#pendingRows = [];
    source.onFlushed();
  }

  /** Discards the rows of the current checkpoint, as a power failure would. */
  discardPending(): void {
    this.#pendingRows = [];
  }

  /** Runs a whole checkpoint in slices of `bytes_max` bytes, and returns the number of rows written. */
  checkpoint(source: RowStore, bytes_max = 1 << 20): number {
    source.beginCheckpoint();
    while (!this.writeSlice(source, bytes_max));
    const { pendingRowCount } = this;
    this.flush(source);
    return pendingRowCount;
  }

  /** Loads all rows into an empty store. */
  restore(source: RowStore): void {
    for (const key of [...this.rows.keys()].sort()) source.load(Buffer.from(key, 'hex'), this.rows.get(key) as Buffer);
  }

  /** Returns a new message store that is loaded from the stored rows only. */
  loadStore(): MessageStore {
    const store = new MessageStore();
    this.restore(store);
    return store;
  }
}

/** Returns a store's rows in comparable form, in the store's order. */
export function comparableRows(source: RowStore): ComparableRow[] {
  return [...source.rows()].map(([key, value]) => [key.toString('hex'), value.toString('latin1')]);
}
