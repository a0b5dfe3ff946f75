/** What all chunks of a message store share: access to the state store, the current cut, what changed since, and counts. */
import { tupleKey } from '../keys.js';
import { createIndex, type SortedIndex } from '../table.js';
import type { ReadRow } from './rows.js';
import { Hands, StateCounts } from './tally.js';

/** (time, name of the backlog, base). */
const WAKING = tupleKey('number', 'string', 'number');
export type Waking = readonly [time: number, backlog: string, base: number];
export const compareWaking = WAKING.compare;

/**
 * The clock on which the state of a message changes by itself. Messages that workers have use counted time, which passes only while the cluster runs, so that
 * workers do not lose time of theirs. All others are to appear or to expire at a date (machine.ts).
 */
export const CLOCKS = { counted: 0, date: 1 } as const;
export type Clock = (typeof CLOCKS)[keyof typeof CLOCKS];

/** The counts of a store of `Chunk`s in `Backlog`s. The chunks update them. */
export class Ledger<Chunk = unknown, Backlog = unknown> {
  readonly read: ReadRow;
  /** Number of the current cut, from 1. */
  generation = 1;
  /** Chunks that changed in this generation. Their order has no meaning. */
  changed = new Set<Chunk>();
  /** Cluster time of the current entry, ms. */
  now = 0;
  /** For each clock, the chunks with messages whose state changes by itself. No message of a chunk changes before the time of its entry here. */
  readonly timers: readonly [SortedIndex<Waking, Chunk>, SortedIndex<Waking, Chunk>] = [
    createIndex(compareWaking),
    createIndex(compareWaking),
  ];
  readonly hands = new Hands();
  /** Bytes changed in this generation, roughly. */
  dirty = 0;
  /** Messages, whatever their states. */
  size = 0;
  /** Messages by state. */
  readonly states = new StateCounts();
  /** Bytes of all bodies, in memory or not. */
  bytes = 0;
  /** Messages that are not as new. */
  worded = 0;
  /** Queues with messages. */
  queues = 0;
  /** Bytes of memory taken for bodies. */
  resident = 0;
  /** Bytes of memory taken for indexes. */
  indexed = 0;
  /** Backlogs from which messages were consumed, and for which bodies may be fetched ahead. The first has waited longest. */
  readonly consumed = new Set<Backlog>();

  constructor(read: ReadRow) {
    this.read = read;
  }
}
