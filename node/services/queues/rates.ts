/** Queues of which no more than so many messages a second are given to workers, in counted time. They go out evenly: a tenth of them at once, at most. */
import { tuple, u32, u53 } from '../../../protocol/fields.js';
import { stringKey, tupleKey } from '../keys.js';
import type { RowForm } from '../stored-table.js';
import { type Index, makeIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';

const SECOND_US = 1_000_000;
/** So long before its turn a message may go out, µs. */
const EARLY_US = SECOND_US / 10;

interface Rate {
  /** Messages a second. */
  readonly rate: number;
  /** When the next one has its turn, µs of counted time. */
  readonly next: number;
}

const ROW = tuple(u32, u53);
const RATE_ROW: RowForm<unknown, Rate> = {
  since: 4,
  pack: ({ rate, next }) => [rate, next],
  unpack(packed) {
    const [rate, next] = ROW.check(packed);
    return { rate, next };
  },
};
const BY_TIME = tupleKey('number', 'string').compare;

export class Rates {
  private readonly table: Table<string, Rate>;
  /**
   * Derived from the rows: (time at which the queue may deliver again in ms, queue), for exactly those queues for which
   * that time is later than the last entry. An additional item would make this replica serve a queue that others do not.
   */
  private readonly held: Index<readonly [number, string], null> = makeIndex(BY_TIME);

  constructor(tables: Tables) {
    this.table = tables.open('queues.rates', stringKey, RATE_ROW);
  }

  /** `time`: cluster time of the last entry, ms. */
  restored(time: number): void {
    for (const [queue, { next }] of this.table.scan())
      if (opens(next) > time) this.held.put([opens(next), queue], null);
  }

  get size(): number {
    return this.table.size;
  }

  /** Messages a second; 0: no limit. */
  of(queue: string): number {
    return this.table.size === 0 ? 0 : (this.table.get(queue)?.rate ?? 0);
  }

  /** Sets how many a second; 0 for any number. */
  set(queue: string, rate: number, time: number): void {
    const before = this.table.get(queue);
    if (before !== undefined) this.held.delete([opens(before.next), queue]);
    if (rate === 0) this.table.delete(queue);
    else this.put(queue, { rate, next: before?.next ?? 0 }, time);
  }

  /** How many messages of a queue may be given out now. */
  free(queue: string, time: number): number {
    const known = this.table.size === 0 ? undefined : this.table.get(queue);
    if (known === undefined) return Number.POSITIVE_INFINITY;
    const now = time * 1000;
    const left = now + EARLY_US - Math.max(known.next, now);
    return left < 0 ? 0 : Math.floor(left / (SECOND_US / known.rate)) + 1;
  }

  /** One was given out. */
  take(queue: string, time: number): void {
    const known = this.table.size === 0 ? undefined : this.table.get(queue);
    if (known === undefined) return;
    this.held.delete([opens(known.next), queue]);
    const next = Math.max(known.next, time * 1000) + Math.ceil(SECOND_US / known.rate);
    this.put(queue, { ...known, next }, time);
  }

  /** The next queue that may give out more again, once. */
  shift(time: number): string | undefined {
    const [first] = this.held.first() ?? [];
    if (first === undefined || first[0] > time) return undefined;
    this.held.delete(first);
    return first[1];
  }

  /** When a queue may give out more, counted ms, or Infinity. */
  deadline(): number {
    return this.held.first()?.[0][0] ?? Number.POSITIVE_INFINITY;
  }

  private put(queue: string, rate: Rate, time: number): void {
    this.table.put(queue, rate);
    if (opens(rate.next) > time) this.held.put([opens(rate.next), queue], null);
  }
}

/** When a message may go out whose turn is then, ms. */
function opens(next: number): number {
  return Math.max(0, Math.ceil((next - EARLY_US) / 1000));
}
