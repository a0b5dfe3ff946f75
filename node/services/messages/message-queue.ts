/** The messages of one queue: a backlog for each priority. The highest priority is given out first. */
import { PRIORITY } from '../../../protocol/services/queues.js';
import { compareNumbers } from '../keys.js';
import { createIndex, type SortedIndex } from '../table.js';
import { Backlog, type LocatedMessage, type MessageLocation } from './backlog.js';
import { type MessagePage, NEW_RECORD, type StateRecord } from './chunk.js';
import type { StoreContext } from './ledger.js';
import { STATES } from './states.js';
import { type MessageVolume, QueueTotals } from './tally.js';

/** Separates the name of a queue from a priority other than the normal one, in the names of backlogs. No queue has it in its name. */
const PRIORITY_SEPARATOR = '\u0002';

/** The name of the backlog for one priority of a queue. */
function formatBacklogName(queue: string, priority: number): string {
  return priority === PRIORITY.normal ? queue : `${queue}${PRIORITY_SEPARATOR}${priority}`;
}

/** The queue and the priority of the backlog with that name. @throws Error when no backlog can have this name */
export function parseBacklogName(name: string): { readonly queue: string; readonly priority: number } {
  const separatorIndex = name.lastIndexOf(PRIORITY_SEPARATOR);
  if (separatorIndex === -1) return { queue: name, priority: PRIORITY.normal };
  const priority = Number(name.slice(separatorIndex + 1));
  const queue = name.slice(0, separatorIndex);
  if (formatBacklogName(queue, priority) !== name || priority >>> 0 !== priority)
    throw new Error(`messages are stored under the unknown name ${JSON.stringify(name)}`);
  return { queue, priority };
}

export class MessageQueue {
  readonly name: string;
  readonly #context: StoreContext<MessagePage, Backlog>;
  readonly #totals: QueueTotals;
  /** The priority of the message that was given out or found last: the next one is likely to have it too. */
  #lastPriority: number = PRIORITY.normal;
  /** By priority. */
  readonly #backlogsByPriority: (Backlog | undefined)[] = new Array(PRIORITY.highest + 1).fill(undefined);
  /**
   * Backlogs of priorities above the highest, which schedules can fill before the switch. As in release 0.2.0, their
   * messages count as ready but cannot be found or delivered. Undefined if there are none.
   */
  #invalidPriorityBacklogs: SortedIndex<number, Backlog> | undefined;

  constructor(name: string, context: StoreContext<MessagePage, Backlog>) {
    this.name = name;
    this.#context = context;
    this.#totals = new QueueTotals(context.stateCounts);
  }

  /** Messages, whatever their states. */
  get size(): number {
    return this.#totals.size;
  }

  /** Bytes of all bodies. */
  get bytes(): number {
    return this.#totals.bytes;
  }

  /** Messages that are ready. */
  get readyCount(): number {
    return this.countInState(STATES.ready);
  }

  /** Messages in that state (states.ts). */
  countInState(state: number): number {
    return this.#totals.stateCounts.countInState(state);
  }

  /** Dead messages. */
  get deadLetters(): MessageVolume {
    return this.#totals.stateCounts.deadLetters;
  }

  /** Messages in the states whose bits are set. */
  countInStates(stateMask: number): number {
    return this.#totals.stateCounts.countInStates(stateMask);
  }

  /** Adds a message. Its id has to be above all ids that this queue ever had. The body is copied. */
  append(id: number, body: Buffer, priority: number = PRIORITY.normal, record = NEW_RECORD): void {
    this.getOrCreateBacklog(priority).append(id, body, record);
  }

  /** The backlog of a priority, to add messages to. Makes it when it is missing. */
  getOrCreateBacklog(priority: number): Backlog {
    const isValid = priority <= PRIORITY.highest;
    const existing = isValid ? this.#backlogsByPriority[priority] : this.#invalidPriorityBacklogs?.get(priority);
    if (existing !== undefined) return existing;
    const backlog = new Backlog(formatBacklogName(this.name, priority), this.#context, this.#totals);
    if (isValid) this.#backlogsByPriority[priority] = backlog;
    else {
      this.#invalidPriorityBacklogs ??= createIndex(compareNumbers);
      this.#invalidPriorityBacklogs.put(priority, backlog);
    }
    return backlog;
  }

  /** True if the queue has messages with a priority above the highest. */
  get hasInvalidPriorities(): boolean {
    return this.#invalidPriorityBacklogs !== undefined;
  }

  /** Removes a message with a priority above the highest and returns its body; undefined if there is none. */
  shiftInvalidPriority(): Buffer | undefined {
    const [priority = 0, backlog] = this.#invalidPriorityBacklogs?.first() ?? [];
    const message = backlog?.firstReady();
    if (backlog === undefined || message === undefined) return undefined;
    const body = Buffer.from(message.body);
    backlog.remove(message);
    if (backlog.size === 0) {
      backlog.dispose();
      this.#invalidPriorityBacklogs?.delete(priority);
      if (this.#invalidPriorityBacklogs?.size === 0) this.#invalidPriorityBacklogs = undefined;
    }
    return body;
  }

  /** The first ready message. */
  firstReady(): LocatedMessage | undefined {
    if (this.readyCount === 0) return undefined;
    for (let priority = PRIORITY.highest; priority >= PRIORITY.lowest; priority--) {
      const message = this.#backlogsByPriority[priority]?.firstReady();
      if (message === undefined) continue;
      this.#lastPriority = priority;
      return message;
    }
    return undefined;
  }

  /** The priority of a message. */
  priorityOf({ backlog }: MessageLocation): number {
    return this.#backlogsByPriority.indexOf(backlog);
  }

  /** Where a message is; undefined when it is not here. */
  find(id: number): MessageLocation | undefined {
    const likelyMatch = this.#backlogsByPriority[this.#lastPriority]?.find(id);
    if (likelyMatch !== undefined) return likelyMatch;
    for (let priority = PRIORITY.highest; priority >= PRIORITY.lowest; priority--) {
      const location = priority === this.#lastPriority ? undefined : this.#backlogsByPriority[priority]?.find(id);
      if (location === undefined) continue;
      this.#lastPriority = priority;
      return location;
    }
    return undefined;
  }

  /** The body of a message, not to be changed; undefined when the message is not here. */
  findBody(id: number): Buffer | undefined {
    const location = this.find(id);
    return location?.backlog.bodyOf(location.page, location.slot);
  }

  /** A message with its body; undefined when it is not here. */
  findMessage(id: number): LocatedMessage | undefined {
    const location = this.find(id);
    return location && { ...location, body: location.backlog.bodyOf(location.page, location.slot) };
  }

  /** Changes the state of a message that stays in the queue. */
  setState(location: MessageLocation, record: StateRecord): void {
    location.backlog.setState(location, record);
  }

  /** Removes a message; false when it is not here. */
  remove(id: number): boolean {
    const location = this.find(id);
    if (location === undefined) return false;
    this.removeAt(location);
    return true;
  }

  /** Removes the message at that place. */
  removeAt(location: MessageLocation): void {
    const { backlog } = location;
    backlog.remove(location);
    if (backlog.size > 0 || backlog === this.#backlogsByPriority[PRIORITY.normal]) return;
    this.#backlogsByPriority[this.#backlogsByPriority.indexOf(backlog)] = undefined;
    backlog.dispose();
  }

  /** The messages behind a given one, in the order in which they are given out, with their priorities. See `Backlog.behind`. */
  *messagesAfter(
    fromPriority: number,
    id: number,
    stateMask: number,
  ): IterableIterator<readonly [MessageLocation, number]> {
    for (let priority = Math.min(fromPriority, PRIORITY.highest); priority >= PRIORITY.lowest; priority--)
      for (const location of this.#backlogsByPriority[priority]?.messagesAfter(
        priority === fromPriority ? id : 0,
        stateMask,
      ) ?? [])
        yield [location, priority];
  }

  /** The `most` highest ids below `id` in the states whose bits are set, descending, across all priorities. */
  idsBelow(id: number, stateMask: number, limit: number): number[] {
    const ids: number[] = [];
    for (const backlog of this.#backlogsByPriority) {
      const end = ids.length + limit;
      for (const candidate of backlog?.idsBelow(id, stateMask) ?? []) if (ids.push(candidate) === end) break;
    }
    return ids.sort((a, b) => b - a).slice(0, limit);
  }

  /** How long the oldest ready message has been ready, ms, roughly. For messages that were read back from the state store, it may have been longer. */
  readyAge(now: number): number {
    return this.backlogs().reduce((age, backlog) => Math.max(age, backlog.readyAge(now)), 0);
  }

  /** Calls `visit` for each message that a worker has, with the worker's session. */
  forEachInFlight(visit: (session: number) => void): void {
    if (this.countInState(STATES.taken) === 0) return;
    for (const { pages } of this.backlogs())
      for (const page of pages) page.forEachInFlight((_, session) => visit(session));
  }

  backlogs(): Backlog[] {
    const backlogs = this.#backlogsByPriority.filter((backlog) => backlog !== undefined);
    for (const [, backlog] of this.#invalidPriorityBacklogs?.scan() ?? []) backlogs.push(backlog);
    return backlogs;
  }

  /** Gives back the memory that was kept for the next message: the queue is empty and forgotten. */
  dispose(): void {
    for (const backlog of this.backlogs()) backlog.dispose();
  }
}
