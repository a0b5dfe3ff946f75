/**
 * The messages of all queues of a shard. They are the part of its tables that may outgrow memory.
 *
 * Messages are kept, written and read in chunks. Their index is always in memory, 16 bytes a message. Bodies may leave memory once the state store has them, a
 * chunk at a time; they are read back when one is wanted, or a little before. Which bodies are in memory, and which messages share a chunk, differs between
 * replicas: so it must show in no answer and in no fingerprint.
 */
import { compareStrings } from '../keys.js';
import type { Instant } from '../machine.js';
import { ROWS_VERSION, type RowSink, type RowStore } from '../part.js';
import { earliest } from '../table.js';
import type { Backlog } from './backlog.js';
import type { MessagePage } from './chunk.js';
import { CLOCKS, compareTimerKeys, StoreContext, type TimerClock } from './ledger.js';
import { MessageQueue, parseBacklogName } from './message-queue.js';
import { PAGE_KEY, type ReadStoredRow, ROW_KIND } from './rows.js';
import type { InFlightCounts, MessageVolume } from './tally.js';

/** The name of the message store among the tables of its group. */
export const MESSAGES_TABLE = 'messages';

/** Most bytes that one queue may fetch before the next one has its turn. */
const PREFETCH_SLICE_BYTES_MAX = 65_536;
/** Empty queues that keep their memory, besides as many as there are filled ones. Most are filled again at once. */
const EMPTY_QUEUES_MAX = 256;
/** When bodies have to leave memory, this share of the allowed bytes is freed in addition, so that it need not happen every time. */
const EVICTION_HEADROOM_RATIO = 1 / 16;

/** A message whose state is due to change by itself. */
export interface DueMessage {
  readonly queue: string;
  readonly id: number;
  /** How long ago the state was due to change, on the clock of the state, ms. */
  readonly overdue_ms: number;
}

/** The message of a chunk whose state changes first. */
interface DueSlot {
  readonly page: MessagePage;
  readonly slot: number;
  readonly overdue_ms: number;
}

/** The messages of a shard, by (queue, id). */
export class MessageStore implements RowStore {
  /** True when all bodies stay in memory, because there is no state store that has them. */
  readonly #keepsAllBodies: boolean;
  readonly #context: StoreContext<MessagePage, Backlog>;
  readonly #queuesByName = new Map<string, MessageQueue>();
  /** The chunks that the current cut has to write, by key; and the index of the next one. */
  #checkpointPages: readonly MessagePage[] | undefined;
  #nextPageToWrite = 0;
  /** Bytes that bodies took when no more could leave memory: until that number changes, there is no need to try again. */
  #evictionRetryBytes = 0;

  /**
   * `read` reads a row of the state store; its key has no table name. It is called only for rows that exist. Without it, `shrink` must not be called.
   */
  constructor(readRow?: ReadStoredRow) {
    this.#keepsAllBodies = readRow === undefined;
    this.#context = new StoreContext(readRow ?? (() => undefined));
  }

  /** The messages of one queue; undefined when it has none and is forgotten. */
  find(queue: string): MessageQueue | undefined {
    return this.#queuesByName.get(queue);
  }

  /** The messages of one queue, to add one. Valid until the next call for another queue, which may forget empty queues. */
  getOrCreate(queue: string): MessageQueue {
    const existing = this.#queuesByName.get(queue);
    if (existing !== undefined) return existing;
    // At least half of the queues are empty now: so looking at all of them costs little for each one that was made.
    if (this.#queuesByName.size >= 2 * this.#context.nonEmptyQueueCount + EMPTY_QUEUES_MAX) this.#discardEmptyQueues();
    const created = new MessageQueue(queue, this.#context);
    this.#queuesByName.set(queue, created);
    return created;
  }

  /** All queues that have messages. Their order has no meaning. */
  *nonEmptyQueues(): IterableIterator<MessageQueue> {
    for (const queue of this.#queuesByName.values()) if (queue.size > 0) yield queue;
  }

  /** Messages of all queues in the states whose bits are set. */
  countInStates(stateMask: number): number {
    return this.#context.stateCounts.countInStates(stateMask);
  }

  /** Dead messages of all queues. */
  get deadLetters(): MessageVolume {
    return this.#context.stateCounts.deadLetters;
  }

  /**
   * How long the oldest ready message of all queues has been ready, ms, roughly. For messages that were read back from the state store, it may have been
   * longer.
   */
  readyAge(now: number): number {
    let age = 0;
    for (const queue of this.nonEmptyQueues()) age = Math.max(age, queue.readyAge(now));
    return age;
  }

  /** Sets the cluster time, ms. */
  setTime(time: number): void {
    this.#context.now = time;
  }

  get time(): number {
    return this.#context.now;
  }

  /** No message changes by itself before this time of the clock. */
  nextTimerTime(clock: TimerClock): number {
    return earliest(this.#context.timers[clock]);
  }

  /**
   * The message that was due first to change by itself; undefined when none is due. Of several that were due at the same time, the one whose backlog and id
   * come first.
   */
  firstDue({ time, date }: Instant): DueMessage | undefined {
    const byClusterTime = this.#firstDueOnClock(CLOCKS.counted, time);
    const byWallClock = this.#firstDueOnClock(CLOCKS.date, date);
    const first =
      byClusterTime === undefined || (byWallClock !== undefined && isDueBefore(byWallClock, byClusterTime))
        ? byWallClock
        : byClusterTime;
    if (first === undefined) return undefined;
    const { page, slot, overdue_ms } = first;
    return { queue: parseBacklogName(page.queue).queue, id: page.idAt(slot), overdue_ms };
  }

  /** How many messages each session has taken. */
  get inFlight(): InFlightCounts {
    return this.#context.inFlight;
  }

  /** Messages that workers of these sessions have: queue, id and session, in this order. */
  inFlightMessagesOf(sessions: ReadonlySet<number>): (readonly [queue: string, id: number, session: number])[] {
    const messages: (readonly [string, number, number])[] = [];
    let inFlightCount = 0;
    for (const session of sessions) inFlightCount += this.inFlight.countOf(session);
    if (inFlightCount === 0) return messages;
    for (const [, page] of this.#context.timers[CLOCKS.counted].scan())
      page.forEachInFlight((id, session) => {
        if (sessions.has(session)) messages.push([parseBacklogName(page.queue).queue, id, session]);
      });
    return messages.sort(([queueA, idA], [queueB, idB]) => compareStrings(queueA, queueB) || idA - idB);
  }

  get size(): number {
    return this.#context.messageCount;
  }

  /** Bytes of all bodies, in memory or not. */
  get bytes(): number {
    return this.#context.bytes;
  }

  /** Queues with messages. */
  get nonEmptyQueueCount(): number {
    return this.#context.nonEmptyQueueCount;
  }

  get dirtyBytes(): number {
    return this.#context.dirtyBytes;
  }

  get version(): number {
    return this.#context.nonDefaultCount > 0 ? 3 : ROWS_VERSION.oldest;
  }

  /** Bytes of memory that bodies take. */
  get resident(): number {
    return this.#context.residentBytes;
  }

  /** Bytes of memory that the index takes. It always stays in memory. */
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
    const pages = [...this.#context.dirtyPages].filter((page) => page.beginCheckpoint());
    this.#checkpointPages = pages.sort((a, b) => compareStrings(a.queue, b.queue) || a.baseId - b.baseId);
    this.#nextPageToWrite = 0;
    this.#context.generation++;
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
    this.#evictionRetryBytes = 0;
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
   * Frees the memory of bodies that the state store has, whole chunks at a time, until bodies take `bytes_max` or no more can be freed. Bodies that will be
   * consumed last go first. To be called after a cut was flushed, and when `resident` has grown.
   */
  evictBodies(bytes_max: number): void {
    if (this.#context.residentBytes <= Math.max(bytes_max, this.#evictionRetryBytes)) return;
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
    this.#evictionRetryBytes = this.#context.residentBytes + bytes_max * EVICTION_HEADROOM_RATIO;
  }

  /**
   * Reads bodies back into memory that will be wanted soon: those at the front of queues that were consumed lately, in proportion to what was consumed. Exceeds
   * `bytes_max` by at most one chunk. Returns the bytes that were read.
   */
  prefetch(bytes_max: number): number {
    const { prefetchQueue } = this.#context;
    let remainingBytes = bytes_max;
    for (const backlog of prefetchQueue) {
      if (remainingBytes <= 0) break;
      prefetchQueue.delete(backlog);
      remainingBytes -= backlog.prefetch(Math.min(remainingBytes, PREFETCH_SLICE_BYTES_MAX));
      // The backlog's next turn comes after those of the others, in this loop if bytes are left by then.
      if (backlog.canPrefetch) prefetchQueue.add(backlog);
    }
    return bytes_max - remainingBytes;
  }

  /** The first message that is due to change by itself on that clock; undefined when none is due. */
  #firstDueOnClock(clock: TimerClock, now: number): DueSlot | undefined {
    const timers = this.#context.timers[clock];
    for (;;) {
      const first = timers.first();
      if (first === undefined) return undefined;
      const [[timerTime], page] = first;
      if (timerTime > now) return undefined;
      const slot = page.earliestDueSlot(clock);
      const due = slot === -1 ? Number.POSITIVE_INFINITY : page.dueAt(slot);
      // The chunk may be registered for a change that no longer comes: acknowledgements leave it to this loop to correct the timer.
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

/** True when `a` was due before `b`, or at the same time and comes first in order. */
function isDueBefore(a: DueSlot, b: DueSlot): boolean {
  const order = compareTimerKeys(
    [-a.overdue_ms, a.page.queue, a.page.baseId],
    [-b.overdue_ms, b.page.queue, b.page.baseId],
  );
  return order < 0 || (order === 0 && a.slot < b.slot);
}
