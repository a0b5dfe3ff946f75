/** By which ids producers call their messages, so that one that is sent again is not produced again: each for a time of its own. */
import { tuple, u53 } from '../../../protocol/fields.js';
import { type TupleKey, tupleKey } from '../keys.js';
import { plainRow } from '../stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';

/** (queue, dedup id). */
const DEDUP_KEY = tupleKey('string', 'string');
type DedupKey = TupleKey<readonly ['string', 'string']>;
/** (queue, id of the message). */
const MESSAGE_KEY = tupleKey('string', 'number');
/** (cluster time, queue, dedup id). */
const EXPIRY_KEY = tupleKey('number', 'string', 'string');
const DEDUP_ROW = { ...plainRow(tuple(u53, u53)), since: 3 };

/** Until then an id counts whose message comes again and again: as long as that is there. */
export const NEVER_EXPIRES = Number.MAX_SAFE_INTEGER;

export class RecurringDedupIds {
  /** -> [id of the message, until when it counts]. */
  readonly #table: Table<DedupKey, readonly [id: number, expiresAt: number]>;
  /** Told from the table; and the dedup ids by message. */
  readonly #byExpiry: SortedIndex<TupleKey<readonly ['number', 'string', 'string']>, null> = createIndex(
    EXPIRY_KEY.compare,
  );
  readonly #byMessage: SortedIndex<TupleKey<readonly ['string', 'number']>, string> = createIndex(MESSAGE_KEY.compare);

  constructor(tables: Tables) {
    this.#table = tables.open('queues.produced', DEDUP_KEY, DEDUP_ROW);
  }

  /** The table was read back. */
  restored(): void {
    for (const [[queue, dedupId], [id, expiresAt]] of this.#table.scan())
      this.#addToIndexes(queue, dedupId, id, expiresAt);
  }

  get size(): number {
    return this.#table.size;
  }

  /** The id of the message that was produced under that one; '' is none. */
  find(queue: string, dedupId: string, time: number): number | undefined {
    if (dedupId === '') return undefined;
    const [id, expiresAt = 0] = this.#table.get([queue, dedupId]) ?? [];
    return expiresAt > time ? id : undefined;
  }

  /** The message that comes again and again under that id. */
  findRecurring(queue: string, dedupId: string): number | undefined {
    const [id, expiresAt] = this.#table.get([queue, dedupId]) ?? [];
    return expiresAt === NEVER_EXPIRES ? id : undefined;
  }

  add(queue: string, dedupId: string, id: number, expiresAt: number): void {
    this.#delete(queue, dedupId);
    this.#table.put([queue, dedupId], [id, expiresAt]);
    this.#addToIndexes(queue, dedupId, id, expiresAt);
  }

  /** So many come: forgets twice as many whose time is over. */
  removeExpired(time: number, addedCount: number): void {
    for (let i = 0; i < 2 * addedCount; i++) {
      const [[expiresAt, queue, dedupId]] = this.#byExpiry.first() ?? [[Number.POSITIVE_INFINITY, '', '']];
      if (expiresAt > time) return;
      this.#delete(queue, dedupId);
    }
  }

  /** Frees the deduplication id of a message, if it has one. */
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
