/**
 * The service of a shard that keeps its queues. It gives messages to commands that ask for some, or lets them wait in line for the next. A queue consists of its
 * messages, its line and its settings; nothing is kept of a queue that has none of these.
 */

import { encode } from '../../../protocol/codec.js';
import { tuple, u53 } from '../../../protocol/fields.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { QUEUE_SETTINGS } from '../../../protocol/services/queue-settings.js';
import { ACK_STATUS, DEFAULT_QUEUE, PRIORITY, QUEUE_SERVICE } from '../../../protocol/services/queues.js';
import type { HoldClaim, WaitClaim } from '../claims.js';
import type { InternalEntry } from '../entry.js';
import { compareStrings } from '../keys.js';
import { RESPONSE_FORGOTTEN } from '../lanes.js';
import {
  type ArgumentReaders,
  type Command,
  type CommandId,
  type Effects,
  type Handlers,
  type Instant,
  type Outcome,
  PENDING,
  type Position,
  type Reservations,
  type ResourceUsage,
  rejection,
  result,
  type Service,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
  type UnplannedSchedule,
} from '../machine.js';
import { CLOCKS } from '../messages/ledger.js';
import { MESSAGES_TABLE, MessageStore } from '../messages/messages.js';
import { failuresOf } from '../messages/states.js';
import { rejectMalformed } from '../operations.js';
import { RecentNames } from '../recent-names.js';
import { RULES_V4 } from '../rules.js';
import { ListingScope } from '../scope.js';
import type { Tables } from '../tables.js';
import {
  type DeliveryTuple,
  FALSE_VALUE,
  NULL_VALUE,
  readBytes,
  readInteger,
  TRUE_VALUE,
  writeDeliveries,
  writeInteger,
  writeMessage,
} from '../values.js';
import { type Waiter, type WaiterCodec, WaitQueues } from '../waiters.js';
import { queueHolds, queueWaits } from './claims.js';
import { QueueCounts } from './counts.js';
import {
  allowedDeliveries,
  cancelDelivery,
  confirmAndDelete,
  confirmDelivery,
  deliver,
  deliverAndDelete,
  hasDeliverable,
  isCurrentDelivery,
} from './dispatch.js';
import { isBasicEvent } from './events.js';
import { QUEUE_LIMITS, type QueueLimits } from './limits.js';
import {
  ANSWER_BYTES_MAX,
  blockedIn,
  jobStatus,
  list,
  look,
  type QueueView,
  rowOf,
  schedulesIn,
  stacks,
  view,
} from './listing.js';
import { FORMS, type Loan, Loans, type Request } from './loans.js';
import { repairPriorities } from './maintenance.js';
import { BAD_VISIBILITY, type Order, Orders } from './orders.js';
import type { Choice } from './returned.js';
import { Room } from './room.js';
import { Schedules } from './schedules.js';
import { checkReceipt, failJob, fireTimer, recoverJob } from './settlement.js';
import { Stock } from './stock.js';
import { readAck, readBatch, readConsume, readProduce } from './wire.js';

const { limits: declared } = QUEUE_SERVICE;
const SINGLE: Record<'dequeue' | 'take', Request> = {
  dequeue: { form: FORMS.dequeue, most: 1, visibility_ms: 0 },
  take: { form: FORMS.take, most: 1, visibility_ms: 0 },
};

const NEWER_SETTING = rejection('INVALID', 'this queue setting is not available until all nodes are upgraded');
const NO_MESSAGES = writeDeliveries([]);
/** Messages and waits that one entry deals with because their time has come. The rest is left for the next entry, which follows at once. */
const FIRED_MAX = 1000;

/** Waiters of a line that are looked at, from the first on, while messages that may kill their workers are kept apart (returned.ts). */
const LOOKED_AT_MAX = 1000;

/** Queues that count as recent after a start. People see these until others have something to do. */
const RECENT_MAX = 1000;

const WAITER = tuple(u53, u53, u53);
const WAITER_ROW: WaiterCodec<Waiter> = {
  pack: ({ session, lane, deadline }) => [session, lane, deadline],
  unpack(packed, [name, logIndex]) {
    const [session, lane, deadline] = WAITER.check(packed);
    return { name, logIndex, session, lane, deadline };
  },
};

/** Those who wait for messages. */
export function openQueueLines(tables: Tables): WaitQueues {
  return new WaitQueues(tables, 'queues.waiters', WAITER_ROW);
}

/** Queues by name; '' is the default one. */
export class Queues implements Service<typeof QUEUE_SERVICE>, Reservations {
  readonly declaration = QUEUE_SERVICE;
  readonly reservations = this;
  readonly #limits: QueueLimits;
  readonly #messages: MessageStore;
  readonly #stock: Stock;
  readonly #room: Room;
  readonly #orders: Orders;
  readonly schedules: Schedules;
  /** Commands that wait for messages. None does while there is a message that may be given out. */
  readonly #waiters: WaitQueues;
  /** Messages that were given and are not confirmed, and what waiting commands have asked for. */
  readonly #loans: Loans;
  readonly #recent = new RecentNames();
  readonly #configure = this.#on((argument: ArgumentOf<'queue.configure'>, order) =>
    this.#orders.configure(argument, order),
  );
  readonly readers: ArgumentReaders<typeof QUEUE_SERVICE> = {
    'queue.enqueue': readBytes,
    'queue.take': readInteger,
    'queue.dequeue': readInteger,
    'queue.consume': readConsume,
    'queue.produce': readProduce,
    'queue.batch': readBatch,
    'queue.ack': readAck,
  };
  readonly handlers: Handlers<typeof QUEUE_SERVICE> = {
    'queue.enqueue': ([body], command, at, effects) => this.#enqueue(this.#queueOf(command, at), body, at, effects),
    'queue.take': ([wait_ms], command, at, effects) => this.#ask(command, SINGLE.take, wait_ms, at, effects),
    'queue.dequeue': ([wait_ms], command, at, effects) => this.#ask(command, SINGLE.dequeue, wait_ms, at, effects),
    'queue.consume': (argument, command, at, effects) => this.#consume(argument, command, at, effects),
    'queue.produce': this.#on((argument, order) => this.#orders.produce(argument, order)),
    'queue.ack': this.#on((argument, order) => this.#orders.acknowledge(argument, order)),
    'queue.nack': this.#on((argument, order) => this.#orders.nack(argument, order)),
    'queue.fail': this.#on((argument, order) => this.#orders.fail(argument, order)),
    'queue.extend': this.#on((argument, order) => this.#orders.extend(argument, order)),
    'queue.reject': this.#on((argument, order) => this.#orders.reject(argument, order)),
    'queue.redrive': this.#on((argument, order) => this.#orders.redrive(argument, order)),
    'queue.purge': this.#on((argument, order) => this.#orders.purge(argument, order)),
    'queue.remove': this.#on((argument, order) => this.#orders.remove(argument, order, false)),
    'queue.discard': this.#on((argument, order) => this.#orders.remove(argument, order, true)),
    'queue.clear': this.#on((argument, order) => this.#orders.clear(argument, order)),
    'queue.set': this.#on((argument, order) => this.#orders.set(argument, order)),
    // A replica of an earlier release rejects a newer setting as malformed, before any side effect of `on`.
    'queue.configure': (argument, command, at, effects) => {
      const [changes] = argument;
      const isKnown = changes.every(([name]) => QUEUE_SETTINGS[name].since <= at.rules);
      return isKnown ? this.#configure(argument, command, at, effects) : NEWER_SETTING;
    },
    'queue.settings': about((_, queue, now) => result(encode(this.#stock.settings.list(queue, now)))),
    'queue.size': about((_, queue) => result(writeInteger(this.#messages.find(queue)?.readyCount ?? 0))),
    'queue.look': about((argument, queue, now) => result(encode(look(this.#stock, queue, argument, false, now)))),
    // Before the switch, counts and purges include blocked messages in `delayed`. The client then uses `queue.look`.
    'queue.peek': about((argument, queue, now) =>
      now.rules < RULES_V4
        ? rejection('UNKNOWN_COMMAND')
        : result(encode(look(this.#stock, queue, argument, true, now))),
    ),
    'queue.missing': about(([ids], queue) => {
      const messages = this.#messages.find(queue);
      return result(encode(ids.filter((id) => messages?.find(id) === undefined)));
    }),
    'queue.list': (argument, _asked, now) =>
      result(encode(list(this.#stock, this.#waiters, this.schedules, argument, now))),
    'queue.list_scoped': ([patterns, argument], _asked, now) =>
      result(encode(list(this.#stock, this.#waiters, this.schedules, argument, now, new ListingScope(patterns)))),
    'queue.find': about((_, queue, now) => {
      const { events, rates } = this.#stock;
      const row = rowOf(this.#stock, this.#waiters, queue, now);
      return result(encode([...row, events.keptBy(queue), rates.of(queue), ...blockedIn(this.#stock, queue, now)]));
    }),
    'queue.recall': about(([id], queue, now) => {
      const [, report] = jobStatus(this.#stock, queue, id, now);
      const [event] = report ?? [];
      return result(encode(event !== undefined && isBasicEvent(event) ? report : null));
    }),
    'queue.report': about(([id], queue, now) => result(encode(jobStatus(this.#stock, queue, id, now)))),
    'queue.keep': this.#on((argument, order) => this.#orders.keep(argument, order)),
    'queue.batch': this.#on((argument, order) => this.#orders.batch(argument, order)),
    'queue.line': this.#on((argument, order) => this.#orders.line(argument, order)),
    'queue.rate': this.#on((argument, order) => this.#orders.rate(argument, order)),
    'queue.finish': this.#on((argument, order) => this.#orders.finish(argument, order)),
    'queue.progress': this.#on((argument, order) => this.#orders.progress(argument, order)),
    'queue.schedule': (argument, command, at) => this.#schedule(command.name || DEFAULT_QUEUE, argument, at),
    'queue.unschedule': about(([name], queue) => result(this.schedules.remove(queue, name) ? TRUE_VALUE : FALSE_VALUE)),
    'queue.schedules': about((argument, queue, now) =>
      result(encode(schedulesIn(this.schedules, queue, argument, now))),
    ),
    'queue.listen': (argument, command, at, effects) =>
      this.#stock.events.listen(command.name || DEFAULT_QUEUE, command, argument, false, at, effects),
    'queue.events': (argument, command, at, effects) =>
      this.#stock.events.listen(command.name || DEFAULT_QUEUE, command, argument, true, at, effects),
    'queue.stacks': about((argument, queue) => stacks(this.#stock, queue, argument)),
  };

  /** `messages`: an empty store for the messages of all queues. */
  constructor(
    tables: Tables,
    messages = new MessageStore(),
    limits: QueueLimits = QUEUE_LIMITS,
    counts = new QueueCounts(),
  ) {
    tables.add(MESSAGES_TABLE, messages);
    this.#limits = limits;
    this.#messages = messages;
    this.#waiters = openQueueLines(tables);
    this.#loans = new Loans(tables);
    this.#room = new Room(messages, this.#waiters, limits);
    this.#stock = new Stock(tables, messages, this.#room, limits, counts);
    this.#orders = new Orders(this.#stock, limits);
    this.schedules = new Schedules(tables, limits.schedules_max);
  }

  onRestored(time: number): void {
    // Before the switch the rate limiter reads this clock. The checkpoint's time is the closest value that is known.
    this.#messages.setTime(time);
    this.#waiters.onRestored();
    this.#loans.restored();
    this.#stock.produced.restored();
    this.#stock.recent.restored();
    this.#stock.returned.restored();
    this.#stock.events.restored();
    this.#stock.holds.restored();
    this.#stock.rates.restored(time);
    let count = 0;
    for (const { name } of this.#messages.nonEmptyQueues()) if (count++ < RECENT_MAX) this.#recent.touch(name);
  }

  /** The queues that had something to do last, and still have messages or workers. */
  recentQueues(): QueueView[] {
    return [...this.#recent.all()]
      .map((name) => view(this.#stock, this.#waiters, name))
      .filter(({ ready, delayed, taken, dead, sessions }) => ready + delayed + taken + dead + sessions.length > 0);
  }

  /** True if that delivery of a message is in flight, and was made to `session`. */
  isHeldBy(session: number, queue: string, id: number, delivery: number): boolean {
    const { how, spot } = checkReceipt(this.#stock, queue, id, delivery);
    return how === ACK_STATUS.done && spot?.page.recordAt(spot.slot).holder === session;
  }

  cancelWaits(commands: readonly CommandId[]): void {
    for (const { session, lane } of commands) {
      this.#waiters.cancel(session, lane);
      this.#loans.delete(session, lane);
      this.#stock.events.abandon(session, lane);
    }
  }

  waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    return queueWaits(sessions, this.#waiters, this.#stock);
  }

  holdClaims(sessions: ReadonlySet<number>): Iterable<HoldClaim> {
    return queueHolds(sessions, this.#messages, this.#stock, (queue, at, effects) => {
      this.#serve(queue, at, effects);
      this.#ease(at, effects);
    });
  }

  /** All sessions leave their lines first, so that none of them gets what another one leaves behind. */
  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const stock = this.#stock;
    for (const session of sessions) {
      this.#waiters.removeSession(session);
      stock.events.endSession(session);
    }
    const touched = new Set<string>();
    for (const { queue, request, messages } of this.#loans.end(sessions)) {
      if (request.form === FORMS.work) continue;
      touched.add(queue);
      for (const [id, delivery] of pairs(messages)) cancelDelivery(stock, queue, id, delivery, at);
    }
    for (const [queue, id] of sessions.flatMap((session) => stock.holds.ofSession(session))) {
      touched.add(queue);
      stock.endHold(queue, id);
    }
    const taken = this.#messages.inFlightMessagesOf(new Set(sessions));
    const alone = new Set(sessions.filter((session) => this.#messages.inFlight.countOf(session) === 1));
    for (const [queue, id, session] of taken) {
      touched.add(queue);
      const spot = this.#messages.find(queue)?.find(id);
      if (spot === undefined) continue;
      if (at.hasTimestamp) recoverJob(stock, queue, spot, alone.has(session), at);
      else failJob(stock, queue, spot, 'lost', 0, at);
    }
    for (const queue of [...touched].sort(compareStrings)) this.#serve(queue, at, effects);
    this.#ease(at, effects);
  }

  /** Deals with messages whose time has come, and with waits that are over, in the order of their times. */
  advance(at: Position, effects: Effects): void {
    this.#messages.setTime(at.time);
    this.#stock.returned.pass(at.time);
    for (let fired = 0; fired < FIRED_MAX; fired++) {
      const due = this.#messages.firstDue(at);
      if (due !== undefined && due.overdue_ms >= at.time - this.#waiters.deadline()) {
        fireTimer(this.#stock, due, at);
        this.#recent.touch(due.queue);
        this.#serve(due.queue, at, effects);
        continue;
      }
      const waiter = this.#waiters.shiftExpired(at.time);
      if (waiter === undefined) break;
      const request = this.#requestOf(waiter);
      this.#loans.delete(waiter.session, waiter.lane);
      effects.settle(waiter.session, waiter.lane, nothing(request));
    }
    const { events, rates, holds } = this.#stock;
    for (let ended = 0; ended < FIRED_MAX; ended++) {
      const job = holds.firstExpired(at.time);
      if (job === undefined) break;
      const [queue, id] = job;
      this.#stock.endHold(queue, id);
      this.#serve(queue, at, effects);
    }
    for (let queue = rates.shift(at.time); queue !== undefined; queue = rates.shift(at.time))
      this.#serve(queue, at, effects);
    events.advance(at, effects);
    this.#produceDue(at, effects);
    this.#ease(at, effects);
  }

  reservedResult(session: number, lane: number): Outcome | undefined {
    const loan = this.#loans.get(session, lane);
    if (loan === undefined || (loan.messages.length === 0 && loan.waited)) return undefined;
    const { queue, request, messages } = loan;
    const given: DeliveryTuple[] = [];
    for (const [id, delivery] of pairs(messages)) {
      const spot = this.#messages.find(queue)?.find(id);
      // A message that the worker has lost for good is no longer part of the answer.
      if (spot === undefined || (request.form === FORMS.work && !isCurrentDelivery(this.#stock, queue, spot, delivery)))
        continue;
      const { bits } = spot.page.recordAt(spot.slot);
      given.push([id, spot.backlog.bodyOf(spot.page, spot.slot), delivery, failuresOf(bits)]);
    }
    const isForgotten = messages.length === 0 || (given.length === 0 && request.form === FORMS.take);
    return isForgotten ? RESPONSE_FORGOTTEN : lent(request, given);
  }

  confirmUpTo(session: number, lane: number, at: Position): void {
    for (const loan of this.#loans.upTo(session, lane)) this.#received(session, loan, at);
  }

  confirm(session: number, lane: number, at: Position): boolean {
    const loan = this.#loans.get(session, lane);
    if (loan === undefined || loan.messages.length === 0) return false;
    this.#received(session, loan, at);
    if (!loan.waited) this.#loans.close(session, lane);
    else this.#loans.delete(session, lane);
    return loan.waited;
  }

  cancel(session: number, lane: number, at: Position, effects: Effects): void {
    const loan = this.#loans.get(session, lane);
    if (loan === undefined || loan.messages.length === 0) return;
    const { queue, messages } = loan;
    this.#loans.delete(session, lane);
    for (const [id, delivery] of pairs(messages)) cancelDelivery(this.#stock, queue, id, delivery, at);
    this.#serve(queue, at, effects);
    this.#ease(at, effects);
  }

  deadline(): number {
    const { returned, events, rates, holds } = this.#stock;
    const messages = Math.min(this.#messages.nextTimerTime(CLOCKS.counted), returned.deadline(), rates.deadline());
    return Math.min(this.#waiters.deadline(), messages, events.deadline(), holds.deadline());
  }

  dateDeadline(): number {
    return Math.min(
      this.#messages.nextTimerTime(CLOCKS.date),
      this.#stock.events.dateDeadline(),
      this.schedules.deadline(),
    );
  }

  wallDeadline(): number {
    return this.schedules.wallDeadline();
  }

  resourceUsage(): ResourceUsage {
    const { produced, recent } = this.#stock;
    const { messages_max, bytes_max, waiters_max, queues_max, full_max, dedup_ids_max, dedup_bytes_max } = this.#limits;
    return {
      queues: { held: this.#room.queues, limit: queues_max },
      queue_messages: {
        held: this.#messages.size - this.#messages.deadLetters.messages,
        limit: full_max * messages_max,
      },
      queue_bytes: { held: this.#messages.bytes - this.#messages.deadLetters.bytes, limit: full_max * bytes_max },
      queue_waiters: { held: this.#waiters.size, limit: full_max * waiters_max },
      queue_dedup_ids:
        recent.size === 0
          ? { held: produced.size, limit: dedup_ids_max }
          : { held: recent.size, limit: Math.floor((full_max * dedup_bytes_max * recent.size) / recent.bytesOf()) },
    };
  }

  /** The queue that a command is about, and that has something to do now. */
  #queueOf({ name }: Command, at: Position): string {
    const queue = name || DEFAULT_QUEUE;
    this.#messages.setTime(at.time);
    repairPriorities(this.#stock, this.#messages.find(queue), at);
    this.#recent.touch(queue);
    return queue;
  }

  /** Carries out an order. Workers may have less to do after it. */
  #on<A>(carryOut: (argument: A, order: Order) => Outcome) {
    return (argument: A, command: Command, at: Position, effects: Effects): Outcome => {
      const queue = this.#queueOf(command, at);
      const serve = (one: string) => this.#serve(one, at, effects);
      const outcome = carryOut(argument, { queue, session: command.session, at, serve });
      this.#ease(at, effects);
      return outcome;
    };
  }

  unplannedSchedules(): Iterable<UnplannedSchedule> {
    return this.schedules.unplanned();
  }

  applyInternalEntry(entry: InternalEntry, at: Position): boolean {
    return this.schedules.housekeep(entry, at);
  }

  #schedule(queue: string, argument: ArgumentOf<'queue.schedule'>, at: Position): Outcome {
    const [, body] = argument;
    const refused = this.#room.whyTooBig(body) ?? this.schedules.set(queue, argument, at);
    return refused ?? result(TRUE_VALUE);
  }

  /** Produces what schedules say. One whose queue is full is left out this time. */
  #produceDue(at: Position, effects: Effects): void {
    for (const { queue, schedule } of this.schedules.takeDue(at)) {
      const { body } = schedule;
      // Release 0.2.0 stored schedules with any priority.
      const priority = at.rules >= RULES_V4 ? Math.min(schedule.priority, PRIORITY.highest) : schedule.priority;
      if (this.#room.whyNot(queue, { messages: 1, bytes: body.length }, at) !== undefined) continue;
      this.#stock.produce(queue, { body, delay_ms: 0, priority, expire_ms: 0, every_ms: 0 }, at);
      this.#recent.touch(queue);
      this.#serve(queue, at, effects);
    }
  }

  /** Appends a message: its id. The body is copied. */
  #enqueue(queue: string, body: Buffer, at: Position, effects: Effects): Outcome {
    const refused = this.#room.whyTooBig(body) ?? this.#room.whyNot(queue, { messages: 1, bytes: body.length }, at);
    if (refused !== undefined) return refused;
    const id = this.#stock.add(queue, body);
    this.#serve(queue, at, effects);
    return result(writeInteger(id));
  }

  #consume(
    [most, wait_ms, given_ms, auto_ack]: ArgumentOf<'queue.consume'>,
    command: Command,
    at: Position,
    effects: Effects,
  ): Outcome {
    if (most === 0) return rejectMalformed('queue.consume');
    const visibility_ms = given_ms || this.#stock.settings.of(command.name || DEFAULT_QUEUE).visibility_ms;
    if (visibility_ms > declared.visibility_ms_max.value) return BAD_VISIBILITY;
    const form = auto_ack ? FORMS.takeAll : FORMS.work;
    const request = { form, most: Math.min(most, declared.messages_per_command_max.value), visibility_ms };
    return this.#ask(command, request, wait_ms, at, effects);
  }

  /** Gives the command messages. When there are none, it is answered so at once, or waits in line if `wait_ms` > 0. */
  #ask(who: Command, request: Request, wait_ms: number, at: Position, effects: Effects): Outcome {
    const queue = this.#queueOf(who, at);
    const waiting = this.#waiters.lengthOf(queue);
    const choice = this.#choose(queue, who.session, request, waiting);
    const given = this.#give(queue, who, request, choice, false, at);
    if (given !== undefined) {
      // Other workers got nothing until this one was served.
      if (choice !== 'next') this.#serve(queue, at, effects);
      return given;
    }
    if (wait_ms === 0) return nothing(request);
    const { session, lane } = who;
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    const { waiters_max, full_max } = this.#limits;
    if (waiting >= waiters_max || this.#waiters.size >= full_max * waiters_max)
      return rejection('WAIT_LIMIT', 'too many consumers are waiting for messages');
    if (waiting === 0 && (this.#messages.find(queue)?.size ?? 0) === 0) {
      const refused = this.#room.whyNoQueue();
      if (refused !== undefined) return refused;
    }
    this.#waiters.add({ name: queue, logIndex: at.index, session, lane, deadline: at.time + wait_ms });
    if (request.form !== FORMS.dequeue) this.#loans.put(session, lane, { queue, request, messages: [], waited: true });
    return PENDING;
  }

  /** What a session may be given that has `ahead` others before it in line. Only for workers this may be other than the next message. */
  #choose(queue: string, session: number, { form }: Request, ahead: number): Choice {
    const { returned } = this.#stock;
    if (returned.isEmpty || form !== FORMS.work) return 'next';
    return returned.choose(queue, session, this.#messages.inFlight.countOf(session), ahead, () => {
      const of = this.#messages.find(queue);
      const first = of?.firstReady();
      return first && { priority: of?.priorityOf(first) ?? 0, id: first.id };
    });
  }

  /** Gives a command what was chosen: the first messages, as many as it asks for and an answer can hold, or one certain message. Undefined when there is nothing to give. */
  #give(
    name: string,
    { session, lane }: CommandId,
    request: Request,
    choice: Choice,
    waited: boolean,
    at: Position,
  ): Outcome | undefined {
    const queue = this.#messages.find(name);
    repairPriorities(this.#stock, queue, at);
    let next = choice === 'next' ? queue?.firstReady() : choice === 'later' ? undefined : queue?.findMessage(choice);
    if (queue === undefined || next === undefined) return undefined;
    const most = Math.min(choice === 'next' ? request.most : 1, allowedDeliveries(this.#stock, name, at));
    if (most <= 0) return undefined;
    if (request.form === FORMS.dequeue) {
      deliverAndDelete(this.#stock, queue, next, at);
      return result(writeMessage(next.id, next.body));
    }
    if (choice !== 'next') this.#stock.returned.give(name, next.id, session, at.time);
    const taking = request.form === FORMS.work ? { session, visibility_ms: request.visibility_ms } : undefined;
    const given: DeliveryTuple[] = [];
    const messages: number[] = [];
    for (let bytes = 0; next !== undefined && given.length < most; next = queue.firstReady()) {
      bytes += next.body.length;
      if (given.length > 0 && bytes > ANSWER_BYTES_MAX) break;
      const { id, body } = next;
      const [delivery, failures] = deliver(this.#stock, queue, next, taking, at);
      given.push([id, body, delivery, failures]);
      messages.push(id, delivery);
    }
    this.#loans.put(session, lane, { queue: name, request, messages, waited });
    return lent(request, given);
  }

  /** The session has received what a command was given. */
  #received(session: number, { queue, request, messages }: Loan, at: Position): void {
    const { form, visibility_ms } = request;
    for (const [id, delivery] of pairs(messages))
      if (form !== FORMS.work) confirmAndDelete(this.#stock, queue, id, at);
      else if (at.hasTimestamp) confirmDelivery(this.#stock, queue, id, delivery, { session, visibility_ms }, at);
  }

  /** Gives messages to the commands that wait for them. Called whenever a queue may have more to give. */
  #serve(queue: string, at: Position, effects: Effects): void {
    while (
      this.#waiters.lengthOf(queue) > 0 &&
      hasDeliverable(this.#stock, queue) &&
      allowedDeliveries(this.#stock, queue, at) > 0
    ) {
      const next = this.#nextInLine(queue, effects);
      if (next === undefined) return;
      const [waiter, choice] = next;
      const given = this.#give(queue, waiter, this.#requestOf(waiter), choice, true, at);
      if (given !== undefined) effects.settle(waiter.session, waiter.lane, given);
    }
  }

  /** Takes the first waiter out of a line that may be given something now and whose session has room for an outcome. */
  #nextInLine(queue: string, effects: Effects): readonly [Waiter, Choice] | undefined {
    for (;;) {
      const next = this.#firstInLine(queue);
      if (next === undefined) return undefined;
      const [waiter] = next;
      this.#waiters.remove(waiter);
      if (effects.hasCapacity(waiter.session)) return next;
      this.#loans.delete(waiter.session, waiter.lane);
      effects.settle(waiter.session, waiter.lane, TOO_MANY_UNCONFIRMED);
    }
  }

  /** The first waiter of a line that may be given something now, and what. */
  #firstInLine(queue: string): readonly [Waiter, Choice] | undefined {
    const isReady = (this.#messages.find(queue)?.readyCount ?? 0) > 0;
    let ahead = 0;
    let looked = 0;
    for (const waiter of this.#waiters.waitersFor(queue)) {
      const choice = this.#choose(queue, waiter.session, this.#requestOf(waiter), ahead);
      if (choice === 'later') ahead++;
      else if (choice !== 'next' || isReady) return [waiter, choice];
      if (++looked >= LOOKED_AT_MAX) return undefined;
    }
    return undefined;
  }

  /**
   * Serves workers from all queues that got nothing while a message was kept apart, and may get something now. Tells those who listen what has become of
   * jobs.
   */
  #ease(at: Position, effects: Effects): void {
    this.#stock.events.tell(at, effects);
    const { decreasedSessions } = this.#messages.inFlight;
    const { released, isEmpty } = this.#stock.returned;
    if (isEmpty && released.size === 0) {
      decreasedSessions.clear();
      return;
    }
    const sessions = isEmpty ? [...released] : [...new Set([...released, ...decreasedSessions])];
    released.clear();
    decreasedSessions.clear();
    for (const session of sessions)
      for (const { name } of [...this.#waiters.ofSession(session)]) this.#serve(name, at, effects);
  }

  /** What a waiting command has asked for. */
  #requestOf({ session, lane }: CommandId): Request {
    return this.#loans.get(session, lane)?.request ?? SINGLE.dequeue;
  }
}

/** The answer when there are no messages. */
function nothing({ form }: Request): Outcome {
  return result(form === FORMS.takeAll || form === FORMS.work ? NO_MESSAGES : NULL_VALUE);
}

/** The answer with messages that are lent: they are the session's only once it confirms the command. */
function lent({ form }: Request, given: readonly DeliveryTuple[]): Outcome {
  const [first] = given;
  if (form !== FORMS.take || first === undefined)
    return { form: 'result', bytes: writeDeliveries(given), isReserved: true };
  const [id, body] = first;
  return { form: 'result', bytes: writeMessage(id, body), isReserved: true };
}

function* pairs(numbers: readonly number[]): IterableIterator<readonly [number, number]> {
  for (let i = 0; i < numbers.length; i += 2) yield [numbers[i] as number, numbers[i + 1] as number];
}

/** A handler that gets the name of the queue. */
function about<A>(answer: (argument: A, queue: string, now: Instant) => Outcome) {
  return (argument: A, { name }: Pick<Command, 'name'>, now: Instant): Outcome =>
    answer(argument, name || DEFAULT_QUEUE, now);
}
