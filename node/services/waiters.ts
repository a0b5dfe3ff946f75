/** Commands that wait for a queue or a semaphore, in a line for each name. First come, first served; each gives up at its own deadline in cluster time. */
import { addCount } from '../../protocol/maps.js';
import { comparePairs, type TupleKey, tupleKey } from './keys.js';
import type { RowCodec } from './stored-table.js';
import { createIndex, earliest, type SortedIndex, type Table } from './table.js';
import type { Tables } from './tables.js';

/** A command in a line. */
export interface Waiter {
  /** The name of the queue or semaphore. */
  readonly name: string;
  /** The index of the command's entry, and so of no other waiter in any line. */
  readonly logIndex: number;
  readonly session: number;
  readonly lane: number;
  /** Cluster time until which it waits, ms. */
  readonly deadline: number;
}

type Pair = readonly [number, number];

const WAITER_KEY = tupleKey('string', 'number');
type WaiterKey = TupleKey<readonly ['string', 'number']>;

/** The format of waiters in a table. The key has their name and place. */
export type WaiterCodec<W> = RowCodec<WaiterKey, W>;

/** The lines of all names. */
export class WaitQueues<W extends Waiter = Waiter> {
  /** All lines, one after the other. */
  readonly #table: Table<WaiterKey, W>;
  /** Made from the lines: waiters by (deadline, place) and by (session, lane), and the length of each line. */
  readonly #byDeadline: SortedIndex<Pair, W> = createIndex(comparePairs);
  readonly #byCommand: SortedIndex<Pair, W> = createIndex(comparePairs);
  readonly #lengths = new Map<string, number>();

  /** `table`: the name of its table. */
  constructor(tables: Tables, tableName: string, row: WaiterCodec<W>) {
    this.#table = tables.open(tableName, WAITER_KEY, row);
  }

  /** Rebuilds the indexes after the lines were read back. */
  onRestored(): void {
    for (const waiter of this.all()) this.#addToIndexes(waiter);
  }

  /** Number of commands in all lines. */
  get size(): number {
    return this.#table.size;
  }

  /** Number of commands in the line of that name. */
  lengthOf(name: string): number {
    return this.#lengths.get(name) ?? 0;
  }

  /** Names that have a line, in any order. */
  names(): IterableIterator<string> {
    return this.#lengths.keys();
  }

  /** Number of names that have a line. */
  get nameCount(): number {
    return this.#lengths.size;
  }

  /** Puts a waiter at the end of its line. */
  add(waiter: W): void {
    this.#table.put([waiter.name, waiter.logIndex], waiter);
    this.#addToIndexes(waiter);
  }

  /** Takes a waiter out of its line. */
  remove({ name, logIndex, session, lane, deadline }: W): void {
    this.#table.delete([name, logIndex]);
    this.#byDeadline.delete([deadline, logIndex]);
    this.#byCommand.delete([session, lane]);
    addCount(this.#lengths, name, -1);
  }

  /** Removes a command and returns it; undefined when it is in no line. */
  cancel(session: number, lane: number): W | undefined {
    return this.#take(this.#byCommand.get([session, lane]));
  }

  /** Removes all commands of a session, and returns them. */
  removeSession(session: number): W[] {
    const waiters = [...this.ofSession(session)];
    for (const waiter of waiters) this.remove(waiter);
    return waiters;
  }

  /** Takes out and returns the waiter with the earliest deadline, if that is `time` or before. */
  shiftExpired(time: number): W | undefined {
    if (this.deadline() > time) return undefined;
    const [, waiter] = this.#byDeadline.first() ?? [];
    return this.#take(waiter);
  }

  /** The earliest deadline in all lines, or Infinity. */
  deadline(): number {
    return earliest(this.#byDeadline);
  }

  /** The line of that name, in order. It may change during the loop. */
  *waitersFor(name: string): IterableIterator<W> {
    for (const [[rowName], waiter] of this.#table.scan([name, 0])) {
      if (rowName !== name) return;
      yield waiter;
    }
  }

  /** The commands of all lines. */
  *all(): IterableIterator<W> {
    for (const [, waiter] of this.#table.scan()) yield waiter;
  }

  /** The first command in the line of that name. */
  first(name: string): W | undefined {
    for (const waiter of this.waitersFor(name)) return waiter;
    return undefined;
  }

  /** The commands of a session in all lines. */
  *ofSession(session: number): IterableIterator<W> {
    for (const [, waiter] of this.#byCommand.scan([session, 0], [session + 1, 0])) yield waiter;
  }

  #addToIndexes(waiter: W): void {
    const { name, logIndex, session, lane, deadline } = waiter;
    this.#byDeadline.put([deadline, logIndex], waiter);
    this.#byCommand.put([session, lane], waiter);
    this.#lengths.set(name, this.lengthOf(name) + 1);
  }

  #take(waiter: W | undefined): W | undefined {
    if (waiter !== undefined) this.remove(waiter);
    return waiter;
  }
}
