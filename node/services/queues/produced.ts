/** By which ids producers call their messages, so that one that is sent again is not produced again: each for a time of its own. */
import { tuple, u53 } from '../../../protocol/fields.js';
import { type TupleKey, tupleKey } from '../keys.js';
import { plainRow } from '../stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';

/** (queue, dedup id). */
const KEY = tupleKey('string', 'string');
type Key = TupleKey<readonly ['string', 'string']>;
/** (queue, id of the message). */
const MESSAGE = tupleKey('string', 'number');
/** (cluster time, queue, dedup id). */
const END = tupleKey('number', 'string', 'string');
const ROW = { ...plainRow(tuple(u53, u53)), since: 3 };

/** Until then an id counts whose message comes again and again: as long as that is there. */
export const FOREVER = Number.MAX_SAFE_INTEGER;

export class Produced {
  /** -> [id of the message, until when it counts]. */
  readonly #table: Table<Key, readonly [id: number, until: number]>;
  /** Told from the table; and the dedup ids by message. */
  readonly #byEnd: SortedIndex<TupleKey<readonly ['number', 'string', 'string']>, null> = createIndex(END.compare);
  readonly #byMessage: SortedIndex<TupleKey<readonly ['string', 'number']>, string> = createIndex(MESSAGE.compare);

  constructor(tables: Tables) {
    this.#table = tables.open('queues.produced', KEY, ROW);
  }

  /** The table was read back. */
  restored(): void {
    for (const [[queue, dedup], [id, until]] of this.#table.scan()) this.#note(queue, dedup, id, until);
  }

  get size(): number {
    return this.#table.size;
  }

  /** The id of the message that was produced under that one; '' is none. */
  find(queue: string, dedup: string, time: number): number | undefined {
    if (dedup === '') return undefined;
    const [id, until = 0] = this.#table.get([queue, dedup]) ?? [];
    return until > time ? id : undefined;
  }

  /** The message that comes again and again under that id. */
  repeating(queue: string, dedup: string): number | undefined {
    const [id, until] = this.#table.get([queue, dedup]) ?? [];
    return until === FOREVER ? id : undefined;
  }

  add(queue: string, dedup: string, id: number, until: number): void {
    this.#delete(queue, dedup);
    this.#table.put([queue, dedup], [id, until]);
    this.#note(queue, dedup, id, until);
  }

  /** So many come: forgets twice as many whose time is over. */
  tidy(time: number, came: number): void {
    for (let i = 0; i < 2 * came; i++) {
      const [[until, queue, dedup]] = this.#byEnd.first() ?? [[Number.POSITIVE_INFINITY, '', '']];
      if (until > time) return;
      this.#delete(queue, dedup);
    }
  }

  /** Frees the deduplication id of a message, if it has one. */
  forget(queue: string, message: number): void {
    const dedup = this.#byMessage.get([queue, message]);
    if (dedup !== undefined) this.#delete(queue, dedup);
  }

  #note(queue: string, dedup: string, id: number, until: number): void {
    this.#byEnd.put([until, queue, dedup], null);
    this.#byMessage.put([queue, id], dedup);
  }

  #delete(queue: string, dedup: string): void {
    const known = this.#table.get([queue, dedup]);
    if (known === undefined) return;
    const [id, until] = known;
    this.#table.delete([queue, dedup]);
    this.#byEnd.delete([until, queue, dedup]);
    this.#byMessage.delete([queue, id]);
  }
}
