/**
 * Stores the messages of all queues of a shard, which can exceed the available memory.
 *
 * Messages are stored, written and read in pages. Their index is always in memory, at 16 bytes per message. Once the
 * state store has a page's bodies, they can be evicted, and are reloaded on demand or by prefetching. Replicas differ
 * in page boundaries and in which bodies are in memory, so neither may affect a response or a state digest.
 */

import { getOrInsert } from '../../../protocol/util/maps.js';
import type { Instant } from '../../engine/service.js';
import { ROWS_VERSION, type RowSink, type RowStore } from '../../engine/tables/row-store.js';
import { lowestKeyElement } from '../../engine/tables/table.js';
import { compareStrings } from '../../engine/tables/table-keys.js';
import type { WorkBudget } from '../../engine/tables/work-budget.js';
import type { Backlog } from './backlog.js';
import type { InFlightCounts, MessageVolume } from './counts.js';
import { MessagePage } from './message-page.js';
import { MessageQueue, parseBacklogName } from './message-queue.js';
import { PAGE_KEY, type ReadStoredRow, ROW_KIND } from './row-formats.js';
import { compareTimerKeys, StoreContext, TIMER_CLOCKS, type TimerClock } from './store-context.js';

export const MESSAGES_TABLE = 'messages';
/** The values of keys and the deduplication IDs are stored as messages too. */
export const VALUES_TABLE = 'cache.values';
export const DEDUP_IDS_TABLE = 'queues.recent';

/** Maximum number of bytes that one backlog prefetches before the next backlog is served. */
const PREFETCH_SLICE_BYTES_MAX = 65_536;
/** Number of empty queues kept in memory, plus one per non-empty queue, because most are soon refilled. */
const EMPTY_QUEUES_MAX = 256;
/** Eviction frees this fraction of the memory limit in addition to the excess, so that it runs less often. */
const EVICTION_HEADROOM_RATIO = 1 / 16;

/** A message whose timer is due: the end of a visibility timeout, a delay or an expiry period. */
export interface DueMessage {
  readonly queue: string;
  readonly id: number;
  /** Time since the message's timer was due, in ms on that timer's clock. */
  readonly overdue_ms: number;
}

interface DueSlot {
  readonly page: MessagePage;
  readonly slot: number;
  readonly overdue_ms: number;
}

export class MessageStore implements RowStore {
  /** True if there is no state store, so that all message bodies must stay in memory. */
  readonly #keepsAllBodies: boolean;
  readonly #context: StoreContext<MessagePage, Backlog>;
  readonly #queuesByName = new Map<string, MessageQueue>();
  /** The queues whose message timers do not fire. */
  readonly suspendedQueues = new Set<string>();
  /** The pages that the current checkpoint must write, sorted by key. */
  #checkpointPages: readonly MessagePage[] | undefined;
  #nextPageToWrite = 0;
  /** After an eviction that freed too little, the next attempt waits until resident bodies exceed this size. */
  #nextEvictionAtBytes = 0;

  /** `readRow` reads an existing state store row by its key without the table name. `evictBodies` requires it. */
  constructor(readRow?: ReadStoredRow) {
    this.#keepsAllBodies = readRow === undefined;
    this.#context = new StoreContext(readRow ?? (() => undefined));
  }

  /** Returns the named queue. Can return undefined if the queue has no messages. */
  find(queue: string): MessageQueue | undefined {
    return this.#queuesByName.get(queue);
  }

  /** Returns the named queue. The result is valid only until a call for another queue, which can discard it. */
  getOrCreate(queue: string): MessageQueue {
    const existing = this.#queuesByName.get(queue);
    if (existing !== undefined) return existing;
    // At least half of the queues are empty at this point, so the full scan has a low amortized cost per new queue.
    if (this.#queuesByName.size >= 2 * this.#context.nonEmptyQueueCount + EMPTY_QUEUES_MAX) this.#discardEmptyQueues();
    const created = new MessageQueue(queue, this.#context);
    this.#queuesByName.set(queue, created);
    return created;
  }

  *nonEmptyQueues(): IterableIterator<MessageQueue> {
    for (const queue of this.#queuesByName.values()) if (queue.size > 0) yield queue;
  }

  countInStates(stateMask: number): number {
    return this.#context.stateCounts.countInStates(stateMask);
  }

  get deadLetters(): MessageVolume {
    return this.#context.stateCounts.deadLetters;
  }

  /** Approximate time that the oldest ready message of any queue has waited, in ms. Can be too low after a restart. */
  readyAge(now: number): number {
    let age = 0;
    for (const queue of this.nonEmptyQueues()) age = Math.max(age, queue.readyAge(now));
    return age;
  }

  setTime(time: number): void {
    this.#context.now = time;
  }

  get time(): number {
    return this.#context.now;
  }

  /** A suspended queue must have no message in flight. */
  setSuspended(queue: string, isSuspended: boolean): void {
    if (isSuspended) this.suspendedQueues.add(queue);
    else if (this.suspendedQueues.delete(queue))
      for (const { pages } of this.find(queue)?.backlogs() ?? [])
        for (const page of pages) if (page.index.hasTimes) page.setTimer(TIMER_CLOCKS.wall, 1);
  }

  /** A lower bound of the time at which the next message timer on `clock` is due. */
  nextTimerTime(clock: TimerClock): number {
    return lowestKeyElement(this.#context.timers[clock]);
  }

  /** Returns the message whose timer is the most overdue, if any. Backlog name and message ID break ties. */
  firstDue({ time, date }: Instant): DueMessage | undefined {
    const byClusterTime = this.#firstDueOnClock(TIMER_CLOCKS.cluster, time);
    const byWallClock = this.#firstDueOnClock(TIMER_CLOCKS.wall, date);
    const first =
      byClusterTime === undefined || (byWallClock !== undefined && isDueBefore(byWallClock, byClusterTime))
        ? byWallClock
        : byClusterTime;
    if (first === undefined) return undefined;
    const { page, slot, overdue_ms } = first;
    return { queue: parseBacklogName(page.backlogName).queue, id: page.idAt(slot), overdue_ms };
  }

  get inFlight(): InFlightCounts<MessagePage> {
    return this.#context.inFlight;
  }

  /**
   * Returns in-flight messages of these sessions, sorted by queue and ID: the first `count_max` in the order of backlog
   * and ID, of those that `isWanted` accepts.
   */
  inFlightMessagesOf(
    sessions: ReadonlySet<number>,
    count_max = Number.POSITIVE_INFINITY,
    isWanted = (_queue: string, _session: number) => true,
  ): (readonly [queue: string, id: number, session: number])[] {
    const sessionsByPage = new Map<MessagePage, Set<number>>();
    for (const session of sessions)
      for (const page of this.#context.inFlight.pagesOf(session))
        if (isWanted(parseBacklogName(page.backlogName).queue, session))
          getOrInsert(sessionsByPage, page, () => new Set<number>()).add(session);
    const messages: (readonly [string, number, number])[] = [];
    for (const [page, holders] of [...sessionsByPage].sort(([a], [b]) => comparePageKeys(a, b))) {
      if (messages.length === count_max) break;
      const { queue } = parseBacklogName(page.backlogName);
      page.forEachInFlight((id, session) => {
        if (messages.length < count_max && holders.has(session)) messages.push([queue, id, session]);
      });
    }
    return messages.sort(([queueA, idA], [queueB, idB]) => compareStrings(queueA, queueB) || idA - idB);
  }

  get size(): number {
    return this.#context.messageCount;
  }

  /** Total size of all message bodies, including evicted ones. */
  get bytes(): number {
    return this.#context.bytes;
  }

  get nonEmptyQueueCount(): number {
    return this.#context.nonEmptyQueueCount;
  }

  /** `listener` is called after a queue has received its first message or lost its last. */
  set onEmptinessChanged(listener: (queue: string) => void) {
    this.#context.onEmptinessChanged = listener;
  }

  /** `listener` is called after a message of a queue was added, loaded or removed, or has changed its state. */
  observe(listener: (queue: string) => void): void {
    this.#context.queueListeners.push(listener);
  }

  countWorkIn(work: WorkBudget): void {
    this.#context.work = work;
  }

  get dirtyBytes(): number {
    return this.#context.dirtyBytes;
  }

  get version(): number {
    return this.#context.nonDefaultStateCount > 0 ? 3 : ROWS_VERSION.oldest;
  }

  get resident(): number {
    return this.#context.residentBytes;
  }

  get indexed(): number {
    return this.#context.indexBytes;
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    const backlogs = [...this.#queuesByName.values()].flatMap((queue) => queue.backlogs());
    backlogs.sort((a, b) => compareStrings(a.name, b.name));
    for (const backlog of backlogs) yield* backlog.rows();
  }

  beginCheckpoint(): void {
    if (this.#checkpointPages !== undefined)
      throw new Error('a checkpoint view of the messages began before the previous one was flushed');
    const pages = [...this.#context.dirtyPages].sort(comparePageKeys);
    // After an insertion, a new page can have the key of a stored page that has not been deleted yet.
    for (const [i, page] of pages.entries()) {
      const next = pages[i + 1];
      if (next !== undefined && comparePageKeys(page, next) === 0) MessagePage.resolveKeyConflict(page, next);
    }
    this.#checkpointPages = pages.filter((page) => page.beginCheckpoint());
    this.#nextPageToWrite = 0;
    this.#context.checkpointGeneration++;
    this.#context.dirtyPages = new Set();
    this.#context.dirtyBytes = 0;
  }

  write(out: RowSink): boolean {
    const checkpointPages = this.#checkpointPages ?? [];
    for (; this.#nextPageToWrite < checkpointPages.length; this.#nextPageToWrite++)
      if (!checkpointPages[this.#nextPageToWrite]?.writeCheckpointRows(out)) return false;
    return true;
  }

  onFlushed(): void {
    const checkpointPages = this.#checkpointPages ?? [];
    if (this.#nextPageToWrite < checkpointPages.length)
      throw new Error('a checkpoint view of the messages was flushed before all its rows were read');
    for (const page of checkpointPages) page.onCheckpointFlushed();
    this.#checkpointPages = undefined;
    this.#nextEvictionAtBytes = 0;
  }

  load(key: Buffer, value: Buffer): void {
    const [name, baseId, kind] = PAGE_KEY.decode(key);
    const { queue, priority } = parseBacklogName(name);
    const backlog = this.getOrCreate(queue).getOrCreateBacklog(priority);
    if (kind === ROW_KIND.bodies) backlog.load(baseId, value, this.#keepsAllBodies);
    else if (kind === ROW_KIND.states) backlog.loadStates(baseId, value);
    else throw new Error(`a stored row of queue messages has the unknown kind ${kind}`);
  }

  /**
   * Evicts stored bodies page by page until they fit in `bytes_max` or none is evictable, starting with those that will
   * be consumed last. Call this after a checkpoint is flushed, and when `residentBytes` has grown.
   */
  evictBodies(bytes_max: number): void {
    if (this.#context.residentBytes <= Math.max(bytes_max, this.#nextEvictionAtBytes)) return;
    const candidates: { page: MessagePage; bytesAhead: number }[] = [];
    for (const queue of this.#queuesByName.values())
      for (const { pages } of queue.backlogs()) {
        let bytesAhead = 0;
        for (const page of pages) {
          if (page.isEvictable) candidates.push({ page, bytesAhead });
          bytesAhead += page.bytes;
        }
      }
    candidates.sort((a, b) => b.bytesAhead - a.bytesAhead);
    const targetBytes = bytes_max * (1 - EVICTION_HEADROOM_RATIO);
    for (const { page } of candidates) {
      if (this.#context.residentBytes <= targetBytes) return;
      page.evictBodies();
    }
    this.#nextEvictionAtBytes = this.#context.residentBytes + bytes_max * EVICTION_HEADROOM_RATIO;
  }

  /**
   * Loads bodies at the front of recently consumed queues, in proportion to their consumption. Exceeds `bytes_max` by
   * at most one page. Returns the number of bytes loaded.
   */
  prefetch(bytes_max: number): number {
    const { prefetchQueue } = this.#context;
    let remainingBytes = bytes_max;
    for (const backlog of prefetchQueue) {
      if (remainingBytes <= 0) break;
      prefetchQueue.delete(backlog);
      remainingBytes -= backlog.prefetch(Math.min(remainingBytes, PREFETCH_SLICE_BYTES_MAX));
      // Round robin: the backlog goes to the end of the set, and this loop reaches it again if bytes remain.
      if (backlog.canPrefetch) prefetchQueue.add(backlog);
    }
    return bytes_max - remainingBytes;
  }

  #firstDueOnClock(clock: TimerClock, now: number): DueSlot | undefined {
    const timers = this.#context.timers[clock];
    for (;;) {
      const first = timers.first();
      if (first === undefined) return undefined;
      const [[timerTime], page] = first;
      if (timerTime > now) return undefined;
      const isSuspended =
        this.suspendedQueues.size > 0 && this.suspendedQueues.has(parseBacklogName(page.backlogName).queue);
      const slot = isSuspended ? -1 : page.earliestDueSlot(clock);
      const due = slot === -1 ? Number.POSITIVE_INFINITY : page.dueAt(slot);
      // Acknowledgements do not update a page's timer, so the timer can be too early and is corrected here.
      if (due !== timerTime) page.setTimer(clock, due);
      const [, earliestPage] = timers.first() ?? [];
      if (due <= now && earliestPage === page) return { page, slot, overdue_ms: now - due };
    }
  }

  #discardEmptyQueues(): void {
    for (const [name, queue] of this.#queuesByName) {
      if (queue.size > 0) continue;
      this.#queuesByName.delete(name);
      queue.dispose();
    }
  }
}

function comparePageKeys(a: MessagePage, b: MessagePage): number {
  return compareStrings(a.backlogName, b.backlogName) || a.baseId - b.baseId;
}

function isDueBefore(a: DueSlot, b: DueSlot): boolean {
  const order = compareTimerKeys(
    [-a.overdue_ms, a.page.backlogName, a.page.baseId],
    [-b.overdue_ms, b.page.backlogName, b.page.baseId],
  );
  return order < 0 || (order === 0 && a.slot < b.slot);
}
