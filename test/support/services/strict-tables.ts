/**
 * Tables that verify their own checkpoints. When a checkpoint view is created, they encode every row, and later compare
 * each slice with that copy:
 * - Each row is as it was at the view's creation, and each key appears once and in order.
 * - There is no tombstone for a row that the state store never had.
 * - Afterwards, the state store equals the state at the view's creation.
 * - No value is modified in place without a prior `touch`.
 * Messages are compared individually instead of by row, because the message store decides which messages share a row.
 */

import { CheckpointView, keyPrefixOf } from '../../../node/engine/tables/checkpoint-view.js';
import { type RowCodec, StoredTable } from '../../../node/engine/tables/stored-table.js';
import type { KeyCodec } from '../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import {
  DEDUP_IDS_TABLE,
  MESSAGES_TABLE,
  MessageStore,
  VALUES_TABLE,
} from '../../../node/services/messages/message-store.js';
import { encode } from '../../../protocol/encoding/codec.js';

/** The contents of a state store, with keys and values in hex. */
export type StoreRows = ReadonlyMap<string, string>;

/** Key prefixes, in hex, of the tables that store messages. */
const MESSAGE_PREFIXES = [MESSAGES_TABLE, VALUES_TABLE, DEDUP_IDS_TABLE].map((name) =>
  keyPrefixOf(name).toString('hex'),
);
const isMessageKey = (key: string) => MESSAGE_PREFIXES.some((store) => key.startsWith(store));

type CheckedTable = Pick<StrictTable<unknown, unknown>, 'check'>;

export class StrictTables extends Tables {
  /** The expected state store contents: the loaded rows plus the changes of all flushed checkpoint views. */
  store = new Map<string, string>();
  readonly #strictTables: CheckedTable[];

  constructor() {
    const strict: CheckedTable[] = [];
    super((key, row) => {
      const table = new StrictTable(key, row);
      strict.push(table);
      return table;
    });
    this.#strictTables = strict;
  }

  /** Throws if a value was modified in place without a prior `touch`. */
  check(): void {
    for (const table of this.#strictTables) table.check();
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

/** Loads all rows into the empty tables of a state machine. */
export function loadRows(rows: StoreRows, machine: Pick<Tables, 'loadRow'>): void {
  for (const key of [...rows.keys()].sort())
    machine.loadRow(Buffer.from(key, 'hex'), Buffer.from(rows.get(key) ?? '', 'hex'));
}

/** Returns all rows of the tables as a state store would hold them. */
export function rowsOf(tables: Tables): StoreRows {
  return new Map(hexRows(tables.rows()));
}

/** A checkpoint view that checks its rows against a copy made at its creation. */
class StrictCheckpointView extends CheckpointView {
  readonly #inner: CheckpointView;
  readonly #rows: StoreRows;
  readonly #storeBefore: StoreRows;
  readonly #store: Map<string, string>;
  readonly #onStoreFlushed: (store: Map<string, string>) => void;
  #lastKey = '';

  constructor(inner: CheckpointView, store: StoreRows, rows: StoreRows, done: (store: Map<string, string>) => void) {
    super([], () => {});
    this.#inner = inner;
    this.#rows = rows;
    this.#storeBefore = store;
    this.#store = new Map(store);
    this.#onStoreFlushed = done;
  }

  override next(bytes_max: number): Buffer | null {
    const slice = this.#inner.next(bytes_max);
    if (slice === null) this.#checkCompleteness();
    else for (const [key, value] of unpackRows(slice)) this.#checkRow(key, value);
    return slice;
  }

  override onFlushed(): void {
    this.#inner.onFlushed();
    this.#onStoreFlushed(this.#store);
  }

  #checkRow(key: string, value: string | null): void {
    if (key <= this.#lastKey) throw new Error(`${formatKey(key)} is out of order after ${formatKey(this.#lastKey)}`);
    this.#lastKey = key;
    if (!isMessageKey(key) && (this.#rows.get(key) ?? null) !== value)
      throw new Error(`${formatKey(key)} differs from its value when the checkpoint view was created`);
    if (value !== null) this.#store.set(key, value);
    else if (!this.#storeBefore.has(key))
      throw new Error(`${formatKey(key)} has a tombstone, but was never in the state store`);
    else this.#store.delete(key);
  }

  #checkCompleteness(): void {
    const store = normalizeMessageRows(this.#store);
    for (const [key, value] of this.#rows)
      if (store.get(key) !== value)
        throw new Error(`${formatKey(key)} changed, but is missing from the checkpoint view`);
    for (const key of store.keys())
      if (!this.#rows.has(key))
        throw new Error(`${formatKey(key)} was deleted, but has no tombstone in the checkpoint view`);
  }
}

/** A table that detects values that are modified in place without a prior `touch`. */
class StrictTable<K, V> extends StoredTable<K, V> {
  readonly #key: KeyCodec<K>;
  readonly #row: RowCodec<K, V>;
  /** The encoded rows as they were loaded, or as of the last checkpoint view. */
  #knownRows = new Map<string, string>();
  /** Keys that were touched, written or deleted since the last checkpoint view. */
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
    for (const [key] of this.scan()) this.#checkUnchangedUnlessTouched(key);
  }

  #markTouched(key: K): void {
    this.#checkUnchangedUnlessTouched(key);
    this.#touchedKeys.add(this.#key.encode(key).toString('hex'));
  }

  #checkUnchangedUnlessTouched(key: K): void {
    const hex = this.#key.encode(key).toString('hex');
    const value = this.get(key);
    if (value === undefined || this.#touchedKeys.has(hex)) return;
    if (encode(this.#row.pack(value)).toString('hex') !== this.#knownRows.get(hex))
      throw new Error(`the value of ${formatKey(hex)} changed before it was touched`);
  }
}

/** Repacks the messages into rows as a new message store would, so that two state stores can be compared. */
function normalizeMessageRows(store: StoreRows): StoreRows {
  const normalized = new Map([...store].filter(([key]) => !isMessageKey(key)));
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

/** Decodes the rows of a slice into hex keys and values. A null value is a tombstone. */
export function unpackRows(slice: Buffer): [string, string | null][] {
  const rows: [string, string | null][] = [];
  for (let offset = 0; offset < slice.length;) {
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
