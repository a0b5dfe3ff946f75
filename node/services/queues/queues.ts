/** The queue service of a shard. A queue is only its messages, waiters and settings; without them it stores nothing. */

import { encode } from '../../../protocol/encoding/codec.js';
import { tuple, u53 } from '../../../protocol/encoding/fields.js';
import type { ArgumentOf } from '../../../protocol/schema/operations.js';
import { QUEUE_SETTINGS } from '../../../protocol/schema/services/queue-settings.js';
import { ACK_STATUS, DEFAULT_QUEUE, PRIORITY, QUEUE_SERVICE } from '../../../protocol/schema/services/queues.js';
import type { ChangeFeed } from '../../engine/change-feed.js';
import type { HoldClaim, WaitClaim } from '../../engine/claims.js';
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
} from '../../engine/fast-codec.js';
import { RESPONSE_FORGOTTEN } from '../../engine/lanes.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import type { InternalEntry } from '../../engine/log-entries.js';
import { rejectMalformed } from '../../engine/operation-dispatcher.js';
import { RecentNames } from '../../engine/recent-names.js';
import { RULES_V4 } from '../../engine/rules.js';
import {
  type ArgumentReaders,
  type Command,
  type CommandId,
  type Effects,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Instant,
  type Outcome,
  PENDING,
  type Position,
  type Reservations,
  rejection,
  result,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
  type UnplannedSchedule,
} from '../../engine/service.js';
import { compareStrings } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { type Waiter, type WaiterCodec, WaitQueues } from '../../engine/wait-queues.js';
import { MESSAGES_TABLE, MessageStore } from '../messages/message-store.js';
import { failuresOf } from '../messages/state-bits.js';
import { TIMER_CLOCKS } from '../messages/store-context.js';
import { QueueCapacity } from './core/capacity.js';
import { INVALID_VISIBILITY_TIMEOUT, type QueueCommandContext, QueueCommands } from './core/commands.js';
import { ShardQueueCounts } from './core/counts.js';
import { QUEUE_LIMITS, type QueueLimits } from './core/limits.js';
import { repairPriorities } from './core/maintenance.js';
import { MessageLifecycle } from './core/message-lifecycle.js';
import {
  blockedCountField,
  getJobResult,
  getJobStatus,
  getStackTraces,
  listQueues,
  peekMessages,
  type QueueView,
  queueStatsRow,
  RESPONSE_BYTES_MAX,
  toQueueView,
} from './core/queries.js';
import { decodeAck, decodeConsume, decodeEnqueueMany, decodeProduce } from './core/wire.js';
import { queueHoldClaims, queueWaitClaims } from './delivery/claims.js';
import {
  allowedDeliveries,
  cancelDelivery,
  confirmAndDelete,
  confirmDelivery,
  deliver,
  deliverAndDelete,
  hasDeliverable,
  isCurrentDelivery,
} from './delivery/dispatch.js';
import type { DeliveryChoice } from './delivery/poison-quarantine.js';
import { checkReceipt, completeJobs, failJob, fireTimer, recoverJob } from './delivery/settlement.js';
import {
  CONSUME_MODES,
  type ConsumeRequest,
  includesProperties,
  needsAck,
  UnconfirmedDeliveries,
  type UnconfirmedDelivery,
} from './delivery/unconfirmed-deliveries.js';
import { isLegacyEvent } from './events/events.js';
import { listSchedules } from './schedules/schedule-listing.js';
import { Schedules } from './schedules/schedules.js';

const { limits: declaredLimits } = QUEUE_SERVICE;
const SINGLE_MESSAGE_REQUESTS: Record<'dequeue' | 'take', ConsumeRequest> = {
  dequeue: { mode: CONSUME_MODES.dequeue, messages_max: 1, visibility_ms: 0 },
  take: { mode: CONSUME_MODES.take, messages_max: 1, visibility_ms: 0 },
};

const SETTING_NOT_AVAILABLE = rejection('INVALID', 'this queue setting is not available until all nodes are upgraded');
const ENCODED_NO_MESSAGES = writeDeliveries([]);
/** Maximum number of timers that one log entry fires. The next entry follows immediately and fires the rest. */
const TIMERS_PER_ENTRY_MAX = 1000;

/** Maximum number of waiters that are examined to find a recipient while messages are quarantined. */
const SCANNED_WAITERS_MAX = 1000;

/** Maximum number of queues marked as recently active at startup, so that the node status has queues to show. */
const INITIAL_RECENT_QUEUES_MAX = 1000;

const WAITER_FIELDS = tuple(u53, u53, u53);
const WAITER_ROW: WaiterCodec<Waiter> = {
  pack: ({ session, lane, deadline }) => [session, lane, deadline],
  unpack(packed, [name, logIndex]) {
    const [session, lane, deadline] = WAITER_FIELDS.check(packed);
    return { name, logIndex, session, lane, deadline };
  },
};

export function openQueueWaiters(tables: Tables): WaitQueues {
  return new WaitQueues(tables, 'queues.waiters', WAITER_ROW);
}

export class ShardQueueService implements GroupService<typeof QUEUE_SERVICE>, Reservations {
  readonly declaration = QUEUE_SERVICE;
  readonly reservations = this;
  readonly limits: QueueLimits;
  readonly #messages: MessageStore;
  readonly lifecycle: MessageLifecycle;
  readonly #capacity: QueueCapacity;
  readonly #commands: QueueCommands;
  readonly schedules: Schedules;
  /** Commands that wait for messages. No command waits while a message can be delivered to it. */
  readonly #waiters: WaitQueues;
  readonly #unconfirmed: UnconfirmedDeliveries;
  readonly #recentQueues = new RecentNames();
  /** During `deliverAfter`: the queues whose waiters must be served at its end. */
  #unservedQueues: Set<string> | undefined;
  readonly #configure = this.wrapHandler((argument: ArgumentOf<'queue.configure'>, context) =>
    this.#commands.configure(argument, context),
  );
  readonly readers: ArgumentReaders<typeof QUEUE_SERVICE> = {
    'queue.enqueue': readBytes,
    'queue.take': readInteger,
    'queue.dequeue': readInteger,
    'queue.consume': decodeConsume,
    'queue.produce': decodeProduce,
    'queue.enqueue_many': decodeEnqueueMany,
    'queue.ack': decodeAck,
  };
  readonly handlers: Handlers<typeof QUEUE_SERVICE> = {
    'queue.enqueue': ([body], command, at, effects) =>
      this.#enqueue(this.#prepareQueue(command, at), body, at, effects),
    'queue.take': ([wait_ms], command, at, effects) =>
      this.#deliverOrWait(command, SINGLE_MESSAGE_REQUESTS.take, wait_ms, at, effects),
    'queue.dequeue': ([wait_ms], command, at, effects) =>
      this.#deliverOrWait(command, SINGLE_MESSAGE_REQUESTS.dequeue, wait_ms, at, effects),
    'queue.consume': ([messages_max, wait_ms, visibility_ms, auto_ack], command, at, effects) => {
      if (messages_max === 0) return rejectMalformed('queue.consume');
      if (visibility_ms > declaredLimits.visibility_ms_max.value) return INVALID_VISIBILITY_TIMEOUT;
      const mode = auto_ack ? CONSUME_MODES.takeAll : CONSUME_MODES.consume;
      return this.#consume({ mode, messages_max, visibility_ms }, wait_ms, command, at, effects);
    },
    'queue.work': (argument, command, at, effects) => this.#work(argument, command, at, effects),
    'queue.start': ([receipts, requested_ms], command, at) => {
      if (requested_ms > declaredLimits.visibility_ms_max.value) return INVALID_VISIBILITY_TIMEOUT;
      const queue = this.#prepareQueue(command, at);
      const visibility_ms = requested_ms || this.lifecycle.settings.get(queue).visibility_ms;
      const worker = { session: command.session, visibility_ms };
      for (const [id, delivery] of receipts) confirmDelivery(this.lifecycle, queue, id, delivery, worker, at);
      return result(NULL_VALUE);
    },
    'queue.produce': this.wrapHandler((argument, context) => this.#commands.produce(argument, context)),
    'queue.ack': this.wrapHandler((argument, context) => this.#commands.acknowledge(argument, context)),
    'queue.nack': this.wrapHandler((argument, context) => this.#commands.nack(argument, context)),
    'queue.fail': this.wrapHandler((argument, context) => this.#commands.fail(argument, context)),
    'queue.extend': this.wrapHandler((argument, context) => this.#commands.extend(argument, context)),
    'queue.reject': this.wrapHandler((argument, context) => this.#commands.reject(argument, context)),
    'queue.redrive': this.wrapHandler((argument, context) => this.#commands.redrive(argument, context)),
    'queue.purge': this.wrapHandler((argument, context) => this.#commands.purge(argument, context)),
    'queue.remove': this.wrapHandler((argument, context) => this.#commands.remove(argument, context, false)),
    'queue.discard': this.wrapHandler((argument, context) => this.#commands.remove(argument, context, true)),
    'queue.clear': this.wrapHandler((argument, context) => this.#commands.clear(argument, context)),
    'queue.set': this.wrapHandler((argument, context) => this.#commands.setPositionalSettings(argument, context)),
    // Reject a newer setting before any side effect, as a replica of an earlier release would reject it as malformed.
    'queue.configure': (argument, command, at, effects) => {
      const [changes] = argument;
      const isKnown = changes.every(([name]) => QUEUE_SETTINGS[name].since <= at.rulesVersion);
      return isKnown ? this.#configure(argument, command, at, effects) : SETTING_NOT_AVAILABLE;
    },
    'queue.settings': withQueueName((_, queue, now) => result(encode(this.lifecycle.settings.list(queue, now)))),
    'queue.size': withQueueName((_, queue) => result(writeInteger(this.#messages.find(queue)?.readyCount ?? 0))),
    'queue.look': withQueueName((argument, queue, now) =>
      result(encode(peekMessages(this.lifecycle, queue, argument, false, now))),
    ),
    // Before `RULES_V4`, `delayed` includes blocked messages. This error makes the client fall back to `queue.look`.
    'queue.peek': withQueueName((argument, queue, now) =>
      now.rulesVersion < RULES_V4
        ? rejection('UNKNOWN_COMMAND')
        : result(encode(peekMessages(this.lifecycle, queue, argument, true, now))),
    ),
    'queue.missing': withQueueName(([ids], queue) => {
      const messages = this.#messages.find(queue);
      return result(encode(ids.filter((id) => messages?.find(id) === undefined)));
    }),
    'queue.list': (argument, _query, now) =>
      result(encode(listQueues(this.lifecycle, this.#waiters, this.schedules, argument, now))),
    'queue.list_scoped': ([patterns, argument], _query, now) =>
      result(
        encode(listQueues(this.lifecycle, this.#waiters, this.schedules, argument, now, new PermittedNames(patterns))),
      ),
    'queue.find': withQueueName((_, queue, now) => {
      const { events, rates } = this.lifecycle;
      const row = queueStatsRow(this.lifecycle, this.#waiters, queue, now);
      return result(
        encode([
          ...row,
          events.retentionOf(queue),
          rates.rateOf(queue),
          ...blockedCountField(this.lifecycle, queue, now),
        ]),
      );
    }),
    'queue.recall': withQueueName(([id], queue, now) => {
      const [, lastEvent] = getJobStatus(this.lifecycle, queue, id, now);
      const [event] = lastEvent ?? [];
      return result(encode(event !== undefined && isLegacyEvent(event) ? lastEvent : null));
    }),
    'queue.report': withQueueName(([id], queue, now) => result(encode(getJobStatus(this.lifecycle, queue, id, now)))),
    'queue.keep': this.wrapHandler((argument, context) => this.#commands.setRetention(argument, context)),
    'queue.enqueue_many': this.wrapHandler((argument, context) => this.#commands.enqueueMany(argument, context)),
    'queue.line': this.wrapHandler((argument, context) => this.#commands.produceToGroup(argument, context)),
    'queue.rate': this.wrapHandler((argument, context) => this.#commands.setRate(argument, context)),
    'queue.finish': this.wrapHandler((argument, context) => this.#commands.acknowledgeWithResult(argument, context)),
    'queue.progress': this.wrapHandler((argument, context) => this.#commands.reportProgress(argument, context)),
    'queue.schedule': (argument, command, at) =>
      this.setSchedule(command.name || DEFAULT_QUEUE, [argument, false, 0, 0], at),
    'queue.unschedule': withQueueName(([name], queue) =>
      result(this.schedules.remove(queue, name) ? TRUE_VALUE : FALSE_VALUE),
    ),
    'queue.schedules': withQueueName((argument, queue, now) =>
      result(encode(listSchedules(this.schedules, queue, argument, false, now))),
    ),
    'queue.listen': (argument, command, at, effects) =>
      this.lifecycle.events.listen(command.name || DEFAULT_QUEUE, command, argument, at, effects),
    'queue.events': withQueueName(([after], queue, now) => this.lifecycle.events.readAfter(queue, after, now)),
    'queue.result': withQueueName((argument, queue, now) => getJobResult(this.lifecycle, queue, argument, now)),
    'queue.stacks': withQueueName((argument, queue) => getStackTraces(this.lifecycle, queue, argument)),
  };

  /** `messages` must be an empty message store. */
  constructor(
    tables: Tables,
    messages = new MessageStore(),
    limits: QueueLimits = QUEUE_LIMITS,
    counts = new ShardQueueCounts(),
  ) {
    tables.add(MESSAGES_TABLE, messages);
    this.limits = limits;
    this.#messages = messages;
    this.#waiters = openQueueWaiters(tables);
    this.#unconfirmed = new UnconfirmedDeliveries(tables);
    this.#capacity = new QueueCapacity(messages, this.#waiters, limits);
    this.lifecycle = new MessageLifecycle(tables, messages, this.#capacity, limits, counts);
    this.#commands = new QueueCommands(this.lifecycle, limits);
    this.schedules = new Schedules(tables, messages, limits.schedules_max);
  }

  get changes(): ChangeFeed {
    return this.lifecycle.events.changes;
  }

  onRestored(time: number): void {
    // Before `RULES_V4`, the rate limiter reads the message store's time. The checkpoint's time is the best estimate.
    this.#messages.setTime(time);
    this.#waiters.onRestored();
    this.#unconfirmed.onRestored();
    this.lifecycle.recurringDedupIds.onRestored();
    this.lifecycle.dedupWindow.onRestored();
    this.lifecycle.quarantine.onRestored();
    this.lifecycle.events.onRestored();
    this.lifecycle.groupHolds.onRestored();
    this.lifecycle.jobTables.onRestored();
    this.lifecycle.rates.onRestored(time);
    let count = 0;
    for (const { name } of this.#messages.nonEmptyQueues())
      if (count++ < INITIAL_RECENT_QUEUES_MAX) this.#recentQueues.touch(name);
  }

  /** Returns the most recently active queues that still have messages or workers. */
  recentQueues(): QueueView[] {
    return [...this.#recentQueues.all()]
      .map((name) => toQueueView(this.lifecycle, this.#waiters, name))
      .filter(({ ready, delayed, taken, dead, sessions }) => ready + delayed + taken + dead + sessions.length > 0);
  }

  /** True if this delivery of the message is in flight, and was made to `session`. */
  isHeldBy(session: number, queue: string, id: number, delivery: number): boolean {
    const { code, location } = checkReceipt(this.lifecycle, queue, id, delivery);
    return code === ACK_STATUS.done && location?.page.recordAt(location.slot).holder === session;
  }

  /** Runs several commands and serves waiters only then, so that a waiter gets all their messages in one response. */
  deliverAfter<T>(runCommands: () => T, at: Position, effects: Effects): T {
    const queues = new Set<string>();
    this.#unservedQueues = queues;
    const outcomes = runCommands();
    this.#unservedQueues = undefined;
    for (const queue of queues) this.#serveWaiters(queue, at, effects);
    this.#serveUnblockedSessions(at, effects);
    return outcomes;
  }

  cancelWaits(commands: readonly CommandId[]): void {
    for (const { session, lane } of commands) {
      this.#waiters.cancel(session, lane);
      this.#unconfirmed.delete(session, lane);
      this.lifecycle.events.cancelListener(session, lane);
    }
  }

  waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    return queueWaitClaims(sessions, this.#waiters, this.lifecycle);
  }

  holdClaims(sessions: ReadonlySet<number>): Iterable<HoldClaim> {
    return queueHoldClaims(sessions, this.#messages, this.lifecycle, (queue, at, effects) => {
      this.#serveWaiters(queue, at, effects);
      this.#serveUnblockedSessions(at, effects);
    });
  }

  /** Removes the waiters of all ending sessions first, so that none of them receives a message that another frees. */
  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const lifecycle = this.lifecycle;
    for (const session of sessions) {
      this.#waiters.removeSession(session);
      lifecycle.events.endSession(session);
    }
    const affectedQueues = new Set<string>();
    for (const { queue, request, messages } of this.#unconfirmed.removeSessions(sessions)) {
      if (needsAck(request)) continue;
      affectedQueues.add(queue);
      for (const [id, delivery] of toPairs(messages)) cancelDelivery(lifecycle, queue, id, delivery, at);
    }
    for (const [queue, id] of sessions.flatMap((session) => lifecycle.groupHolds.jobsOfSession(session))) {
      affectedQueues.add(queue);
      lifecycle.endGroupHold(queue, id);
    }
    const inFlight = this.#messages.inFlightMessagesOf(new Set(sessions));
    const singleMessageSessions = new Set(sessions.filter((session) => this.#messages.inFlight.countOf(session) === 1));
    for (const [queue, id, session] of inFlight) {
      affectedQueues.add(queue);
      const location = this.#messages.find(queue)?.find(id);
      if (location === undefined) continue;
      if (at.hasTimestamp) recoverJob(lifecycle, queue, location, singleMessageSessions.has(session), at);
      else failJob(lifecycle, queue, location, 'lost', 0, at);
    }
    for (const queue of [...affectedQueues].sort(compareStrings)) this.#serveWaiters(queue, at, effects);
    this.#serveUnblockedSessions(at, effects);
  }

  /** Fires due message timers and wait timeouts in chronological order. */
  advance(at: Position, effects: Effects): void {
    this.#messages.setTime(at.time);
    this.lifecycle.quarantine.expireIsolations(at.time);
    this.lifecycle.groupThrottles.advance(at.date);
    for (let fired = 0; fired < TIMERS_PER_ENTRY_MAX; fired++) {
      const due = this.#messages.firstDue(at);
      if (due !== undefined && due.overdue_ms >= at.time - this.#waiters.deadline()) {
        fireTimer(this.lifecycle, due, at);
        this.#recentQueues.touch(due.queue);
        this.#serveWaiters(due.queue, at, effects);
        continue;
      }
      const waiter = this.#waiters.shiftExpired(at.time);
      if (waiter === undefined) break;
      const request = this.#requestOf(waiter);
      this.#unconfirmed.delete(waiter.session, waiter.lane);
      effects.settle(waiter.session, waiter.lane, emptyResponse(request));
    }
    const { events, rates, groupHolds } = this.lifecycle;
    for (let ended = 0; ended < TIMERS_PER_ENTRY_MAX; ended++) {
      const job = groupHolds.firstExpired(at.time);
      if (job === undefined) break;
      const [queue, id] = job;
      this.lifecycle.endGroupHold(queue, id);
      this.#serveWaiters(queue, at, effects);
    }
    for (let queue = rates.shiftUnthrottled(at.time); queue !== undefined; queue = rates.shiftUnthrottled(at.time))
      this.#serveWaiters(queue, at, effects);
    for (let fired = 0; fired < TIMERS_PER_ENTRY_MAX; fired++) {
      const queue = this.lifecycle.queueThrottles.shiftDue(at.date);
      if (queue === undefined) break;
      this.#serveWaiters(queue, at, effects);
    }
    events.advance(at, effects);
    this.#runDueSchedules(at, effects);
    this.#serveUnblockedSessions(at, effects);
  }

  reservedResult(session: number, lane: number): Outcome | undefined {
    const pending = this.#unconfirmed.get(session, lane);
    if (pending === undefined || (pending.messages.length === 0 && pending.didCommandWait)) return undefined;
    const { queue, request, messages } = pending;
    const deliveries: DeliveryTuple[] = [];
    for (const [id, delivery] of toPairs(messages)) {
      const location = this.#messages.find(queue)?.find(id);
      // When a response is rebuilt for a retry, omit the messages that this worker no longer holds and cannot regain.
      if (
        location === undefined ||
        (needsAck(request) && !isCurrentDelivery(this.lifecycle, queue, location, delivery))
      )
        continue;
      const { bits } = location.page.recordAt(location.slot);
      const body = location.backlog.bodyOf(location.page, location.slot);
      deliveries.push([id, body, delivery, failuresOf(bits), this.#propertiesOf(queue, id, request)]);
    }
    const isForgotten = messages.length === 0 || (deliveries.length === 0 && request.mode === CONSUME_MODES.take);
    return isForgotten ? RESPONSE_FORGOTTEN : deliveryResponse(request, deliveries);
  }

  confirmUpTo(session: number, lane: number, at: Position): void {
    for (const pending of this.#unconfirmed.removeUpTo(session, lane)) this.#confirmArrival(session, pending, at);
  }

  confirm(session: number, lane: number, at: Position): boolean {
    const pending = this.#unconfirmed.get(session, lane);
    if (pending === undefined || pending.messages.length === 0) return false;
    this.#confirmArrival(session, pending, at);
    if (!pending.didCommandWait) this.#unconfirmed.markConfirmed(session, lane);
    else this.#unconfirmed.delete(session, lane);
    return pending.didCommandWait;
  }

  cancel(session: number, lane: number, at: Position, effects: Effects): void {
    const pending = this.#unconfirmed.get(session, lane);
    if (pending === undefined || pending.messages.length === 0) return;
    const { queue, messages } = pending;
    this.#unconfirmed.delete(session, lane);
    for (const [id, delivery] of toPairs(messages)) cancelDelivery(this.lifecycle, queue, id, delivery, at);
    this.#serveWaiters(queue, at, effects);
    this.#serveUnblockedSessions(at, effects);
  }

  deadline(): number {
    const { quarantine, events, rates, groupHolds, wokenQueues } = this.lifecycle;
    if (wokenQueues.size > 0) return 0;
    const messageDeadline = Math.min(
      this.#messages.nextTimerTime(TIMER_CLOCKS.cluster),
      quarantine.deadline(),
      rates.deadline(),
    );
    return Math.min(this.#waiters.deadline(), messageDeadline, events.deadline(), groupHolds.deadline());
  }

  dateDeadline(): number {
    return Math.min(
      this.#messages.nextTimerTime(TIMER_CLOCKS.wall),
      this.lifecycle.events.dateDeadline(),
      this.lifecycle.queueThrottles.dateDeadline(),
      this.lifecycle.groupThrottles.dateDeadline(),
      this.schedules.deadline(),
    );
  }

  wallDeadline(): number {
    return this.schedules.wallDeadline();
  }

  resourceUsage(): GroupResourceUsage {
    const { recurringDedupIds, dedupWindow } = this.lifecycle;
    const { messages_max, bytes_max, waiters_max, queues_max, full_queues_max, dedup_ids_max, dedup_bytes_max } =
      this.limits;
    return {
      queues: { held: this.#capacity.queueCount, limit: queues_max },
      queue_messages: {
        held: this.#messages.size - this.#messages.deadLetters.messages,
        limit: full_queues_max * messages_max,
      },
      queue_bytes: {
        held: this.#messages.bytes - this.#messages.deadLetters.bytes,
        limit: full_queues_max * bytes_max,
      },
      queue_waiters: { held: this.#waiters.size, limit: full_queues_max * waiters_max },
      queue_dedup_ids:
        dedupWindow.size === 0
          ? { held: recurringDedupIds.size, limit: dedup_ids_max }
          : {
              held: dedupWindow.size,
              limit: Math.floor((full_queues_max * dedup_bytes_max * dedupWindow.size) / dedupWindow.bytesOf()),
            },
    };
  }

  /** Returns the name of the command's queue, after updating the clock and marking the queue as recently active. */
  #prepareQueue({ name }: Pick<Command, 'name'>, at: Position): string {
    const queue = name || DEFAULT_QUEUE;
    this.#messages.setTime(at.time);
    repairPriorities(this.lifecycle, this.#messages.find(queue), at);
    this.#recentQueues.touch(queue);
    return queue;
  }

  /** Wraps a command handler so that unblocked workers and job event listeners are served after it runs. */
  wrapHandler<A>(handle: (argument: A, context: QueueCommandContext) => Outcome) {
    return (argument: A, command: Command, at: Position, effects: Effects): Outcome => {
      const queue = this.#prepareQueue(command, at);
      const serveWaiters = (name: string) => this.#serveWaiters(name, at, effects);
      const outcome = handle(argument, { queue, session: command.session, at, serveWaiters });
      this.#serveUnblockedSessions(at, effects);
      return outcome;
    };
  }

  /** Like `wrapHandler`, for changes that another service makes. `run` must wake the queues that it changes. */
  runOnQueue<T>(name: string, at: Position, effects: Effects, run: () => T): T {
    this.#prepareQueue({ name }, at);
    const outcome = run();
    this.#serveUnblockedSessions(at, effects);
    return outcome;
  }

  unplannedSchedules(): Iterable<UnplannedSchedule> {
    return this.schedules.unplannedCrons();
  }

  applyInternalEntry(entry: InternalEntry, at: Position): boolean {
    return this.schedules.applyPlanEntry(entry, at);
  }

  setSchedule(queue: string, argument: ArgumentOf<'schedule.set'>, at: Position): Outcome {
    const [[, body]] = argument;
    const rejection = this.#capacity.checkBodySize(body) ?? this.schedules.set(queue, argument, at);
    return rejection ?? result(TRUE_VALUE);
  }

  /** Produces a message for each due schedule. If the queue is full, that run is skipped. */
  #runDueSchedules(at: Position, effects: Effects): void {
    this.schedules.runDue(at, (queue, schedule) => {
      const { body } = schedule;
      // Release 0.2.0 stored schedules without validating their priority.
      const priority = at.rulesVersion >= RULES_V4 ? Math.min(schedule.priority, PRIORITY.highest) : schedule.priority;
      if (this.#capacity.checkAdd(queue, { messages: 1, bytes: body.length }, at) !== undefined) return undefined;
      const id = this.lifecycle.produce(queue, { body, delay_ms: 0, priority, expire_ms: 0, every_ms: 0 }, at);
      this.#recentQueues.touch(queue);
      this.#serveWaiters(queue, at, effects);
      return id;
    });
  }

  #enqueue(queue: string, body: Buffer, at: Position, effects: Effects): Outcome {
    const rejection =
      this.#capacity.checkBodySize(body) ?? this.#capacity.checkAdd(queue, { messages: 1, bytes: body.length }, at);
    if (rejection !== undefined) return rejection;
    const id = this.lifecycle.add(queue, body, at);
    this.#serveWaiters(queue, at, effects);
    return result(writeInteger(id));
  }

  /** Acknowledges a worker's finished jobs, and delivers its next ones. */
  #work(
    [acks, messages_max, wait_ms, visibility_ms, prefetch]: ArgumentOf<'queue.work'>,
    command: Command,
    at: Position,
    effects: Effects,
  ): Outcome {
    if (visibility_ms > declaredLimits.visibility_ms_max.value) return INVALID_VISIBILITY_TIMEOUT;
    const queue = this.#prepareQueue(command, at);
    const stale = completeJobs(this.lifecycle, queue, acks, at);
    if (stale !== undefined) return stale;
    // Consumers that are already waiting come first, if the acks have made messages deliverable.
    this.#serveWaiters(queue, at, effects);
    this.#serveUnblockedSessions(at, effects);
    if (messages_max === 0) return result(ENCODED_NO_MESSAGES);
    const mode = prefetch ? CONSUME_MODES.prefetch : CONSUME_MODES.work;
    const outcome = this.#consume({ mode, messages_max, visibility_ms }, wait_ms, command, at, effects);
    // A rejection would claim that the acks had no effect. The worker gets it from its next command instead.
    return outcome.form === 'rejection' && acks.length > 0 ? result(ENCODED_NO_MESSAGES) : outcome;
  }

  /** Applies the limit on messages per command and the queue's default visibility timeout, and runs the request. */
  #consume(requested: ConsumeRequest, wait_ms: number, command: Command, at: Position, effects: Effects): Outcome {
    const request = {
      mode: requested.mode,
      messages_max: Math.min(requested.messages_max, declaredLimits.messages_per_command_max.value),
      visibility_ms:
        requested.visibility_ms || this.lifecycle.settings.get(command.name || DEFAULT_QUEUE).visibility_ms,
    };
    return this.#deliverOrWait(command, request, wait_ms, at, effects);
  }

  /** Delivers messages to the command. If none is available, it waits for up to `wait_ms`, or responds if that is 0. */
  #deliverOrWait(command: Command, request: ConsumeRequest, wait_ms: number, at: Position, effects: Effects): Outcome {
    const queue = this.#prepareQueue(command, at);
    const waiterCount = this.#waiters.lengthOf(queue);
    const choice = this.#chooseDelivery(queue, command.session, request, waiterCount);
    const outcome = this.#deliverMessages(queue, command, request, choice, false, at);
    if (outcome !== undefined) {
      // Other workers were held back until the quarantined message was delivered.
      if (choice !== 'next') this.#serveWaiters(queue, at, effects);
      return outcome;
    }
    if (wait_ms === 0) return emptyResponse(request);
    const { session, lane } = command;
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    const { waiters_max, full_queues_max } = this.limits;
    if (waiterCount >= waiters_max || this.#waiters.size >= full_queues_max * waiters_max)
      return rejection('WAIT_LIMIT', 'too many consumers are waiting for messages');
    if (waiterCount === 0 && (this.#messages.find(queue)?.size ?? 0) === 0) {
      const rejection = this.#capacity.checkNewQueue();
      if (rejection !== undefined) return rejection;
    }
    this.#waiters.add({ name: queue, logIndex: at.index, session, lane, deadline: at.time + wait_ms });
    if (request.mode !== CONSUME_MODES.dequeue)
      this.#unconfirmed.put(session, lane, { queue, request, messages: [], didCommandWait: true });
    return PENDING;
  }

  /** Chooses what a consumer can receive. Only workers are affected by the poison message quarantine. */
  #chooseDelivery(queue: string, session: number, request: ConsumeRequest, waitersAhead: number): DeliveryChoice {
    const { quarantine } = this.lifecycle;
    if (quarantine.isEmpty || !needsAck(request)) return 'next';
    return quarantine.chooseDelivery(queue, session, this.#messages.inFlight.countOf(session), waitersAhead, () => {
      const messageQueue = this.#messages.find(queue);
      const first = messageQueue?.firstReady();
      return first && { priority: messageQueue?.priorityOf(first) ?? 0, id: first.id };
    });
  }

  /** Delivers the chosen message, or as many ready ones as the limits allow. Returns undefined if there are none. */
  #deliverMessages(
    name: string,
    { session, lane }: CommandId,
    request: ConsumeRequest,
    choice: DeliveryChoice,
    didCommandWait: boolean,
    at: Position,
  ): Outcome | undefined {
    const queue = this.#messages.find(name);
    repairPriorities(this.lifecycle, queue, at);
    let next = choice === 'next' ? queue?.firstReady() : choice === 'later' ? undefined : queue?.findMessage(choice);
    if (queue === undefined || next === undefined) return undefined;
    const limit = Math.min(choice === 'next' ? request.messages_max : 1, allowedDeliveries(this.lifecycle, name, at));
    if (limit <= 0) return undefined;
    if (request.mode === CONSUME_MODES.dequeue) {
      deliverAndDelete(this.lifecycle, queue, next, at);
      return result(writeMessage(next.id, next.body));
    }
    if (choice !== 'next') this.lifecycle.quarantine.startIsolation(name, next.id, session, at.time);
    const worker = needsAck(request) ? { session, visibility_ms: request.visibility_ms } : undefined;
    const deliveries: DeliveryTuple[] = [];
    const messages: number[] = [];
    for (let bytes = 0; next !== undefined && deliveries.length < limit; next = queue.firstReady()) {
      const properties = this.#propertiesOf(name, next.id, request);
      bytes += next.body.length + (properties?.length ?? 0);
      if (deliveries.length > 0 && bytes > RESPONSE_BYTES_MAX) break;
      const { id, body } = next;
      const [delivery, failures] = deliver(this.lifecycle, queue, next, worker, at);
      deliveries.push([id, body, delivery, failures, properties]);
      messages.push(id, delivery);
    }
    this.#unconfirmed.put(session, lane, { queue: name, request, messages, didCommandWait });
    return deliveryResponse(request, deliveries);
  }

  #propertiesOf(queue: string, id: number, request: ConsumeRequest): Buffer | undefined {
    return includesProperties(request) ? this.lifecycle.features.encodeDeliveryProperties(queue, id) : undefined;
  }

  #confirmArrival(session: number, { queue, request, messages }: UnconfirmedDelivery, at: Position): void {
    const { mode, visibility_ms } = request;
    if (mode === CONSUME_MODES.prefetch) return;
    for (const [id, delivery] of toPairs(messages))
      if (!needsAck(request)) confirmAndDelete(this.lifecycle, queue, id, at);
      else if (at.hasTimestamp) confirmDelivery(this.lifecycle, queue, id, delivery, { session, visibility_ms }, at);
  }

  /** Delivers messages to waiting consumers. Call this whenever a queue may have more deliverable messages. */
  #serveWaiters(queue: string, at: Position, effects: Effects): void {
    if (this.#unservedQueues?.add(queue)) return;
    while (
      this.#waiters.lengthOf(queue) > 0 &&
      hasDeliverable(this.lifecycle, queue) &&
      allowedDeliveries(this.lifecycle, queue, at) > 0
    ) {
      const next = this.#takeEligibleWaiter(queue, effects);
      if (next === undefined) return;
      const [waiter, choice] = next;
      const outcome = this.#deliverMessages(queue, waiter, this.#requestOf(waiter), choice, true, at);
      if (outcome !== undefined) effects.settle(waiter.session, waiter.lane, outcome);
    }
  }

  /** Dequeues the first eligible waiter. Rejects waiters whose session cannot hold another unconfirmed response. */
  #takeEligibleWaiter(queue: string, effects: Effects): readonly [Waiter, DeliveryChoice] | undefined {
    for (;;) {
      const next = this.#findEligibleWaiter(queue);
      if (next === undefined) return undefined;
      const [waiter] = next;
      this.#waiters.remove(waiter);
      if (effects.hasCapacity(waiter.session)) return next;
      this.#unconfirmed.delete(waiter.session, waiter.lane);
      effects.settle(waiter.session, waiter.lane, TOO_MANY_UNCONFIRMED);
    }
  }

  #findEligibleWaiter(queue: string): readonly [Waiter, DeliveryChoice] | undefined {
    const hasReadyMessages = (this.#messages.find(queue)?.readyCount ?? 0) > 0;
    let waitersAhead = 0;
    let scanned = 0;
    for (const waiter of this.#waiters.waitersFor(queue)) {
      const choice = this.#chooseDelivery(queue, waiter.session, this.#requestOf(waiter), waitersAhead);
      if (choice === 'later') waitersAhead++;
      else if (choice !== 'next' || hasReadyMessages) return [waiter, choice];
      if (++scanned >= SCANNED_WAITERS_MAX) return undefined;
    }
    return undefined;
  }

  /** Notifies job event listeners, and serves woken queues and the workers that a quarantine had held back. */
  #serveUnblockedSessions(at: Position, effects: Effects): void {
    if (this.#unservedQueues !== undefined) return;
    const { wokenQueues } = this.lifecycle;
    while (wokenQueues.size > 0) {
      const [queue = ''] = wokenQueues.first() ?? [];
      wokenQueues.delete(queue);
      this.#recentQueues.touch(queue);
      this.#serveWaiters(queue, at, effects);
    }
    this.lifecycle.events.notifyListeners(at, effects);
    const { decreasedSessions } = this.#messages.inFlight;
    const { isolationEndedSessions, isEmpty } = this.lifecycle.quarantine;
    if (isEmpty && isolationEndedSessions.size === 0) {
      decreasedSessions.clear();
      return;
    }
    const sessions = isEmpty
      ? [...isolationEndedSessions]
      : [...new Set([...isolationEndedSessions, ...decreasedSessions])];
    isolationEndedSessions.clear();
    decreasedSessions.clear();
    for (const session of sessions)
      for (const { name } of [...this.#waiters.ofSession(session)]) this.#serveWaiters(name, at, effects);
  }

  #requestOf({ session, lane }: CommandId): ConsumeRequest {
    return this.#unconfirmed.get(session, lane)?.request ?? SINGLE_MESSAGE_REQUESTS.dequeue;
  }
}

function emptyResponse(request: ConsumeRequest): Outcome {
  return result(request.mode === CONSUME_MODES.takeAll || needsAck(request) ? ENCODED_NO_MESSAGES : NULL_VALUE);
}

/** Builds a response whose messages belong to the session only once it confirms the command. */
function deliveryResponse({ mode }: ConsumeRequest, deliveries: readonly DeliveryTuple[]): Outcome {
  const [first] = deliveries;
  if (mode !== CONSUME_MODES.take || first === undefined)
    return { form: 'result', bytes: writeDeliveries(deliveries), isReserved: true };
  const [id, body] = first;
  return { form: 'result', bytes: writeMessage(id, body), isReserved: true };
}

function* toPairs(numbers: readonly number[]): IterableIterator<readonly [number, number]> {
  for (let i = 0; i < numbers.length; i += 2) yield [numbers[i] as number, numbers[i + 1] as number];
}

/** Wraps a handler so that it receives the queue name, or the default queue's name if the command has none. */
export function withQueueName<A>(handle: (argument: A, queue: string, now: Instant) => Outcome) {
  return (argument: A, { name }: Pick<Command, 'name'>, now: Instant): Outcome =>
    handle(argument, name || DEFAULT_QUEUE, now);
}
