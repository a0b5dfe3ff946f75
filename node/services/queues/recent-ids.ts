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
export const IDS_TABLE = 'queues.recent';

/** What an id takes beside its text, bytes: its row among the messages, its time, and a place in the index. */
export const ID_BYTES = 60;

/** In front of the text of an id stands the counted time at which it came. */
const TIME_BYTES = 6;

/** Ids as messages: each has the id of its message, and its text for a body. */
class Ids extends MessageStore {
  override get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : 4;
  }
}

export class RecentIds {
  readonly #windowOf: (queue: string) => number;
  readonly #ids = new Ids();
  /** Queue -> the last message of which nobody shall be reminded. */
  readonly #forgotten: Table<string, number>;
  /** Told from these: by queue, where ids are by the hashes of their texts; ... */
  readonly #places = new Map<string, HashIndex>();
  /** ... and when the first one of each queue is over: (counted time, queue), and by queue. */
  readonly #byEnd: SortedIndex<readonly [number, string], null> = createIndex(tupleKey('number', 'string').compare);
  readonly #ends = new Map<string, number>();

  /** `windowOf`: for how long an id of a queue counts, ms. */
  constructor(tables: Tables, windowOf: (queue: string) => number) {
    this.#windowOf = windowOf;
    tables.add(IDS_TABLE, this.#ids);
    this.#forgotten = tables.open('queues.forgotten', stringKey, { ...numberRow, since: 4 });
  }

  /** All was read back. */
  restored(): void {
    for (const queue of this.#ids.nonEmptyQueues()) {
      const places = this.#placesOf(queue.name);
      for (const backlog of queue.backlogs())
        for (const chunk of backlog.pages) for (const [id, body] of chunk.messages()) places.add(hashOf(body), id);
      this.look(queue.name);
    }
  }

  get size(): number {
    return this.#ids.size;
  }

  /** What the ids of a queue take, or those of all queues, bytes. */
  bytesOf(queue?: string): number {
    const { size, bytes } = (queue === undefined ? this.#ids : this.#ids.find(queue)) ?? { size: 0, bytes: 0 };
    return bytes + size * (ID_BYTES - TIME_BYTES);
  }

  /** The message that was produced under that id, if it still counts. */
  find(queue: string, dedup: string, time: number): number | undefined {
    const places = this.#places.get(queue);
    if (places === undefined) return undefined;
    const wanted = bodyOf(dedup, 0);
    const found = places.find(hashOf(wanted), (id) => {
      const body = this.#ids.find(queue)?.findBody(id);
      if (body?.compare(wanted, TIME_BYTES, wanted.length, TIME_BYTES) !== 0) return false;
      return this.#endOf(queue, id, body) > time;
    });
    return found === 0 ? undefined : found;
  }

  /** A message was produced under an id that does not count yet. */
  add(queue: string, dedup: string, id: number, time: number): void {
    const body = bodyOf(dedup, time);
    this.#ids.getOrCreate(queue).append(id, body);
    this.#placesOf(queue).add(hashOf(body), id);
    if (!this.#ends.has(queue)) this.look(queue);
  }

  /** So many come: takes out twice as many whose time is over, whatever queues they are of; and more of that queue while it has more than `bytes_max`. */
  tidy(queue: string, time: number, came: number, bytes_max: number): void {
    for (let left = 2 * came; left > 0; ) {
      const [[end, oldest]] = this.#byEnd.first() ?? [[Number.POSITIVE_INFINITY, '']];
      if (end > time) break;
      left -= this.#shift(oldest, time, left);
    }
    while (this.bytesOf(queue) > bytes_max && this.#shift(queue, time, came) > 0);
    // Bodies never leave memory here: nothing is to be fetched for those that went.
    this.#ids.prefetch(1);
  }

  /** Frees the deduplication id of a message, if it has one. */
  free(queue: string, id: number): void {
    const places = this.#places.get(queue);
    const ids = places && this.#ids.find(queue);
    const message = ids?.findMessage(id);
    if (places === undefined || ids === undefined || message === undefined) return;
    places.delete(hashOf(message.body), id);
    ids.removeAt(message);
    this.#shrunk(queue);
    this.#ids.prefetch(1);
  }

  /** The ids of a queue count no more, up to that of its last message. */
  forget(queue: string, last: number): void {
    if (this.#places.has(queue)) this.#forgotten.put(queue, last);
    this.look(queue);
  }

  /** The time has changed for which the ids of a queue count. */
  look(queue: string): void {
    const before = this.#ends.get(queue);
    const first = this.#ids.find(queue)?.firstReady();
    const end = first && this.#endOf(queue, first.id, first.body);
    if (end === before) return;
    if (before !== undefined) this.#byEnd.delete([before, queue]);
    if (end === undefined) this.#ends.delete(queue);
    else {
      this.#ends.set(queue, end);
      this.#byEnd.put([end, queue], null);
    }
  }

  /** Takes the first ids out of a queue whose time is over, so many at most: how many they were. */
  #shift(queue: string, time: number, most: number): number {
    const ids = this.#ids.find(queue);
    if (ids === undefined) return 0;
    const places = this.#placesOf(queue);
    let count = 0;
    for (let first = ids.firstReady(); first !== undefined && count < most; first = ids.firstReady()) {
      if (this.#endOf(queue, first.id, first.body) > time) break;
      places.delete(hashOf(first.body), first.id);
      ids.removeAt(first);
      count++;
    }
    this.#shrunk(queue);
    return count;
  }

  #shrunk(queue: string): void {
    if (this.#ids.find(queue)?.size === 0) {
      this.#places.delete(queue);
      this.#forgotten.delete(queue);
    }
    this.look(queue);
  }

  /** Until when an id counts, counted time. */
  #endOf(queue: string, id: number, body: Buffer): number {
    const isForgotten = this.#forgotten.size > 0 && id <= (this.#forgotten.get(queue) ?? 0);
    return isForgotten ? 0 : body.readUIntBE(0, TIME_BYTES) + this.#windowOf(queue);
  }

  #placesOf(queue: string): HashIndex {
    const known = this.#places.get(queue);
    if (known !== undefined) return known;
    const places = new HashIndex();
    this.#places.set(queue, places);
    return places;
  }
}

function bodyOf(dedup: string, time: number): Buffer {
  const body = Buffer.allocUnsafe(TIME_BYTES + Buffer.byteLength(dedup));
  body.writeUIntBE(time, 0, TIME_BYTES);
  body.write(dedup, TIME_BYTES);
  return body;
}

/** Of the text in a body: FNV-1a of 32 bits, mixed once more. */
function hashOf(body: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = TIME_BYTES; i < body.length; i++) hash = Math.imul(hash ^ (body[i] as number), 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) >>> 0;
}
