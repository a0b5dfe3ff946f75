/**
 * The ids by which producers have called their messages of late, so that one that is sent again is not produced again. There may be hundreds of thousands of
 * them, so they are kept as messages are (services/messages), in the order in which they came. For how long one counts is set for its queue, and looked up
 * when it matters: a shorter time holds at once.
 */
import { stringKey, tupleKey } from '../keys.js';
import { MessageStore } from '../messages/messages.js';
import { ROWS_VERSION } from '../part.js';
import { numberRow } from '../stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { HashIndex } from './hash-index.js';

/** The name under which they stand among the tables of their group. */
export const DEDUP_IDS_TABLE = 'queues.recent';

/** What an id takes beside its text, bytes: its row among the messages, its time, and a place in the index. */
export const DEDUP_ID_OVERHEAD_BYTES = 60;

/** In front of the text of an id stands the counted time at which it came. */
const TIMESTAMP_BYTES = 6;

/** Ids as messages: each has the id of its message, and its text for a body. */
class DedupIdStore extends MessageStore {
  override get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : 4;
  }
}

export class DedupWindow {
  readonly #windowOf: (queue: string) => number;
  readonly #ids = new DedupIdStore();
  /** Queue -> the last message of which nobody shall be reminded. */
  readonly #invalidatedUpTo: Table<string, number>;
  /** Told from these: by queue, where ids are by the hashes of their texts; ... */
  readonly #hashIndexes = new Map<string, HashIndex>();
  /** ... and when the first one of each queue is over: (counted time, queue), and by queue. */
  readonly #byExpiry: SortedIndex<readonly [number, string], null> = createIndex(tupleKey('number', 'string').compare);
  readonly #expiryByQueue = new Map<string, number>();

  /** `windowOf`: for how long an id of a queue counts, ms. */
  constructor(tables: Tables, windowOf: (queue: string) => number) {
    this.#windowOf = windowOf;
    tables.add(DEDUP_IDS_TABLE, this.#ids);
    this.#invalidatedUpTo = tables.open('queues.forgotten', stringKey, { ...numberRow, since: 4 });
  }

  /** All was read back. */
  restored(): void {
    for (const queue of this.#ids.nonEmptyQueues()) {
      const hashIndex = this.#hashIndexOf(queue.name);
      for (const backlog of queue.backlogs())
        for (const page of backlog.pages)
          for (const [id, body] of page.messages()) hashIndex.add(hashDedupId(body), id);
      this.updateExpiry(queue.name);
    }
  }

  get size(): number {
    return this.#ids.size;
  }

  /** What the ids of a queue take, or those of all queues, bytes. */
  bytesOf(queue?: string): number {
    const { size, bytes } = (queue === undefined ? this.#ids : this.#ids.find(queue)) ?? { size: 0, bytes: 0 };
    return bytes + size * (DEDUP_ID_OVERHEAD_BYTES - TIMESTAMP_BYTES);
  }

  /** The message that was produced under that id, if it still counts. */
  find(queue: string, dedupId: string, time: number): number | undefined {
    const hashIndex = this.#hashIndexes.get(queue);
    if (hashIndex === undefined) return undefined;
    const probe = encodeDedupId(dedupId, 0);
    const messageId = hashIndex.find(hashDedupId(probe), (id) => {
      const body = this.#ids.find(queue)?.findBody(id);
      if (body?.compare(probe, TIMESTAMP_BYTES, probe.length, TIMESTAMP_BYTES) !== 0) return false;
      return this.#expiryOf(queue, id, body) > time;
    });
    return messageId === 0 ? undefined : messageId;
  }

  /** A message was produced under an id that does not count yet. */
  add(queue: string, dedupId: string, id: number, time: number): void {
    const body = encodeDedupId(dedupId, time);
    this.#ids.getOrCreate(queue).append(id, body);
    this.#hashIndexOf(queue).add(hashDedupId(body), id);
    if (!this.#expiryByQueue.has(queue)) this.updateExpiry(queue);
  }

  /** So many come: takes out twice as many whose time is over, whatever queues they are of; and more of that queue while it has more than `bytes_max`. */
  removeExpired(queue: string, time: number, addedCount: number, bytes_max: number): void {
    for (let remaining = 2 * addedCount; remaining > 0; ) {
      const [[expiresAt, oldestQueue]] = this.#byExpiry.first() ?? [[Number.POSITIVE_INFINITY, '']];
      if (expiresAt > time) break;
      remaining -= this.#removeExpiredFrom(oldestQueue, time, remaining);
    }
    while (this.bytesOf(queue) > bytes_max && this.#removeExpiredFrom(queue, time, addedCount) > 0);
    // Bodies never leave memory here: nothing is to be fetched for those that went.
    this.#ids.prefetch(1);
  }

  /** Frees the deduplication id of a message, if it has one. */
  removeForMessage(queue: string, id: number): void {
    const hashIndex = this.#hashIndexes.get(queue);
    const ids = hashIndex && this.#ids.find(queue);
    const message = ids?.findMessage(id);
    if (hashIndex === undefined || ids === undefined || message === undefined) return;
    hashIndex.delete(hashDedupId(message.body), id);
    ids.removeAt(message);
    this.#afterRemoval(queue);
    this.#ids.prefetch(1);
  }

  /** The ids of a queue count no more, up to that of its last message. */
  invalidateUpTo(queue: string, lastId: number): void {
    if (this.#hashIndexes.has(queue)) this.#invalidatedUpTo.put(queue, lastId);
    this.updateExpiry(queue);
  }

  /** The time has changed for which the ids of a queue count. */
  updateExpiry(queue: string): void {
    const previous = this.#expiryByQueue.get(queue);
    const first = this.#ids.find(queue)?.firstReady();
    const expiresAt = first && this.#expiryOf(queue, first.id, first.body);
    if (expiresAt === previous) return;
    if (previous !== undefined) this.#byExpiry.delete([previous, queue]);
    if (expiresAt === undefined) this.#expiryByQueue.delete(queue);
    else {
      this.#expiryByQueue.set(queue, expiresAt);
      this.#byExpiry.put([expiresAt, queue], null);
    }
  }

  /** Takes the first ids out of a queue whose time is over, so many at most: how many they were. */
  #removeExpiredFrom(queue: string, time: number, limit: number): number {
    const ids = this.#ids.find(queue);
    if (ids === undefined) return 0;
    const hashIndex = this.#hashIndexOf(queue);
    let count = 0;
    for (let first = ids.firstReady(); first !== undefined && count < limit; first = ids.firstReady()) {
      if (this.#expiryOf(queue, first.id, first.body) > time) break;
      hashIndex.delete(hashDedupId(first.body), first.id);
      ids.removeAt(first);
      count++;
    }
    this.#afterRemoval(queue);
    return count;
  }

  #afterRemoval(queue: string): void {
    if (this.#ids.find(queue)?.size === 0) {
      this.#hashIndexes.delete(queue);
      this.#invalidatedUpTo.delete(queue);
    }
    this.updateExpiry(queue);
  }

  /** Until when an id counts, counted time. */
  #expiryOf(queue: string, id: number, body: Buffer): number {
    const isInvalidated = this.#invalidatedUpTo.size > 0 && id <= (this.#invalidatedUpTo.get(queue) ?? 0);
    return isInvalidated ? 0 : body.readUIntBE(0, TIMESTAMP_BYTES) + this.#windowOf(queue);
  }

  #hashIndexOf(queue: string): HashIndex {
    const existing = this.#hashIndexes.get(queue);
    if (existing !== undefined) return existing;
    const hashIndex = new HashIndex();
    this.#hashIndexes.set(queue, hashIndex);
    return hashIndex;
  }
}

function encodeDedupId(dedupId: string, time: number): Buffer {
  const body = Buffer.allocUnsafe(TIMESTAMP_BYTES + Buffer.byteLength(dedupId));
  body.writeUIntBE(time, 0, TIMESTAMP_BYTES);
  body.write(dedupId, TIMESTAMP_BYTES);
  return body;
}

/** Of the text in a body: FNV-1a of 32 bits, mixed once more. */
function hashDedupId(body: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = TIMESTAMP_BYTES; i < body.length; i++) hash = Math.imul(hash ^ (body[i] as number), 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) >>> 0;
}
