/** The queue service of a shard. A queue is only its messages, waiters and settings; without them it stores nothing. */

import type { FieldsOf } from '../../../protocol/schema/operations.js';
import type { AccessRequirement } from '../../../protocol/schema/primitives/permissions.js';
import { SCHEDULE } from '../../../protocol/schema/services/queues/queue-fields.js';
import { ACK_STATUS, DEFAULT_QUEUE, queueOrDefault } from '../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SETTINGS } from '../../../protocol/schema/services/queues/queue-settings.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import type { ChangeFeed } from '../../engine/change-feed.js';
import type { HoldClaim, HoldScan } from '../../engine/claims.js';
import { decodeEnqueue, decodeWait, NULL_VALUE, TRUE_VALUE, writeInteger } from '../../engine/fast-codec.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import type { InternalEntry } from '../../engine/log-entries.js';
import { rejectMalformed } from '../../engine/operation-dispatcher.js';
import { RecentNames } from '../../engine/recent-names.js';
import { RULES_V4, RULES_V6 } from '../../engine/rules.js';
import {
  type ArgumentReaders,
  type Command,
  type CommandId,
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Instant,
  type Outcome,
  type OutcomeOf,
  type Position,
  type Reservations,
  rejection,
  result,
  type UnplannedSchedule,
} from '../../engine/service.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { WaitQueues } from '../../engine/wait-queues.js';
import { MESSAGES_TABLE, MessageStore } from '../messages/message-store.js';
import { DEFAULT_PURGE_MASK, emptyPage, purgePage, redrivePage } from './commands/bulk-operations.js';
import {
  INVALID_VISIBILITY_TIMEOUT,
  type QueueCommandContext,
  QueueCommands,
  type ServingOrder,
  withQueueName,
} from './commands/commands.js';
import { emitEvent, eraseEvents, followEvents } from './commands/event-pages.js';
import { cancelJob } from './commands/job-commands.js';
import {
  ALL_STATE_NAMING,
  blockedCountField,
  getJobResult,
  getJobStatus,
  getStackTraces,
  listQueues,
  peekMessages,
  type QueueView,
  queueActivityOf,
  queueStatsRow,
  toQueueView,
} from './commands/queries.js';
import { QueueUsage } from './commands/queue-usage.js';
import { StoredBytes } from './commands/stored-bytes.js';
import { queueHoldClaims, queueWaitClaims } from './consumers/claims.js';
import { Consumers, ENCODED_NO_MESSAGES, openQueueWaiters, SINGLE_MESSAGE_REQUESTS } from './consumers/consumers.js';
import { availableConcurrency, confirmDelivery, hasDeliverable } from './consumers/dispatch.js';
import { repairPriorities } from './consumers/priority-repair.js';
import { checkReceipt, completeJobs } from './consumers/settlement.js';
import { QueueCapacity } from './core/capacity.js';
import { ShardQueueCounts } from './core/counts.js';
import { NO_OPTIONS } from './core/job-feature.js';
import { QUEUE_LIMITS, type QueueLimits } from './core/limits.js';
import { STATE_MASKS } from './core/state-names.js';
import { decodeAck, decodeConsume, decodeEnqueueMany, decodeProduce } from './core/wire.js';
import { CONSUME_MODES } from './delivery/unconfirmed-deliveries.js';
import { listWorkers } from './delivery/worker-listing.js';
import { createFeatures } from './features.js';
import type { Flows } from './flows/flows.js';
import type { FinishedTrims } from './history/finished-trims.js';
import type { JobHistory } from './history/job-history.js';
import { MessageLifecycle } from './lifecycle/message-lifecycle.js';
import type { Schedules } from './schedules/schedules.js';
import type { JobRecords } from './state/job-records.js';
import type { Successors } from './successors/successors.js';
import { createSupersededHandlers } from './superseded/superseded-handlers.js';
import type { LimiterWindows } from './throttling/limiter-windows.js';

const { limits: declaredLimits } = QUEUE_SERVICE;

const CHUNKED_SCHEDULE = rejection('TOO_BIG', 'the body of a schedule must fit into one command: use a smaller body');
const SETTING_NOT_AVAILABLE = rejection('INVALID', 'this queue setting is not available until all nodes are upgraded');

/** Maximum number of queues marked as recently active at startup, so that the node status has queues to show. */
const INITIAL_RECENT_QUEUES_MAX = 1000;

export class ShardQueueService implements GroupService<typeof QUEUE_SERVICE> {
  readonly declaration = QUEUE_SERVICE;
  readonly consumers: Consumers;
  readonly reservations: Reservations;
  readonly limits: QueueLimits;
  readonly #messages: MessageStore;
  readonly lifecycle: MessageLifecycle;
  readonly #capacity: QueueCapacity;
  readonly #usage: QueueUsage;
  readonly storedBytes: StoredBytes;
  readonly commands: QueueCommands;
  readonly schedules: Schedules;
  readonly flows: Flows;
  readonly records: JobRecords;
  readonly history: JobHistory;
  readonly trims: FinishedTrims;
  readonly windows: LimiterWindows;
  readonly successors: Successors;
  readonly #waiters: WaitQueues;
  readonly #recentQueues = new RecentNames();
  readonly #configure = this.wrapHandler((argument: FieldsOf<'queue.configure'>, context) =>
    this.commands.configure(argument, context),
  );
  readonly readers: ArgumentReaders<typeof QUEUE_SERVICE> = {
    'queue.enqueue': decodeEnqueue,
    'queue.take': decodeWait,
    'queue.dequeue': decodeWait,
    'queue.consume': decodeConsume,
    'queue.produce': decodeProduce,
    'queue.enqueue_many': decodeEnqueueMany,
    'queue.ack': decodeAck,
  };
  readonly handlers: Handlers<typeof QUEUE_SERVICE> = {
    'queue.enqueue': ({ body }, command, at, effects) =>
      this.#enqueue(this.#prepareQueue(command, at), body, at, effects),
    'queue.take': ({ wait_ms }, command, at, effects) =>
      this.consumers.deliverOrWait(
        this.#prepareQueue(command, at),
        command,
        SINGLE_MESSAGE_REQUESTS.take,
        wait_ms,
        at,
        effects,
      ),
    'queue.dequeue': ({ wait_ms }, command, at, effects) =>
      this.consumers.deliverOrWait(
        this.#prepareQueue(command, at),
        command,
        SINGLE_MESSAGE_REQUESTS.dequeue,
        wait_ms,
        at,
        effects,
      ),
    'queue.consume': ({ most: messages_max, wait_ms, visibility_ms, auto_ack }, command, at, effects) => {
      if (messages_max === 0) return rejectMalformed('queue.consume');
      if (visibility_ms > declaredLimits.visibility_ms_max.value) return INVALID_VISIBILITY_TIMEOUT;
      const mode = auto_ack ? CONSUME_MODES.takeAll : CONSUME_MODES.consume;
      return this.consumers.consume(
        this.#prepareQueue(command, at),
        { mode, messages_max, visibility_ms },
        wait_ms,
        command,
        at,
        effects,
      );
    },
    'queue.work': (argument, command, at, effects) => this.#work(argument, command, at, effects),
    'queue.start': ({ receipts, visibility_ms: requested_ms }, command, at) => {
      if (requested_ms > declaredLimits.visibility_ms_max.value) return INVALID_VISIBILITY_TIMEOUT;
      const queue = this.#prepareQueue(command, at);
      const visibility_ms = requested_ms || this.lifecycle.settings.get(queue).visibility_ms;
      const worker = { session: command.session, visibility_ms };
      for (const [id, delivery] of receipts) confirmDelivery(this.lifecycle, queue, id, delivery, worker, at);
      return result(NULL_VALUE);
    },
    'queue.produce': this.wrapHandler((argument, context) => this.commands.produce(argument, context)),
    'queue.ack': this.wrapHandler((argument, context) => this.commands.acknowledge(argument, context), 'marked'),
    'queue.nack': this.wrapHandler((argument, context) => this.commands.nack(argument, context)),
    'queue.fail': this.wrapHandler((argument, context) => this.commands.fail(argument, context)),
    'queue.extend': this.wrapHandler((argument, context) => this.commands.extend(argument, context), 'marked'),
    'queue.reject': this.wrapHandler((argument, context) => this.commands.reject(argument, context)),
    'queue.return': this.wrapHandler((argument, context) => this.commands.returnUnstarted(argument, context)),
    'queue.redrive_page': this.wrapHandler(({ most, cursor }, context) => {
      const page = redrivePage(this.lifecycle, most, cursor, context);
      return 'form' in page ? page : encodeResult([page.count, page.next]);
    }),
    'queue.discard': this.wrapHandler(({ id }, context) => cancelJob(this.lifecycle, id, context)),
    'queue.clear': this.wrapHandler(({ state, cursor }, context) =>
      purgePage(this.lifecycle, state === '' ? DEFAULT_PURGE_MASK : STATE_MASKS[state], cursor, context),
    ),
    'queue.empty': this.wrapHandler(({ cursor }, context) => emptyPage(this.lifecycle, cursor, context), 'marked'),
    // Reject a newer setting before any side effect, as a replica of an earlier release would reject it as malformed.
    'queue.configure': (argument, command, at, effects) => {
      const isKnown = argument.changes.every(([name]) => QUEUE_SETTINGS[name].since <= at.rulesVersion);
      return isKnown ? this.#configure(argument, command, at, effects) : SETTING_NOT_AVAILABLE;
    },
    'queue.settings': withQueueName((_, queue, now) => encodeResult(this.lifecycle.settings.list(queue, now))),
    'queue.size': withQueueName((_, queue) => result(writeInteger(this.#messages.find(queue)?.readyCount ?? 0))),
    // Before `RULES_V4`, `delayed` includes blocked messages.
    'queue.peek': withQueueName((argument, queue, now) =>
      now.rulesVersion < RULES_V4
        ? rejection('UNKNOWN_COMMAND')
        : encodeResult(peekMessages(this.lifecycle, queue, argument, ALL_STATE_NAMING, now)),
    ),
    'queue.deliverable': withQueueName((_, queue) => {
      // Only a command repairs invalid priorities.
      const hasJob = hasDeliverable(this.lifecycle, queue) || this.#messages.find(queue)?.hasInvalidPriorities === true;
      return encodeResult(hasJob && availableConcurrency(this.lifecycle, queue) > 0);
    }),
    'queue.missing': withQueueName(({ ids }, queue) => {
      const messages = this.#messages.find(queue);
      return encodeResult(ids.filter((id) => messages?.find(id) === undefined));
    }),
    'queue.list': (argument, _query, now) => listQueues(this.lifecycle, this.#waiters, this.schedules, argument, now),
    'queue.list_scoped': ({ patterns, listing }, _query, now) =>
      listQueues(this.lifecycle, this.#waiters, this.schedules, listing, now, new PermittedNames(patterns)),
    'queue.bytes': ({ queues }) => encodeResult(queues.map((queue) => this.storedBytes.of(queueOrDefault(queue)))),
    'queue.find': withQueueName((_, queue, now) => {
      const { events, rates } = this.lifecycle;
      const row = queueStatsRow(this.lifecycle, this.#waiters, queue, now);
      return encodeResult([
        ...row,
        events.retentionOf(queue),
        rates.rateOf(queue),
        ...blockedCountField(this.lifecycle, queue, now),
      ]);
    }),
    'queue.report': withQueueName(({ id }, queue, now) => encodeResult(getJobStatus(this.lifecycle, queue, id, now))),
    'queue.enqueue_many': this.wrapHandler((argument, context) => this.commands.enqueueMany(argument, context)),
    'queue.line': this.wrapHandler((argument, context) => this.commands.produceToGroup(argument, context)),
    'queue.finish': this.wrapHandler((argument, context) => this.commands.acknowledgeWithResult(argument, context)),
    'queue.progress': this.wrapHandler(
      (argument, context) => this.commands.reportProgress(argument, context),
      'marked',
    ),
    'queue.events': withQueueName(({ after }, queue, now) => this.lifecycle.events.readAfter(queue, after, now)),
    'queue.follow': withQueueName((argument, queue, now) => followEvents(this.lifecycle, queue, argument, now)),
    'queue.emit': this.wrapHandler(
      (argument, { queue, at }) => emitEvent(this.lifecycle, queue, argument, at),
      'marked',
    ),
    'queue.erase_events': this.wrapHandler(
      ({ numbers }, { queue, at }) => eraseEvents(this.lifecycle, queue, numbers, at),
      'marked',
    ),
    'queue.result': withQueueName((argument, queue, now) => getJobResult(this.lifecycle, queue, argument, now)),
    'queue.stacks': withQueueName((argument, queue) => getStackTraces(this.lifecycle, queue, argument)),
    'queue.workers': withQueueName((argument, queue) =>
      listWorkers(this.#messages.find(queue), this.#waiters.waitersFor(queue), argument),
    ),
    ...createSupersededHandlers(this),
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
    this.#capacity = new QueueCapacity(messages, this.#waiters, limits, () => this.lifecycle);
    this.lifecycle = new MessageLifecycle(tables, messages, this.#capacity, limits, counts, () =>
      this.#waiters.names(),
    );
    this.#usage = new QueueUsage(this.lifecycle);
    this.commands = new QueueCommands(this.lifecycle, limits);
    this.consumers = new Consumers(tables, this.lifecycle, this.#waiters, limits, this.#recentQueues);
    this.reservations = this.consumers;
    const features = createFeatures(tables, this.lifecycle, this.consumers, limits);
    ({ flows: this.flows, schedules: this.schedules, records: this.records, history: this.history } = features);
    ({ trims: this.trims, windows: this.windows, successors: this.successors } = features);
    this.storedBytes = new StoredBytes(this.lifecycle, this.history, this.flows.children);
  }

  get changes(): ChangeFeed {
    return this.lifecycle.events.changes;
  }

  /** True if jobs are ready, but the shard has stopped its deliveries for lack of disk space. */
  get isWithholdingJobs(): boolean {
    return this.lifecycle.pressure.isStopped && this.#messages.countInStates(STATE_MASKS.ready) > 0;
  }

  onRestored(time: number): void {
    // Before `RULES_V4`, the rate limiter reads the message store's time. The checkpoint's time is the best estimate.
    this.#messages.setTime(time);
    this.lifecycle.features.onRestored(time);
    let count = 0;
    for (const { name } of this.#messages.nonEmptyQueues())
      if (count++ < INITIAL_RECENT_QUEUES_MAX) this.#recentQueues.touch(name);
  }

  onRulesChanged(previousVersion: number, at: Position): void {
    this.lifecycle.features.onRulesChanged(previousVersion, at);
  }

  /** Returns the age of the oldest ready message, and the number of workers. */
  activityOf(queue: string, now: Instant) {
    return queueActivityOf(this.lifecycle, this.#waiters, queue, now);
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

  cancelWaits(commands: readonly CommandId[]): void {
    this.consumers.cancelWaits(commands);
  }

  waitClaims(command: CommandId): AccessRequirement[] {
    return queueWaitClaims(command, this.#waiters, this.lifecycle);
  }

  holdClaims(sessions: ReadonlySet<number>, scan: HoldScan): Iterable<HoldClaim> {
    return queueHoldClaims(sessions, scan, this.#messages, this.lifecycle, (queue, at, effects) => {
      this.consumers.serveWaiters(queue, at, effects);
      this.consumers.serveUnblockedSessions(at, effects);
    });
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    this.consumers.onSessionsEnded(sessions, at, effects);
  }

  watchedSessions(): Iterable<number> {
    return this.lifecycle.groupHolds.countBySession.keys();
  }

  advance(at: Position, effects: Effects): void {
    this.#messages.setTime(at.time);
    this.lifecycle.features.advance(at, effects, (queue) => {
      this.#recentQueues.touch(queue);
      this.consumers.serveWaiters(queue, at, effects);
    });
    this.consumers.serveUnblockedSessions(at, effects);
  }

  deadline(): number {
    return this.lifecycle.wokenQueues.size > 0 ? 0 : this.lifecycle.features.deadline();
  }

  dateDeadline(): number {
    return this.lifecycle.features.dateDeadline();
  }

  wallDeadline(): number {
    return this.lifecycle.pressure.isRefusing ? Number.POSITIVE_INFINITY : this.schedules.wallDeadline();
  }

  resourceUsage(time: number): GroupResourceUsage {
    const { waiters_max, full_queues_max } = this.limits;
    return {
      ...this.#usage.measure(time),
      queue_waiters: { held: this.#waiters.size, limit: full_queues_max * waiters_max },
    };
  }

  /** Returns the name of the command's queue, after updating the clock and marking the queue as recently active. */
  #prepareQueue({ name }: Pick<Command, 'name'>, at: Position): string {
    const queue = this.#recentQueues.touch(name || DEFAULT_QUEUE);
    this.#messages.setTime(at.time);
    repairPriorities(this.lifecycle, this.#messages.find(queue), at);
    return queue;
  }

  /** Returns a command handler that runs `handle` through `runOnQueue`. */
  wrapHandler<A, O extends Outcome>(
    handle: (argument: A, context: QueueCommandContext) => O,
    order: ServingOrder = 'ownFirst',
  ) {
    return (argument: A, command: Command, at: Position, effects: Effects): O =>
      this.runOnQueue(command, at, effects, order, (context) => handle(argument, context));
  }

  /** Runs a command, and then serves the consumers and job event listeners of its changes. Calls must not be nested. */
  runOnQueue<T>(
    command: Pick<Command, 'name' | 'session'>,
    at: Position,
    effects: Effects,
    order: ServingOrder,
    run: (context: QueueCommandContext & { readonly at: Position }) => T,
  ): T {
    const queue = this.#prepareQueue(command, at);
    const { changedQueues, features } = this.lifecycle;
    const serveWaiters = (name: string) => {
      this.consumers.serveWaiters(name, at, effects);
      changedQueues.unmark(name);
    };
    changedQueues.begin(queue);
    const outcome = run({ queue, session: command.session, at, serveWaiters });
    const isRejected = (outcome as Partial<Outcome> | undefined)?.form === 'rejection';
    if (order === 'ownFirst' && (!isRejected || changedQueues.has(queue))) serveWaiters(queue);
    changedQueues.end();
    features.afterCommand(at);
    this.consumers.serveUnblockedSessions(at, effects);
    return outcome;
  }

  unplannedSchedules(): Iterable<UnplannedSchedule> {
    return this.schedules.unplannedCrons();
  }

  applyInternalEntry(entry: InternalEntry, at: Position): boolean {
    if (entry.kind === 'skipped') this.lifecycle.skipTime(entry.total_ms, at.time);
    else if (entry.kind !== 'pressure' || at.rulesVersion < RULES_V6) return this.schedules.applyPlanEntry(entry, at);
    else this.lifecycle.pressure.apply(entry);
    return true;
  }

  setSchedule(queue: string, argument: FieldsOf<'schedule.set'>, at: Position): OutcomeOf<'schedule.set'> {
    const { body } = SCHEDULE.toFields(argument.schedule);
    if (this.lifecycle.chunks.referenceIn(body) !== undefined) return CHUNKED_SCHEDULE;
    const rejection = this.#capacity.checkBodySize(body) ?? this.schedules.set(queue, argument, at);
    return rejection ?? result(TRUE_VALUE);
  }

  #enqueue(queue: string, body: Buffer, at: Position, effects: Effects): OutcomeOf<'queue.enqueue'> {
    const rejection =
      this.lifecycle.checkBody(queue, body) ?? this.#capacity.checkAdd(queue, { messages: 1, bytes: body.length }, at);
    if (rejection !== undefined) return rejection;
    const id = this.lifecycle.add(queue, body, NO_OPTIONS, at);
    this.consumers.serveWaiters(queue, at, effects);
    this.lifecycle.lifecycleEvents.afterCommand(at);
    return result(writeInteger(id));
  }

  /** Acknowledges a worker's finished jobs, and delivers its next ones. */
  #work(
    { acks, most: messages_max, wait_ms, visibility_ms, prefetch, sessionless }: FieldsOf<'queue.work'>,
    command: Command,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'queue.work'> {
    if (visibility_ms > declaredLimits.visibility_ms_max.value) return INVALID_VISIBILITY_TIMEOUT;
    const queue = this.#prepareQueue(command, at);
    const stale = completeJobs(this.lifecycle, queue, acks, at);
    if (stale !== undefined) return stale;
    // Consumers that are already waiting come first, if the acks have made messages deliverable.
    this.consumers.serveWaiters(queue, at, effects);
    if (acks.length > 0) this.lifecycle.features.afterCommand(at);
    this.consumers.serveUnblockedSessions(at, effects);
    if (messages_max === 0) return result(ENCODED_NO_MESSAGES);
    const mode = sessionless ? CONSUME_MODES.sessionless : prefetch ? CONSUME_MODES.prefetch : CONSUME_MODES.work;
    const outcome = this.consumers.consume(
      this.#prepareQueue(command, at),
      { mode, messages_max, visibility_ms },
      wait_ms,
      command,
      at,
      effects,
    );
    // A rejection would claim that the acks had no effect. The worker gets it from its next command instead.
    return outcome.form === 'rejection' && acks.length > 0 ? result(ENCODED_NO_MESSAGES) : outcome;
  }
}
