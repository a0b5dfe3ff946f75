/** What all chunks of a message store share: access to the state store, the current cut, what changed since, and counts. */
import { tupleKey } from '../keys.js';
import { createIndex, type SortedIndex } from '../table.js';
import type { ReadStoredRow } from './rows.js';
import { InFlightCounts, StateCounts } from './tally.js';

/** (time, name of the backlog, base). */
const TIMER_KEY = tupleKey('number', 'string', 'number');
export type TimerKey = readonly [time: number, backlog: string, baseId: number];
export const compareTimerKeys = TIMER_KEY.compare;

/**
 * The clock on which the state of a message changes by itself. Messages that workers have use counted time, which passes only while the cluster runs, so that
 * workers do not lose time of theirs. All others are to appear or to expire at a date (machine.ts).
 */
export const CLOCKS = { counted: 0, date: 1 } as const;
export type TimerClock = (typeof CLOCKS)[keyof typeof CLOCKS];

/** The counts of a store of `Chunk`s in `Backlog`s. The chunks update them. */
export class StoreContext<Page = unknown, Backlog = unknown> {
  readonly readRow: ReadStoredRow;
  /** Number of the current cut, from 1. */
  generation = 1;
  /** Chunks that changed in this generation. Their order has no meaning. */
  dirtyPages = new Set<Page>();
  /** Cluster time of the current entry, ms. */
  now = 0;
  /** For each clock, the chunks with messages whose state changes by itself. No message of a chunk changes before the time of its entry here. */
  readonly timers: readonly [SortedIndex<TimerKey, Page>, SortedIndex<TimerKey, Page>] = [
    createIndex(compareTimerKeys),
    createIndex(compareTimerKeys),
  ];
  readonly inFlight = new InFlightCounts();
  /** Bytes changed in this generation, roughly. */
  dirtyBytes = 0;
  /** Messages, whatever their states. */
  messageCount = 0;
  /** Messages by state. */
  readonly stateCounts = new StateCounts();
  /** Bytes of all bodies, in memory or not. */
  bytes = 0;
  /** Messages that are not as new. */
  nonDefaultCount = 0;
  /** Queues with messages. */
  nonEmptyQueueCount = 0;
  /** Bytes of memory taken for bodies. */
  residentBytes = 0;
  /** Bytes of memory taken for indexes. */
  indexBytes = 0;
  /** Backlogs from which messages were consumed, and for which bodies may be fetched ahead. The first has waited longest. */
  readonly prefetchQueue = new Set<Backlog>();

  constructor(readRow: ReadStoredRow) {
    this.readRow = readRow;
  }
}
