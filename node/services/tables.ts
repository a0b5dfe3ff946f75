/** All tables of one group by name. They are its whole state: it can be compared, written as it was at one moment, and read back. */
import { createHash } from 'node:crypto';
import { encode } from '../../protocol/codec.js';
import { Cut, prefixOf } from './cut.js';
import { compareStrings, type KeyForm } from './keys.js';
import { COUNTED_SINCE, PagedTable } from './paged-table.js';
import { type Part, ROWS_VERSION } from './part.js';
import { type RowsBelow, RowsInMemory } from './rows-below.js';
import { type RowForm, StoredTable } from './stored-table.js';
import type { Index, Table } from './table.js';

export type MakeTable = <K, V>(key: KeyForm<K>, row: RowForm<K, V>) => Table<K, V> & Part;

/** The formats of a table's keys and values. */
export interface TableForm {
  readonly key: KeyForm<unknown>;
  readonly row: RowForm<unknown, unknown>;
}

/** Thrown for a row that belongs to no table, or that its table cannot read. */
export class BadRow extends Error {
  override readonly name = 'BadRow';
  readonly code = 'BAD_ROW';

  constructor(what: string) {
    super(`${what}: its checksum is valid, so this is a bug in Concord and not disk corruption`);
  }
}

/** Separates the name of a part from the key of a row. */
const END_OF_NAME = 0;
/** Rows of a paged table that a start may read one by one. */
const READ_AT_START_MAX = 5000;
/** Follows the name of a part behind its last row, because no key begins with it. */
const END_OF_ROWS = Buffer.from([0xff]);

export class Tables {
  readonly #parts = new Map<string, Part>();
  readonly #forms = new Map<string, TableForm>();
  readonly #make: MakeTable;
  readonly #below: (name: string) => RowsBelow;
  /** The cut that is not flushed yet. */
  #underWay: Cut | undefined;

  /** `below`: returns the rows that the state store has of a table. Default: there is no state store. */
  constructor(
    make: MakeTable = (key, row) => new StoredTable(key, row),
    below: (name: string) => RowsBelow = () => new RowsInMemory(),
  ) {
    this.#make = make;
    this.#below = below;
  }

  /** The table with that name. It is made by the first call; further calls return the same one. All tables have to be opened before any row is loaded. */
  open<K, V>(name: string, key: KeyForm<K>, row: RowForm<NoInfer<K>, V>): Table<K, V> {
    const known = this.#parts.get(name);
    if (known !== undefined) return known as Part & Table<K, V>;
    const table = this.#make(key, row);
    this.add(name, table);
    this.#forms.set(name, { key, row } as TableForm);
    return table;
  }

  /** Like `open`, for a table that may outgrow memory. Its values must never change in place. `derived`: see `Part`. */
  openPaged<K, V>(
    name: string,
    key: KeyForm<K>,
    row: RowForm<NoInfer<K>, V>,
    derived = false,
  ): Index<K, V> & { readonly counted: boolean } {
    const table = new PagedTable(key, row, this.#below(name), derived);
    this.add(name, table);
    this.#forms.set(name, { key, row } as TableForm);
    return table;
  }

  /** Adds a store that writes its rows in a format of its own. A name must not have a zero character, and belongs to one part only. */
  add(name: string, part: Part): void {
    if (this.#parts.has(name) || name.includes('\0')) throw new Error(`duplicate or invalid table name ${name}`);
    this.#parts.set(name, part);
  }

  /** The part with that name. `form` is undefined for a store with a row format of its own. */
  describe(name: string): { readonly part: Part | undefined; readonly form: TableForm | undefined } {
    return { part: this.#parts.get(name), form: this.#forms.get(name) };
  }

  /** Bytes changed since the last cut, roughly. */
  get dirty(): number {
    let dirty = 0;
    for (const part of this.#parts.values()) dirty += part.dirty;
    return dirty;
  }

  /** The oldest version of rows in which the present rows can be stored. */
  get version(): number {
    let version: number = ROWS_VERSION.oldest;
    for (const part of this.#parts.values()) version = Math.max(version, part.version);
    return version;
  }

  /** Begins a cut: the rows that have changed since the last one, as they are now. They are written bit by bit. The last cut has to be flushed before. */
  cut(): Cut {
    if (this.#underWay !== undefined) throw new Error('a checkpoint view began before the previous one was flushed');
    for (const part of this.#parts.values()) part.cut();
    this.#underWay = new Cut(this.#named(), () => {
      this.#underWay = undefined;
    });
    return this.#underWay;
  }

  /**
   * All members understand rows that say how many others there are: from the next cut on these are written, where a start would take long without them, or the
   * release before cannot read the rows anyway. Else it can, and one can go back to it.
   */
  countRows(): void {
    const parts = [...this.#parts.values()];
    const isMany = parts.some((part) => part.countRows !== undefined && part.size > READ_AT_START_MAX);
    if (isMany || this.version >= COUNTED_SINCE) for (const part of parts) part.countRows?.();
  }

  /**
   * Loads a row of the state store into its part, before anything is applied. The part may keep both buffers. Returns the key behind which to go on reading,
   * when rows can be skipped.
   * @throws BadRow
   */
  feed(key: Buffer, value: Buffer): Buffer | undefined {
    const end = key.indexOf(END_OF_NAME);
    const name = key.toString('utf8', 0, Math.max(0, end));
    const part = this.#parts.get(name);
    if (part === undefined) throw new BadRow(`a row of the unknown table ${JSON.stringify(name)}`);
    try {
      part.load(key.subarray(end + 1), value);
      return part.counted === true ? Buffer.concat([key.subarray(0, end + 1), END_OF_ROWS]) : undefined;
    } catch (error) {
      throw new BadRow(`a row of the table ${name} cannot be read (${(error as Error).message})`);
    }
  }

  /** Every row in the form of the state store, ascending by the bytes of the key. */
  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [name, part] of this.#named()) {
      if (part.derived === true) continue;
      const prefix = prefixOf(name);
      for (const [key, value] of part.rows()) yield [Buffer.concat([prefix, key]), value];
    }
  }

  /** A hash of every row, ordered by names and keys. It is the same for the same state, whatever its history. */
  fingerprint(): string {
    const hash = createHash('sha256');
    for (const [name, part] of this.#named()) {
      if (part.size === 0 || part.derived === true) continue;
      hash.update(encode([name, part.size]));
      for (const [key, value] of part.rows()) hash.update(encode([key, value]));
    }
    return hash.digest('hex').slice(0, 32);
  }

  #named(): [string, Part][] {
    return [...this.#parts].sort(([a], [b]) => compareStrings(a, b));
  }
}
