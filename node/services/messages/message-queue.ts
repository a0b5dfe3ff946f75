/** The messages of one queue: a backlog for each priority. The highest priority is given out first. */
import { PRIORITY } from '../../../protocol/services/queues.js';
import { compareNumbers } from '../keys.js';
import { createIndex, type SortedIndex } from '../table.js';
import { Backlog, type Message, type Spot } from './backlog.js';
import { type Chunk, type Fate, FRESH } from './chunk.js';
import type { Ledger } from './ledger.js';
import { STATES } from './states.js';
import { type Load, Tally } from './tally.js';

/** Separates the name of a queue from a priority other than the normal one, in the names of backlogs. No queue has it in its name. */
const OF_PRIORITY = '\u0002';

/** The name of the backlog for one priority of a queue. */
function nameOf(queue: string, priority: number): string {
  return priority === PRIORITY.normal ? queue : `${queue}${OF_PRIORITY}${priority}`;
}

/** The queue and the priority of the backlog with that name. @throws Error when no backlog can have this name */
export function readName(name: string): { readonly queue: string; readonly priority: number } {
  const at = name.lastIndexOf(OF_PRIORITY);
  if (at === -1) return { queue: name, priority: PRIORITY.normal };
  const priority = Number(name.slice(at + 1));
  const queue = name.slice(0, at);
  if (nameOf(queue, priority) !== name || priority >>> 0 !== priority)
    throw new Error(`messages are stored under the unknown name ${JSON.stringify(name)}`);
  return { queue, priority };
}

export class MessageQueue {
  readonly name: string;
  readonly #ledger: Ledger<Chunk, Backlog>;
  readonly #tally: Tally;
  /** The priority of the message that was given out or found last: the next one is likely to have it too. */
  #likely: number = PRIORITY.normal;
  /** By priority. */
  readonly #levels: (Backlog | undefined)[] = new Array(PRIORITY.highest + 1).fill(undefined);
  /**
   * Backlogs of priorities above the highest, which schedules can fill before the switch. As in release 0.2.0, their
   * messages count as ready but cannot be found or delivered. Undefined if there are none.
   */
  #misfiled: SortedIndex<number, Backlog> | undefined;

  constructor(name: string, ledger: Ledger<Chunk, Backlog>) {
    this.name = name;
    this.#ledger = ledger;
    this.#tally = new Tally(ledger.states);
  }

  /** Messages, whatever their states. */
  get size(): number {
    return this.#tally.size;
  }

  /** Bytes of all bodies. */
  get bytes(): number {
    return this.#tally.bytes;
  }

  /** Messages that are ready. */
  get ready(): number {
    return this.in(STATES.ready);
  }

  /** Messages in that state (states.ts). */
  in(state: number): number {
    return this.#tally.states.in(state);
  }

  /** Dead messages. */
  get dead(): Load {
    return this.#tally.states.dead;
  }

  /** Messages in the states whose bits are set. */
  within(states: number): number {
    return this.#tally.states.within(states);
  }

  /** Adds a message. Its id has to be above all ids that this queue ever had. The body is copied. */
  append(id: number, body: Buffer, priority: number = PRIORITY.normal, fate = FRESH): void {
    this.level(priority).append(id, body, fate);
  }

  /** The backlog of a priority, to add messages to. Makes it when it is missing. */
  level(priority: number): Backlog {
    const isValid = priority <= PRIORITY.highest;
    const known = isValid ? this.#levels[priority] : this.#misfiled?.get(priority);
    if (known !== undefined) return known;
    const backlog = new Backlog(nameOf(this.name, priority), this.#ledger, this.#tally);
    if (isValid) this.#levels[priority] = backlog;
    else {
      this.#misfiled ??= createIndex(compareNumbers);
      this.#misfiled.put(priority, backlog);
    }
    return backlog;
  }

  /** True if the queue has messages with a priority above the highest. */
  get hasMisfiled(): boolean {
    return this.#misfiled !== undefined;
  }

  /** Removes a message with a priority above the highest and returns its body; undefined if there is none. */
  shiftMisfiled(): Buffer | undefined {
    const [priority = 0, backlog] = this.#misfiled?.first() ?? [];
    const message = backlog?.first();
    if (backlog === undefined || message === undefined) return undefined;
    const body = Buffer.from(message.body);
    backlog.remove(message);
    if (backlog.size === 0) {
      backlog.retire();
      this.#misfiled?.delete(priority);
      if (this.#misfiled?.size === 0) this.#misfiled = undefined;
    }
    return body;
  }

  /** The first ready message. */
  first(): Message | undefined {
    if (this.ready === 0) return undefined;
    for (let priority = PRIORITY.highest; priority >= PRIORITY.lowest; priority--) {
      const first = this.#levels[priority]?.first();
      if (first === undefined) continue;
      this.#likely = priority;
      return first;
    }
    return undefined;
  }

  /** The priority of a message. */
  priorityOf({ backlog }: Spot): number {
    return this.#levels.indexOf(backlog);
  }

  /** Where a message is; undefined when it is not here. */
  find(id: number): Spot | undefined {
    const likely = this.#levels[this.#likely]?.find(id);
    if (likely !== undefined) return likely;
    for (let priority = PRIORITY.highest; priority >= PRIORITY.lowest; priority--) {
      const spot = priority === this.#likely ? undefined : this.#levels[priority]?.find(id);
      if (spot === undefined) continue;
      this.#likely = priority;
      return spot;
    }
    return undefined;
  }

  /** The body of a message, not to be changed; undefined when the message is not here. */
  body(id: number): Buffer | undefined {
    const spot = this.find(id);
    return spot?.backlog.bodyOf(spot.chunk, spot.slot);
  }

  /** A message with its body; undefined when it is not here. */
  message(id: number): Message | undefined {
    const spot = this.find(id);
    return spot && { ...spot, body: spot.backlog.bodyOf(spot.chunk, spot.slot) };
  }

  /** Changes the state of a message that stays in the queue. */
  turn(spot: Spot, fate: Fate): void {
    spot.backlog.turn(spot, fate);
  }

  /** Removes a message; false when it is not here. */
  remove(id: number): boolean {
    const spot = this.find(id);
    if (spot === undefined) return false;
    this.drop(spot);
    return true;
  }

  /** Removes the message at that place. */
  drop(spot: Spot): void {
    const { backlog } = spot;
    backlog.remove(spot);
    if (backlog.size > 0 || backlog === this.#levels[PRIORITY.normal]) return;
    this.#levels[this.#levels.indexOf(backlog)] = undefined;
    backlog.retire();
  }

  /** The messages behind a given one, in the order in which they are given out, with their priorities. See `Backlog.behind`. */
  *behind(from: number, id: number, states: number): IterableIterator<readonly [Spot, number]> {
    for (let priority = Math.min(from, PRIORITY.highest); priority >= PRIORITY.lowest; priority--)
      for (const spot of this.#levels[priority]?.behind(priority === from ? id : 0, states) ?? [])
        yield [spot, priority];
  }

  /** The `most` highest ids below `id` in the states whose bits are set, descending, across all priorities. */
  idsBelow(id: number, states: number, most: number): number[] {
    const ids: number[] = [];
    for (const backlog of this.#levels) {
      const end = ids.length + most;
      for (const one of backlog?.idsBelow(id, states) ?? []) if (ids.push(one) === end) break;
    }
    return ids.sort((a, b) => b - a).slice(0, most);
  }

  /** How long the oldest ready message has been ready, ms, roughly. For messages that were read back from the state store, it may have been longer. */
  age(now: number): number {
    return this.backlogs().reduce((age, backlog) => Math.max(age, backlog.age(now)), 0);
  }

  /** Calls `visit` for each message that a worker has, with the worker's session. */
  eachTaken(visit: (session: number) => void): void {
    if (this.in(STATES.taken) === 0) return;
    for (const { chunks } of this.backlogs())
      for (const chunk of chunks) chunk.eachTaken((_, session) => visit(session));
  }

  backlogs(): Backlog[] {
    const backlogs = this.#levels.filter((backlog) => backlog !== undefined);
    for (const [, backlog] of this.#misfiled?.scan() ?? []) backlogs.push(backlog);
    return backlogs;
  }

  /** Gives back the memory that was kept for the next message: the queue is empty and forgotten. */
  retire(): void {
    for (const backlog of this.backlogs()) backlog.retire();
  }
}
