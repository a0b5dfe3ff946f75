import { indexBy, totalsBy } from './tables/indexes.js';
import type { RowCodec } from './tables/stored-table.js';
import { lowestKeyElement, type ReadonlyIndex, type Table } from './tables/table.js';
import { pairKey, type TupleKey, tupleKey } from './tables/table-keys.js';
import type { Tables } from './tables/tables.js';

export interface Waiter {
  /** The name of the queue or semaphore that the command waits for. */
  readonly name: string;
  /** Index of the command's log entry, which is unique across all wait queues. */
  readonly logIndex: number;
  readonly session: number;
  readonly lane: number;
  /** When the wait times out, in ms of cluster time. */
  readonly deadline: number;
}

type WaiterIndexKey = readonly [number, number];

const WAITER_KEY = tupleKey('string', 'number');
type WaiterKey = TupleKey<readonly ['string', 'number']>;

/** The row codec of a wait queue table. The waiter's name and log index are in the key. */
export type WaiterCodec<W> = RowCodec<WaiterKey, W>;

/** Returns the fields of a waiter that its key stores, for `recordRow`. */
export function waiterKeyFields([name, logIndex]: WaiterKey): Pick<Waiter, 'name' | 'logIndex'> {
  return { name, logIndex };
}

export class WaitQueues<W extends Waiter = Waiter> {
  /** All wait queues, ordered by name and then by arrival. */
  readonly #table: Table<WaiterKey, W>;
  /** The waiters by (deadline, log index). */
  readonly #byDeadline: ReadonlyIndex<WaiterIndexKey, W>;
  /** The waiters by (session, sequence number). */
  readonly #byCommand: ReadonlyIndex<WaiterIndexKey, W>;
  readonly #lengthByName: ReadonlyMap<string, number>;

  constructor(tables: Tables, tableName: string, row: WaiterCodec<W>) {
    this.#table = tables.open(tableName, WAITER_KEY, row);
    this.#byDeadline = indexBy(this.#table, pairKey, (_, { deadline, logIndex }) => [deadline, logIndex]);
    this.#byCommand = indexBy(this.#table, pairKey, (_, { session, lane }) => [session, lane]);
    this.#lengthByName = totalsBy(this.#table, ([name]) => name);
  }

  get size(): number {
    return this.#table.size;
  }

  lengthOf(name: string): number {
    return this.#lengthByName.get(name) ?? 0;
  }

  /** Returns the names that have waiters, in no particular order. */
  names(): IterableIterator<string> {
    return this.#lengthByName.keys();
  }

  /** Calls `listener` after each change of the waiters for a name. */
  observe(listener: (name: string) => void): void {
    this.#table.observe(([name]) => listener(name));
  }

  add(waiter: W): void {
    this.#table.put([waiter.name, waiter.logIndex], waiter);
  }

  remove({ name, logIndex }: W): void {
    this.#table.delete([name, logIndex]);
  }

  find(session: number, lane: number): W | undefined {
    return this.#byCommand.get([session, lane]);
  }

  /** Removes and returns a command's waiter. Returns undefined if the command is not waiting. */
  cancel(session: number, lane: number): W | undefined {
    return this.#removeIfPresent(this.#byCommand.get([session, lane]));
  }

  removeSession(session: number): W[] {
    const waiters = [...this.ofSession(session)];
    for (const waiter of waiters) this.remove(waiter);
    return waiters;
  }

  /** Returns the waiter with the earliest deadline, if that deadline is at or before `time`. */
  firstExpired(time: number): W | undefined {
    if (this.deadline() > time) return undefined;
    const [, waiter] = this.#byDeadline.first() ?? [];
    return waiter;
  }

  shiftExpired(time: number): W | undefined {
    return this.#removeIfPresent(this.firstExpired(time));
  }

  /** Returns the earliest deadline of any waiter, or Infinity. */
  deadline(): number {
    return lowestKeyElement(this.#byDeadline);
  }

  /** Yields the waiters for a name in arrival order. The wait queue can change during the loop. */
  *waitersFor(name: string, fromLogIndex = 0): IterableIterator<W> {
    for (const [[rowName], waiter] of this.#table.scan([name, fromLogIndex])) {
      if (rowName !== name) return;
      yield waiter;
    }
  }

  *all(): IterableIterator<W> {
    for (const [, waiter] of this.#table.scan()) yield waiter;
  }

  first(name: string): W | undefined {
    for (const waiter of this.waitersFor(name)) return waiter;
    return undefined;
  }

  *ofSession(session: number): IterableIterator<W> {
    for (const [, waiter] of this.#byCommand.scan([session, 0], [session + 1, 0])) yield waiter;
  }

  #removeIfPresent(waiter: W | undefined): W | undefined {
    if (waiter !== undefined) this.remove(waiter);
    return waiter;
  }
}
