/**
 * Tables that take nobody's word. At a cut they pack every row at once, and hold what is told later, slice by slice, against that: each
 * row as it was at the cut, each key once and in order, no tombstone for what the state store never had; and in the end the state store is the state at the
 * cut, row for row. And no value changes in place that was not touched before. Messages are the exception: which of them share a row is
 * their store's affair, so that the state store is held against the cut as the messages that it holds.
 */

import { VALUES_TABLE } from '../../node/services/cache/entries.js';
import { CheckpointView, keyPrefixOf } from '../../node/services/cut.js';
import type { KeyCodec } from '../../node/services/keys.js';
import { MESSAGES_TABLE, MessageStore } from '../../node/services/messages/messages.js';
import { DEDUP_IDS_TABLE } from '../../node/services/queues/recent-ids.js';
import { type RowCodec, StoredTable } from '../../node/services/stored-table.js';
import { Tables } from '../../node/services/tables.js';
import { encode } from '../../protocol/codec.js';

/** What a state store holds: keys in hex, values in hex. */
export type StoreRows = ReadonlyMap<string, string>;

/** How the keys of messages begin, in hex. */
const MESSAGE_PREFIXES = [MESSAGES_TABLE, VALUES_TABLE, DEDUP_IDS_TABLE].map((name) =>
  keyPrefixOf(name).toString('hex'),
);
const isMessage = (key: string) => MESSAGE_PREFIXES.some((store) => key.startsWith(store));

/** Tables of a group. */
export class StrictTables extends Tables {
  /** What the state store holds: the rows that were fed, and then what flushed cuts told. */
  store = new Map<string, string>();
  readonly #strict: StrictTable<unknown, unknown>[];

  constructor() {
    const strict: StrictTable<unknown, unknown>[] = [];
    super((key, row) => {
      const table = new StrictTable(key, row);
      strict.push(table as unknown as StrictTable<unknown, unknown>);
      return table;
    });
    this.#strict = strict;
  }

  /** Nothing has changed in place of which the table was not told. @throws Error */
  check(): void {
    for (const table of this.#strict) table.check();
  }

  override loadRow(key: Buffer, value: Buffer): Buffer | undefined {
    this.store.set(key.toString('hex'), value.toString('hex'));
    return super.loadRow(key, value);
  }

  override beginCheckpoint(): StrictCheckpointView {
    this.check();
    const rows = new Map(hexRows(this.rows()));
    return new StrictCheckpointView(super.beginCheckpoint(), this.store, rows, (store) => {
      this.store = store;
    });
  }
}

/** Gives all rows to the tables of a machine that has none. */
export function loadRows(rows: StoreRows, machine: Pick<Tables, 'loadRow'>): void {
  for (const key of [...rows.keys()].sort())
    machine.loadRow(Buffer.from(key, 'hex'), Buffer.from(rows.get(key) ?? '', 'hex'));
}

/** All rows of tables, as a state store would hold them. */
export function rowsOf(tables: Tables): StoreRows {
  return new Map(hexRows(tables.rows()));
}

/** A cut whose rows are known from its beginning. */
class StrictCheckpointView extends CheckpointView {
  readonly #inner: CheckpointView;
  readonly #rows: StoreRows;
  readonly #before: StoreRows;
  readonly #store: Map<string, string>;
  readonly #done: (store: Map<string, string>) => void;
  #last = '';

  constructor(inner: CheckpointView, store: StoreRows, rows: StoreRows, done: (store: Map<string, string>) => void) {
    super([], () => {});
    this.#inner = inner;
    this.#rows = rows;
    this.#before = store;
    this.#store = new Map(store);
    this.#done = done;
  }

  override next(bytes_max: number): Buffer | null {
    const slice = this.#inner.next(bytes_max);
    if (slice === null) this.#compare();
    else for (const [key, value] of unpackRows(slice)) this.#checkRow(key, value);
    return slice;
  }

  override onFlushed(): void {
    this.#inner.onFlushed();
    this.#done(this.#store);
  }

  #checkRow(key: string, value: string | null): void {
    if (key <= this.#last) throw new Error(`${formatKey(key)} is out of order after ${formatKey(this.#last)}`);
    this.#last = key;
    if (!isMessage(key) && (this.#rows.get(key) ?? null) !== value)
      throw new Error(`${formatKey(key)} differs from its value when the checkpoint view was created`);
    if (value !== null) this.#store.set(key, value);
    else if (!this.#before.has(key))
      throw new Error(`${formatKey(key)} has a tombstone, but was never in the state store`);
    else this.#store.delete(key);
  }

  #compare(): void {
    const store = normalizeMessageRows(this.#store);
    for (const [key, value] of this.#rows)
      if (store.get(key) !== value)
        throw new Error(`${formatKey(key)} changed, but is missing from the checkpoint view`);
    for (const key of store.keys())
      if (!this.#rows.has(key))
        throw new Error(`${formatKey(key)} was deleted, but has no tombstone in the checkpoint view`);
  }
}

/** A table that knows what its rows were when they were last announced. */
class StrictTable<K, V> extends StoredTable<K, V> {
  readonly #key: KeyCodec<K>;
  readonly #row: RowCodec<K, V>;
  /** Rows as they were when this generation began, or when they were put. */
  #knownRows = new Map<string, string>();
  /** Rows that were touched, put or deleted in this generation. */
  readonly #touchedKeys = new Set<string>();

  constructor(key: KeyCodec<K>, row: RowCodec<K, V>) {
    super(key, row);
    this.#key = key;
    this.#row = row;
  }

  override put(key: K, value: V): void {
    this.#markTouched(key);
    super.put(key, value);
  }

  override touch(key: K): void {
    this.#markTouched(key);
    super.touch(key);
  }

  override delete(key: K): boolean {
    this.#markTouched(key);
    return super.delete(key);
  }

  override load(key: Buffer, value: Buffer): void {
    super.load(key, value);
    this.#knownRows.set(key.toString('hex'), value.toString('hex'));
  }

  override beginCheckpoint(): void {
    super.beginCheckpoint();
    this.#knownRows = new Map(hexRows(this.rows()));
    this.#touchedKeys.clear();
  }

  check(): void {
    for (const [key] of this.scan()) this.#compare(key);
  }

  #markTouched(key: K): void {
    this.#compare(key);
    this.#touchedKeys.add(this.#key.encode(key).toString('hex'));
  }

  #compare(key: K): void {
    const hex = this.#key.encode(key).toString('hex');
    const value = this.get(key);
    if (value === undefined || this.#touchedKeys.has(hex)) return;
    if (encode(this.#row.pack(value)).toString('hex') !== this.#knownRows.get(hex))
      throw new Error(`the value of ${formatKey(hex)} changed before it was touched`);
  }
}

/** The same rows, but the messages in rows as a store with no past has them. */
function normalizeMessageRows(store: StoreRows): StoreRows {
  const normalized = new Map([...store].filter(([key]) => !isMessage(key)));
  for (const name of MESSAGE_PREFIXES) {
    const messages = new MessageStore();
    for (const key of [...store.keys()].filter((candidate) => candidate.startsWith(name)).sort())
      messages.load(Buffer.from(key.slice(name.length), 'hex'), Buffer.from(store.get(key) ?? '', 'hex'));
    for (const [key, value] of hexRows(messages.rows())) normalized.set(name + key, value);
  }
  return normalized;
}

function* hexRows(rows: Iterable<readonly [Buffer, Buffer]>): IterableIterator<[string, string]> {
  for (const [key, value] of rows) yield [key.toString('hex'), value.toString('hex')];
}

/** The rows of a slice. */
export function unpackRows(slice: Buffer): [string, string | null][] {
  const rows: [string, string | null][] = [];
  for (let offset = 0; offset < slice.length; ) {
    const key = offset + 8;
    const value = key + slice.readUInt32BE(offset);
    const length = slice.readUInt32BE(offset + 4);
    offset = length === 0xffffffff ? value : value + length;
    rows.push([slice.toString('hex', key, value), length === 0xffffffff ? null : slice.toString('hex', value, offset)]);
  }
  return rows;
}

function formatKey(key: string): string {
  return JSON.stringify(Buffer.from(key, 'hex').toString('latin1'));
}
