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
import type { Chunk } from './chunk.js';
import { CLOCKS, type Clock, compareWaking, Ledger } from './ledger.js';
import { MessageQueue, readName } from './message-queue.js';
import { CHUNK_KEY, KIND, type ReadRow } from './rows.js';
import type { Hands, Load } from './tally.js';

/** The name of the message store among the tables of its group. */
export const MESSAGES_TABLE = 'messages';

/** Most bytes that one queue may fetch before the next one has its turn. */
const FETCH_BYTES_MAX = 65_536;
/** Empty queues that keep their memory, besides as many as there are filled ones. Most are filled again at once. */
const EMPTY_MAX = 256;
/** When bodies have to leave memory, this share of the allowed bytes is freed in addition, so that it need not happen every time. */
const SPARE_SHARE = 1 / 16;

/** A message whose state is due to change by itself. */
export interface Due {
  readonly queue: string;
  readonly id: number;
  /** How long ago the state was due to change, on the clock of the state, ms. */
  readonly late: number;
}

/** The message of a chunk whose state changes first. */
interface Waking {
  readonly chunk: Chunk;
  readonly slot: number;
  readonly late: number;
}

/** The messages of a shard, by (queue, id). */
export class Messages implements RowStore {
  /** True when all bodies stay in memory, because there is no state store that has them. */
  readonly #keeps: boolean;
  readonly #ledger: Ledger<Chunk, Backlog>;
  readonly #all = new Map<string, MessageQueue>();
  /** The chunks that the current cut has to write, by key; and the index of the next one. */
  #frozen: readonly Chunk[] | undefined;
  #telling = 0;
  /** Bytes that bodies took when no more could leave memory: until that number changes, there is no need to try again. */
  #stuck = 0;

  /**
   * `read` reads a row of the state store; its key has no table name. It is called only for rows that exist. Without it, `shrink` must not be called.
   */
  constructor(read?: ReadRow) {
    this.#keeps = read === undefined;
    this.#ledger = new Ledger(read ?? (() => undefined));
  }

  /** The messages of one queue; undefined when it has none and is forgotten. */
  find(queue: string): MessageQueue | undefined {
    return this.#all.get(queue);
  }

  /** The messages of one queue, to add one. Valid until the next call for another queue, which may forget empty queues. */
  of(queue: string): MessageQueue {
    const known = this.#all.get(queue);
    if (known !== undefined) return known;
    // At least half of the queues are empty now: so looking at all of them costs little for each one that was made.
    if (this.#all.size >= 2 * this.#ledger.queues + EMPTY_MAX) this.#forgetEmpty();
    const made = new MessageQueue(queue, this.#ledger);
    this.#all.set(queue, made);
    return made;
  }

  /** All queues that have messages. Their order has no meaning. */
  *filled(): IterableIterator<MessageQueue> {
    for (const queue of this.#all.values()) if (queue.size > 0) yield queue;
  }

  /** Messages of all queues in the states whose bits are set. */
  within(states: number): number {
    return this.#ledger.states.within(states);
  }

  /** Dead messages of all queues. */
  get dead(): Load {
    return this.#ledger.states.dead;
  }

  /**
   * How long the oldest ready message of all queues has been ready, ms, roughly. For messages that were read back from the state store, it may have been
   * longer.
   */
  age(now: number): number {
    let age = 0;
    for (const queue of this.filled()) age = Math.max(age, queue.age(now));
    return age;
  }

  /** Sets the cluster time, ms. */
  pass(time: number): void {
    this.#ledger.now = time;
  }

  get time(): number {
    return this.#ledger.now;
  }

  /** No message changes by itself before this time of the clock. */
  wake(clock: Clock): number {
    return earliest(this.#ledger.timers[clock]);
  }

  /**
   * The message that was due first to change by itself; undefined when none is due. Of several that were due at the same time, the one whose backlog and id
   * come first.
   */
  due({ time, date }: Instant): Due | undefined {
    const counted = this.#first(CLOCKS.counted, time);
    const dated = this.#first(CLOCKS.date, date);
    const first = counted === undefined || (dated !== undefined && isBefore(dated, counted)) ? dated : counted;
    if (first === undefined) return undefined;
    const { chunk, slot, late } = first;
    return { queue: readName(chunk.queue).queue, id: chunk.idAt(slot), late };
  }

  /** How many messages each session has taken. */
  get hands(): Hands {
    return this.#ledger.hands;
  }

  /** Messages that workers of these sessions have: queue, id and session, in this order. */
  takenBy(sessions: ReadonlySet<number>): (readonly [queue: string, id: number, session: number])[] {
    const found: (readonly [string, number, number])[] = [];
    let left = 0;
    for (const session of sessions) left += this.hands.of(session);
    if (left === 0) return found;
    for (const [, chunk] of this.#ledger.timers[CLOCKS.counted].scan())
      chunk.eachTaken((id, session) => {
        if (sessions.has(session)) found.push([readName(chunk.queue).queue, id, session]);
      });
    return found.sort(([queueA, idA], [queueB, idB]) => compareStrings(queueA, queueB) || idA - idB);
  }

  get size(): number {
    return this.#ledger.size;
  }

  /** Bytes of all bodies, in memory or not. */
  get bytes(): number {
    return this.#ledger.bytes;
  }

  /** Queues with messages. */
  get queues(): number {
    return this.#ledger.queues;
  }

  get dirtyBytes(): number {
    return this.#ledger.dirty;
  }

  get version(): number {
    return this.#ledger.worded > 0 ? 3 : ROWS_VERSION.oldest;
  }

  /** Bytes of memory that bodies take. */
  get resident(): number {
    return this.#ledger.resident;
  }

  /** Bytes of memory that the index takes. It always stays in memory. */
  get indexed(): number {
    return this.#ledger.indexed;
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    const backlogs = [...this.#all.values()].flatMap((queue) => queue.backlogs());
    backlogs.sort((a, b) => compareStrings(a.name, b.name));
    for (const backlog of backlogs) yield* backlog.rows();
  }

  beginCheckpoint(): void {
    if (this.#frozen !== undefined)
      throw new Error('a checkpoint view of the messages began before the previous one was flushed');
    const chunks = [...this.#ledger.changed].filter((chunk) => chunk.freeze());
    this.#frozen = chunks.sort((a, b) => compareStrings(a.queue, b.queue) || a.base - b.base);
    this.#telling = 0;
    this.#ledger.generation++;
    this.#ledger.changed = new Set();
    this.#ledger.dirty = 0;
  }

  write(out: RowSink): boolean {
    const frozen = this.#frozen ?? [];
    for (; this.#telling < frozen.length; this.#telling++) if (!frozen[this.#telling]?.tell(out)) return false;
    return true;
  }

  onFlushed(): void {
    const frozen = this.#frozen ?? [];
    if (this.#telling < frozen.length)
      throw new Error('a checkpoint view of the messages was flushed before all its rows were read');
    for (const chunk of frozen) chunk.settle();
    this.#frozen = undefined;
    this.#stuck = 0;
  }

  load(key: Buffer, value: Buffer): void {
    const [name, base, kind] = CHUNK_KEY.decode(key);
    const { queue, priority } = readName(name);
    const backlog = this.of(queue).level(priority);
    if (kind === KIND.bodies) backlog.load(base, value, this.#keeps);
    else if (kind === KIND.states) backlog.loadStates(base, value);
    else throw new Error(`a stored row of queue messages has the unknown kind ${kind}`);
  }

  /**
   * Frees the memory of bodies that the state store has, whole chunks at a time, until bodies take `bytes_max` or no more can be freed. Bodies that will be
   * consumed last go first. To be called after a cut was flushed, and when `resident` has grown.
   */
  shrink(bytes_max: number): void {
    if (this.#ledger.resident <= Math.max(bytes_max, this.#stuck)) return;
    const found: { chunk: Chunk; ahead: number }[] = [];
    for (const queue of this.#all.values())
      for (const { chunks } of queue.backlogs()) {
        let ahead = 0;
        for (const chunk of chunks) {
          if (chunk.droppable) found.push({ chunk, ahead });
          ahead += chunk.bytes;
        }
      }
    found.sort((a, b) => b.ahead - a.ahead);
    const goal = bytes_max * (1 - SPARE_SHARE);
    for (const { chunk } of found) {
      if (this.#ledger.resident <= goal) return;
      chunk.drop();
    }
    this.#stuck = this.#ledger.resident + bytes_max * SPARE_SHARE;
  }

  /**
   * Reads bodies back into memory that will be wanted soon: those at the front of queues that were consumed lately, in proportion to what was consumed. Exceeds
   * `bytes_max` by at most one chunk. Returns the bytes that were read.
   */
  prefetch(bytes_max: number): number {
    const { consumed } = this.#ledger;
    let left = bytes_max;
    for (const backlog of consumed) {
      if (left <= 0) break;
      consumed.delete(backlog);
      left -= backlog.fetch(Math.min(left, FETCH_BYTES_MAX));
      // The backlog's next turn comes after those of the others, in this loop if bytes are left by then.
      if (backlog.wants) consumed.add(backlog);
    }
    return bytes_max - left;
  }

  /** The first message that is due to change by itself on that clock; undefined when none is due. */
  #first(clock: Clock, now: number): Waking | undefined {
    const timers = this.#ledger.timers[clock];
    for (;;) {
      const first = timers.first();
      if (first === undefined) return undefined;
      const [[wake], chunk] = first;
      if (wake > now) return undefined;
      const slot = chunk.earliest(clock);
      const due = slot === -1 ? Number.POSITIVE_INFINITY : chunk.dueAt(slot);
      // The chunk may be registered for a change that no longer comes: acknowledgements leave it to this loop to correct the timer.
      if (due !== wake) chunk.wakeAt(clock, due);
      const [, earliest] = timers.first() ?? [];
      if (due <= now && earliest === chunk) return { chunk, slot, late: now - due };
    }
  }

  #forgetEmpty(): void {
    for (const [name, queue] of this.#all) {
      if (queue.size > 0) continue;
      this.#all.delete(name);
      queue.retire();
    }
  }
}

/** True when `a` was due before `b`, or at the same time and comes first in order. */
function isBefore(a: Waking, b: Waking): boolean {
  const order = compareWaking([-a.late, a.chunk.queue, a.chunk.base], [-b.late, b.chunk.queue, b.chunk.base]);
  return order < 0 || (order === 0 && a.slot < b.slot);
}
