/**
 * A page of consecutive messages of one backlog: a typed-array index and an arena of bodies, with no message objects.
 *
 * The state store has two rows per page: the bodies, and the message states that have changed since. Removing a message
 * changes only the states row. The bodies row is rewritten for new messages only while it is small.
 */
import type { RowSink } from '../../engine/tables/row-store.js';
import { ARENA_BYTES_MAX, BodyArena } from './arena.js';
import type { StateCounts } from './counts.js';
import { PageChanges, type PageSource } from './page-changes.js';
import {
  BODY_LENGTH_COLUMN,
  BODY_OFFSET_COLUMN,
  DUE_TIME_COLUMN,
  EXPIRY_COLUMN,
  HOLDER_COLUMN,
  ID_OFFSET_COLUMN,
  ID_OFFSET_MAX,
  PageIndex,
  STATE_BITS_COLUMN,
} from './page-index.js';
import { BodiesRow, decodeStatesRow, encodePageKey, MESSAGE_HEADER_BYTES, ROW_KIND } from './row-formats.js';
import {
  BLOCKED_DUE_TIME,
  BLOCKED_STATE,
  isInLine,
  NEW_MESSAGE_BITS,
  REMOVED_BITS,
  STATES,
  stateOf,
} from './state-bits.js';
import { type StoreContext, TIMER_CLOCKS, type TimerClock } from './store-context.js';

export const PAGE_MESSAGES_MAX = 256;
/**
 * A page that is this full when it is stored accepts no more messages. A higher ratio makes checkpoints rewrite more
 * bytes for a few new messages. A lower ratio leaves small pages in a queue that fills slowly.
 */
const SEAL_FILL_RATIO = 1 / 4;
/** A checkpoint rewrites an in-memory page whose share of live messages is lower, to free the removed ones. */
const SPARSE_PAGE_RATIO = 1 / 8;
const DIRTY_BYTES_PER_STATE_CHANGE = 1;

/** The full state of a message: its state bits and the values of its time columns in `PageIndex`. */
export interface StateRecord {
  readonly bits: number;
  readonly due: number;
  readonly holder: number;
  /** If the state bits have no expiry flag: the Unix time at which a running message started, or 0. */
  readonly expiry: number;
}

/** The state of a new message: ready, never delivered, and without a timer. */
export const NEW_RECORD: StateRecord = { bits: NEW_MESSAGE_BITS, due: 0, holder: 0, expiry: 0 };
const REMOVED_RECORD: StateRecord = { bits: REMOVED_BITS, due: 0, holder: 0, expiry: 0 };

export class MessagePage implements PageSource {
  readonly backlogName: string;
  readonly baseId: number;
  liveCount = 0;
  readyCount = 0;
  /** Number of ready messages without a partition. */
  inLineCount = 0;
  inFlightCount = 0;
  bytes = 0;
  /** True while the page's message bodies are only in the state store. */
  isEvicted = false;
  readonly context: StoreContext<MessagePage>;
  readonly arena: BodyArena;
  readonly index: PageIndex;
  /** Cluster time in ms since which the page has always had a ready message. 0: unknown. */
  #readySince = 0;
  /** The time of the page's timer on each clock. No message in the page is due before that time. */
  readonly #dueTimeByClock: [number, number] = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  readonly #counts: StateCounts;
  /** Caches the effective states of the page's messages, as a bit mask. 0: a state has changed since the last scan. */
  #stateMask = 0;
  /** All slots before this one hold removed messages. */
  #firstLiveSlot = 0;
  /** No slot before this one holds a ready message without a partition. */
  #readyCursor = 0;
  /** Number of messages that are neither new nor removed, and whose state bits must therefore be stored. */
  #nonDefaultStateCount = 0;
  /** Number of slots in the page's stored bodies row, counting a checkpoint in progress. 0: no row is stored. */
  #storedSlotCount = 0;
  #unstoredMessageCount = 0;
  /** True if the page has a states row in the state store or in the checkpoint in progress. */
  #hasStatesRow = false;
  #hasChangedStates = false;
  #isSealed = false;
  #dirtyGeneration = 0;
  #pendingChanges: PageChanges | undefined;
  /** True if the current checkpoint has written the page's rows but has not been flushed yet. */
  #isAwaitingFlush = false;
  /** True if the page is permanently empty, and exists only until a checkpoint has written its changes. */
  #isDisposed = false;

  /** The page updates its queue's `counts`. `bytesHint` is the expected size of the body arena. */
  constructor(backlog: string, baseId: number, context: StoreContext<MessagePage>, counts: StateCounts, bytesHint = 0) {
    this.backlogName = backlog;
    this.baseId = baseId;
    this.context = context;
    this.#counts = counts;
    this.arena = new BodyArena(context, bytesHint);
    this.index = new PageIndex(context);
  }

  canAppend(id: number, length: number): boolean {
    const { slotCount } = this.index;
    if (this.#isSealed || slotCount >= PAGE_MESSAGES_MAX || id - this.baseId > ID_OFFSET_MAX) return false;
    return slotCount === 0 || (this.isEvicted ? this.bytes : this.arena.usedBytes) + length <= ARENA_BYTES_MAX;
  }

  /**
   * Adds a message and copies its body. `id` must be higher than all other IDs in the page. A large body that
   * `isImmutable` becomes the arena of an empty page instead, so a body that moves repeatedly is not copied each time.
   */
  append(id: number, body: Buffer, record = NEW_RECORD, isImmutable = false): void {
    const { context } = this;
    this.ensureBodiesLoaded();
    const isAdopted = isImmutable && this.arena.usedBytes === 0 && body.length >= ARENA_BYTES_MAX * SEAL_FILL_RATIO;
    this.#isSealed ||= isAdopted;
    this.#stateMask = 0;
    this.index.add(id - this.baseId, body.length, isAdopted ? this.arena.adopt(body) : this.arena.append(body));
    if (this.readyCount === 0) this.#readySince = context.now;
    this.readyCount++;
    this.inLineCount++;
    this.#counts.add(STATES.ready, 1);
    if (record !== NEW_RECORD) this.#applyState(this.index.slotCount - 1, record);
    this.liveCount++;
    this.#unstoredMessageCount++;
    this.bytes += body.length;
    context.messageCount++;
    context.dirtyBytes += MESSAGE_HEADER_BYTES + body.length;
    this.#markDirty();
  }

  /** True if `id` is higher than the ID of each slot, including those of removed messages. */
  isBefore(id: number): boolean {
    const { slotCount } = this.index;
    return slotCount > 0 && this.idAt(slotCount - 1) < id;
  }

  /** Returns the slot of the first ready message without a partition, which must exist. */
  firstReadySlot(): number {
    return this.#readyCursor;
  }

  /** Returns the slot of the first ready message without a partition after `slot`, or -1. */
  nextReadySlot(slot: number): number {
    const { index } = this;
    for (let candidate = slot + 1; candidate < index.slotCount; candidate++)
      if (isInLine(index.get(candidate, STATE_BITS_COLUMN))) return candidate;
    return -1;
  }

  findSlot(id: number): number {
    const slot = this.index.find(id - this.baseId);
    return slot !== -1 && this.index.get(slot, STATE_BITS_COLUMN) !== REMOVED_BITS ? slot : -1;
  }

  stateAt(slot: number): number {
    return stateOf(this.index.get(slot, STATE_BITS_COLUMN));
  }

  /** Like `stateAt`, but returns `BLOCKED_STATE` for a message that waits for its message group. */
  effectiveStateAt(slot: number): number {
    const state = this.stateAt(slot);
    return state === STATES.delayed && this.dueAt(slot) === BLOCKED_DUE_TIME ? BLOCKED_STATE : state;
  }

  /** Lets a repeated search, such as that of the node status, skip the pages that have not changed. */
  hasStateIn(stateMask: number): boolean {
    if (this.#stateMask === 0)
      for (let slot = 0; slot < this.index.slotCount; slot++) this.#stateMask |= 1 << this.effectiveStateAt(slot);
    return (this.#stateMask & stateMask) !== 0;
  }

  idAt(slot: number): number {
    return this.baseId + this.index.get(slot, ID_OFFSET_COLUMN);
  }

  lengthAt(slot: number): number {
    return this.index.get(slot, BODY_LENGTH_COLUMN);
  }

  /** Returns a slice of the arena, which the caller must not modify. The page's bodies must be in memory. */
  bodyAt(slot: number): Buffer {
    return this.arena.slice(this.index.get(slot, BODY_OFFSET_COLUMN), this.index.get(slot, BODY_LENGTH_COLUMN));
  }

  recordAt(slot: number): StateRecord {
    const { index } = this;
    return {
      bits: index.get(slot, STATE_BITS_COLUMN),
      due: index.getTime(slot, DUE_TIME_COLUMN),
      holder: index.getTime(slot, HOLDER_COLUMN),
      expiry: index.getTime(slot, EXPIRY_COLUMN),
    };
  }

  setState(slot: number, record: StateRecord): void {
    this.#applyStateAndMarkDirty(slot, record);
  }

  /** Returns the slot of the message with the earliest timer on `clock`, or -1. */
  earliestDueSlot(clock: TimerClock): number {
    const { index } = this;
    let earliestSlot = -1;
    let due = Number.POSITIVE_INFINITY;
    for (let slot = 0; slot < index.slotCount; slot++) {
      const slotDue = index.getTime(slot, DUE_TIME_COLUMN);
      if (slotDue === 0 || slotDue >= due || timerClockOf(this.stateAt(slot)) !== clock) continue;
      earliestSlot = slot;
      due = slotDue;
    }
    return earliestSlot;
  }

  /** The time at which the message's timer fires, in ms on the clock of its state. 0: no timer. */
  dueAt(slot: number): number {
    return this.index.getTime(slot, DUE_TIME_COLUMN);
  }

  /** Sets the page's timer on `clock`. Infinity cancels the timer. */
  setTimer(clock: TimerClock, time: number): void {
    const { backlogName, baseId } = this;
    const timers = this.context.timers[clock];
    if (this.#dueTimeByClock[clock] < Number.POSITIVE_INFINITY)
      timers.delete([this.#dueTimeByClock[clock], backlogName, baseId]);
    this.#dueTimeByClock[clock] = time;
    if (time < Number.POSITIVE_INFINITY) timers.put([time, backlogName, baseId], this);
  }

  forEachInFlight(visit: (id: number, session: number) => void): void {
    if (this.inFlightCount === 0) return;
    for (let slot = 0; slot < this.index.slotCount; slot++)
      if (this.stateAt(slot) === STATES.taken) visit(this.idAt(slot), this.index.getTime(slot, HOLDER_COLUMN));
  }

  /** How long the page has had ready messages, in ms. Can be too low if the page was loaded from the state store. */
  readyAge(now: number): number {
    if (this.#readySince === 0) this.#readySince = now;
    return Math.max(0, now - this.#readySince);
  }

  remove(slot: number): void {
    const { context } = this;
    const length = this.lengthAt(slot);
    this.#applyStateAndMarkDirty(slot, REMOVED_RECORD);
    if (slot >= this.#storedSlotCount) {
      // A message that is added and removed between two checkpoints is never written to the state store.
      this.#unstoredMessageCount--;
      context.dirtyBytes -= MESSAGE_HEADER_BYTES + length;
    }
    this.liveCount--;
    this.bytes -= length;
    context.messageCount--;
    if (slot === this.#firstLiveSlot) this.#firstLiveSlot = this.#nextLiveSlot(slot + 1);
  }

  /** Yields all messages in ID order. Evicted bodies are read from the state store, but are not cached. */
  *messages(): IterableIterator<[id: number, body: Buffer, record: StateRecord]> {
    const row = this.isEvicted ? this.#readBodiesRow() : undefined;
    let bodyOffset = 0;
    for (let slot = 0; slot < this.index.slotCount; slot++) {
      const length = this.lengthAt(slot);
      const bits = this.index.get(slot, STATE_BITS_COLUMN);
      const body = () => (row === undefined ? this.bodyAt(slot) : row.bodies.subarray(bodyOffset, bodyOffset + length));
      if (bits !== REMOVED_BITS)
        yield [this.idAt(slot), body(), bits === NEW_MESSAGE_BITS ? NEW_RECORD : this.recordAt(slot)];
      bodyOffset += length;
    }
  }

  /** Disposes of this page, and returns one or more new pages with its messages and a further one, in ID order. */
  rebuildWith(id: number, body: Buffer, record: StateRecord): MessagePage[] {
    const { context, index } = this;
    const messages = [...this.messages(), [id, body, record] as const].sort(([a], [b]) => a - b);
    // Half-full pages leave room, so that repeated insertions do not create a page for each message.
    const isFull = messages.length > PAGE_MESSAGES_MAX || this.bytes + body.length > ARENA_BYTES_MAX;
    // If the first page ends with the new message, the ascending insertions of a merge continue as appends.
    const position = messages.findIndex(([otherId]) => otherId === id);
    const isAscending = (messages[position + 1]?.[0] ?? 0) - id > id - (messages[position - 1]?.[0] ?? 0);
    const perPage_max = isFull
      ? Math.max(Math.ceil(messages.length / 2), isAscending ? position + 1 : 0)
      : messages.length;
    const pages: MessagePage[] = [];
    // Replicas differ in page boundaries, so moving the neighbours must not look like the end of their deliveries.
    context.inFlight.whileMoving(() => {
      for (let slot = 0; slot < index.slotCount; slot++) if (this.stateAt(slot) !== STATES.removed) this.remove(slot);
      this.dispose();
      for (const [messageId, messageBody, messageRecord] of messages) {
        let page = pages.at(-1);
        if (!page?.canAppend(messageId, messageBody.length) || page.liveCount === perPage_max) {
          page = new MessagePage(this.backlogName, messageId, context, this.#counts);
          pages.push(page);
        }
        page.append(messageId, messageBody, messageRecord);
      }
    });
    if (messages.some(([otherId, , { bits }]) => otherId !== id && stateOf(bits) === STATES.ready))
      for (const page of pages) page.#readySince = this.#readySince;
    return pages;
  }

  /** Call before a checkpoint for two pages with the same key. The one with messages overwrites the other's rows. */
  static resolveKeyConflict(a: MessagePage, b: MessagePage): void {
    const [live, empty] = a.liveCount > 0 ? [a, b] : [b, a];
    if (live.liveCount === 0) return;
    live.#hasStatesRow ||= empty.#hasStatesRow;
    empty.#storedSlotCount = 0;
    empty.#hasChangedStates = false;
  }

  /** Disposes of a permanently empty page. Its memory is freed once a checkpoint in progress has written its rows. */
  dispose(): void {
    this.#isDisposed = true;
    for (const clock of Object.values(TIMER_CLOCKS)) this.setTimer(clock, Number.POSITIVE_INFINITY);
    if (this.#storedSlotCount === 0) this.context.dirtyPages.delete(this);
    if (this.#pendingChanges === undefined) this.#freeMemory();
  }

  /** True if the page is in the state store or in the checkpoint in progress. */
  get isStored(): boolean {
    return this.#storedSlotCount > 0;
  }

  /** True if the bodies are in memory and the state store has all of them. */
  get isEvictable(): boolean {
    return (
      this.arena.allocatedBytes > 0 &&
      this.#unstoredMessageCount === 0 &&
      this.#pendingChanges === undefined &&
      !this.#isAwaitingFlush
    );
  }

  evictBodies(): void {
    this.arena.clear();
    this.isEvicted = this.liveCount > 0;
  }

  /** Loads evicted bodies back into memory. Throws if the stored row is missing or does not match the index. */
  ensureBodiesLoaded(): void {
    if (!this.isEvicted) return;
    const { index } = this;
    const { bodies } = this.#readBodiesRow();
    let bodyOffset = 0;
    let start = 0;
    for (let slot = 0; slot < this.#storedSlotCount; slot++) {
      if (slot === this.#firstLiveSlot) start = bodyOffset;
      index.set(slot, BODY_OFFSET_COLUMN, bodyOffset - start);
      bodyOffset += this.lengthAt(slot);
    }
    this.arena.append(bodies.subarray(start));
    this.isEvicted = false;
  }

  /** Builds the index from a stored bodies row. Throws if the row is malformed. */
  load(value: Buffer, keepBodies: boolean): void {
    const { index, context } = this;
    const row = new BodiesRow(value);
    index.reserve(row.count);
    let bodyOffset = 0;
    for (let slot = 0; slot < row.count; slot++) {
      const length = row.bodyLengthAt(slot);
      index.add(row.idOffsetAt(slot), length, bodyOffset);
      bodyOffset += length;
    }
    this.liveCount = this.readyCount = this.inLineCount = this.#storedSlotCount = row.count;
    this.#counts.add(STATES.ready, row.count);
    this.bytes = bodyOffset;
    context.messageCount += row.count;
    this.#sealIfLarge();
    if (keepBodies) this.arena.append(row.bodies);
    else this.isEvicted = true;
  }

  /** Applies the page's stored states row. Throws if the row is malformed. */
  loadStates(value: Buffer): void {
    const { index, context } = this;
    decodeStatesRow(value, this.#storedSlotCount, (slot, bits, due, holder, expiry) => {
      if (bits !== NEW_MESSAGE_BITS) this.#applyState(slot, { bits, due, holder, expiry });
      if (bits !== REMOVED_BITS) return;
      this.liveCount--;
      this.bytes -= this.lengthAt(slot);
      context.messageCount--;
    });
    this.#hasStatesRow = true;
    this.#firstLiveSlot = this.#nextLiveSlot(0);
    if (this.#firstLiveSlot === index.slotCount)
      throw new Error('a row of message states marks all its messages as deleted, so it should not exist');
  }

  /** Captures the page's changes for a checkpoint. Returns true if there are rows to write. */
  beginCheckpoint(): boolean {
    const emptyStatesChange = this.#hasStatesRow ? 'delete' : 'none';
    if (this.liveCount === 0 && this.#storedSlotCount > 0) {
      this.#pendingChanges = new PageChanges(this, 0, 0, 'delete', emptyStatesChange);
    } else if (this.#unstoredMessageCount > 0 || this.#isSparse()) {
      this.index.compact();
      this.#firstLiveSlot = 0;
      this.#readyCursor = this.inLineCount === 0 ? this.index.slotCount : this.nextReadySlot(-1);
      this.#storedSlotCount = this.index.slotCount;
      this.#unstoredMessageCount = 0;
      this.#pendingChanges = new PageChanges(
        this,
        this.#storedSlotCount,
        this.bytes,
        'put',
        this.#nonDefaultStateCount > 0 ? 'put' : emptyStatesChange,
      );
      this.#hasStatesRow = this.#nonDefaultStateCount > 0;
      this.#sealIfLarge();
    } else if (this.#hasChangedStates) {
      this.#pendingChanges = new PageChanges(this, this.#storedSlotCount, 0, 'none', 'put');
      this.#hasStatesRow = true;
    }
    this.#hasChangedStates = false;
    return this.#pendingChanges !== undefined;
  }

  /** Writes the rows captured for the checkpoint until `out` is full. Returns true if all have been written. */
  writeCheckpointRows(out: RowSink): boolean {
    if (this.#pendingChanges?.writeRows(out) === false) return false;
    this.#pendingChanges = undefined;
    this.#isAwaitingFlush = true;
    if (this.#isDisposed) this.#freeMemory();
    return true;
  }

  onCheckpointFlushed(): void {
    this.#isAwaitingFlush = false;
  }

  #applyStateAndMarkDirty(slot: number, record: StateRecord): void {
    if (slot < this.#storedSlotCount) {
      this.#pendingChanges?.captureStates();
      this.#hasChangedStates = true;
      this.context.dirtyBytes += DIRTY_BYTES_PER_STATE_CHANGE;
      this.#markDirty();
    }
    this.#applyState(slot, record);
  }

  /** Stores a message's new state and updates all counts, without marking the page for the next checkpoint. */
  #applyState(slot: number, { bits, due, holder, expiry }: StateRecord): void {
    const { index, context } = this;
    const oldBits = index.get(slot, STATE_BITS_COLUMN);
    const oldState = stateOf(oldBits) === STATES.delayed ? this.effectiveStateAt(slot) : stateOf(oldBits);
    const newState = stateOf(bits) === STATES.delayed && due === BLOCKED_DUE_TIME ? BLOCKED_STATE : stateOf(bits);
    const oldHolder = oldState === STATES.taken ? index.getTime(slot, HOLDER_COLUMN) : 0;
    const newHolder = newState === STATES.taken ? holder : 0;
    if (oldHolder !== newHolder) context.inFlight.transfer(oldHolder, newHolder, this.backlogName, this);
    index.set(slot, STATE_BITS_COLUMN, bits);
    this.#stateMask = 0;
    if (index.hasTimes || due + holder + expiry > 0) {
      index.setTime(slot, DUE_TIME_COLUMN, due);
      index.setTime(slot, HOLDER_COLUMN, holder);
      index.setTime(slot, EXPIRY_COLUMN, expiry);
      const clock = timerClockOf(newState);
      if (due > 0 && due < this.#dueTimeByClock[clock]) this.setTimer(clock, due);
    }
    const nonDefaultDelta = Number(needsFullStateBits(bits)) - Number(needsFullStateBits(oldBits));
    this.#nonDefaultStateCount += nonDefaultDelta;
    context.nonDefaultStateCount += nonDefaultDelta;
    if (isInLine(bits) !== isInLine(oldBits)) this.#updateLine(slot, isInLine(bits));
    if (oldState === newState) return;
    if (oldState === STATES.dead) this.#counts.adjustDeadLetters(-1, -this.lengthAt(slot));
    else if (newState === STATES.dead) this.#counts.adjustDeadLetters(1, this.lengthAt(slot));
    this.#counts.add(oldState, -1);
    this.#counts.add(newState, 1);
    this.inFlightCount += Number(newState === STATES.taken) - Number(oldState === STATES.taken);
    const isReady = newState === STATES.ready;
    if (!isReady && oldState !== STATES.ready) return;
    if (isReady && this.readyCount === 0) this.#readySince = this.context.now;
    this.readyCount += isReady ? 1 : -1;
  }

  #updateLine(slot: number, hasJoined: boolean): void {
    this.inLineCount += hasJoined ? 1 : -1;
    if (hasJoined) this.#readyCursor = Math.min(this.#readyCursor, slot);
    else if (slot === this.#readyCursor)
      this.#readyCursor = this.inLineCount === 0 ? this.index.slotCount : this.nextReadySlot(slot);
  }

  #isSparse(): boolean {
    return this.#hasChangedStates && !this.isEvicted && this.liveCount < this.#storedSlotCount * SPARSE_PAGE_RATIO;
  }

  /** Returns the first slot at or after `slot` whose message is not removed, or the slot count if there is none. */
  #nextLiveSlot(slot: number): number {
    const { index } = this;
    let candidate = slot;
    while (candidate < index.slotCount && index.get(candidate, STATE_BITS_COLUMN) === REMOVED_BITS) candidate++;
    return candidate;
  }

  #markDirty(): void {
    const { context } = this;
    if (this.#dirtyGeneration === context.checkpointGeneration) return;
    this.#dirtyGeneration = context.checkpointGeneration;
    context.dirtyPages.add(this);
  }

  #sealIfLarge(): void {
    this.#isSealed =
      this.#storedSlotCount >= PAGE_MESSAGES_MAX * SEAL_FILL_RATIO || this.bytes >= ARENA_BYTES_MAX * SEAL_FILL_RATIO;
  }

  #freeMemory(): void {
    this.arena.clear();
    this.index.clear();
  }

  /** Throws if the stored row is missing or does not match the index, which indicates corruption beyond this page. */
  #readBodiesRow(): BodiesRow {
    const { backlogName, baseId } = this;
    const value = this.context.readRow(encodePageKey(backlogName, baseId, ROW_KIND.bodies));
    const page = `the message page at ${baseId} of queue ${backlogName}`;
    if (value === undefined) throw new Error(`${page} is neither in memory nor in the state store`);
    const row = new BodiesRow(value);
    if (row.count !== this.#storedSlotCount)
      throw new Error(`${page} should have ${this.#storedSlotCount} messages, but the state store has ${row.count}`);
    for (let slot = 0; slot < row.count; slot++) {
      const length = this.lengthAt(slot);
      if (row.idOffsetAt(slot) !== this.index.get(slot, ID_OFFSET_COLUMN) || row.bodyLengthAt(slot) !== length)
        throw new Error(
          `message ${this.idAt(slot)} of queue ${backlogName} has ${length} bytes, but in the state store` +
            ` message ${baseId + row.idOffsetAt(slot)} has ${row.bodyLengthAt(slot)}`,
        );
    }
    return row;
  }
}

function timerClockOf(state: number): TimerClock {
  return state === STATES.taken ? TIMER_CLOCKS.cluster : TIMER_CLOCKS.wall;
}

/** True if a message is neither new nor removed, so that the one-bit format of the states row cannot store it. */
function needsFullStateBits(bits: number): boolean {
  return bits !== REMOVED_BITS && bits !== NEW_MESSAGE_BITS;
}
