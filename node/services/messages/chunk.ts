/**
 * Neighbouring messages of one queue: an index in one typed array, and their bodies in an arena. No message has an object of its own on the heap.
 *
 * In the state store a chunk is two rows: one with the bodies, and one with the states of the messages since the bodies were written (rows.ts). Removing a
 * message changes only the second row; the first is written again only while it is small and messages are added.
 */
import type { RowSink } from '../part.js';
import { ARENA_BYTES_MAX, BodyArena } from './arena.js';
import { PageChanges, type PageSource } from './chunk-news.js';
import { CLOCKS, type StoreContext, type TimerClock } from './ledger.js';
import {
  BODY_LENGTH,
  BODY_OFFSET,
  DUE_TIME,
  EXPIRY,
  HOLDER,
  ID_OFFSET,
  ID_OFFSET_MAX,
  PageIndex,
  STATE_BITS,
} from './row-index.js';
import { BodiesRow, decodeStatesRow, encodePageKey, MESSAGE_HEADER_BYTES, ROW_KIND } from './rows.js';
import { BLOCKED, BLOCKED_DUE_TIME, NEW_BITS, REMOVED_BITS, STATES, stateOf } from './states.js';
import type { StateCounts } from './tally.js';

/** Most messages in a chunk. */
const PAGE_MESSAGES_MAX = 256;
/**
 * A chunk that was as full as this when it was stored takes no more messages. A larger share makes a cut write more bytes again for a few new messages; a
 * smaller one leaves small chunks in a queue whose messages trickle in.
 */
const SEAL_FILL_RATIO = 1 / 4;
/**
 * A chunk with a smaller share of its messages left is written again at the next cut if its bodies are in memory: one dead message must not hold the place of
 * all others.
 */
const SPARSE_RATIO = 1 / 8;
/** What a changed state adds to the ledger's `dirty`. */
const DIRTY_BYTES_PER_STATE_CHANGE = 1;

/** The state of a message: its state word (states.ts) and its times (row-index.ts). */
export interface StateRecord {
  readonly bits: number;
  readonly due: number;
  readonly holder: number;
  readonly expiry: number;
}

/** A new message: nobody has had it, and its state does not change by itself. */
export const NEW_RECORD: StateRecord = { bits: NEW_BITS, due: 0, holder: 0, expiry: 0 };
const REMOVED_RECORD: StateRecord = { bits: REMOVED_BITS, due: 0, holder: 0, expiry: 0 };

/** Messages of one queue with ascending ids. Inside a chunk, a message goes by its index: its slot. */
export class MessagePage implements PageSource {
  readonly queue: string;
  /** No message in the chunk has a lower id. */
  readonly baseId: number;
  /** Messages in the chunk, whatever their states. */
  liveCount = 0;
  /** Messages that are ready. */
  readyCount = 0;
  /** Messages that workers have. */
  inFlightCount = 0;
  /** Bytes of the bodies of all messages. */
  bytes = 0;
  /** True while the bodies are only in the state store. */
  isEvicted = false;
  readonly context: StoreContext<MessagePage>;
  readonly arena: BodyArena;
  readonly index: PageIndex;
  /** Since when there have always been ready messages, cluster time in ms; 0: not known. */
  #readySince = 0;
  /** For each clock, the time under which the chunk is among the timers: no state of its messages changes by itself before that. */
  readonly #timerTimes: [number, number] = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  /** Messages of the queue by state. */
  readonly #counts: StateCounts;
  /** No message is before this slot. */
  #firstLiveSlot = 0;
  /** No ready message is before this slot. */
  #readyCursor = 0;
  /** Messages whose state words have to be stored, because they are not as new. */
  #nonDefaultCount = 0;
  /** Slots below this one are in the stored row of bodies, or will be once the current cut is flushed. 0: there is no such row. */
  #storedSlots = 0;
  /** Messages that are not in the stored row of bodies. */
  #unstoredCount = 0;
  /** True when a row of states is stored, or will be. */
  #hasStatesRow = false;
  /** True when states have changed since that row was written. */
  #hasChangedStates = false;
  #isSealed = false;
  #dirtyGeneration = 0;
  /** What the current cut has yet to write of this chunk. */
  #pendingChanges: PageChanges | undefined;
  /** True when the current cut has written the rows of this chunk, but is not flushed yet. */
  #isAwaitingFlush = false;
  /** True when the chunk is empty and stays so: it is kept only until its rows are written. */
  #isDisposed = false;

  /** `counts`: messages of the queue by state; the chunk updates them. `expected`: bytes of bodies that are likely to come. */
  constructor(
    queue: string,
    baseId: number,
    context: StoreContext<MessagePage>,
    counts: StateCounts,
    expectedBytes = 0,
  ) {
    this.queue = queue;
    this.baseId = baseId;
    this.context = context;
    this.#counts = counts;
    this.arena = new BodyArena(context, expectedBytes);
    this.index = new PageIndex(context);
  }

  /** True when a message with that id and a body of `length` bytes may be added behind the others. */
  canAppend(id: number, length: number): boolean {
    const { slotCount } = this.index;
    if (this.#isSealed || slotCount >= PAGE_MESSAGES_MAX || id - this.baseId > ID_OFFSET_MAX) return false;
    return slotCount === 0 || (this.isEvicted ? this.bytes : this.arena.usedBytes) + length <= ARENA_BYTES_MAX;
  }

  /** Adds a message. Its id has to be above all others. The body is copied. */
  append(id: number, body: Buffer, record = NEW_RECORD): void {
    const { context } = this;
    this.ensureBodiesLoaded();
    this.index.add(id - this.baseId, body.length, this.arena.append(body));
    if (this.readyCount === 0) this.#readySince = context.now;
    this.readyCount++;
    this.#counts.add(STATES.ready, 1);
    if (record !== NEW_RECORD) this.#applyState(this.index.slotCount - 1, record);
    this.liveCount++;
    this.#unstoredCount++;
    this.bytes += body.length;
    context.messageCount++;
    context.dirtyBytes += MESSAGE_HEADER_BYTES + body.length;
    this.#markDirty();
  }

  /** The slot of the first ready message; there has to be one. */
  firstReadySlot(): number {
    return this.#readyCursor;
  }

  /** The slot of the next ready message behind a slot, or -1. */
  nextReadySlot(slot: number): number {
    const { index } = this;
    for (let candidate = slot + 1; candidate < index.slotCount; candidate++)
      if (stateOf(index.get(candidate, STATE_BITS)) === STATES.ready) return candidate;
    return -1;
  }

  /** The slot of a message, or -1 when it is not here. */
  findSlot(id: number): number {
    const slot = this.index.find(id - this.baseId);
    return slot !== -1 && this.index.get(slot, STATE_BITS) !== REMOVED_BITS ? slot : -1;
  }

  /** The state of a message (states.ts). */
  stateAt(slot: number): number {
    return stateOf(this.index.get(slot, STATE_BITS));
  }

  /** Like `stateAt`, but returns BLOCKED for a message that waits for its message group. */
  effectiveStateAt(slot: number): number {
    const state = this.stateAt(slot);
    return state === STATES.delayed && this.dueAt(slot) === BLOCKED_DUE_TIME ? BLOCKED : state;
  }

  idAt(slot: number): number {
    return this.baseId + this.index.get(slot, ID_OFFSET);
  }

  lengthAt(slot: number): number {
    return this.index.get(slot, BODY_LENGTH);
  }

  /** The body, as a slice of the arena: not to be changed. The bodies must be in memory. */
  bodyAt(slot: number): Buffer {
    return this.arena.slice(this.index.get(slot, BODY_OFFSET), this.index.get(slot, BODY_LENGTH));
  }

  /** The state and the times of a message. */
  recordAt(slot: number): StateRecord {
    const { index } = this;
    return {
      bits: index.get(slot, STATE_BITS),
      due: index.getTime(slot, DUE_TIME),
      holder: index.getTime(slot, HOLDER),
      expiry: index.getTime(slot, EXPIRY),
    };
  }

  /** Changes the state of a message that stays in the chunk. */
  setState(slot: number, record: StateRecord): void {
    this.#applyStateAndMarkDirty(slot, record);
  }

  /** The slot of the message whose state changes first by itself on that clock, or -1. */
  earliestDueSlot(clock: TimerClock): number {
    const { index } = this;
    let earliestSlot = -1;
    let due = Number.POSITIVE_INFINITY;
    for (let slot = 0; slot < index.slotCount; slot++) {
      const slotDue = index.getTime(slot, DUE_TIME);
      if (slotDue === 0 || slotDue >= due || clockOf(this.stateAt(slot)) !== clock) continue;
      earliestSlot = slot;
      due = slotDue;
    }
    return earliestSlot;
  }

  /** When the state of a message changes by itself, on the clock of its state, ms; 0: never. */
  dueAt(slot: number): number {
    return this.index.getTime(slot, DUE_TIME);
  }

  /** Sets the time under which the chunk is among the timers of a clock; Infinity: it is not among them. */
  setTimer(clock: TimerClock, time: number): void {
    const { queue, baseId } = this;
    const timers = this.context.timers[clock];
    if (this.#timerTimes[clock] < Number.POSITIVE_INFINITY) timers.delete([this.#timerTimes[clock], queue, baseId]);
    this.#timerTimes[clock] = time;
    if (time < Number.POSITIVE_INFINITY) timers.put([time, queue, baseId], this);
  }

  /** Calls `visit` for each message that a worker has, with the worker's session. */
  forEachInFlight(visit: (id: number, session: number) => void): void {
    if (this.inFlightCount === 0) return;
    for (let slot = 0; slot < this.index.slotCount; slot++)
      if (this.stateAt(slot) === STATES.taken) visit(this.idAt(slot), this.index.getTime(slot, HOLDER));
  }

  /** How long some of the messages have been ready, ms. For messages that were read back from the state store, it may have been longer. */
  readyAge(now: number): number {
    if (this.#readySince === 0) this.#readySince = now;
    return Math.max(0, now - this.#readySince);
  }

  /** Removes a message. */
  remove(slot: number): void {
    const { context } = this;
    const length = this.lengthAt(slot);
    this.#applyStateAndMarkDirty(slot, REMOVED_RECORD);
    if (slot >= this.#storedSlots) {
      // The state store never hears of a message that was added and removed between two cuts.
      this.#unstoredCount--;
      context.dirtyBytes -= MESSAGE_HEADER_BYTES + length;
    }
    this.liveCount--;
    this.bytes -= length;
    context.messageCount--;
    if (slot === this.#firstLiveSlot) this.#firstLiveSlot = this.#nextLiveSlot(slot + 1);
  }

  /** All messages, ascending. Bodies that are in the state store are read from there, and not kept in memory. */
  *messages(): IterableIterator<[id: number, body: Buffer, record: StateRecord]> {
    const row = this.isEvicted ? this.#readBodiesRow() : undefined;
    let bodyOffset = 0;
    for (let slot = 0; slot < this.index.slotCount; slot++) {
      const length = this.lengthAt(slot);
      const bits = this.index.get(slot, STATE_BITS);
      const body = () => (row === undefined ? this.bodyAt(slot) : row.bodies.subarray(bodyOffset, bodyOffset + length));
      if (bits !== REMOVED_BITS) yield [this.idAt(slot), body(), bits === NEW_BITS ? NEW_RECORD : this.recordAt(slot)];
      bodyOffset += length;
    }
  }

  /** Retires an empty chunk that gets no more messages: it is kept only until its rows are written. */
  dispose(): void {
    this.#isDisposed = true;
    for (const clock of Object.values(CLOCKS)) this.setTimer(clock, Number.POSITIVE_INFINITY);
    if (this.#storedSlots === 0) this.context.dirtyPages.delete(this);
    if (this.#pendingChanges === undefined) this.#freeMemory();
  }

  /** True when the state store has the chunk, or will once the current cut is flushed. */
  get isStored(): boolean {
    return this.#storedSlots > 0;
  }

  /** True when the bodies may leave memory: the state store has all of them. */
  get isEvictable(): boolean {
    return (
      this.arena.allocatedBytes > 0 &&
      this.#unstoredCount === 0 &&
      this.#pendingChanges === undefined &&
      !this.#isAwaitingFlush
    );
  }

  /** Frees the memory of the bodies. */
  evictBodies(): void {
    this.arena.clear();
    this.isEvicted = this.liveCount > 0;
  }

  /** Reads the bodies back into memory unless they are there. @throws Error when the state store does not have them as it should */
  ensureBodiesLoaded(): void {
    if (!this.isEvicted) return;
    const { index } = this;
    const { bodies } = this.#readBodiesRow();
    let bodyOffset = 0;
    let start = 0;
    for (let slot = 0; slot < this.#storedSlots; slot++) {
      if (slot === this.#firstLiveSlot) start = bodyOffset;
      index.set(slot, BODY_OFFSET, bodyOffset - start);
      bodyOffset += this.lengthAt(slot);
    }
    this.arena.append(bodies.subarray(start));
    this.isEvicted = false;
  }

  /** Loads a row of bodies. The bodies stay in the state store unless `keep` is true. @throws Error when the row is no row of bodies */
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
    this.liveCount = this.readyCount = this.#storedSlots = row.count;
    this.#counts.add(STATES.ready, row.count);
    this.bytes = bodyOffset;
    context.messageCount += row.count;
    this.#sealIfLarge();
    if (keepBodies) this.arena.append(row.bodies);
    else this.isEvicted = true;
  }

  /** Loads the row of states of this chunk. @throws Error when the row is no row of states */
  loadStates(value: Buffer): void {
    const { index, context } = this;
    decodeStatesRow(value, this.#storedSlots, (slot, bits, due, holder, expiry) => {
      if (bits !== NEW_BITS) this.#applyState(slot, { bits, due, holder, expiry });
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

  /** Begins a cut: true when the chunk has rows to write. */
  beginCheckpoint(): boolean {
    const emptyStatesChange = this.#hasStatesRow ? 'delete' : 'none';
    if (this.liveCount === 0 && this.#storedSlots > 0) {
      this.#pendingChanges = new PageChanges(this, 0, 0, 'delete', emptyStatesChange);
    } else if (this.#unstoredCount > 0 || this.#isSparse) {
      this.index.compact();
      this.#firstLiveSlot = 0;
      this.#readyCursor = this.readyCount === 0 ? this.index.slotCount : this.nextReadySlot(-1);
      this.#storedSlots = this.index.slotCount;
      this.#unstoredCount = 0;
      this.#pendingChanges = new PageChanges(
        this,
        this.#storedSlots,
        this.bytes,
        'put',
        this.#nonDefaultCount > 0 ? 'put' : emptyStatesChange,
      );
      this.#hasStatesRow = this.#nonDefaultCount > 0;
      this.#sealIfLarge();
    } else if (this.#hasChangedStates) {
      this.#pendingChanges = new PageChanges(this, this.#storedSlots, 0, 'none', 'put');
      this.#hasStatesRow = true;
    }
    this.#hasChangedStates = false;
    return this.#pendingChanges !== undefined;
  }

  /** Writes the rows as they were at the cut, until `out` is full. True when none is left. */
  writeCheckpointRows(out: RowSink): boolean {
    if (this.#pendingChanges?.writeRows(out) === false) return false;
    this.#pendingChanges = undefined;
    this.#isAwaitingFlush = true;
    if (this.#isDisposed) this.#freeMemory();
    return true;
  }

  /** The cut was flushed to the state store. */
  onCheckpointFlushed(): void {
    this.#isAwaitingFlush = false;
  }

  /** Changes the state of a message, and marks it as news for the state store. */
  #applyStateAndMarkDirty(slot: number, record: StateRecord): void {
    if (slot < this.#storedSlots) {
      this.#pendingChanges?.captureStates();
      this.#hasChangedStates = true;
      this.context.dirtyBytes += DIRTY_BYTES_PER_STATE_CHANGE;
      this.#markDirty();
    }
    this.#applyState(slot, record);
  }

  /** Records the new state of a message, and updates all counts. */
  #applyState(slot: number, { bits, due, holder, expiry }: StateRecord): void {
    const { index, context } = this;
    const oldBits = index.get(slot, STATE_BITS);
    const oldState = stateOf(oldBits) === STATES.delayed ? this.effectiveStateAt(slot) : stateOf(oldBits);
    const newState = stateOf(bits) === STATES.delayed && due === BLOCKED_DUE_TIME ? BLOCKED : stateOf(bits);
    const [oldHolder, newHolder] = [
      oldState === STATES.taken ? index.getTime(slot, HOLDER) : 0,
      newState === STATES.taken ? holder : 0,
    ];
    if (oldHolder !== newHolder) context.inFlight.transfer(oldHolder, newHolder);
    index.set(slot, STATE_BITS, bits);
    if (index.hasTimes || due + holder + expiry > 0) {
      index.setTime(slot, DUE_TIME, due);
      index.setTime(slot, HOLDER, holder);
      index.setTime(slot, EXPIRY, expiry);
      const clock = clockOf(newState);
      if (due > 0 && due < this.#timerTimes[clock]) this.setTimer(clock, due);
    }
    const nonDefaultDelta = Number(isNonDefault(bits)) - Number(isNonDefault(oldBits));
    this.#nonDefaultCount += nonDefaultDelta;
    context.nonDefaultCount += nonDefaultDelta;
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
    if (isReady) this.#readyCursor = Math.min(this.#readyCursor, slot);
    else if (slot === this.#readyCursor)
      this.#readyCursor = this.readyCount === 0 ? this.index.slotCount : this.nextReadySlot(slot);
  }

  /** True when few messages are left, and the state store has not been told so. */
  get #isSparse(): boolean {
    return this.#hasChangedStates && !this.isEvicted && this.liveCount < this.#storedSlots * SPARSE_RATIO;
  }

  /** The first slot from `slot` on whose message was not removed, or the number of slots. */
  #nextLiveSlot(slot: number): number {
    const { index } = this;
    let candidate = slot;
    while (candidate < index.slotCount && index.get(candidate, STATE_BITS) === REMOVED_BITS) candidate++;
    return candidate;
  }

  #markDirty(): void {
    const { context } = this;
    if (this.#dirtyGeneration === context.generation) return;
    this.#dirtyGeneration = context.generation;
    context.dirtyPages.add(this);
  }

  #sealIfLarge(): void {
    this.#isSealed =
      this.#storedSlots >= PAGE_MESSAGES_MAX * SEAL_FILL_RATIO || this.bytes >= ARENA_BYTES_MAX * SEAL_FILL_RATIO;
  }

  #freeMemory(): void {
    this.arena.clear();
    this.index.clear();
  }

  /** Reads the stored row of bodies. @throws Error when it is missing or another one: then more than this chunk is damaged */
  #readBodiesRow(): BodiesRow {
    const { queue, baseId } = this;
    const value = this.context.readRow(encodePageKey(queue, baseId, ROW_KIND.bodies));
    if (value === undefined)
      throw new Error(`the message page at ${baseId} of queue ${queue} is neither in memory nor in the state store`);
    const row = new BodiesRow(value);
    if (row.count !== this.#storedSlots)
      throw new Error(
        `the message page at ${baseId} of queue ${queue} should have ${this.#storedSlots} messages, but the state store has ${row.count}`,
      );
    for (let slot = 0; slot < row.count; slot++) {
      const length = this.lengthAt(slot);
      if (row.idOffsetAt(slot) !== this.index.get(slot, ID_OFFSET) || row.bodyLengthAt(slot) !== length)
        throw new Error(
          `message ${this.idAt(slot)} of queue ${queue} has ${length} bytes, but in the state store` +
            ` message ${baseId + row.idOffsetAt(slot)} has ${row.bodyLengthAt(slot)}`,
        );
    }
    return row;
  }
}

/** The clock that decides when a message in that state changes by itself. */
function clockOf(state: number): TimerClock {
  return state === STATES.taken ? CLOCKS.counted : CLOCKS.date;
}

/** True when one bit cannot tell the state: see `statesValue`. */
function isNonDefault(bits: number): boolean {
  return bits !== REMOVED_BITS && bits !== NEW_BITS;
}
