/** The state that all pages of a message store share: state store access, checkpoint tracking, timers and counts. */

import { createIndex, type SortedIndex } from '../../engine/tables/table.js';
import { tupleKey } from '../../engine/tables/table-keys.js';
import type { WorkBudget } from '../../engine/tables/work-budget.js';
import { InFlightCounts, StateCounts } from './counts.js';
import type { ReadStoredRow } from './row-formats.js';

const TIMER_KEY = tupleKey('number', 'string', 'number');
export type TimerKey = readonly [time: number, backlog: string, baseId: number];
export const compareTimerKeys = TIMER_KEY.compare;

/**
 * The clocks for message timers. In-flight messages use cluster time, which stops while the cluster is down, so that
 * workers lose none of their visibility timeout. Delays and expiry use wall-clock time.
 */
export const TIMER_CLOCKS = { cluster: 0, wall: 1 } as const;
export type TimerClock = (typeof TIMER_CLOCKS)[keyof typeof TIMER_CLOCKS];

export class StoreContext<Page = unknown, Backlog = unknown> {
  readonly readRow: ReadStoredRow;
  /** The number of the current checkpoint interval, starting at 1. */
  checkpointGeneration = 1;
  /** Pages that have changed since the last checkpoint began, in no particular order. */
  dirtyPages = new Set<Page>();
  /** Cluster time of the log entry being applied, in ms. */
  now = 0;
  /** For each clock, the pages that have message timers. A page's key is a lower bound of its messages' due times. */
  readonly timers: readonly [SortedIndex<TimerKey, Page>, SortedIndex<TimerKey, Page>] = [
    createIndex(compareTimerKeys),
    createIndex(compareTimerKeys),
  ];
  readonly inFlight = new InFlightCounts<Page>();
  /** Approximate number of bytes changed since the last checkpoint began. */
  dirtyBytes = 0;
  messageCount = 0;
  readonly stateCounts = new StateCounts();
  /** Total size of all message bodies, including evicted ones. */
  bytes = 0;
  /** Number of messages whose state bits differ from those of a new message. */
  nonDefaultStateCount = 0;
  nonEmptyQueueCount = 0;
  onEmptinessChanged: ((queue: string) => void) | undefined;
  readonly queueListeners: ((queue: string) => void)[] = [];
  work: WorkBudget | undefined;
  residentBytes = 0;
  indexBytes = 0;
  /** Recently consumed backlogs whose bodies can be prefetched, longest waiting first. */
  readonly prefetchQueue = new Set<Backlog>();

  constructor(readRow: ReadStoredRow) {
    this.readRow = readRow;
  }
}
