/**
 * A digest of a Raft group's logical state, computed incrementally from the stored rows of a checkpoint. Replicas that
 * have applied the same entries get the same digest, although their stores differ: they split messages into pages at
 * different points, keep rows in the formats of earlier releases, and can word errors differently.
 */
import { createHash, type Hash } from 'node:crypto';
import { decode, encodeBorrowed } from '../../protocol/encoding/codec.js';
import type { Tables } from '../engine/tables/tables.js';
import { MessageStore } from '../services/messages/message-store.js';
import { BodiesRow, decodeStatesRow, PAGE_KEY, ROW_KIND } from '../services/messages/row-formats.js';
import { NEW_MESSAGE_BITS, REMOVED_BITS } from '../services/messages/state-bits.js';

/** Increment this if the digest of an unchanged logical state changes. Only equal versions are compared. */
export const DIGEST_VERSION = 1;

export type TableHashes = readonly (readonly [table: string, hash: string])[];

const HASH_HEX_LENGTH = 32;

/** A stored page of message bodies. The page's message states, if it has any, are in the next row. */
interface StoredMessagePage {
  readonly table: string;
  readonly backlog: string;
  readonly baseId: number;
  readonly row: BodiesRow;
}

export class StateDigest {
  readonly #tables: Tables;
  readonly #hashByTable = new Map<string, Hash>();
  readonly #lengthPrefix = Buffer.alloc(4);
  #pendingPage: StoredMessagePage | undefined;

  /** `tables` provides only the row formats, so its contents can change while the digest is computed. */
  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** Hashes a row of the state store. The caller must add rows in ascending key order. */
  add(storedKey: Buffer, value: Buffer): void {
    const end = storedKey.indexOf(0);
    const table = storedKey.toString('utf8', 0, Math.max(0, end));
    const key = storedKey.subarray(end + 1);
    const { store, codec } = this.#tables.lookUp(table);
    // Skip derived data, including a table's row count, which is stored under the empty key.
    if (store?.isDerived === true || key.length === 0) return;
    try {
      if (store instanceof MessageStore) this.#addMessages(table, key, value);
      else if (codec === undefined) this.#hashFields(table, key, value);
      else {
        const { packForDigest = codec.row.pack } = codec.row;
        this.#hashFields(
          table,
          key,
          encodeBorrowed(packForDigest(codec.row.unpack(decode(value), codec.key.decode(key)))),
        );
      }
    } catch {
      // A row that does not decode has no logical value, but its bytes still show whether the replicas differ.
      this.#hashFields(table, key, value);
    }
  }

  finish(): TableHashes {
    this.#hashPage();
    return [...this.#hashByTable]
      .map(([table, hash]) => [table, hash.digest('hex').slice(0, HASH_HEX_LENGTH)] as const)
      .sort(([a], [b]) => (a < b ? -1 : 1));
  }

  #addMessages(table: string, key: Buffer, value: Buffer): void {
    const [backlog, baseId, kind] = PAGE_KEY.decode(key);
    if (kind === ROW_KIND.states) {
      this.#hashPage(value);
      return;
    }
    this.#hashPage();
    this.#pendingPage = { table, backlog, baseId, row: new BodiesRow(value) };
  }

  /** Hashes each message of the pending page. Without `states`, all its messages are new (`NEW_MESSAGE_BITS`). */
  #hashPage(states?: Buffer): void {
    if (this.#pendingPage === undefined) return;
    const { table, backlog, baseId, row } = this.#pendingPage;
    this.#pendingPage = undefined;
    let offset = 0;
    const visit = (slot: number, bits: number, ...state: [due: number, holder: number, end: number]) => {
      const body = row.bodies.subarray(offset, offset + row.bodyLengthAt(slot));
      offset += body.length;
      if (bits !== REMOVED_BITS)
        this.#hashFields(table, encodeBorrowed([backlog, baseId + row.idOffsetAt(slot), bits, ...state]), body);
    };
    if (states !== undefined) decodeStatesRow(states, row.count, visit);
    else for (let slot = 0; slot < row.count; slot++) visit(slot, NEW_MESSAGE_BITS, 0, 0, 0);
  }

  #hashFields(table: string, ...fields: readonly Buffer[]): void {
    const hash = this.#hashByTable.get(table) ?? createHash('sha256');
    this.#hashByTable.set(table, hash);
    for (const field of fields) {
      this.#lengthPrefix.writeUInt32BE(field.length);
      hash.update(this.#lengthPrefix).update(field);
    }
  }
}
