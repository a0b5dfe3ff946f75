/**
 * The stores of a shard's queues, and the state transitions of a message that must keep those stores consistent.
 * dispatch.ts, settlement.ts and maintenance.ts decide when a transition happens. queues.ts then serves the waiters.
 */
import type { Instant } from '../machine.js';
import { MessageIds } from '../message-ids.js';
import type { MessageLocation } from '../messages/backlog.js';
import { NEW_RECORD, type StateRecord } from '../messages/chunk.js';
import type { MessageQueue } from '../messages/message-queue.js';
import type { MessageStore } from '../messages/messages.js';
import {
  BLOCKED_DUE_TIME,
  hasExpiry,
  markUnconfirmed,
  NEW_BITS,
  STATES,
  stateOf,
  withExpiryFlag,
  withState,
} from '../messages/states.js';
import { RULES_V4 } from '../rules.js';
import type { Tables } from '../tables.js';
import type { QueueCounts } from './counts.js';
import { Deliveries } from './deliveries.js';
import { Ends } from './ends.js';
import { JobEvents } from './events.js';
import { GroupHolds } from './group-holds.js';
import { Groups } from './groups.js';
import type { QueueLimits } from './limits.js';
import { Produced } from './produced.js';
import { Rates } from './rates.js';
import { RecentIds } from './recent-ids.js';
import { Returned } from './returned.js';
import type { Room } from './room.js';
import { QueueSettings } from './settings.js';

/** A new message, with its producer's options. */
export interface Product {
  readonly body: Buffer;
  readonly delay_ms: number;
  readonly priority: number;
  /** 0: the message never expires. */
  readonly expire_ms: number;
  /** The interval of a recurring message. 0: the message does not recur. */
  readonly every_ms: number;
  /** The message group. Default: none. */
  readonly group?: string;
}

export class Stock {
  readonly messages: MessageStore;
  readonly room: Room;
  readonly counts: QueueCounts;
  readonly settings: QueueSettings;
  /** The deduplication IDs of recurring messages, and of all messages until the Raft group has a wall-clock time. */
  readonly produced: Produced;
  /** The deduplication IDs that are not in `produced`. */
  readonly recent: RecentIds;
  /** Messages that were in flight when their worker's session ended. */
  readonly returned: Returned;
  /** The failure reasons of dead letters. */
  readonly ends: Ends;
  readonly events: JobEvents;
  readonly rates: Rates;
  readonly groups: Groups;
  readonly holds: GroupHolds;
  readonly ids: MessageIds;
  readonly deliveries: Deliveries;

  constructor(tables: Tables, messages: MessageStore, room: Room, limits: QueueLimits, counts: QueueCounts) {
    this.messages = messages;
    this.room = room;
    this.counts = counts;
    this.produced = new Produced(tables);
    this.recent = new RecentIds(tables, (queue) => this.settings.of(queue).dedup_window_ms);
    this.returned = new Returned(tables);
    this.ids = new MessageIds(tables);
    this.deliveries = new Deliveries(tables);
    this.ends = new Ends(tables, limits);
    this.events = new JobEvents(tables, limits);
    this.rates = new Rates(tables);
    this.groups = new Groups(tables);
    this.holds = new GroupHolds(tables, limits.group_holds_max);
    this.settings = new QueueSettings(tables, limits.queues_max, this);
  }

  /** A deduplication window of 0 discards all deduplication IDs of the queue. */
  dedupWindowChanged(queue: string): void {
    if (this.settings.of(queue).dedup_window_ms === 0) this.recent.forget(queue, this.ids.last(queue));
    else this.recent.look(queue);
  }

  /** Counts the messages of a queue whose states are in the bit mask `states`. */
  count(queue: string, states: number): number {
    return this.messages.find(queue)?.countInStates(states) ?? 0;
  }

  /** Adds a message and returns its ID. The caller must have checked the queue's capacity. The body is copied. */
  add(queue: string, body: Buffer, priority?: number, fate?: StateRecord): number {
    const id = this.ids.next(queue);
    this.messages.getOrCreate(queue).append(id, body, priority, fate);
    this.counts.produced++;
    if (fate === undefined || stateOf(fate.bits) === STATES.ready)
      this.counts.times.begin(queue, id, this.messages.time);
    return id;
  }

  /** Calls `add` with the initial state that follows from the producer's options. */
  produce(queue: string, product: Product, { date, rules }: Instant): number {
    const { body, delay_ms, priority, expire_ms, every_ms, group = '' } = product;
    if (group !== '') return this.#addToGroup(queue, group, product, date);
    const due = delay_ms > 0 || every_ms > 0 ? dueAfter({ date, rules }, delay_ms || every_ms) : 0;
    // The expiry period starts when the delay ends.
    const end = expire_ms === 0 || every_ms > 0 ? expire_ms : later(later(date, delay_ms), expire_ms);
    if (due + end === 0) return this.add(queue, body, priority);
    const word = withExpiryFlag(due > 0 ? withState(NEW_BITS, STATES.delayed) : NEW_BITS, end > 0);
    return this.add(queue, body, priority, { bits: word, due: due || end, holder: every_ms, expiry: end });
  }

  #addToGroup(queue: string, group: string, { body, priority, expire_ms }: Product, date: number): number {
    const end = expire_ms === 0 ? 0 : later(date, expire_ms);
    const waits = this.groups.isBusy(queue, group);
    const word = withExpiryFlag(waits ? withState(NEW_BITS, STATES.delayed) : NEW_BITS, end > 0);
    const id = this.add(queue, body, priority, {
      bits: word,
      due: waits ? BLOCKED_DUE_TIME : end,
      holder: 0,
      expiry: end,
    });
    this.groups.join(queue, group, id, true);
    return id;
  }

  /** Makes the next message of a message group ready. If it has expired while blocked, its timer fires immediately. */
  unblock(queue: string, id: number | undefined): void {
    if (id === undefined) return;
    const of = this.messages.find(queue);
    const spot = of?.find(id);
    if (of === undefined || spot === undefined) return;
    const { bits, expiry } = spot.page.recordAt(spot.slot);
    of.setState(spot, { bits: withState(bits, STATES.ready), due: expiry, holder: 0, expiry });
    this.counts.times.begin(queue, spot.id, this.messages.time);
  }

  /** A worker has settled a delivery of a job that is gone. Returns true if that unblocks a message group. */
  endRemovedDelivery(queue: string, id: number, delivery: number): boolean {
    if (!this.holds.has(queue, id, delivery)) return false;
    this.endHold(queue, id);
    return true;
  }

  /** Passes the turn that a removed job has held to the next job of its message group. */
  endHold(queue: string, id: number): void {
    this.holds.delete(queue, id);
    this.unblock(queue, this.groups.leave(queue, id, true));
  }

  /**
   * Returns a message to its position in the queue, immediately or after `delay_ms`, unless it has expired.
   * `canConfirm`: the message's last worker can still confirm that it has received the message.
   */
  requeue(of: MessageQueue, spot: MessageLocation, word: number, at: Instant, delay_ms = 0, canConfirm = false): void {
    const end = hasExpiry(word) ? spot.page.recordAt(spot.slot).expiry : 0;
    const { times } = this.counts;
    this.returned.leave(of.name, spot.id);
    times.end(of.name, spot.id, at.time);
    if (delay_ms > 0) {
      of.setState(spot, { bits: withState(word, STATES.delayed), due: dueAfter(at, delay_ms), holder: 0, expiry: end });
    } else if (end > 0 && end <= at.date) {
      this.expire(of.name, spot, at);
    } else {
      const ready = withState(word, STATES.ready);
      of.setState(spot, { bits: canConfirm ? markUnconfirmed(ready) : ready, due: end, holder: 0, expiry: end });
      times.begin(of.name, spot.id, at.time);
    }
  }

  moveToDeadLetters(of: MessageQueue, spot: MessageLocation, word: number): void {
    this.returned.forget(of.name, spot.id);
    of.setState(spot, { ...NEW_RECORD, bits: withState(withExpiryFlag(word, false), STATES.dead) });
    this.counts.dead++;
    this.counts.times.end(of.name, spot.id, this.messages.time);
    this.unblock(of.name, this.groups.leave(of.name, spot.id, false));
  }

  expire(queue: string, spot: MessageLocation, at: Instant): void {
    this.events.noteV4(queue, spot.id, 'expired', at);
    this.cancel(queue, spot, at);
    this.counts.expired++;
  }

  /** Drops a job that was not completed. After the switch, the same job can be produced again immediately. */
  cancel(queue: string, spot: MessageLocation, { rules }: Instant): void {
    if (rules >= RULES_V4) {
      this.recent.free(queue, spot.id);
      this.produced.forget(queue, spot.id);
    }
    this.drop(queue, spot, rules >= RULES_V4 && this.#holdGroup(queue, spot));
  }

  /** If the job is in flight and has a message group, lets its delivery keep the group's turn and returns true. */
  #holdGroup(queue: string, { id, page, slot }: MessageLocation): boolean {
    if (page.stateAt(slot) !== STATES.taken || this.groups.of(queue, id) === '') return false;
    const { bits, holder, due } = page.recordAt(slot);
    return this.holds.add(queue, id, { session: holder, delivery: this.deliveries.of(queue, id, bits), until: due });
  }

  /** Deletes a message and its rows in other tables. `keepsTurn`: the message stays in its message group. */
  drop(queue: string, spot: MessageLocation, keepsTurn = false): void {
    const { bits, holder } = spot.page.recordAt(spot.slot);
    if (stateOf(bits) === STATES.dead) this.ends.forget(queue, spot.id);
    if (stateOf(bits) === STATES.delayed && holder > 0) this.produced.forget(queue, spot.id);
    this.counts.times.end(queue, spot.id, this.messages.time);
    const next = this.forget(queue, spot.id, keepsTurn);
    this.messages.getOrCreate(queue).removeAt(spot);
    this.unblock(queue, next);
  }

  /** Deletes the delivery state of a message. Returns the message of its message group that is next, if any. */
  forget(queue: string, id: number, keepsTurn = false): number | undefined {
    this.returned.forget(queue, id);
    this.deliveries.forget(queue, id);
    return keepsTurn ? undefined : this.groups.leave(queue, id, true);
  }
}

/** The date at which a delay ends. After the switch it stays below ITS_TURN, so that the message is not blocked. */
export function dueAfter({ date, rules }: Pick<Instant, 'date' | 'rules'>, ms: number): number {
  return Math.min(date + ms, rules >= RULES_V4 ? BLOCKED_DUE_TIME - 1 : BLOCKED_DUE_TIME);
}

/** Saturates, because times are stored and sent as safe integers. */
function later(time: number, ms: number): number {
  return Math.min(time + ms, Number.MAX_SAFE_INTEGER);
}
