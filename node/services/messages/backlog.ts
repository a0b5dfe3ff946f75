/** The messages of one queue that have the same priority, by id, in chunks. The first message is found at once, any other by binary search. */
import { Chunk, type Fate, FRESH } from './chunk.js';
import { Ledger } from './ledger.js';
import { STATES } from './states.js';
import { StateCounts, type Tally } from './tally.js';

/** Where a message is. Valid until a message is added to this backlog or removed from it. */
export interface Spot {
  readonly backlog: Backlog;
  readonly id: number;
  readonly chunk: Chunk;
  /** `at`: index of the chunk in the backlog. `slot`: index of the message in the chunk. */
  readonly at: number;
  readonly slot: number;
}

/** A message with its body, as it is handed out. */
export interface Message extends Spot {
  /** Not to be changed, nor to be kept beyond the current entry. */
  readonly body: Buffer;
}

/** Bytes that a message counts for besides its body, when bodies are fetched ahead. */
const MESSAGE_BYTES = 16;
/** Most bytes that are fetched ahead for a queue that is being consumed. */
const AHEAD_BYTES_MAX = 2 << 20;

export class Backlog {
  /** The name under which the rows of this backlog are stored. */
  readonly name: string;
  /** Messages, whatever their states. */
  size = 0;
  /** Messages that are ready. */
  ready = 0;
  /** Ascending by `base`. The last chunk may be empty as long as the state store does not know it: it takes the next messages. */
  readonly chunks: Chunk[] = [];
  readonly #ledger: Ledger<Chunk, Backlog>;
  readonly #tally: Tally;
  /** Bytes that may be fetched ahead: consumed messages add to them. */
  #credit = 0;
  /** Chunks before this index have no ready messages. */
  #opening = 0;

  /** `tally`: the one of its queue. */
  constructor(name: string, ledger: Ledger<Chunk, Backlog>, tally: Tally) {
    this.name = name;
    this.#ledger = ledger;
    this.#tally = tally;
  }

  /** Adds a message. Its id has to be above all ids that this queue ever had. The body is copied. */
  append(id: number, body: Buffer, fate = FRESH): void {
    const chunk = this.#chunkFor(id, body.length);
    const { ready } = chunk;
    chunk.append(id, body, fate);
    this.#opening = Math.min(this.#opening, this.chunks.length - 1);
    this.ready += chunk.ready - ready;
    this.#count(1, body.length);
  }

  /**
   * Adds a chunk from its row of bodies in the state store, above all others. `keep`: the bodies come into memory. @throws Error when the row is no row of
   * bodies
   */
  load(base: number, value: Buffer, keep: boolean): void {
    const chunk = new Chunk(this.name, base, this.#ledger, this.#tally.states);
    chunk.load(value, keep);
    this.chunks.push(chunk);
    this.ready += chunk.ready;
    this.#count(chunk.live, chunk.bytes);
  }

  /** Takes over the row of states of the chunk that was loaded last. @throws Error when the row is no row of states */
  loadStates(base: number, value: Buffer): void {
    const chunk = this.chunks[this.chunks.length - 1];
    if (chunk?.base !== base) throw new Error('a row of message states has no preceding row of messages');
    const { live, bytes, ready } = chunk;
    chunk.loadStates(value);
    this.ready += chunk.ready - ready;
    this.#count(chunk.live - live, chunk.bytes - bytes);
  }

  /** The first message that is ready. */
  first(): Message | undefined {
    if (this.ready === 0) return undefined;
    const chunk = this.#firstReadyChunk();
    const slot = chunk.first();
    return { backlog: this, id: chunk.idAt(slot), chunk, at: this.#opening, slot, body: this.bodyOf(chunk, slot) };
  }

  /** Where a message is; undefined when it is not here. */
  find(id: number): Spot | undefined {
    const at = this.#at(id);
    const chunk = this.chunks[at];
    const slot = chunk?.find(id) ?? -1;
    return chunk === undefined || slot === -1 ? undefined : { backlog: this, id, chunk, at, slot };
  }

  /** The body of a message, not to be changed. */
  bodyOf(chunk: Chunk, slot: number): Buffer {
    chunk.fetch();
    return chunk.bodyAt(slot);
  }

  /** Changes the state of a message that stays in the queue. */
  turn({ chunk, at, slot }: Spot, fate: Fate): void {
    const { ready } = chunk;
    chunk.turn(slot, fate);
    this.ready += chunk.ready - ready;
    this.#opening = Math.min(this.#opening, at);
  }

  /** Removes a message. */
  remove({ chunk, at, slot }: Spot): void {
    const length = chunk.lengthAt(slot);
    if (chunk.stateAt(slot) === STATES.ready) this.ready--;
    chunk.remove(slot);
    this.#count(-1, -length);
    this.#earn(2 * (length + MESSAGE_BYTES));
    if (chunk.live === 0 && (chunk.known || at < this.chunks.length - 1)) this.#discard(at, chunk);
  }

  /** Messages with greater ids than `id`, ascending, in the states whose bits are set in `states`. No message may be added or removed meanwhile. */
  *behind(id: number, states: number): IterableIterator<Spot> {
    for (let at = this.#at(id); at < this.chunks.length; at++) {
      const chunk = this.chunks[at] as Chunk;
      for (let slot = 0; slot < chunk.index.rows; slot++)
        if (((states >>> chunk.countedStateAt(slot)) & 1) === 1 && chunk.idAt(slot) > id)
          yield { backlog: this, id: chunk.idAt(slot), chunk, at, slot };
    }
  }

  /** The ids below `id` in the states whose bits are set, descending. No message may be added or removed meanwhile. */
  *idsBelow(id: number, states: number): IterableIterator<number> {
    for (let at = Math.min(this.#at(id), this.chunks.length - 1); at >= 0; at--) {
      const chunk = this.chunks[at] as Chunk;
      for (let slot = chunk.index.rows - 1; slot >= 0; slot--)
        if (((states >>> chunk.countedStateAt(slot)) & 1) === 1 && chunk.idAt(slot) < id) yield chunk.idAt(slot);
    }
  }

  /** How long some of the messages have been ready, ms. For messages that were read back from the state store, it may have been longer. */
  age(now: number): number {
    return this.ready === 0 ? 0 : this.#firstReadyChunk().age(now);
  }

  /** Some message must be ready. Chunks without one, of dead letters for example, are skipped only once. */
  #firstReadyChunk(): Chunk {
    while (this.chunks[this.#opening]?.ready === 0) this.#opening++;
    return this.chunks[this.#opening] as Chunk;
  }

  /** The rows of all messages, by id, as a new queue would store them: the same whatever was added, removed and stored before. */
  *rows(): IterableIterator<[Buffer, Buffer]> {
    const ledger = new Ledger<Chunk, Backlog>(() => undefined);
    let packing: Chunk | undefined;
    for (const chunk of this.chunks) {
      for (const [id, body, fate] of chunk.messages()) {
        if (!packing?.takes(id, body.length)) {
          yield* rowsOf(packing);
          packing = new Chunk(this.name, id, ledger, new StateCounts(), packing?.arena.used);
        }
        packing.append(id, body, fate);
      }
    }
    yield* rowsOf(packing);
  }

  /** True while consumed messages allow that more bodies are fetched. */
  get wants(): boolean {
    return this.#credit > 0;
  }

  /** Reads bodies at the front into memory, chunk by chunk, as far ahead as consumed messages allow, until `bytes_max` is passed. Returns the bytes fetched. */
  fetch(bytes_max: number): number {
    let fetched = 0;
    let ahead = 0;
    for (const chunk of this.chunks) {
      const bytes = chunk.bytes + chunk.live * MESSAGE_BYTES;
      ahead += bytes;
      if (chunk.away) {
        chunk.fetch();
        fetched += bytes;
        this.#credit = Math.max(0, this.#credit - bytes);
        if (fetched >= bytes_max || this.#credit === 0) return fetched;
      }
      if (ahead >= AHEAD_BYTES_MAX) break;
    }
    this.#credit = 0;
    return fetched;
  }

  /** Gives back the memory that was kept for the next message: the queue is empty and forgotten. */
  retire(): void {
    const last = this.chunks.pop();
    last?.retire();
  }

  /** Counts messages that were added, or removed when the numbers are negative, and the bytes of their bodies. */
  #count(messages: number, bytes: number): void {
    if (this.#tally.size === 0) this.#ledger.queues++;
    this.size += messages;
    this.#tally.size += messages;
    if (this.#tally.size === 0) this.#ledger.queues--;
    this.#tally.bytes += bytes;
    this.#ledger.bytes += bytes;
  }

  #earn(bytes: number): void {
    if (this.#credit === 0) this.#ledger.consumed.add(this);
    this.#credit = Math.min(this.#credit + bytes, AHEAD_BYTES_MAX);
  }

  /** The chunk that takes the next message. */
  #chunkFor(id: number, length: number): Chunk {
    const at = this.chunks.length - 1;
    const last = this.chunks[at];
    if (last?.takes(id, length)) return last;
    if (last?.live === 0) this.#discard(at, last);
    // Most queues are short. One that has filled a chunk is likely to fill the next.
    const chunk = new Chunk(this.name, id, this.#ledger, this.#tally.states, last?.arena.used);
    this.chunks.push(chunk);
    return chunk;
  }

  #discard(at: number, chunk: Chunk): void {
    if (at === 0) this.chunks.shift();
    else this.chunks.splice(at, 1);
    if (at < this.#opening) this.#opening--;
    chunk.retire();
  }

  /** The index of the chunk that would have the message. */
  #at(id: number): number {
    const second = this.chunks[1];
    if (second === undefined || id < second.base) return 0;
    let low = 1;
    let high = this.chunks.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((this.chunks[middle] as Chunk).base <= id) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

/** The rows of a chunk that was never written. */
function rowsOf(chunk: Chunk | undefined): [Buffer, Buffer][] {
  const rows: [Buffer, Buffer][] = [];
  chunk?.freeze();
  const room = (key: Buffer, bytes: number) => {
    const value = Buffer.allocUnsafe(bytes);
    rows.push([key, value]);
    return value;
  };
  chunk?.tell({ full: false, put: (key, value) => value.copy(room(key, value.length)), room, delete() {} });
  return rows;
}
