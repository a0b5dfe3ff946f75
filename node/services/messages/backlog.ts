/** A queue's messages of one priority, in pages sorted by ID. Lookup is O(1) in the first page, otherwise O(log n). */

import { type QueueTotals, StateCounts } from './counts.js';
import { MessagePage, NEW_RECORD, type StateRecord } from './message-page.js';
import { isInLine, markPartitioned, STATES, stateOf } from './state-bits.js';
import { StoreContext } from './store-context.js';

/** Locates a message. Valid only until a message is added to or removed from its backlog. */
export interface MessageLocation {
  readonly backlog: Backlog;
  readonly id: number;
  readonly page: MessagePage;
  /** Index of the message page in the backlog. `slot` is the index of the message in that page. */
  readonly pageIndex: number;
  readonly slot: number;
}

export interface LocatedMessage extends MessageLocation {
  /** The message body. The caller must not modify it, or keep it after the current log entry. */
  readonly body: Buffer;
}

/** Bytes added to the size of each message body when prefetching is budgeted. */
const MESSAGE_OVERHEAD_BYTES = 16;
const PREFETCH_BYTES_MAX = 2 << 20;

export class Backlog {
  /** The name under which the backlog's rows are stored. */
  readonly name: string;
  size = 0;
  readyCount = 0;
  readonly stateCounts: StateCounts;
  /** Message pages sorted by `baseId`. An unstored last page is kept even if empty, to take the next messages. */
  readonly pages: MessagePage[] = [];
  readonly #context: StoreContext<MessagePage, Backlog>;
  readonly #totals: QueueTotals;
  /** Bytes of bodies that can be prefetched. Each consumed message adds to this credit. */
  #prefetchCredit = 0;
  /** Pages before this index have no ready messages. */
  #firstReadyPageIndex = 0;
  /** Number of ready messages without a partition. */
  #inLineCount = 0;
  /** Pages before this index have no ready messages without a partition. */
  #firstInLinePageIndex = 0;

  constructor(name: string, context: StoreContext<MessagePage, Backlog>, totals: QueueTotals) {
    this.name = name;
    this.#context = context;
    this.#totals = totals;
    this.stateCounts = new StateCounts(totals.stateCounts);
  }

  /** Adds a message as `MessagePage.append` does. `id` must be higher than every ID that the queue has ever had. */
  append(id: number, body: Buffer, record = NEW_RECORD, isImmutable = false): void {
    this.#context.work?.spend(1, isImmutable ? 0 : body.length);
    const page = this.#pageForAppend(id, body.length);
    const { readyCount } = page;
    page.append(id, body, record, isImmutable);
    if (isInLine(record.bits)) this.#joinLine(this.pages.length - 1);
    this.#firstReadyPageIndex = Math.min(this.#firstReadyPageIndex, this.pages.length - 1);
    this.readyCount += page.readyCount - readyCount;
    this.#adjustCounts(1, body.length);
  }

  /** Adds a message with any ID that the backlog does not have. Unless the ID ends a page, it copies up to one page. */
  insert(id: number, body: Buffer, record: StateRecord): void {
    const pageIndex = this.#pageIndexOf(id);
    const page = this.pages[pageIndex];
    if (page === undefined || (page === this.pages.at(-1) && page.isBefore(id))) {
      this.append(id, body, record);
      return;
    }
    this.#context.work?.spend(1, body.length);
    if (page.isBefore(id) && page.canAppend(id, body.length)) page.append(id, body, record);
    else this.pages.splice(pageIndex, 1, ...page.rebuildWith(id, body, record));
    this.#firstReadyPageIndex = Math.min(this.#firstReadyPageIndex, pageIndex);
    this.#firstInLinePageIndex = Math.min(this.#firstInLinePageIndex, pageIndex);
    if (stateOf(record.bits) === STATES.ready) this.readyCount++;
    if (isInLine(record.bits)) this.#inLineCount++;
    this.#adjustCounts(1, body.length);
  }

  /** Appends a page from its stored bodies row. Throws if the row is malformed. */
  load(baseId: number, value: Buffer, keepBodies: boolean): void {
    const page = new MessagePage(this.name, baseId, this.#context, this.stateCounts);
    page.load(value, keepBodies);
    this.pages.push(page);
    this.readyCount += page.readyCount;
    this.#inLineCount += page.inLineCount;
    this.#adjustCounts(page.liveCount, page.bytes);
  }

  /** Applies a stored states row to the page that was loaded last. Throws if the row is malformed. */
  loadStates(baseId: number, value: Buffer): void {
    const page = this.pages[this.pages.length - 1];
    if (page?.baseId !== baseId) throw new Error('a row of message states has no preceding row of messages');
    const { liveCount, bytes, readyCount, inLineCount } = page;
    page.loadStates(value);
    this.#inLineCount += page.inLineCount - inLineCount;
    this.readyCount += page.readyCount - readyCount;
    this.#adjustCounts(page.liveCount - liveCount, page.bytes - bytes);
  }

  /** Returns the first ready message without a partition. */
  firstReady(): LocatedMessage | undefined {
    if (this.#inLineCount === 0) return undefined;
    while (this.pages[this.#firstInLinePageIndex]?.inLineCount === 0) this.#firstInLinePageIndex++;
    const page = this.pages[this.#firstInLinePageIndex] as MessagePage;
    const slot = page.firstReadySlot();
    return {
      backlog: this,
      id: page.idAt(slot),
      page,
      pageIndex: this.#firstInLinePageIndex,
      slot,
      body: this.bodyOf(page, slot),
    };
  }

  find(id: number): MessageLocation | undefined {
    const pageIndex = this.#pageIndexOf(id);
    const page = this.pages[pageIndex];
    const slot = page?.findSlot(id) ?? -1;
    return page === undefined || slot === -1 ? undefined : { backlog: this, id, page, pageIndex, slot };
  }

  /** Returns a message's body, loading it from the state store if necessary. The caller must not modify it. */
  bodyOf(page: MessagePage, slot: number): Buffer {
    page.ensureBodiesLoaded();
    return page.bodyAt(slot);
  }

  setState({ page, pageIndex, slot }: MessageLocation, record: StateRecord): void {
    const { readyCount, inLineCount } = page;
    page.setState(slot, record);
    for (const listener of this.#context.queueListeners) listener(this.#totals.queue);
    this.#context.work?.spend(1);
    if (page.inLineCount > inLineCount) this.#joinLine(pageIndex);
    else this.#inLineCount += page.inLineCount - inLineCount;
    this.readyCount += page.readyCount - readyCount;
    this.#firstReadyPageIndex = Math.min(this.#firstReadyPageIndex, pageIndex);
  }

  /** Hides a message from `firstReady`, because its partition or position decides when it is delivered. */
  markPartitioned(location: MessageLocation): void {
    const record = location.page.recordAt(location.slot);
    const bits = markPartitioned(record.bits);
    if (bits !== record.bits) this.setState(location, { ...record, bits });
  }

  remove({ page, pageIndex, slot }: MessageLocation): void {
    const length = page.lengthAt(slot);
    if (page.stateAt(slot) === STATES.ready) this.readyCount--;
    const { inLineCount } = page;
    page.remove(slot);
    this.#context.work?.spend(1);
    this.#inLineCount += page.inLineCount - inLineCount;
    this.#adjustCounts(-1, -length);
    this.#addPrefetchCredit(2 * (length + MESSAGE_OVERHEAD_BYTES));
    if (page.liveCount === 0 && (page.isStored || pageIndex < this.pages.length - 1))
      this.#discardPage(pageIndex, page);
  }

  /** Yields messages after `id` that match `stateMask`, ascending. Do not add or remove messages while iterating. */
  *messagesAfter(id: number, stateMask: number): IterableIterator<MessageLocation> {
    for (let pageIndex = this.#pageIndexOf(id); pageIndex < this.pages.length; pageIndex++) {
      const page = this.pages[pageIndex] as MessagePage;
      if (!page.hasStateIn(stateMask)) continue;
      for (let slot = 0; slot < page.index.slotCount; slot++)
        if (((stateMask >>> page.effectiveStateAt(slot)) & 1) === 1 && page.idAt(slot) > id)
          yield { backlog: this, id: page.idAt(slot), page, pageIndex, slot };
    }
  }

  /** Yields IDs below `id` that match `stateMask`, descending. Do not add or remove messages while iterating. */
  *idsBelow(id: number, stateMask: number): IterableIterator<number> {
    for (let pageIndex = Math.min(this.#pageIndexOf(id), this.pages.length - 1); pageIndex >= 0; pageIndex--) {
      const page = this.pages[pageIndex] as MessagePage;
      if (!page.hasStateIn(stateMask)) continue;
      for (let slot = page.index.slotCount - 1; slot >= 0; slot--)
        if (((stateMask >>> page.effectiveStateAt(slot)) & 1) === 1 && page.idAt(slot) < id) yield page.idAt(slot);
    }
  }

  /**
   * Yields the IDs that match `stateMask`, or without it those that `firstReady` can return. Starts with the page of `id`,
   * and ascends if `step` is 1. Do not add or remove messages while iterating.
   */
  *idsFrom(id: number, step: 1 | -1, stateMask?: number): IterableIterator<number> {
    for (let i = this.#pageIndexOf(id); i >= 0 && i < this.pages.length; i += step) {
      const page = this.pages[i] as MessagePage;
      if (stateMask === undefined ? page.inLineCount === 0 : !page.hasStateIn(stateMask)) continue;
      const { slotCount } = page.index;
      for (let slot = step === 1 ? 0 : slotCount - 1; slot >= 0 && slot < slotCount; slot += step)
        if (
          stateMask === undefined ? isInLine(page.recordAt(slot).bits) : (stateMask >>> page.effectiveStateAt(slot)) & 1
        )
          yield page.idAt(slot);
    }
  }

  /** Approximate time that the first ready message has waited, in ms. Can be too low after a restart. */
  readyAge(now: number): number {
    return this.readyCount === 0 ? 0 : this.#firstReadyPage().readyAge(now);
  }

  /** Returns the first page with a ready message, which must exist. Caches its index to skip other pages only once. */
  #firstReadyPage(): MessagePage {
    while (this.pages[this.#firstReadyPageIndex]?.readyCount === 0) this.#firstReadyPageIndex++;
    return this.pages[this.#firstReadyPageIndex] as MessagePage;
  }

  /** Yields the rows that a new backlog with the same messages would store, which are equal on all replicas. */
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

  get canPrefetch(): boolean {
    return this.#prefetchCredit > 0;
  }

  /** Loads front pages into memory until the credit or `bytes_max` is used up. Returns the bytes loaded. */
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

  /** Frees the page that an empty backlog keeps for its next message. */
  dispose(): void {
    const last = this.pages.pop();
    last?.dispose();
  }

  #joinLine(pageIndex: number): void {
    // An empty line starts at its new message, so that no delivery scans the pages of partitioned messages before it.
    const isFirst = this.#inLineCount++ === 0;
    if (isFirst || pageIndex < this.#firstInLinePageIndex) this.#firstInLinePageIndex = pageIndex;
  }

  #adjustCounts(messages: number, bytes: number): void {
    const wasEmpty = this.#totals.messageCount === 0;
    if (wasEmpty) this.#context.nonEmptyQueueCount++;
    this.size += messages;
    this.#totals.messageCount += messages;
    if (this.#totals.messageCount === 0) this.#context.nonEmptyQueueCount--;
    this.#totals.bytes += bytes;
    this.#context.bytes += bytes;
    for (const listener of this.#context.queueListeners) listener(this.#totals.queue);
    if (wasEmpty !== (this.#totals.messageCount === 0)) this.#context.onEmptinessChanged?.(this.#totals.queue);
  }

  #addPrefetchCredit(bytes: number): void {
    if (this.#prefetchCredit === 0) this.#context.prefetchQueue.add(this);
    this.#prefetchCredit = Math.min(this.#prefetchCredit + bytes, PREFETCH_BYTES_MAX);
  }

  #pageForAppend(id: number, length: number): MessagePage {
    const pageIndex = this.pages.length - 1;
    const last = this.pages[pageIndex];
    if (last?.canAppend(id, length)) return last;
    if (last?.liveCount === 0) this.#discardPage(pageIndex, last);
    // Most queues are short, but a queue that has filled one page will probably fill the next, so preallocate for it.
    const page = new MessagePage(this.name, id, this.#context, this.stateCounts, last?.arena.usedBytes);
    this.pages.push(page);
    return page;
  }

  #discardPage(pageIndex: number, page: MessagePage): void {
    if (pageIndex === 0) this.pages.shift();
    else this.pages.splice(pageIndex, 1);
    if (pageIndex < this.#firstReadyPageIndex) this.#firstReadyPageIndex--;
    if (pageIndex < this.#firstInLinePageIndex) this.#firstInLinePageIndex--;
    page.dispose();
  }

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

/** Encodes the rows of a message page that has never been stored. */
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
