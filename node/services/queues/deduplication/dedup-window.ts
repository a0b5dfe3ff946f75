/**
 * Stores recent deduplication IDs, so that a retried message is not produced twice. There can be hundreds of thousands,
 * so they are kept in a message store, in order of arrival. Expiry is computed on use from the queue's current
 * deduplication window, so shortening the window takes effect immediately.
 */

import { isPrintableAscii } from '../../../../protocol/util/printable.js';
import { hasBudget, TIMERS_PER_ENTRY_MAX } from '../../../engine/entry-budget.js';
import { RULES_V10 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import { ROWS_VERSION } from '../../../engine/tables/row-store.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import { createIndex, lowestKeyElement, type SortedIndex, type Table } from '../../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { DEDUP_IDS_TABLE, MessageStore } from '../../messages/message-store.js';
import type { JobFeature } from '../core/job-feature.js';
import { HashIndex } from './hash-index.js';

/** Memory per deduplication ID in addition to its text: the message index slot, the timestamp and the hash slot. */
export const DEDUP_ID_OVERHEAD_BYTES = 60;

/** Size of the arrival time (cluster time plus skipped time) that precedes the text of a stored deduplication ID. */
const TIMESTAMP_BYTES = 6;

/** Expired IDs are removed together at multiples of this interval, so that each needs no log entry of its own. */
const REMOVAL_INTERVAL_MS = 10_000;

/** Stores each deduplication ID as the body of a pseudo-message that has the ID of the real message. */
class DedupIdStore extends MessageStore {
  override get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : 4;
  }
}

export class DedupWindow implements JobFeature {
  readonly #windowDurationOf: (queue: string) => number;
  readonly #rulesVersion: () => number;
  readonly #skips: { readonly elapsed_ms: number };
  readonly #ids = new DedupIdStore();
  /** For each queue, the message ID up to which all deduplication IDs are invalidated. */
  readonly #invalidatedUpToByQueue: Table<string, number>;
  /** Derived index: for each queue, the message IDs by the hash of their deduplication ID. */
  readonly #hashIndexByQueue = new Map<string, HashIndex>();
  /** Derived index of (cluster time plus skipped time at which the queue's oldest deduplication ID expires, queue). */
  readonly #queuesByExpiry: SortedIndex<readonly [number, string], null> = createIndex(
    tupleKey('number', 'string').compare,
  );
  readonly #expiryByQueue = new Map<string, number>();

  constructor(
    tables: Tables,
    windowOf: (queue: string) => number,
    rulesVersion: () => number,
    skips = { elapsed_ms: 0 },
  ) {
    this.#skips = skips;
    this.#rulesVersion = rulesVersion;
    this.#windowDurationOf = windowOf;
    tables.add(DEDUP_IDS_TABLE, this.#ids);
    this.#invalidatedUpToByQueue = tables.open('queues.forgotten', stringKey, { ...numberRow, since: 4 });
  }

  onRestored(): void {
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

  /** Returns the memory used by the deduplication IDs of one queue, or of all queues if `queue` is omitted. */
  bytesOf(queue?: string): number {
    const { size, bytes } = (queue === undefined ? this.#ids : this.#ids.find(queue)) ?? { size: 0, bytes: 0 };
    return bytes + size * (DEDUP_ID_OVERHEAD_BYTES - TIMESTAMP_BYTES);
  }

  /** The part of `bytesOf` that has expired. IDs expire in order, so this reads only one page in full. */
  expiredBytesOf(queue: string, time: number): number {
    const pages = this.#ids.find(queue)?.backlogs()[0]?.pages ?? [];
    const now = time + this.#skips.elapsed_ms;
    const overhead = DEDUP_ID_OVERHEAD_BYTES - TIMESTAMP_BYTES;
    let bytes = 0;
    let lastPage: (typeof pages)[number] | undefined;
    for (const page of pages) {
      if (page.liveCount === 0) continue;
      const slot = page.firstReadySlot();
      if (this.#expiryOf(queue, page.idAt(slot), page.bodyAt(slot)) > now) break;
      bytes += page.bytes + page.liveCount * overhead;
      lastPage = page;
    }
    for (const [id, body] of lastPage?.messages() ?? [])
      if (this.#expiryOf(queue, id, body) > now) bytes -= body.length + overhead;
    return bytes;
  }

  observe(listener: (queue: string) => void): void {
    this.#ids.observe(listener);
  }

  /** Returns the ID of the message that was produced with this deduplication ID within the window, if any. */
  find(queue: string, dedupId: string, time: number): number | undefined {
    const hashIndex = this.#hashIndexByQueue.get(queue);
    if (hashIndex === undefined) return undefined;
    const probe = encodeDedupId(dedupId, 0);
    const messageId = hashIndex.find(hashDedupId(probe), (id) => {
      const body = this.#ids.find(queue)?.findBody(id);
      if (body?.compare(probe, TIMESTAMP_BYTES, probe.length, TIMESTAMP_BYTES) !== 0) return false;
      return this.#expiryOf(queue, id, body) > time + this.#skips.elapsed_ms;
    });
    return messageId === 0 ? undefined : messageId;
  }

  /** Adds a deduplication ID, which must not already be active in the queue's deduplication window. */
  add(queue: string, dedupId: string, id: number, time: number): void {
    const body = encodeDedupId(dedupId, time + this.#skips.elapsed_ms);
    this.#ids.getOrCreate(queue).append(id, body);
    this.#hashIndexOf(queue).add(hashDedupId(body), id);
    if (!this.#expiryByQueue.has(queue)) this.updateExpiry(queue);
  }

  /** Removes two expired deduplication IDs per added ID, then more from `queue` while it exceeds `bytes_max`. */
  removeExpired(queue: string, time: number, addedCount: number, bytes_max: number): void {
    for (let remaining = 2 * addedCount; remaining > 0;) {
      const [[expiresAt, oldestQueue]] = this.#queuesByExpiry.first() ?? [[Number.POSITIVE_INFINITY, '']];
      if (expiresAt > time + this.#skips.elapsed_ms) break;
      remaining -= this.#removeExpiredFrom(oldestQueue, time, remaining);
    }
    while (this.bytesOf(queue) > bytes_max && this.#removeExpiredFrom(queue, time, addedCount) > 0);
    // This store never evicts bodies, so this call only discards the prefetch credit that the removals earned.
    this.#ids.prefetch(1);
  }

  /** Before `RULES_V10`, only new IDs displace the expired ones, which an idle shard can therefore never erase. */
  deadline(): number {
    const expiresAt = lowestKeyElement(this.#queuesByExpiry);
    if (expiresAt === Number.POSITIVE_INFINITY || this.#rulesVersion() < RULES_V10) return Number.POSITIVE_INFINITY;
    return Math.ceil(Math.max(0, expiresAt - this.#skips.elapsed_ms) / REMOVAL_INTERVAL_MS) * REMOVAL_INTERVAL_MS;
  }

  advance(at: Instant): void {
    for (let count = 0; count < TIMERS_PER_ENTRY_MAX && this.deadline() <= at.time && hasBudget(at, count);) {
      const [[, queue]] = this.#queuesByExpiry.first() as [readonly [number, string], null];
      count += Math.max(1, this.#removeExpiredFrom(queue, at.time, TIMERS_PER_ENTRY_MAX - count));
      this.#ids.prefetch(1);
    }
  }

  removeForMessage(queue: string, id: number): void {
    const hashIndex = this.#hashIndexByQueue.get(queue);
    const ids = hashIndex && this.#ids.find(queue);
    const message = ids?.findMessage(id);
    if (hashIndex === undefined || ids === undefined || message === undefined) return;
    hashIndex.delete(hashDedupId(message.body), id);
    ids.removeAt(message);
    this.#afterRemoval(queue);
    this.#ids.prefetch(1);
  }

  queueNames(): Iterable<string> {
    return this.#hashIndexByQueue.keys();
  }

  /** Removes all deduplication IDs of a queue at once, which is too much work for a log entry. */
  clear(queue: string): void {
    this.invalidateUpTo(queue, Number.MAX_SAFE_INTEGER);
    this.#removeExpiredFrom(queue, 0, Number.POSITIVE_INFINITY);
  }

  /** Invalidates all deduplication IDs of a queue, up to the message `lastId`. */
  invalidateUpTo(queue: string, lastId: number): void {
    if (this.#hashIndexByQueue.has(queue)) this.#invalidatedUpToByQueue.put(queue, lastId);
    this.updateExpiry(queue);
  }

  /** Recomputes when the queue's oldest deduplication ID expires. Call this after the queue's window changes. */
  updateExpiry(queue: string): void {
    const previous = this.#expiryByQueue.get(queue);
    const first = this.#ids.find(queue)?.firstReady();
    const expiresAt = first && this.#expiryOf(queue, first.id, first.body);
    if (expiresAt === previous) return;
    if (previous !== undefined) this.#queuesByExpiry.delete([previous, queue]);
    if (expiresAt === undefined) this.#expiryByQueue.delete(queue);
    else {
      this.#expiryByQueue.set(queue, expiresAt);
      this.#queuesByExpiry.put([expiresAt, queue], null);
    }
  }

  #removeExpiredFrom(queue: string, time: number, limit: number): number {
    const ids = this.#ids.find(queue);
    if (ids === undefined) return 0;
    const hashIndex = this.#hashIndexOf(queue);
    let count = 0;
    for (let first = ids.firstReady(); first !== undefined && count < limit; first = ids.firstReady()) {
      if (this.#expiryOf(queue, first.id, first.body) > time + this.#skips.elapsed_ms) break;
      hashIndex.delete(hashDedupId(first.body), first.id);
      ids.removeAt(first);
      count++;
    }
    this.#afterRemoval(queue);
    return count;
  }

  #afterRemoval(queue: string): void {
    if (this.#ids.find(queue)?.size === 0) {
      this.#hashIndexByQueue.delete(queue);
      this.#invalidatedUpToByQueue.delete(queue);
    }
    this.updateExpiry(queue);
  }

  #expiryOf(queue: string, id: number, body: Buffer): number {
    const isInvalidated = this.#invalidatedUpToByQueue.size > 0 && id <= (this.#invalidatedUpToByQueue.get(queue) ?? 0);
    return isInvalidated ? 0 : body.readUIntBE(0, TIMESTAMP_BYTES) + this.#windowDurationOf(queue);
  }

  #hashIndexOf(queue: string): HashIndex {
    const existing = this.#hashIndexByQueue.get(queue);
    if (existing !== undefined) return existing;
    const hashIndex = new HashIndex();
    this.#hashIndexByQueue.set(queue, hashIndex);
    return hashIndex;
  }
}

function encodeDedupId(dedupId: string, time: number): Buffer {
  // For the usual ASCII ID, a loop is much faster than the two native calls that measure and write UTF-8.
  const isAscii = isPrintableAscii(dedupId);
  const body = Buffer.allocUnsafe(TIMESTAMP_BYTES + (isAscii ? dedupId.length : Buffer.byteLength(dedupId)));
  body.writeUIntBE(time, 0, TIMESTAMP_BYTES);
  if (isAscii) for (let i = 0; i < dedupId.length; i++) body[TIMESTAMP_BYTES + i] = dedupId.charCodeAt(i);
  else body.write(dedupId, TIMESTAMP_BYTES);
  return body;
}

/** Hashes the deduplication ID in a stored body with 32-bit FNV-1a, plus a final mixing step. */
function hashDedupId(body: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = TIMESTAMP_BYTES; i < body.length; i++) hash = Math.imul(hash ^ (body[i] as number), 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) >>> 0;
}
