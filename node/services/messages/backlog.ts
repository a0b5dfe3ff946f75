/** The messages of one queue that have the same priority, by id, in chunks. The first message is found at once, any other by binary search. */
import { MessagePage, NEW_RECORD, type StateRecord } from './chunk.js';
import { StoreContext } from './ledger.js';
import { STATES } from './states.js';
import { type QueueTotals, StateCounts } from './tally.js';

/** Where a message is. Valid until a message is added to this backlog or removed from it. */
export interface MessageLocation {
  readonly backlog: Backlog;
  readonly id: number;
  readonly page: MessagePage;
  /** `at`: index of the chunk in the backlog. `slot`: index of the message in the chunk. */
  readonly pageIndex: number;
  readonly slot: number;
}

/** A message with its body, as it is handed out. */
export interface LocatedMessage extends MessageLocation {
  /** Not to be changed, nor to be kept beyond the current entry. */
  readonly body: Buffer;
}

/** Bytes that a message counts for besides its body, when bodies are fetched ahead. */
const MESSAGE_OVERHEAD_BYTES = 16;
/** Most bytes that are fetched ahead for a queue that is being consumed. */
const PREFETCH_BYTES_MAX = 2 << 20;

export class Backlog {
  /** The name under which the rows of this backlog are stored. */
  readonly name: string;
  /** Messages, whatever their states. */
  size = 0;
  /** Messages that are ready. */
  readyCount = 0;
  /** Ascending by `base`. The last chunk may be empty as long as the state store does not know it: it takes the next messages. */
  readonly pages: MessagePage[] = [];
  readonly #context: StoreContext<MessagePage, Backlog>;
  readonly #totals: QueueTotals;
  /** Bytes that may be fetched ahead: consumed messages add to them. */
  #prefetchCredit = 0;
  /** Chunks before this index have no ready messages. */
  #firstReadyIndex = 0;

  /** `tally`: the one of its queue. */
  constructor(name: string, context: StoreContext<MessagePage, Backlog>, totals: QueueTotals) {
    this.name = name;
    this.#context = context;
    this.#totals = totals;
  }

  /** Adds a message. Its id has to be above all ids that this queue ever had. The body is copied. */
  append(id: number, body: Buffer, record = NEW_RECORD): void {
    const page = this.#pageForAppend(id, body.length);
    const { readyCount } = page;
    page.append(id, body, record);
    this.#firstReadyIndex = Math.min(this.#firstReadyIndex, this.pages.length - 1);
    this.readyCount += page.readyCount - readyCount;
    this.#adjustCounts(1, body.length);
  }

  /**
   * Adds a chunk from its row of bodies in the state store, above all others. `keep`: the bodies come into memory. @throws Error when the row is no row of
   * bodies
   */
  load(baseId: number, value: Buffer, keepBodies: boolean): void {
    const page = new MessagePage(this.name, baseId, this.#context, this.#totals.stateCounts);
    page.load(value, keepBodies);
    this.pages.push(page);
    this.readyCount += page.readyCount;
    this.#adjustCounts(page.liveCount, page.bytes);
  }

  /** Takes over the row of states of the chunk that was loaded last. @throws Error when the row is no row of states */
  loadStates(baseId: number, value: Buffer): void {
    const page = this.pages[this.pages.length - 1];
    if (page?.baseId !== baseId) throw new Error('a row of message states has no preceding row of messages');
    const { liveCount, bytes, readyCount } = page;
    page.loadStates(value);
    this.readyCount += page.readyCount - readyCount;
    this.#adjustCounts(page.liveCount - liveCount, page.bytes - bytes);
  }

  /** The first message that is ready. */
  firstReady(): LocatedMessage | undefined {
    if (this.readyCount === 0) return undefined;
    const page = this.#firstReadyPage();
    const slot = page.firstReadySlot();
    return {
      backlog: this,
      id: page.idAt(slot),
      page,
      pageIndex: this.#firstReadyIndex,
      slot,
      body: this.bodyOf(page, slot),
    };
  }

  /** Where a message is; undefined when it is not here. */
  find(id: number): MessageLocation | undefined {
    const pageIndex = this.#pageIndexOf(id);
    const page = this.pages[pageIndex];
    const slot = page?.findSlot(id) ?? -1;
    return page === undefined || slot === -1 ? undefined : { backlog: this, id, page, pageIndex, slot };
  }

  /** The body of a message, not to be changed. */
  bodyOf(page: MessagePage, slot: number): Buffer {
    page.ensureBodiesLoaded();
    return page.bodyAt(slot);
  }

  /** Changes the state of a message that stays in the queue. */
  setState({ page, pageIndex, slot }: MessageLocation, record: StateRecord): void {
    const { readyCount } = page;
    page.setState(slot, record);
    this.readyCount += page.readyCount - readyCount;
    this.#firstReadyIndex = Math.min(this.#firstReadyIndex, pageIndex);
  }

  /** Removes a message. */
  remove({ page, pageIndex, slot }: MessageLocation): void {
    const length = page.lengthAt(slot);
    if (page.stateAt(slot) === STATES.ready) this.readyCount--;
    page.remove(slot);
    this.#adjustCounts(-1, -length);
    this.#addPrefetchCredit(2 * (length + MESSAGE_OVERHEAD_BYTES));
    if (page.liveCount === 0 && (page.isStored || pageIndex < this.pages.length - 1))
      this.#discardPage(pageIndex, page);
  }

  /** Messages with greater ids than `id`, ascending, in the states whose bits are set in `states`. No message may be added or removed meanwhile. */
  *messagesAfter(id: number, stateMask: number): IterableIterator<MessageLocation> {
    for (let pageIndex = this.#pageIndexOf(id); pageIndex < this.pages.length; pageIndex++) {
      const page = this.pages[pageIndex] as MessagePage;
      for (let slot = 0; slot < page.index.slotCount; slot++)
        if (((stateMask >>> page.effectiveStateAt(slot)) & 1) === 1 && page.idAt(slot) > id)
          yield { backlog: this, id: page.idAt(slot), page, pageIndex, slot };
    }
  }

  /** The ids below `id` in the states whose bits are set, descending. No message may be added or removed meanwhile. */
  *idsBelow(id: number, stateMask: number): IterableIterator<number> {
    for (let pageIndex = Math.min(this.#pageIndexOf(id), this.pages.length - 1); pageIndex >= 0; pageIndex--) {
      const page = this.pages[pageIndex] as MessagePage;
      for (let slot = page.index.slotCount - 1; slot >= 0; slot--)
        if (((stateMask >>> page.effectiveStateAt(slot)) & 1) === 1 && page.idAt(slot) < id) yield page.idAt(slot);
    }
  }

  /** How long some of the messages have been ready, ms. For messages that were read back from the state store, it may have been longer. */
  readyAge(now: number): number {
    return this.readyCount === 0 ? 0 : this.#firstReadyPage().readyAge(now);
  }

  /** Some message must be ready. Chunks without one, of dead letters for example, are skipped only once. */
  #firstReadyPage(): MessagePage {
    while (this.pages[this.#firstReadyIndex]?.readyCount === 0) this.#firstReadyIndex++;
    return this.pages[this.#firstReadyIndex] as MessagePage;
  }

  /** The rows of all messages, by id, as a new queue would store them: the same whatever was added, removed and stored before. */
  *rows(): IterableIterator<[Buffer, Buffer]> {
    const context = new StoreContext<MessagePage, Backlog>(() => undefined);
    let currentPage: MessagePage | undefined;
    for (const page of this.pages) {
      for (const [id, body, record] of page.messages()) {
        if (!currentPage?.canAppend(id, body.length)) {
          yield* encodePageRows(currentPage);
          currentPage = new MessagePage(this.name, id, context, new StateCounts(), currentPage?.arena.usedBytes);
        }
        currentPage.append(id, body, record);
      }
    }
    yield* encodePageRows(currentPage);
  }

  /** True while consumed messages allow that more bodies are fetched. */
  get canPrefetch(): boolean {
    return this.#prefetchCredit > 0;
  }

  /** Reads bodies at the front into memory, chunk by chunk, as far ahead as consumed messages allow, until `bytes_max` is passed. Returns the bytes fetched. */
  prefetch(bytes_max: number): number {
    let fetched = 0;
    let bytesAhead = 0;
    for (const page of this.pages) {
      const bytes = page.bytes + page.liveCount * MESSAGE_OVERHEAD_BYTES;
      bytesAhead += bytes;
      if (page.isEvicted) {
        page.ensureBodiesLoaded();
        fetched += bytes;
        this.#prefetchCredit = Math.max(0, this.#prefetchCredit - bytes);
        if (fetched >= bytes_max || this.#prefetchCredit === 0) return fetched;
      }
      if (bytesAhead >= PREFETCH_BYTES_MAX) break;
    }
    this.#prefetchCredit = 0;
    return fetched;
  }

  /** Gives back the memory that was kept for the next message: the queue is empty and forgotten. */
  dispose(): void {
    const last = this.pages.pop();
    last?.dispose();
  }

  /** Counts messages that were added, or removed when the numbers are negative, and the bytes of their bodies. */
  #adjustCounts(messages: number, bytes: number): void {
    if (this.#totals.size === 0) this.#context.nonEmptyQueueCount++;
    this.size += messages;
    this.#totals.size += messages;
    if (this.#totals.size === 0) this.#context.nonEmptyQueueCount--;
    this.#totals.bytes += bytes;
    this.#context.bytes += bytes;
  }

  #addPrefetchCredit(bytes: number): void {
    if (this.#prefetchCredit === 0) this.#context.prefetchQueue.add(this);
    this.#prefetchCredit = Math.min(this.#prefetchCredit + bytes, PREFETCH_BYTES_MAX);
  }

  /** The chunk that takes the next message. */
  #pageForAppend(id: number, length: number): MessagePage {
    const pageIndex = this.pages.length - 1;
    const last = this.pages[pageIndex];
    if (last?.canAppend(id, length)) return last;
    if (last?.liveCount === 0) this.#discardPage(pageIndex, last);
    // Most queues are short. One that has filled a chunk is likely to fill the next.
    const page = new MessagePage(this.name, id, this.#context, this.#totals.stateCounts, last?.arena.usedBytes);
    this.pages.push(page);
    return page;
  }

  #discardPage(pageIndex: number, page: MessagePage): void {
    if (pageIndex === 0) this.pages.shift();
    else this.pages.splice(pageIndex, 1);
    if (pageIndex < this.#firstReadyIndex) this.#firstReadyIndex--;
    page.dispose();
  }

  /** The index of the chunk that would have the message. */
  #pageIndexOf(id: number): number {
    const second = this.pages[1];
    if (second === undefined || id < second.baseId) return 0;
    let low = 1;
    let high = this.pages.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((this.pages[middle] as MessagePage).baseId <= id) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

/** The rows of a chunk that was never written. */
function encodePageRows(page: MessagePage | undefined): [Buffer, Buffer][] {
  const rows: [Buffer, Buffer][] = [];
  page?.beginCheckpoint();
  const reserve = (key: Buffer, bytes: number) => {
    const value = Buffer.allocUnsafe(bytes);
    rows.push([key, value]);
    return value;
  };
  page?.writeCheckpointRows({
    isFull: false,
    put: (key, value) => value.copy(reserve(key, value.length)),
    reserve,
    delete() {},
  });
  return rows;
}
