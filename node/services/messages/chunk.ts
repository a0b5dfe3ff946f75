/**
 * Neighbouring messages of one queue: an index in one typed array, and their bodies in an arena. No message has an object of its own on the heap.
 *
 * In the state store a chunk is two rows: one with the bodies, and one with the states of the messages since the bodies were written (rows.ts). Removing a
 * message changes only the second row; the first is written again only while it is small and messages are added.
 */
import type { RowSink } from '../part.js';
import { ARENA_BYTES_MAX, Arena } from './arena.js';
import { ChunkNews, type ChunkSource } from './chunk-news.js';
import { CLOCKS, type Clock, type Ledger } from './ledger.js';
import { DUE, END, HOLDER, LENGTH, OFFSET, OFFSET_MAX, PLACE, RowIndex, STATE } from './row-index.js';
import { BodiesRow, COLUMNS_BYTES, chunkKey, eachState, KIND } from './rows.js';
import { BLOCKED, GONE, ITS_TURN, NEW, STATES, stateOf } from './states.js';
import type { StateCounts } from './tally.js';

/** Most messages in a chunk. */
const ROWS_MAX = 256;
/**
 * A chunk that was as full as this when it was stored takes no more messages. A larger share makes a cut write more bytes again for a few new messages; a
 * smaller one leaves small chunks in a queue whose messages trickle in.
 */
const SEALED_SHARE = 1 / 4;
/**
 * A chunk with a smaller share of its messages left is written again at the next cut if its bodies are in memory: one dead message must not hold the place of
 * all others.
 */
const LEFT_SHARE = 1 / 8;
/** What a changed state adds to the ledger's `dirty`. */
const STATE_BYTES = 1;

/** The state of a message: its state word (states.ts) and its times (row-index.ts). */
export interface Fate {
  readonly word: number;
  readonly due: number;
  readonly holder: number;
  readonly end: number;
}

/** A new message: nobody has had it, and its state does not change by itself. */
export const FRESH: Fate = { word: NEW, due: 0, holder: 0, end: 0 };
const REMOVED: Fate = { word: GONE, due: 0, holder: 0, end: 0 };

/** Messages of one queue with ascending ids. Inside a chunk, a message goes by its index: its slot. */
export class Chunk implements ChunkSource {
  readonly queue: string;
  /** No message in the chunk has a lower id. */
  readonly base: number;
  /** Messages in the chunk, whatever their states. */
  live = 0;
  /** Messages that are ready. */
  ready = 0;
  /** Messages that workers have. */
  taken = 0;
  /** Bytes of the bodies of all messages. */
  bytes = 0;
  /** True while the bodies are only in the state store. */
  away = false;
  readonly ledger: Ledger<Chunk>;
  readonly arena: Arena;
  readonly index: RowIndex;
  /** Since when there have always been ready messages, cluster time in ms; 0: not known. */
  #since = 0;
  /** For each clock, the time under which the chunk is among the timers: no state of its messages changes by itself before that. */
  readonly #wakes: [number, number] = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  /** Messages of the queue by state. */
  readonly #counts: StateCounts;
  /** No message is before this slot. */
  #front = 0;
  /** No ready message is before this slot. */
  #open = 0;
  /** Messages whose state words have to be stored, because they are not as new. */
  #worded = 0;
  /** Slots below this one are in the stored row of bodies, or will be once the current cut is flushed. 0: there is no such row. */
  #stored = 0;
  /** Messages that are not in the stored row of bodies. */
  #unstored = 0;
  /** True when a row of states is stored, or will be. */
  #marked = false;
  /** True when states have changed since that row was written. */
  #stale = false;
  #sealed = false;
  #changedIn = 0;
  /** What the current cut has yet to write of this chunk. */
  #news: ChunkNews | undefined;
  /** True when the current cut has written the rows of this chunk, but is not flushed yet. */
  #told = false;
  /** True when the chunk is empty and stays so: it is kept only until its rows are written. */
  #retired = false;

  /** `counts`: messages of the queue by state; the chunk updates them. `expected`: bytes of bodies that are likely to come. */
  constructor(queue: string, base: number, ledger: Ledger<Chunk>, counts: StateCounts, expected = 0) {
    this.queue = queue;
    this.base = base;
    this.ledger = ledger;
    this.#counts = counts;
    this.arena = new Arena(ledger, expected);
    this.index = new RowIndex(ledger);
  }

  /** True when a message with that id and a body of `length` bytes may be added behind the others. */
  takes(id: number, length: number): boolean {
    const { rows } = this.index;
    if (this.#sealed || rows >= ROWS_MAX || id - this.base > OFFSET_MAX) return false;
    return rows === 0 || (this.away ? this.bytes : this.arena.used) + length <= ARENA_BYTES_MAX;
  }

  /** Adds a message. Its id has to be above all others. The body is copied. */
  append(id: number, body: Buffer, fate = FRESH): void {
    const { ledger } = this;
    this.fetch();
    this.index.add(id - this.base, body.length, this.arena.keep(body));
    if (this.ready === 0) this.#since = ledger.now;
    this.ready++;
    this.#counts.add(STATES.ready, 1);
    if (fate !== FRESH) this.#become(this.index.rows - 1, fate);
    this.live++;
    this.#unstored++;
    this.bytes += body.length;
    ledger.size++;
    ledger.dirty += COLUMNS_BYTES + body.length;
    this.#changes();
  }

  /** The slot of the first ready message; there has to be one. */
  first(): number {
    return this.#open;
  }

  /** The slot of the next ready message behind a slot, or -1. */
  next(slot: number): number {
    const { index } = this;
    for (let next = slot + 1; next < index.rows; next++)
      if (stateOf(index.get(next, STATE)) === STATES.ready) return next;
    return -1;
  }

  /** The slot of a message, or -1 when it is not here. */
  find(id: number): number {
    const slot = this.index.find(id - this.base);
    return slot !== -1 && this.index.get(slot, STATE) !== GONE ? slot : -1;
  }

  /** The state of a message (states.ts). */
  stateAt(slot: number): number {
    return stateOf(this.index.get(slot, STATE));
  }

  /** Like `stateAt`, but returns BLOCKED for a message that waits for its message group. */
  countedStateAt(slot: number): number {
    const state = this.stateAt(slot);
    return state === STATES.delayed && this.dueAt(slot) === ITS_TURN ? BLOCKED : state;
  }

  idAt(slot: number): number {
    return this.base + this.index.get(slot, OFFSET);
  }

  lengthAt(slot: number): number {
    return this.index.get(slot, LENGTH);
  }

  /** The body, as a slice of the arena: not to be changed. The bodies must be in memory. */
  bodyAt(slot: number): Buffer {
    return this.arena.at(this.index.get(slot, PLACE), this.index.get(slot, LENGTH));
  }

  /** The state and the times of a message. */
  fateOf(slot: number): Fate {
    const { index } = this;
    return {
      word: index.get(slot, STATE),
      due: index.time(slot, DUE),
      holder: index.time(slot, HOLDER),
      end: index.time(slot, END),
    };
  }

  /** Changes the state of a message that stays in the chunk. */
  turn(slot: number, fate: Fate): void {
    this.#change(slot, fate);
  }

  /** The slot of the message whose state changes first by itself on that clock, or -1. */
  earliest(clock: Clock): number {
    const { index } = this;
    let earliest = -1;
    let due = Number.POSITIVE_INFINITY;
    for (let slot = 0; slot < index.rows; slot++) {
      const at = index.time(slot, DUE);
      if (at === 0 || at >= due || clockOf(this.stateAt(slot)) !== clock) continue;
      earliest = slot;
      due = at;
    }
    return earliest;
  }

  /** When the state of a message changes by itself, on the clock of its state, ms; 0: never. */
  dueAt(slot: number): number {
    return this.index.time(slot, DUE);
  }

  /** Sets the time under which the chunk is among the timers of a clock; Infinity: it is not among them. */
  wakeAt(clock: Clock, time: number): void {
    const { queue, base } = this;
    const timers = this.ledger.timers[clock];
    if (this.#wakes[clock] < Number.POSITIVE_INFINITY) timers.delete([this.#wakes[clock], queue, base]);
    this.#wakes[clock] = time;
    if (time < Number.POSITIVE_INFINITY) timers.put([time, queue, base], this);
  }

  /** Calls `visit` for each message that a worker has, with the worker's session. */
  eachTaken(visit: (id: number, session: number) => void): void {
    if (this.taken === 0) return;
    for (let slot = 0; slot < this.index.rows; slot++)
      if (this.stateAt(slot) === STATES.taken) visit(this.idAt(slot), this.index.time(slot, HOLDER));
  }

  /** How long some of the messages have been ready, ms. For messages that were read back from the state store, it may have been longer. */
  age(now: number): number {
    if (this.#since === 0) this.#since = now;
    return Math.max(0, now - this.#since);
  }

  /** Removes a message. */
  remove(slot: number): void {
    const { ledger } = this;
    const length = this.lengthAt(slot);
    this.#change(slot, REMOVED);
    if (slot >= this.#stored) {
      // The state store never hears of a message that was added and removed between two cuts.
      this.#unstored--;
      ledger.dirty -= COLUMNS_BYTES + length;
    }
    this.live--;
    this.bytes -= length;
    ledger.size--;
    if (slot === this.#front) this.#front = this.#messageFrom(slot + 1);
  }

  /** All messages, ascending. Bodies that are in the state store are read from there, and not kept in memory. */
  *messages(): IterableIterator<[id: number, body: Buffer, fate: Fate]> {
    const row = this.away ? this.#readBack() : undefined;
    let place = 0;
    for (let slot = 0; slot < this.index.rows; slot++) {
      const length = this.lengthAt(slot);
      const word = this.index.get(slot, STATE);
      const body = () => (row === undefined ? this.bodyAt(slot) : row.bodies.subarray(place, place + length));
      if (word !== GONE) yield [this.idAt(slot), body(), word === NEW ? FRESH : this.fateOf(slot)];
      place += length;
    }
  }

  /** Retires an empty chunk that gets no more messages: it is kept only until its rows are written. */
  retire(): void {
    this.#retired = true;
    for (const clock of Object.values(CLOCKS)) this.wakeAt(clock, Number.POSITIVE_INFINITY);
    if (this.#stored === 0) this.ledger.changed.delete(this);
    if (this.#news === undefined) this.#free();
  }

  /** True when the state store has the chunk, or will once the current cut is flushed. */
  get known(): boolean {
    return this.#stored > 0;
  }

  /** True when the bodies may leave memory: the state store has all of them. */
  get droppable(): boolean {
    return this.arena.size > 0 && this.#unstored === 0 && this.#news === undefined && !this.#told;
  }

  /** Frees the memory of the bodies. */
  drop(): void {
    this.arena.clear();
    this.away = this.live > 0;
  }

  /** Reads the bodies back into memory unless they are there. @throws Error when the state store does not have them as it should */
  fetch(): void {
    if (!this.away) return;
    const { index } = this;
    const { bodies } = this.#readBack();
    let place = 0;
    let start = 0;
    for (let slot = 0; slot < this.#stored; slot++) {
      if (slot === this.#front) start = place;
      index.set(slot, PLACE, place - start);
      place += this.lengthAt(slot);
    }
    this.arena.keep(bodies.subarray(start));
    this.away = false;
  }

  /** Loads a row of bodies. The bodies stay in the state store unless `keep` is true. @throws Error when the row is no row of bodies */
  load(value: Buffer, keep: boolean): void {
    const { index, ledger } = this;
    const row = new BodiesRow(value);
    index.reserve(row.count);
    let place = 0;
    for (let slot = 0; slot < row.count; slot++) {
      const length = row.length(slot);
      index.add(row.offset(slot), length, place);
      place += length;
    }
    this.live = this.ready = this.#stored = row.count;
    this.#counts.add(STATES.ready, row.count);
    this.bytes = place;
    ledger.size += row.count;
    this.#seal();
    if (keep) this.arena.keep(row.bodies);
    else this.away = true;
  }

  /** Loads the row of states of this chunk. @throws Error when the row is no row of states */
  loadStates(value: Buffer): void {
    const { index, ledger } = this;
    eachState(value, this.#stored, (slot, word, due, holder, end) => {
      if (word !== NEW) this.#become(slot, { word, due, holder, end });
      if (word !== GONE) return;
      this.live--;
      this.bytes -= this.lengthAt(slot);
      ledger.size--;
    });
    this.#marked = true;
    this.#front = this.#messageFrom(0);
    if (this.#front === index.rows)
      throw new Error('a row of message states marks all its messages as deleted, so it should not exist');
  }

  /** Begins a cut: true when the chunk has rows to write. */
  freeze(): boolean {
    const gone = this.#marked ? 'delete' : 'none';
    if (this.live === 0 && this.#stored > 0) {
      this.#news = new ChunkNews(this, 0, 0, 'delete', gone);
    } else if (this.#unstored > 0 || this.#isSparse) {
      this.index.compact();
      this.#front = 0;
      this.#open = this.ready === 0 ? this.index.rows : this.next(-1);
      this.#stored = this.index.rows;
      this.#unstored = 0;
      this.#news = new ChunkNews(this, this.#stored, this.bytes, 'put', this.#worded > 0 ? 'put' : gone);
      this.#marked = this.#worded > 0;
      this.#seal();
    } else if (this.#stale) {
      this.#news = new ChunkNews(this, this.#stored, 0, 'none', 'put');
      this.#marked = true;
    }
    this.#stale = false;
    return this.#news !== undefined;
  }

  /** Writes the rows as they were at the cut, until `out` is full. True when none is left. */
  tell(out: RowSink): boolean {
    if (this.#news?.tell(out) === false) return false;
    this.#news = undefined;
    this.#told = true;
    if (this.#retired) this.#free();
    return true;
  }

  /** The cut was flushed to the state store. */
  settle(): void {
    this.#told = false;
  }

  /** Changes the state of a message, and marks it as news for the state store. */
  #change(slot: number, fate: Fate): void {
    if (slot < this.#stored) {
      this.#news?.keepStates();
      this.#stale = true;
      this.ledger.dirty += STATE_BYTES;
      this.#changes();
    }
    this.#become(slot, fate);
  }

  /** Records the new state of a message, and updates all counts. */
  #become(slot: number, { word, due, holder, end }: Fate): void {
    const { index, ledger } = this;
    const before = index.get(slot, STATE);
    const was = stateOf(before) === STATES.delayed ? this.countedStateAt(slot) : stateOf(before);
    const is = stateOf(word) === STATES.delayed && due === ITS_TURN ? BLOCKED : stateOf(word);
    const [had, has] = [was === STATES.taken ? index.time(slot, HOLDER) : 0, is === STATES.taken ? holder : 0];
    if (had !== has) ledger.hands.pass(had, has);
    index.set(slot, STATE, word);
    if (index.timed || due + holder + end > 0) {
      index.setTime(slot, DUE, due);
      index.setTime(slot, HOLDER, holder);
      index.setTime(slot, END, end);
      const clock = clockOf(is);
      if (due > 0 && due < this.#wakes[clock]) this.wakeAt(clock, due);
    }
    const worded = Number(isWorded(word)) - Number(isWorded(before));
    this.#worded += worded;
    ledger.worded += worded;
    if (was === is) return;
    if (was === STATES.dead) this.#counts.bury(-1, -this.lengthAt(slot));
    else if (is === STATES.dead) this.#counts.bury(1, this.lengthAt(slot));
    this.#counts.add(was, -1);
    this.#counts.add(is, 1);
    this.taken += Number(is === STATES.taken) - Number(was === STATES.taken);
    const isReady = is === STATES.ready;
    if (!isReady && was !== STATES.ready) return;
    if (isReady && this.ready === 0) this.#since = this.ledger.now;
    this.ready += isReady ? 1 : -1;
    if (isReady) this.#open = Math.min(this.#open, slot);
    else if (slot === this.#open) this.#open = this.ready === 0 ? this.index.rows : this.next(slot);
  }

  /** True when few messages are left, and the state store has not been told so. */
  get #isSparse(): boolean {
    return this.#stale && !this.away && this.live < this.#stored * LEFT_SHARE;
  }

  /** The first slot from `slot` on whose message was not removed, or the number of slots. */
  #messageFrom(slot: number): number {
    const { index } = this;
    let at = slot;
    while (at < index.rows && index.get(at, STATE) === GONE) at++;
    return at;
  }

  #changes(): void {
    const { ledger } = this;
    if (this.#changedIn === ledger.generation) return;
    this.#changedIn = ledger.generation;
    ledger.changed.add(this);
  }

  #seal(): void {
    this.#sealed = this.#stored >= ROWS_MAX * SEALED_SHARE || this.bytes >= ARENA_BYTES_MAX * SEALED_SHARE;
  }

  #free(): void {
    this.arena.clear();
    this.index.clear();
  }

  /** Reads the stored row of bodies. @throws Error when it is missing or another one: then more than this chunk is damaged */
  #readBack(): BodiesRow {
    const { queue, base } = this;
    const value = this.ledger.read(chunkKey(queue, base, KIND.bodies));
    if (value === undefined)
      throw new Error(`the message page at ${base} of queue ${queue} is neither in memory nor in the state store`);
    const row = new BodiesRow(value);
    if (row.count !== this.#stored)
      throw new Error(
        `the message page at ${base} of queue ${queue} should have ${this.#stored} messages, but the state store has ${row.count}`,
      );
    for (let slot = 0; slot < row.count; slot++) {
      const length = this.lengthAt(slot);
      if (row.offset(slot) !== this.index.get(slot, OFFSET) || row.length(slot) !== length)
        throw new Error(
          `message ${this.idAt(slot)} of queue ${queue} has ${length} bytes, but in the state store` +
            ` message ${base + row.offset(slot)} has ${row.length(slot)}`,
        );
    }
    return row;
  }
}

/** The clock that decides when a message in that state changes by itself. */
function clockOf(state: number): Clock {
  return state === STATES.taken ? CLOCKS.counted : CLOCKS.date;
}

/** True when one bit cannot tell the state: see `statesValue`. */
function isWorded(word: number): boolean {
  return word !== GONE && word !== NEW;
}
