/**
 * The life of messages: produced, given to workers, done, failed, dead. Whoever waits for them is served by queues.ts, whenever something here has made a
 * message ready or a worker free.
 */

import { encode } from '../../../protocol/codec.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { ACKED, type BasicState, type MessageState, PRIORITY } from '../../../protocol/services/queues.js';
import type { Instant, Outcome } from '../machine.js';
import { MessageIds } from '../message-ids.js';
import type { Message, Spot } from '../messages/backlog.js';
import { type Fate, FRESH } from '../messages/chunk.js';
import type { MessageQueue } from '../messages/message-queue.js';
import type { Due, Messages } from '../messages/messages.js';
import {
  BLOCKED,
  failed,
  failuresOf,
  given,
  ITS_TURN,
  isMortal,
  isUnconfirmed,
  mortal,
  NEW,
  pardoned,
  STATES,
  stateOf,
  unconfirmed,
  withState,
} from '../messages/states.js';
import { RULES_V4 } from '../rules.js';
import type { Tables } from '../tables.js';
import { backOff, shortly } from './back-off.js';
import type { FailureCause, QueueCounts } from './counts.js';
import { Deliveries } from './deliveries.js';
import { type End, Ends } from './ends.js';
import { JobEvents, type Report } from './events.js';
import { GroupHolds } from './group-holds.js';
import { Groups } from './groups.js';
import type { QueueLimits } from './limits.js';
import { Produced } from './produced.js';
import { Rates } from './rates.js';
import { RecentIds } from './recent-ids.js';
import { Returned } from './returned.js';
import type { Room } from './room.js';
import { QueueSettings } from './settings.js';

/** A message as its producer wants it. */
export interface Product {
  readonly body: Buffer;
  readonly delay_ms: number;
  readonly priority: number;
  /** 0: it never goes by itself. */
  readonly expire_ms: number;
  /** It comes again and again after so long; 0: once. */
  readonly every_ms: number;
  /** Those of a group come one after the other; none when left out. */
  readonly group?: string;
}

/** The worker of a session gets a message. */
export interface Taking {
  readonly session: number;
  readonly visibility_ms: number;
}

/** What a receipt is worth. */
export interface Judged {
  /** One of ACKED. */
  readonly how: number;
  /** The number of the last delivery; that of the receipt when the message is gone. */
  readonly delivery: number;
  /** Where the message is, unless it is gone, or somebody else's. */
  readonly spot?: Spot;
}

/** States of messages as people see them, as bits. */
export const SHOWN = {
  ready: 1 << STATES.ready,
  delayed: 1 << STATES.delayed,
  taken: (1 << STATES.taken) | (1 << STATES.lent),
  dead: 1 << STATES.dead,
  blocked: 1 << BLOCKED,
} as const;

/** The states as the operations of release 0.2.0 define them, as bits. */
export const BASIC = { ...SHOWN, delayed: SHOWN.delayed | SHOWN.blocked } as const;

export function stateAt({ chunk, slot }: Spot): MessageState {
  return chunk.countedStateAt(slot) === BLOCKED ? 'blocked' : shownState(chunk.stateAt(slot));
}

/** The state as people see it. */
export function shownState(word: number): BasicState {
  switch (stateOf(word)) {
    case STATES.ready:
      return 'ready';
    case STATES.delayed:
      return 'delayed';
    case STATES.dead:
      return 'dead';
    default:
      return 'taken';
  }
}

/** Why a message is dead of which no worker has said so. */
const ENDS: Readonly<Record<FailureCause, End>> = {
  nack: { reason: '', stack: '' },
  timeout: { reason: 'the visibility timeout expired before the worker acknowledged the message', stack: '' },
  lost: { reason: "the worker's session ended while this was its only message in flight", stack: '' },
};

/** The wording of release 0.2.0. Reasons are replicated state, so they may change only with the rules. */
const ENDS_V3: typeof ENDS = {
  nack: ENDS.nack,
  timeout: { reason: 'its worker did not say in time what became of it', stack: '' },
  lost: { reason: 'the session of its worker ended, which had nothing else', stack: '' },
};

/** Nobody has a message for longer than this who has not confirmed that it came, ms: a program that computes cannot take it. */
const UNCONFIRMED_MS = 30_000;

/** The most messages, and bytes of bodies, that one call of `refile` moves. */
const REFILED_MAX = 1000;
const REFILED_BYTES_MAX = 4 << 20;

/** The messages of the queues of a shard. */
export class Stock {
  readonly messages: Messages;
  readonly settings: QueueSettings;
  /** Ids by which producers call theirs: of those that come again and again, and before dates of all; ... */
  readonly produced: Produced;
  /** ... and of all others that came of late. */
  readonly recent: RecentIds;
  /** Messages that came back from workers that died. */
  readonly returned: Returned;
  /** Why dead messages are dead. */
  readonly ends: Ends;
  /** What becomes of jobs, where somebody wants to know. */
  readonly events: JobEvents;
  readonly rates: Rates;
  readonly groups: Groups;
  readonly holds: GroupHolds;
  readonly counts: QueueCounts;
  private readonly ids: MessageIds;
  private readonly deliveries: Deliveries;
  private readonly room: Room;

  constructor(tables: Tables, messages: Messages, room: Room, limits: QueueLimits, counts: QueueCounts) {
    this.messages = messages;
    this.settings = new QueueSettings(tables, limits.queues_max);
    this.produced = new Produced(tables);
    this.recent = new RecentIds(tables, (queue) => this.settings.of(queue)[3]);
    this.returned = new Returned(tables);
    this.counts = counts;
    this.ids = new MessageIds(tables);
    this.deliveries = new Deliveries(tables);
    this.ends = new Ends(tables, limits);
    this.events = new JobEvents(tables, limits);
    this.rates = new Rates(tables);
    this.groups = new Groups(tables);
    this.holds = new GroupHolds(tables, limits.group_holds_max);
    this.room = room;
  }

  /** Adds a message to a queue that has room for it: its id. The body is copied. */
  add(queue: string, body: Buffer, priority?: number, fate?: Fate): number {
    const id = this.ids.next(queue);
    this.messages.of(queue).append(id, body, priority, fate);
    this.counts.produced++;
    if (fate === undefined || stateOf(fate.word) === STATES.ready)
      this.counts.times.begin(queue, id, this.messages.time);
    return id;
  }

  /** The same, as its producer wants it. */
  produce(queue: string, product: Product, { date, rules }: Instant): number {
    const { body, delay_ms, priority, expire_ms, every_ms, group = '' } = product;
    if (group !== '') return this.join(queue, group, product, date);
    const due = delay_ms > 0 || every_ms > 0 ? dueAfter({ date, rules }, delay_ms || every_ms) : 0;
    // Counted from when somebody can take it.
    const end = expire_ms === 0 || every_ms > 0 ? expire_ms : later(later(date, delay_ms), expire_ms);
    if (due + end === 0) return this.add(queue, body, priority);
    const word = mortal(due > 0 ? withState(NEW, STATES.delayed) : NEW, end > 0);
    return this.add(queue, body, priority, { word, due: due || end, holder: every_ms, end });
  }

  /** The same, of a group. */
  private join(queue: string, group: string, { body, priority, expire_ms }: Product, date: number): number {
    const end = expire_ms === 0 ? 0 : later(date, expire_ms);
    const waits = this.groups.isBusy(queue, group);
    const word = mortal(waits ? withState(NEW, STATES.delayed) : NEW, end > 0);
    const id = this.add(queue, body, priority, { word, due: waits ? ITS_TURN : end, holder: 0, end });
    this.groups.join(queue, group, id, true);
    return id;
  }

  /** It is the turn of a message that has waited in its group. If its end has come meanwhile, it goes at once. */
  private allow(queue: string, id: number | undefined): void {
    const of = id === undefined ? undefined : this.messages.find(queue);
    const spot = id === undefined ? undefined : of?.find(id);
    if (of === undefined || spot === undefined) return;
    const { word, end } = spot.chunk.fateOf(spot.slot);
    of.turn(spot, { word: withState(word, STATES.ready), due: end, holder: 0, end });
    this.counts.times.begin(queue, spot.id, this.messages.time);
  }

  /**
   * Makes messages deliverable that a schedule produced before the switch with a priority above the highest. They get
   * the highest priority and new ids, since no client has seen the old ones. Each call moves a bounded part of them.
   */
  refile(queue: MessageQueue | undefined, { rules }: Instant): void {
    if (queue?.hasMisfiled !== true || rules < RULES_V4) return;
    for (let count = 0, bytes = 0; count < REFILED_MAX && bytes < REFILED_BYTES_MAX; count++) {
      const body = queue.shiftMisfiled();
      if (body === undefined) return;
      queue.append(this.ids.next(queue.name), body, PRIORITY.highest);
      bytes += body.length;
    }
  }

  /** True for the message that comes again and again as that product would. */
  repeats(queue: string, id: number, { body, priority, expire_ms, every_ms }: Product): boolean {
    const of = this.messages.find(queue);
    const message = of?.message(id);
    if (of === undefined || message === undefined) return false;
    const { holder, end } = message.chunk.fateOf(message.slot);
    const isAlike = holder === every_ms && end === expire_ms && of.priorityOf(message) === priority;
    return isAlike && message.body.equals(body);
  }

  /** Changes what is set for a queue: why not, or undefined. Without a time for which it remembers them, it forgets all ids of its messages. */
  set(queue: string, given: ArgumentOf<'queue.set'>): Outcome | undefined {
    const refused = this.settings.change(queue, given);
    if (refused !== undefined) return refused;
    if (this.settings.of(queue)[3] === 0) this.recent.forget(queue, this.ids.last(queue));
    else this.recent.look(queue);
    return undefined;
  }

  /** Messages of a queue in the states that are set as bits. */
  count(queue: string, states: number): number {
    return this.messages.find(queue)?.within(states) ?? 0;
  }

  /** How many messages have ever come into a queue; more where others share its counter. */
  cameTo(queue: string): number {
    return this.ids.last(queue);
  }

  /** How long a worker has for a message when it does not say. */
  visibilityOf(queue: string): number {
    return this.settings.of(queue)[2];
  }

  /** True when there are messages in a queue that may be for somebody. */
  hasMore(queue: string): boolean {
    return (this.messages.find(queue)?.ready ?? 0) > 0 || this.returned.waitingIn(queue) > 0;
  }

  /** How many messages of a queue may be given out now, whoever asks. */
  free(queue: string, at: Instant): number {
    return Math.min(this.open(queue), this.rates.free(queue, this.#rateTime(at)));
  }

  /**
   * The time by which the rate limiter decides. Release 0.2.0 used the time of the last queue command or timer, which
   * is in no row. Entries before the switch keep that meaning, or replaying them would deliver other messages.
   */
  #rateTime({ rules, time }: Instant): number {
    return rules >= RULES_V4 ? time : this.messages.time;
  }

  /** How many more workers may have, however fast they get them. */
  open(queue: string): number {
    const [concurrency, , , , paused] = this.settings.of(queue);
    return paused ? 0 : concurrency - (this.messages.find(queue)?.in(STATES.taken) ?? 0);
  }

  /** The first message is gone to somebody for good. */
  give(queue: MessageQueue, first: Message, at: Instant): void {
    const { counts } = this;
    this.rates.take(queue.name, this.#rateTime(at), at.rules);
    counts.deliveries++;
    counts.acknowledged++;
    counts.times.end(queue.name, first.id, this.messages.time, counts.times.waits);
    this.events.noteV4(queue.name, first.id, 'completed', at);
    const next = this.forget(queue.name, first.id);
    queue.drop(first);
    this.allow(queue.name, next);
  }

  /** How often a message was given to somebody. */
  deliveriesOf(queue: string, id: number, word: number): number {
    return this.deliveries.of(queue, id, word);
  }

  /** A message that nobody has is lent to somebody, or taken by a worker: the number of the delivery, and its failures. */
  lend(queue: MessageQueue, first: Message, taking: Taking | undefined, at: Instant): readonly [number, number] {
    const { counts } = this;
    const { name } = queue;
    const { id } = first;
    this.rates.take(name, at.time, at.rules);
    const fate = first.chunk.fateOf(first.slot);
    const before = at.dated ? this.deliveries.makeRoom(name, id, fate.word) : fate.word;
    const word = given(before, taking === undefined ? STATES.lent : STATES.taken);
    const { session = 0, visibility_ms = 0 } = taking ?? {};
    const isOpen = at.dated && taking !== undefined;
    queue.turn(first, {
      word: isOpen ? unconfirmed(word) : word,
      due: taking === undefined ? 0 : at.time + (isOpen ? Math.min(visibility_ms, UNCONFIRMED_MS) : visibility_ms),
      holder: session,
      end: fate.end,
    });
    counts.deliveries++;
    counts.times.end(name, id, at.time, counts.times.waits);
    if (taking !== undefined) counts.times.begin(name, id, at.time);
    // What is gone once it has come to its taker is done for its group.
    if (taking === undefined) this.allow(name, this.groups.leave(name, id, true));
    const delivery = this.deliveries.of(name, id, word);
    if (delivery > 1) counts.redeliveries++;
    return [delivery, failuresOf(word)];
  }

  /** A message that was lent has come to its taker. */
  confirm(queue: string, id: number, at: Instant): void {
    if (!this.messages.find(queue)?.remove(id)) return;
    this.events.noteV4(queue, id, 'completed', at);
    this.allow(queue, this.forget(queue, id));
    this.counts.acknowledged++;
  }

  /** True for a message that the worker of that delivery has, or will have once it confirms it. */
  isFor(queue: string, spot: Spot, delivery: number): boolean {
    const { word } = spot.chunk.fateOf(spot.slot);
    const isOpen = stateOf(word) === STATES.taken || isUnconfirmed(word);
    return isOpen && this.deliveries.of(queue, spot.id, word) === delivery;
  }

  /** A worker has received a message: its time begins. If it was back already, and nobody else has it yet, it is the worker's again. */
  receive(queue: string, id: number, delivery: number, { session, visibility_ms }: Taking, { time }: Instant): void {
    const of = this.messages.find(queue);
    const spot = of?.find(id);
    if (of === undefined || spot === undefined) return;
    const fate = spot.chunk.fateOf(spot.slot);
    const { word } = fate;
    if (!isUnconfirmed(word) || this.deliveries.of(queue, id, word) !== delivery) return;
    const until = time + visibility_ms;
    if (stateOf(word) === STATES.taken) of.turn(spot, { ...fate, word: withState(word, STATES.taken), due: until });
    else if (this.open(queue) > 0) this.extend(queue, spot, session, until);
  }

  /** What was lent, or taken by that delivery, was never received: it is as if it had not been given. */
  takeBack(queue: string, id: number, delivery: number, at: Instant): void {
    this.endRemovedDelivery(queue, id, delivery);
    const of = this.messages.find(queue);
    const spot = of?.find(id);
    if (of === undefined || spot === undefined) return;
    const { word } = spot.chunk.fateOf(spot.slot);
    const isOut = stateOf(word) === STATES.lent || stateOf(word) === STATES.taken;
    if (isOut && this.deliveries.of(queue, id, word) === delivery) this.comeBack(of, spot, word, at);
  }

  /** What is to be said of a receipt. */
  judge(queue: string, id: number, delivery: number): Judged {
    const spot = this.messages.find(queue)?.find(id);
    if (spot === undefined) {
      const wasThere = id > 0 && delivery > 0 && id <= this.ids.last(queue);
      return { how: wasThere ? ACKED.late : ACKED.unknown, delivery };
    }
    const { word } = spot.chunk.fateOf(spot.slot);
    const present = this.deliveries.of(queue, id, word);
    if (delivery === 0 || delivery > present) return { how: ACKED.unknown, delivery: present };
    if (delivery < present || stateOf(word) === STATES.lent) return { how: ACKED.stale, delivery: present };
    return { how: stateOf(word) === STATES.taken ? ACKED.done : ACKED.late, delivery, spot };
  }

  /** A worker has done what a message asks for. */
  acknowledge(queue: string, spot: Spot, at: Instant, value: Buffer | null = null): void {
    const { times } = this.counts;
    this.events.note(queue, spot.id, 'completed', value, at);
    if (spot.chunk.stateAt(spot.slot) === STATES.taken) times.end(queue, spot.id, this.messages.time, times.works);
    this.drop(queue, spot);
    this.counts.acknowledged++;
  }

  /**
   * A worker has not, whatever the cause. The message comes back after `delay_ms`, null: after a time that grows with each failure; or it is dead, and `end`
   * is kept.
   */
  fail(
    queue: string,
    spot: Spot,
    cause: FailureCause,
    delay_ms: number | null,
    at: Instant,
    end: End = (at.rules >= RULES_V4 ? ENDS : ENDS_V3)[cause],
  ): void {
    const of = this.messages.of(queue);
    const word = hadByWorker(failed(spot.chunk.fateOf(spot.slot).word));
    this.counts.failures[cause]++;
    // Whoever says so has survived it.
    if (cause === 'nack') this.returned.forget(queue, spot.id);
    const [, max_deliver] = this.settings.of(queue);
    const failures = failuresOf(word);
    // Where there is no room for dead ones it is tried further on.
    const mayDie = !at.dated || this.room.takesDead(queue, spot.chunk.lengthAt(spot.slot));
    const isDead = max_deliver > 0 && failures >= max_deliver && mayDie;
    if (this.events.keptBy(queue) > 0)
      this.events.note(queue, spot.id, isDead ? 'dead' : 'failed', encode(end.reason), at);
    if (isDead) {
      this.die(of, spot, word);
      if (at.dated) this.ends.keep(queue, spot.id, end);
    } else this.comeBack(of, spot, word, at, delay_ms ?? backOff(queue, spot.id, failures));
  }

  /**
   * The session of a worker has ended that had a message. If it had nothing else, that is a failure: a message that kills its workers has to end among the
   * dead. Of several nobody can say which one it was, and none is to blame; nor is one that had not come to it yet.
   */
  lose(queue: string, spot: Spot, alone: boolean, at: Instant): void {
    const of = this.messages.of(queue);
    const { word } = spot.chunk.fateOf(spot.slot);
    if (isUnconfirmed(word) && !this.returned.unconfirmed(queue, spot.id)) {
      this.comeBack(of, spot, word, at);
      return;
    }
    this.returned.lost(queue, { priority: of.priorityOf(spot), id: spot.id }, alone);
    // Shards do not know of each other's messages: those that were with the same worker are not to come back as one.
    const delay_ms = shortly(queue, spot.id, this.deliveries.of(queue, spot.id, word));
    if (!alone) this.events.noteV4(queue, spot.id, 'released', at);
    if (alone) this.fail(queue, spot, 'lost', delay_ms, at);
    else this.comeBack(of, spot, hadByWorker(word), at, delay_ms);
  }

  /** A worker gives a message back without having failed. */
  release(queue: string, spot: Spot, delay_ms: number, at: Instant): void {
    this.returned.forget(queue, spot.id);
    this.events.noteV4(queue, spot.id, 'released', at);
    this.comeBack(this.messages.of(queue), spot, hadByWorker(spot.chunk.fateOf(spot.slot).word), at, delay_ms);
  }

  /** A worker has a message until then, the one that had it last. */
  extend(queue: string, spot: Spot, session: number, until: number): void {
    const { word, holder, end } = spot.chunk.fateOf(spot.slot);
    this.returned.regain(queue, spot.id);
    this.messages
      .of(queue)
      .turn(spot, { word: withState(word, STATES.taken), due: until, holder: holder || session, end });
  }

  /** No worker shall get a message again. */
  reject(queue: string, spot: Spot, reason: string, at: Instant): void {
    const { word } = spot.chunk.fateOf(spot.slot);
    if (stateOf(word) !== STATES.dead) {
      if (this.events.keptBy(queue) > 0) this.events.note(queue, spot.id, 'dead', encode(reason), at);
      this.die(this.messages.of(queue), spot, word);
    }
    this.ends.keep(queue, spot.id, { reason, stack: '' });
  }

  /** Messages that are dead are ready again, as if they had never failed, the first so many for which there is room: how many they were. */
  redrive(queue: string, most: number, at: Instant): number {
    const of = this.messages.find(queue);
    if (of === undefined || of.in(STATES.dead) === 0) return 0;
    const ids: number[] = [];
    for (const id of this.firstIn(of, SHOWN.dead, most)) {
      const spot = of.find(id);
      if (spot === undefined) continue;
      const load = { messages: 1, bytes: spot.chunk.lengthAt(spot.slot) };
      if (at.dated && this.room.whyNot(queue, load, at) !== undefined) break;
      ids.push(id);
      const { word } = spot.chunk.fateOf(spot.slot);
      this.ends.forget(queue, id);
      const group = this.groups.of(queue, id);
      const waits = group !== '' && this.groups.isBusy(queue, group);
      if (group !== '') this.groups.join(queue, group, id, false);
      const state = waits ? STATES.delayed : STATES.ready;
      of.turn(spot, { ...FRESH, word: withState(pardoned(word), state), due: waits ? ITS_TURN : 0 });
      this.counts.times.begin(queue, id, this.messages.time);
    }
    this.events.noteMany(queue, ids, 'redriven', at);
    this.counts.redriven += ids.length;
    return ids.length;
  }

  /** Removes messages in states that are set as bits, the first so many: how many they were. */
  purge(queue: string, states: number, most: number, at: Instant): number {
    const of = this.messages.find(queue);
    const ids = of === undefined ? [] : this.firstIn(of, states, most);
    this.purgeIds(queue, ids, at);
    return ids.length;
  }

  purgeIds(queue: string, ids: readonly number[], at: Instant): void {
    for (const id of ids) {
      const spot = this.messages.find(queue)?.find(id);
      if (spot !== undefined) this.#cancel(queue, spot, at);
    }
    this.events.noteMany(queue, ids, 'purged', at);
  }

  /** Removes a message: the state that it had, undefined when there is none of that id; what was lent is with somebody already. */
  remove(queue: string, id: number, at: Instant): MessageState | undefined {
    const spot = this.messages.find(queue)?.find(id);
    if (spot === undefined || spot.chunk.stateAt(spot.slot) === STATES.lent) return undefined;
    const state = stateAt(spot);
    this.events.noteV4(queue, id, 'removed', at);
    this.#cancel(queue, spot, at);
    return state;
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
    this.allow(queue, this.groups.leave(queue, id, true));
  }

  /** Whether a job is dead or gone, and its last retained event. */
  report(queue: string, id: number, { date, rules }: Instant): readonly [hasEnded: boolean, Report | null] {
    const spot = this.messages.find(queue)?.find(id);
    const hasEnded = spot === undefined ? id <= this.ids.last(queue) : stateAt(spot) === 'dead';
    const report = this.events.find(queue, id, date);
    // A redrive before the switch recorded no event.
    const isOutdated = rules >= RULES_V4 && report?.[0] === 'dead' && !hasEnded;
    return [hasEnded, isOutdated ? null : report];
  }

  /** The time has come at which the state of a message changes by itself. */
  fire({ queue, id, late }: Due, at: Instant): void {
    const of = this.messages.of(queue);
    const spot = of.find(id);
    if (spot === undefined) return;
    const fate = spot.chunk.fateOf(spot.slot);
    switch (stateOf(fate.word)) {
      case STATES.taken:
        if (isUnconfirmed(fate.word)) this.comeBack(of, spot, fate.word, at, 0, true);
        else this.fail(queue, spot, 'timeout', 0, at);
        break;
      case STATES.delayed:
        if (fate.holder > 0) this.repeat(of, spot, fate, late, at);
        else this.comeBack(of, spot, fate.word, at, this.returned.wait(queue, id));
        break;
      default:
        this.#expire(queue, spot, at);
    }
  }

  /** A message that comes again and again stays delayed, and puts another one like it into the queue; not while that is full. Times that nobody saw pass are left out. */
  private repeat(of: MessageQueue, spot: Spot, fate: Fate, late: number, at: Instant): void {
    const every_ms = fate.holder;
    of.turn(spot, { ...fate, due: dueAfter(at, every_ms - (late % every_ms)) });
    const body = spot.backlog.bodyOf(spot.chunk, spot.slot);
    if (this.room.whyNot(of.name, { messages: 1, bytes: body.length }, at) !== undefined) return;
    this.produce(of.name, { body, delay_ms: 0, priority: of.priorityOf(spot), expire_ms: fate.end, every_ms: 0 }, at);
  }

  /**
   * A message is ready again in its place, now or after some time; or it goes, if its end has come meanwhile. `keeps`: its worker may still say that it has
   * received it.
   */
  private comeBack(of: MessageQueue, spot: Spot, word: number, at: Instant, delay_ms = 0, keeps = false): void {
    const end = isMortal(word) ? spot.chunk.fateOf(spot.slot).end : 0;
    const { times } = this.counts;
    this.returned.leave(of.name, spot.id);
    times.end(of.name, spot.id, at.time);
    if (delay_ms > 0) {
      of.turn(spot, { word: withState(word, STATES.delayed), due: dueAfter(at, delay_ms), holder: 0, end });
    } else if (end > 0 && end <= at.date) {
      this.#expire(of.name, spot, at);
    } else {
      const ready = withState(word, STATES.ready);
      of.turn(spot, { word: keeps ? unconfirmed(ready) : ready, due: end, holder: 0, end });
      times.begin(of.name, spot.id, at.time);
    }
  }

  private die(of: MessageQueue, spot: Spot, word: number): void {
    this.returned.forget(of.name, spot.id);
    of.turn(spot, { ...FRESH, word: withState(mortal(word, false), STATES.dead) });
    this.counts.dead++;
    this.counts.times.end(of.name, spot.id, this.messages.time);
    this.allow(of.name, this.groups.leave(of.name, spot.id, false));
  }

  #expire(queue: string, spot: Spot, at: Instant): void {
    this.events.noteV4(queue, spot.id, 'expired', at);
    this.#cancel(queue, spot, at);
    this.counts.expired++;
  }

  /** Drops a job that was not completed. After the switch, the same job can be produced again at once. */
  #cancel(queue: string, spot: Spot, { rules }: Instant): void {
    if (rules >= RULES_V4) {
      this.recent.free(queue, spot.id);
      this.produced.forget(queue, spot.id);
    }
    this.drop(queue, spot, rules >= RULES_V4 && this.#holdGroup(queue, spot));
  }

  /** If the job is in flight and has a message group, lets its delivery keep the group's turn and returns true. */
  #holdGroup(queue: string, { id, chunk, slot }: Spot): boolean {
    if (chunk.stateAt(slot) !== STATES.taken || this.groups.of(queue, id) === '') return false;
    const { word, holder, due } = chunk.fateOf(slot);
    return this.holds.add(queue, id, { session: holder, delivery: this.deliveries.of(queue, id, word), until: due });
  }

  /** Takes a message out, and what is known of it elsewhere. `keepsTurn`: it stays in its message group. */
  private drop(queue: string, spot: Spot, keepsTurn = false): void {
    const { word, holder } = spot.chunk.fateOf(spot.slot);
    if (stateOf(word) === STATES.dead) this.ends.forget(queue, spot.id);
    if (stateOf(word) === STATES.delayed && holder > 0) this.produced.forget(queue, spot.id);
    this.counts.times.end(queue, spot.id, this.messages.time);
    const next = this.forget(queue, spot.id, keepsTurn);
    this.messages.of(queue).drop(spot);
    this.allow(queue, next);
  }

  /** A message is gone: the one of its group whose turn it is now, or undefined. */
  private forget(queue: string, id: number, keepsTurn = false): number | undefined {
    this.returned.forget(queue, id);
    this.deliveries.forget(queue, id);
    return keepsTurn ? undefined : this.groups.leave(queue, id, true);
  }

  /** Ids of the first messages in these states, in the order in which they are given out. */
  private firstIn(of: MessageQueue, states: number, most: number): number[] {
    const ids: number[] = [];
    for (const [{ id }] of of.behind(Number.POSITIVE_INFINITY, 0, states)) {
      if (ids.length >= most) break;
      ids.push(id);
    }
    return ids;
  }
}

/** The word of a message that a worker has had: somebody has taken it in time, and only workers and people end it from now on. */
function hadByWorker(word: number): number {
  return mortal(word, false);
}

/** The date at which a delay ends. After the switch it stays below ITS_TURN, so that the message is not blocked. */
function dueAfter({ date, rules }: Pick<Instant, 'date' | 'rules'>, ms: number): number {
  return Math.min(date + ms, rules >= RULES_V4 ? ITS_TURN - 1 : ITS_TURN);
}

/** Times are integers that travel. */
function later(time: number, ms: number): number {
  return Math.min(time + ms, Number.MAX_SAFE_INTEGER);
}
