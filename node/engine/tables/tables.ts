/** The registry of a Raft group's tables, which hold its whole state. Checkpoints, loads and fingerprints them. */
import { createHash } from 'node:crypto';
import { encode } from '../../../protocol/encoding/codec.js';
import { CheckpointView, keyPrefixOf } from './checkpoint-view.js';
import { type PagedIndex, PagedTable, ROW_COUNTS_SINCE } from './paged-table.js';
import { ROWS_VERSION, type RowStore } from './row-store.js';
import { InMemoryRows, type StoredRows } from './stored-rows.js';
import { type RowCodec, StoredTable } from './stored-table.js';
import type { Table } from './table.js';
import { compareStrings, type KeyCodec } from './table-keys.js';
import { WorkBudget } from './work-budget.js';

export type TableFactory = <K, V>(key: KeyCodec<K>, row: RowCodec<K, V>) => Table<K, V> & RowStore;

export interface TableCodec {
  readonly key: KeyCodec<unknown>;
  readonly row: RowCodec<unknown, unknown>;
}

/** Thrown for a stored row that belongs to no table, or that its table cannot decode. */
export class BadRow extends Error {
  override readonly name = 'BadRow';
  readonly code = 'BAD_ROW';

  constructor(problem: string) {
    super(`${problem}: its checksum is valid, so this is a bug in Concord and not disk corruption`);
  }
}

const NAME_SEPARATOR = 0;
/** If a paged table has more rows than this, row counts are stored so that startup need not read every row. */
const STARTUP_SCAN_ROWS_MAX = 5000;
/** No key starts with this byte, so a table's prefix followed by it sorts after all rows of the table. */
const END_OF_ROWS = Buffer.from([0xff]);

export class Tables {
  readonly work = new WorkBudget();
  readonly #stores = new Map<string, RowStore>();
  /** A shard has about a hundred tables, of which a workload uses a few. */
  readonly #usedStores: RowStore[] = [];
  readonly #codecs = new Map<string, TableCodec>();
  readonly #createTable: TableFactory;
  readonly #storedRowsOf: (name: string) => StoredRows;
  #unflushedView: CheckpointView | undefined;

  /** `storedRowsOf` returns a table's rows in the state store. By default the rows are kept in memory. */
  constructor(
    createTable: TableFactory = (key, row) => new StoredTable(key, row),
    storedRowsOf: (name: string) => StoredRows = () => new InMemoryRows(),
  ) {
    this.#createTable = createTable;
    this.#storedRowsOf = storedRowsOf;
  }

  /** Returns the named table, and creates it on first use. All tables must be opened before any row is loaded. */
  open<K, V>(name: string, key: KeyCodec<K>, row: RowCodec<NoInfer<K>, V>): Table<K, V> {
    const existing = this.#stores.get(name);
    if (existing !== undefined) return existing as RowStore & Table<K, V>;
    const table = this.#createTable(key, row);
    this.add(name, table);
    this.#codecs.set(name, { key, row } as TableCodec);
    return table;
  }

  /** Opens a table that can outgrow memory. Its values must never change in place. For `derived`, see `RowStore`. */
  openPaged<K, V>(
    name: string,
    key: KeyCodec<K>,
    row: RowCodec<NoInfer<K>, V>,
    derived = false,
  ): PagedIndex<K, V> & { readonly hasStoredCount: boolean } {
    const table = new PagedTable(key, row, this.#storedRowsOf(name), derived);
    this.add(name, table);
    this.#codecs.set(name, { key, row } as TableCodec);
    return table;
  }

  /** Registers a store that has its own row format. The name must be unique and contain no zero character. */
  add(name: string, store: RowStore): void {
    if (this.#stores.has(name) || name.includes('\0')) throw new Error(`duplicate or invalid table name ${name}`);
    this.#stores.set(name, store);
    if (store.isDerived !== true) store.countWorkIn?.(this.work);
    if (store.onFirstChange === undefined) this.#usedStores.push(store);
    else store.onFirstChange(() => this.#usedStores.push(store));
  }

  /** Returns a table's row store and codec. `codec` is undefined for a store that has its own row format. */
  lookUp(name: string): { readonly store: RowStore | undefined; readonly codec: TableCodec | undefined } {
    return { store: this.#stores.get(name), codec: this.#codecs.get(name) };
  }

  get dirtyBytes(): number {
    let dirtyBytes = 0;
    for (const store of this.#usedStores) dirtyBytes += store.dirtyBytes;
    return dirtyBytes;
  }

  /** The oldest row format version that can represent the current rows. */
  get version(): number {
    let version: number = ROWS_VERSION.oldest;
    for (const store of this.#stores.values()) version = Math.max(version, store.version);
    return version;
  }

  /** Captures the rows that changed since the previous checkpoint, which must already be flushed. */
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
   * Called once all members can read stored row counts. Later checkpoints write them if startup would be slow without
   * them, or if the previous release cannot read the rows anyway. Otherwise a downgrade stays possible.
   */
  enableRowCounts(): void {
    const stores = [...this.#stores.values()];
    const hasLargeTable = stores.some(
      (store) => store.enableRowCounts !== undefined && store.size > STARTUP_SCAN_ROWS_MAX,
    );
    if (hasLargeTable || this.version >= ROW_COUNTS_SINCE) for (const store of stores) store.enableRowCounts?.();
  }

  /**
   * Loads a stored row before any entry is applied. The table can keep both buffers. If the table's remaining rows can
   * be skipped, returns the key after which to continue reading.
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

  /** Yields every non-derived row as the state store would hold it, in ascending order of the encoded keys. */
  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [name, store] of this.#sortedStores()) {
      if (store.isDerived === true) continue;
      const prefix = keyPrefixOf(name);
      for (const [key, value] of store.rows()) yield [Buffer.concat([prefix, key]), value];
    }
  }

  /** Hashes all rows in order of table name and key. Equal states have equal hashes, whatever their history. */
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
