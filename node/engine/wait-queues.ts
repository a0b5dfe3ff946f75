/** FIFO wait queues of commands, one per queue or semaphore name. Each command has a deadline in cluster time. */
import { addCount } from '../../protocol/util/maps.js';
import type { RowCodec } from './tables/stored-table.js';
import { createIndex, lowestKeyElement, type SortedIndex, type Table } from './tables/table.js';
import { comparePairs, type TupleKey, tupleKey } from './tables/table-keys.js';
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

export class WaitQueues<W extends Waiter = Waiter> {
  /** All wait queues, ordered by name and then by arrival. */
  readonly #table: Table<WaiterKey, W>;
  /** Derived from the table: waiters by (deadline, log index) and by (session, sequence number), and queue lengths. */
  readonly #byDeadline: SortedIndex<WaiterIndexKey, W> = createIndex(comparePairs);
  readonly #byCommand: SortedIndex<WaiterIndexKey, W> = createIndex(comparePairs);
  readonly #lengthByName = new Map<string, number>();

  constructor(tables: Tables, tableName: string, row: WaiterCodec<W>) {
    this.#table = tables.open(tableName, WAITER_KEY, row);
  }

  onRestored(): void {
    for (const waiter of this.all()) this.#addToIndexes(waiter);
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

  get nameCount(): number {
    return this.#lengthByName.size;
  }

  add(waiter: W): void {
    this.#table.put([waiter.name, waiter.logIndex], waiter);
    this.#addToIndexes(waiter);
  }

  remove({ name, logIndex, session, lane, deadline }: W): void {
    this.#table.delete([name, logIndex]);
    this.#byDeadline.delete([deadline, logIndex]);
    this.#byCommand.delete([session, lane]);
    addCount(this.#lengthByName, name, -1);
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

  /** Removes and returns the waiter with the earliest deadline, if that deadline is at or before `time`. */
  shiftExpired(time: number): W | undefined {
    if (this.deadline() > time) return undefined;
    const [, waiter] = this.#byDeadline.first() ?? [];
    return this.#removeIfPresent(waiter);
  }

  /** Returns the earliest deadline of any waiter, or Infinity. */
  deadline(): number {
    return lowestKeyElement(this.#byDeadline);
  }

  /** Yields the waiters for a name in arrival order. The wait queue can change during the loop. */
  *waitersFor(name: string): IterableIterator<W> {
    for (const [[rowName], waiter] of this.#table.scan([name, 0])) {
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

  #addToIndexes(waiter: W): void {
    const { name, logIndex, session, lane, deadline } = waiter;
    this.#byDeadline.put([deadline, logIndex], waiter);
    this.#byCommand.put([session, lane], waiter);
    this.#lengthByName.set(name, this.lengthOf(name) + 1);
  }

  #removeIfPresent(waiter: W | undefined): W | undefined {
    if (waiter !== undefined) this.remove(waiter);
    return waiter;
  }
}
