/** Deduplication IDs that each have their own expiry time. Used for recurring messages and for old log entries. */

import { tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { indexBy } from '../../../engine/tables/indexes.js';
import { plainRow } from '../../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../../engine/tables/table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

const DEDUP_KEY = tupleKey('string', 'string');
type DedupKey = TupleKey<readonly ['string', 'string']>;
const MESSAGE_KEY = tupleKey('string', 'number', 'string');
/** The key of the expiry index: (expiry in cluster time, queue, deduplication ID). */
const EXPIRY_KEY = tupleKey('number', 'string', 'string');
const DEDUP_ID_ROW = { ...plainRow(tuple(u53, u53)), since: 3 };

/** The expiry time of a recurring message's deduplication ID, which is valid as long as the message exists. */
export const NEVER_EXPIRES = Number.MAX_SAFE_INTEGER;

export class RecurringDedupIds {
  readonly #table: Table<DedupKey, readonly [id: number, expiresAt: number]>;
  readonly #byExpiry: ReadonlyIndex<readonly [expiresAt: number, queue: string, dedupId: string], unknown>;
  readonly #byMessage: ReadonlyIndex<readonly [queue: string, id: number, dedupId: string], unknown>;

  constructor(tables: Tables) {
    this.#table = tables.open('queues.produced', DEDUP_KEY, DEDUP_ID_ROW);
    this.#byExpiry = indexBy(this.#table, EXPIRY_KEY, (key, [, expiresAt]) => [expiresAt, ...key]);
    this.#byMessage = indexBy(this.#table, MESSAGE_KEY, ([queue, dedupId], [id]) => [queue, id, dedupId]);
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

  /** Returns the deduplication ID of a recurring message, or ''. */
  dedupIdOf(queue: string, messageId: number): string {
    const [row] = this.#byMessage.scan([queue, messageId, ''], [queue, messageId + 1, '']);
    return row?.[0][2] ?? '';
  }

  add(queue: string, dedupId: string, id: number, expiresAt: number): void {
    this.#table.put([queue, dedupId], [id, expiresAt]);
  }

  /** Amortized cleanup: removes up to two expired deduplication IDs for each one that is being added. */
  removeExpired(time: number, addedCount: number): void {
    for (let i = 0; i < 2 * addedCount; i++) {
      const [[expiresAt, queue, dedupId]] = this.#byExpiry.first() ?? [[Number.POSITIVE_INFINITY, '', '']];
      if (expiresAt > time) return;
      this.#table.delete([queue, dedupId]);
    }
  }

  removeForMessage(queue: string, messageId: number): void {
    if (this.size === 0) return;
    for (const [[, , dedupId]] of this.#byMessage.scan([queue, messageId, ''], [queue, messageId + 1, '']))
      this.#table.delete([queue, dedupId]);
  }
}
