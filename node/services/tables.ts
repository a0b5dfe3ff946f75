/** All tables of one group by name. They are its whole state: it can be compared, written as it was at one moment, and read back. */
import { createHash } from 'node:crypto';
import { encode } from '../../protocol/codec.js';
import { CheckpointView, keyPrefixOf } from './cut.js';
import { compareStrings, type KeyCodec } from './keys.js';
import { PagedTable, ROW_COUNTS_SINCE } from './paged-table.js';
import { ROWS_VERSION, type RowStore } from './part.js';
import { InMemoryRows, type StoredRows } from './rows-below.js';
import { type RowCodec, StoredTable } from './stored-table.js';
import type { SortedIndex, Table } from './table.js';

export type TableFactory = <K, V>(key: KeyCodec<K>, row: RowCodec<K, V>) => Table<K, V> & RowStore;

/** The formats of a table's keys and values. */
export interface TableCodec {
  readonly key: KeyCodec<unknown>;
  readonly row: RowCodec<unknown, unknown>;
}

/** Thrown for a row that belongs to no table, or that its table cannot read. */
export class BadRow extends Error {
  override readonly name = 'BadRow';
  readonly code = 'BAD_ROW';

  constructor(problem: string) {
    super(`${problem}: its checksum is valid, so this is a bug in Concord and not disk corruption`);
  }
}

/** Separates the name of a part from the key of a row. */
const NAME_SEPARATOR = 0;
/** Rows of a paged table that a start may read one by one. */
const STARTUP_ROWS_MAX = 5000;
/** Follows the name of a part behind its last row, because no key begins with it. */
const END_OF_ROWS = Buffer.from([0xff]);

export class Tables {
  readonly #stores = new Map<string, RowStore>();
  readonly #codecs = new Map<string, TableCodec>();
  readonly #createTable: TableFactory;
  readonly #storedRowsOf: (name: string) => StoredRows;
  /** The cut that is not flushed yet. */
  #unflushedView: CheckpointView | undefined;

  /** `below`: returns the rows that the state store has of a table. Default: there is no state store. */
  constructor(
    createTable: TableFactory = (key, row) => new StoredTable(key, row),
    storedRowsOf: (name: string) => StoredRows = () => new InMemoryRows(),
  ) {
    this.#createTable = createTable;
    this.#storedRowsOf = storedRowsOf;
  }

  /** The table with that name. It is made by the first call; further calls return the same one. All tables have to be opened before any row is loaded. */
  open<K, V>(name: string, key: KeyCodec<K>, row: RowCodec<NoInfer<K>, V>): Table<K, V> {
    const existing = this.#stores.get(name);
    if (existing !== undefined) return existing as RowStore & Table<K, V>;
    const table = this.#createTable(key, row);
    this.add(name, table);
    this.#codecs.set(name, { key, row } as TableCodec);
    return table;
  }

  /** Like `open`, for a table that may outgrow memory. Its values must never change in place. `derived`: see `Part`. */
  openPaged<K, V>(
    name: string,
    key: KeyCodec<K>,
    row: RowCodec<NoInfer<K>, V>,
    derived = false,
  ): SortedIndex<K, V> & { readonly hasStoredCount: boolean } {
    const table = new PagedTable(key, row, this.#storedRowsOf(name), derived);
    this.add(name, table);
    this.#codecs.set(name, { key, row } as TableCodec);
    return table;
  }

  /** Adds a store that writes its rows in a format of its own. A name must not have a zero character, and belongs to one part only. */
  add(name: string, store: RowStore): void {
    if (this.#stores.has(name) || name.includes('\0')) throw new Error(`duplicate or invalid table name ${name}`);
    this.#stores.set(name, store);
  }

  /** The part with that name. `form` is undefined for a store with a row format of its own. */
  lookUp(name: string): { readonly store: RowStore | undefined; readonly codec: TableCodec | undefined } {
    return { store: this.#stores.get(name), codec: this.#codecs.get(name) };
  }

  /** Bytes changed since the last cut, roughly. */
  get dirtyBytes(): number {
    let dirtyBytes = 0;
    for (const store of this.#stores.values()) dirtyBytes += store.dirtyBytes;
    return dirtyBytes;
  }

  /** The oldest version of rows in which the present rows can be stored. */
  get version(): number {
    let version: number = ROWS_VERSION.oldest;
    for (const store of this.#stores.values()) version = Math.max(version, store.version);
    return version;
  }

  /** Begins a cut: the rows that have changed since the last one, as they are now. They are written bit by bit. The last cut has to be flushed before. */
  beginCheckpoint(): CheckpointView {
    if (this.#unflushedView !== undefined)
      throw new Error('a checkpoint view began before the previous one was flushed');
    for (const store of this.#stores.values()) store.beginCheckpoint();
    this.#unflushedView = new CheckpointView(this.#sortedStores(), () => {
      this.#unflushedView = undefined;
    });
    return this.#unflushedView;
  }

  /**
   * All members understand rows that say how many others there are: from the next cut on these are written, where a start would take long without them, or the
   * release before cannot read the rows anyway. Else it can, and one can go back to it.
   */
  enableRowCounts(): void {
    const stores = [...this.#stores.values()];
    const hasLargeTable = stores.some((store) => store.enableRowCounts !== undefined && store.size > STARTUP_ROWS_MAX);
    if (hasLargeTable || this.version >= ROW_COUNTS_SINCE) for (const store of stores) store.enableRowCounts?.();
  }

  /**
   * Loads a row of the state store into its part, before anything is applied. The part may keep both buffers. Returns the key behind which to go on reading,
   * when rows can be skipped.
   * @throws BadRow
   */
  loadRow(key: Buffer, value: Buffer): Buffer | undefined {
    const end = key.indexOf(NAME_SEPARATOR);
    const name = key.toString('utf8', 0, Math.max(0, end));
    const store = this.#stores.get(name);
    if (store === undefined) throw new BadRow(`a row of the unknown table ${JSON.stringify(name)}`);
    try {
      store.load(key.subarray(end + 1), value);
      return store.hasStoredCount === true ? Buffer.concat([key.subarray(0, end + 1), END_OF_ROWS]) : undefined;
    } catch (error) {
      throw new BadRow(`a row of the table ${name} cannot be read (${(error as Error).message})`);
    }
  }

  /** Every row in the form of the state store, ascending by the bytes of the key. */
  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [name, store] of this.#sortedStores()) {
      if (store.isDerived === true) continue;
      const prefix = keyPrefixOf(name);
      for (const [key, value] of store.rows()) yield [Buffer.concat([prefix, key]), value];
    }
  }

  /** A hash of every row, ordered by names and keys. It is the same for the same state, whatever its history. */
  fingerprint(): string {
    const hash = createHash('sha256');
    for (const [name, store] of this.#sortedStores()) {
      if (store.size === 0 || store.isDerived === true) continue;
      hash.update(encode([name, store.size]));
      for (const [key, value] of store.rows()) hash.update(encode([key, value]));
    }
    return hash.digest('hex').slice(0, 32);
  }

  #sortedStores(): [string, RowStore][] {
    return [...this.#stores].sort(([a], [b]) => compareStrings(a, b));
  }
}
