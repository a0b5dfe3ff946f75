/** Words for tests of the store of messages: a state store as it is on disk, and cuts that are told to it in slices. */
import { MessageStore } from '../../node/services/messages/messages.js';
import { BodiesRow, PAGE_KEY, ROW_KIND } from '../../node/services/messages/rows.js';
import type { RowSink, RowStore } from '../../node/services/part.js';

/** A row as one looks at it. */
export type ComparableRow = readonly [key: string, value: string];

/** What stands in a state store: rows, as told by cuts that were flushed. */
export class FakeMessageStateStore {
  /** Hexadecimal key -> value. */
  readonly rows = new Map<string, Buffer>();
  /** Bytes that came back one row at a time, and how often. */
  reads = 0;
  /** Bytes of the values of all rows that were told. */
  bytesWritten = 0;
  #pendingRows: [string, Buffer | null][] = [];

  /** As a store reads a row back. */
  readonly read = (key: Buffer): Buffer | undefined => {
    this.reads++;
    return this.rows.get(key.toString('hex'));
  };

  /** Has a part tell rows of the cut under way until a slice of so many bytes is full: true when all are told. */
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

  /** Messages with whose bodies rows were told of the cut under way: queue and id. */
  messagesWritten(): [string, number][] {
    return this.#pendingRows.flatMap(([hex, value]) => {
      const [queue, firstId, kind] = PAGE_KEY.decode(Buffer.from(hex, 'hex'));
      if (kind !== ROW_KIND.bodies || value === null) return [];
      const row = new BodiesRow(value);
      return Array.from({ length: row.count }, (_, slot): [string, number] => [queue, firstId + row.idOffsetAt(slot)]);
    });
  }

  /** Rows told of the cut under way. */
  get pendingRowCount(): number {
    return this.#pendingRows.length;
  }

  /** What was told of the cut is in the state store. */
  flush(source: RowStore): void {
    for (const [key, value] of this.#pendingRows) {
      if (value === null) this.rows.delete(key);
      else this.rows.set(key, value);
    }
    this.#pendingRows = [];
    source.onFlushed();
  }

  /** What was told of the cut is lost, as in a power cut. */
  discardPending(): void {
    this.#pendingRows = [];
  }

  /** Cuts, tells in slices of so many bytes, and flushes: the number of rows told. */
  checkpoint(source: RowStore, bytes_max = 1 << 20): number {
    source.beginCheckpoint();
    while (!this.writeSlice(source, bytes_max));
    const { pendingRowCount } = this;
    this.flush(source);
    return pendingRowCount;
  }

  /** Gives all rows to an empty part. */
  restore(source: RowStore): void {
    for (const key of [...this.rows.keys()].sort()) source.load(Buffer.from(key, 'hex'), this.rows.get(key) as Buffer);
  }

  /** A store that has nothing but its rows. */
  loadStore(): MessageStore {
    const store = new MessageStore();
    this.restore(store);
    return store;
  }
}

/** The rows of a part, as they come. */
export function comparableRows(source: RowStore): ComparableRow[] {
  return [...source.rows()].map(([key, value]) => [key.toString('hex'), value.toString('latin1')]);
}
