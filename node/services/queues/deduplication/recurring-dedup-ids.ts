/** Deduplication IDs that each have their own expiry time. Used for recurring messages and for old log entries. */

import { tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { plainRow } from '../../../engine/tables/stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../../../engine/tables/table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature } from '../core/job-feature.js';

const DEDUP_KEY = tupleKey('string', 'string');
type DedupKey = TupleKey<readonly ['string', 'string']>;
const MESSAGE_KEY = tupleKey('string', 'number');
/** The key of the expiry index: (expiry in cluster time, queue, deduplication ID). */
const EXPIRY_KEY = tupleKey('number', 'string', 'string');
const DEDUP_ID_ROW = { ...plainRow(tuple(u53, u53)), since: 3 };

/** The expiry time of a recurring message's deduplication ID, which is valid as long as the message exists. */
export const NEVER_EXPIRES = Number.MAX_SAFE_INTEGER;

export class RecurringDedupIds implements JobFeature {
  readonly #table: Table<DedupKey, readonly [id: number, expiresAt: number]>;
  readonly #byExpiry: SortedIndex<TupleKey<readonly ['number', 'string', 'string']>, null> = createIndex(
    EXPIRY_KEY.compare,
  );
  readonly #byMessage: SortedIndex<TupleKey<readonly ['string', 'number']>, string> = createIndex(MESSAGE_KEY.compare);

  constructor(tables: Tables) {
    this.#table = tables.open('queues.produced', DEDUP_KEY, DEDUP_ID_ROW);
  }

  onRestored(): void {
    for (const [[queue, dedupId], [id, expiresAt]] of this.#table.scan())
      this.#addToIndexes(queue, dedupId, id, expiresAt);
  }

  get size(): number {
    return this.#table.size;
  }

  /** Returns the ID of the message that was produced with this deduplication ID, if that ID has not expired. */
  find(queue: string, dedupId: string, time: number): number | undefined {
    if (dedupId === '') return undefined;
    const [id, expiresAt = 0] = this.#table.get([queue, dedupId]) ?? [];
    return expiresAt > time ? id : undefined;
  }

  findNonExpiring(queue: string, dedupId: string): number | undefined {
    const [id, expiresAt] = this.#table.get([queue, dedupId]) ?? [];
    return expiresAt === NEVER_EXPIRES ? id : undefined;
  }

  add(queue: string, dedupId: string, id: number, expiresAt: number): void {
    this.#delete(queue, dedupId);
    this.#table.put([queue, dedupId], [id, expiresAt]);
    this.#addToIndexes(queue, dedupId, id, expiresAt);
  }

  /** Amortized cleanup: removes up to two expired deduplication IDs for each one that is being added. */
  removeExpired(time: number, addedCount: number): void {
    for (let i = 0; i < 2 * addedCount; i++) {
      const [[expiresAt, queue, dedupId]] = this.#byExpiry.first() ?? [[Number.POSITIVE_INFINITY, '', '']];
      if (expiresAt > time) return;
      this.#delete(queue, dedupId);
    }
  }

  removeForMessage(queue: string, messageId: number): void {
    const dedupId = this.#byMessage.get([queue, messageId]);
    if (dedupId !== undefined) this.#delete(queue, dedupId);
  }

  #addToIndexes(queue: string, dedupId: string, id: number, expiresAt: number): void {
    this.#byExpiry.put([expiresAt, queue, dedupId], null);
    this.#byMessage.put([queue, id], dedupId);
  }

  #delete(queue: string, dedupId: string): void {
    const existing = this.#table.get([queue, dedupId]);
    if (existing === undefined) return;
    const [id, expiresAt] = existing;
    this.#table.delete([queue, dedupId]);
    this.#byExpiry.delete([expiresAt, queue, dedupId]);
    this.#byMessage.delete([queue, id]);
  }
}
