/** The messages of one queue, in one backlog per priority. The highest priority is delivered first. */
import { PRIORITY } from '../../../protocol/schema/services/queues/queue-model.js';
import { addCount } from '../../../protocol/util/maps.js';
import { createIndex, type SortedIndex } from '../../engine/tables/table.js';
import { compareNumbers } from '../../engine/tables/table-keys.js';
import { Backlog, type LocatedMessage, type MessageLocation } from './backlog.js';
import { type MessageVolume, QueueTotals } from './counts.js';
import { type MessagePage, NEW_RECORD, type StateRecord } from './message-page.js';
import { STATES } from './state-bits.js';
import type { StoreContext } from './store-context.js';

/** Separates the queue name from a non-default priority in a backlog name. Queue names cannot contain it. */
const PRIORITY_SEPARATOR = '\u0002';

function formatBacklogName(queue: string, priority: number): string {
  return priority === PRIORITY.normal ? queue : `${queue}${PRIORITY_SEPARATOR}${priority}`;
}

/** Splits a backlog name into its queue and priority. Throws if the name is invalid. */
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
  /** Priority of the last message that was delivered or found. Lookups try that priority first. */
  #lastPriority: number = PRIORITY.normal;
  readonly #backlogsByPriority: (Backlog | undefined)[] = new Array(PRIORITY.highest + 1).fill(undefined);
  /**
   * Backlogs with a priority above the maximum, which schedules could create before `RULES_V4`. As in release 0.2.0,
   * their messages count as ready but cannot be found or delivered.
   */
  #invalidPriorityBacklogs: SortedIndex<number, Backlog> | undefined;

  constructor(name: string, context: StoreContext<MessagePage, Backlog>) {
    this.name = name;
    this.#context = context;
    this.#totals = new QueueTotals(name, context.stateCounts);
  }

  get size(): number {
    return this.#totals.messageCount;
  }

  get bytes(): number {
    return this.#totals.bytes;
  }

  get readyCount(): number {
    return this.countInState(STATES.ready);
  }

  countInState(state: number): number {
    return this.#totals.stateCounts.countInState(state);
  }

  get deadLetters(): MessageVolume {
    return this.#totals.stateCounts.deadLetters;
  }

  countInStates(stateMask: number): number {
    return this.#totals.stateCounts.countInStates(stateMask);
  }

  /** Adds a message and copies its body. `id` must be higher than every ID that the queue has ever had. */
  append(id: number, body: Buffer, priority: number = PRIORITY.normal, record = NEW_RECORD): void {
    this.getOrCreateBacklog(priority).append(id, body, record);
  }

  /** Adds a message with an ID that the queue has had before, at that ID's position. Copies the body. */
  insert(id: number, body: Buffer, priority: number, record: StateRecord): void {
    this.getOrCreateBacklog(priority).insert(id, body, record);
  }

  backlogOf(priority: number): Backlog | undefined {
    return this.#backlogsByPriority[priority];
  }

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

  get hasInvalidPriorities(): boolean {
    return this.#invalidPriorityBacklogs !== undefined;
  }

  /** Removes one message whose priority is above the maximum, if there is any, and returns its body. */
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

  /** Returns the first ready message without a partition. */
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

  priorityOf({ backlog }: MessageLocation): number {
    return this.#backlogsByPriority.indexOf(backlog);
  }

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

  /** Returns the body of a message, which the caller must not modify, or undefined if there is no such message. */
  findBody(id: number): Buffer | undefined {
    const location = this.find(id);
    return location?.backlog.bodyOf(location.page, location.slot);
  }

  findMessage(id: number): LocatedMessage | undefined {
    const location = this.find(id);
    return location && { ...location, body: location.backlog.bodyOf(location.page, location.slot) };
  }

  setState(location: MessageLocation, record: StateRecord): void {
    location.backlog.setState(location, record);
  }

  remove(id: number): boolean {
    const location = this.find(id);
    if (location === undefined) return false;
    this.removeAt(location);
    return true;
  }

  removeAt(location: MessageLocation): void {
    const { backlog } = location;
    backlog.remove(location);
    if (backlog.size > 0 || backlog === this.#backlogsByPriority[PRIORITY.normal]) return;
    this.#backlogsByPriority[this.#backlogsByPriority.indexOf(backlog)] = undefined;
    backlog.dispose();
  }

  /** Yields [location, priority] in delivery order, after a given message. Do not add or remove while iterating. */
  *messagesAfter(fromPriority: number, id: number, mask: number): IterableIterator<readonly [MessageLocation, number]> {
    for (let priority = Math.min(fromPriority, PRIORITY.highest); priority >= PRIORITY.lowest; priority--)
      for (const location of this.messagesWithPriority(priority, priority === fromPriority ? id : 0, mask))
        yield [location, priority];
  }

  /** Yields the messages of one priority whose IDs are above `id`. Do not add or remove while iterating. */
  messagesWithPriority(priority: number, id: number, mask: number): Iterable<MessageLocation> {
    return this.#backlogsByPriority[priority]?.messagesAfter(id, mask) ?? [];
  }

  /** Returns the `limit` highest IDs below `id` that match `stateMask`, descending, across all priorities. */
  idsBelow(id: number, stateMask: number, limit: number): number[] {
    const ids: number[] = [];
    for (const backlog of this.#backlogsByPriority) {
      const end = ids.length + limit;
      for (const candidate of backlog?.idsBelow(id, stateMask) ?? []) if (ids.push(candidate) === end) break;
    }
    return ids.sort((a, b) => b - a).slice(0, limit);
  }

  /** Approximate time that the oldest ready message has waited, in ms. Can be too low after a restart. */
  readyAge(now: number): number {
    return this.backlogs().reduce((age, backlog) => Math.max(age, backlog.readyAge(now)), 0);
  }

  /** Returns the number of messages that each session has in flight, in no fixed order. */
  inFlightBySession(): Map<number, number> {
    const counts = new Map<number, number>();
    if (this.countInState(STATES.taken) === 0) return counts;
    for (const { name } of this.backlogs())
      for (const [session, count] of this.#context.inFlight.countsIn(name)) addCount(counts, session, count);
    return counts;
  }

  backlogs(): Backlog[] {
    const backlogs = this.#backlogsByPriority.filter((backlog) => backlog !== undefined);
    for (const [, backlog] of this.#invalidPriorityBacklogs?.scan() ?? []) backlogs.push(backlog);
    return backlogs;
  }

  /** Frees the pages that an empty queue keeps for its next messages. */
  dispose(): void {
    for (const backlog of this.backlogs()) backlog.dispose();
  }
}
