/** Tests work queues against a reference model, and that a replica restored from a checkpoint has identical state. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeSweepEntry, encodeTickEntry, encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V3 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../../../node/state-machine/group-machine.js';
import type { ArgumentOf, OperationName } from '../../../../../protocol/schema/operations.js';
import { toPositional } from '../../../../../protocol/schema/services/queues/queue-settings.js';
import { loadRows, StrictTables } from '../../../../support/services/strict-tables.js';
import { responseOf, TestReplica, VERSION_OF_0_1_0 } from '../../../../support/services/test-replica.js';
import {
  type ConsumeRequest,
  type ModelMessage,
  type ModelMessageState,
  QUEUE_NAMES,
  WorkQueueModel,
} from '../../../../support/services/work-queue-model.js';

const anyPickIndex = fc.nat(30);
const anySessionId = fc.constantFrom(11, 12, 13);
const anyQueueName = fc.constantFrom('jobs', 'jobs', 'jobs', 'done');
const oneOfNumbers = (...numbers: number[]) => fc.constantFrom(...numbers);
const anyDuration_ms = oneOfNumbers(0, 0, 0, 10, 100, 1000);
const anyStep = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('produce' as const),
      queue: anyQueueName,
      count: oneOfNumbers(1, 1, 3, 40),
      priority: oneOfNumbers(4, 4, 4, 0, 5, 9),
      delay: anyDuration_ms,
      expire: anyDuration_ms,
      every: oneOfNumbers(0, 0, 0, 0, 0, 500),
      name: fc.constantFrom('', '', 'a', 'b'),
    }),
  },
  {
    weight: 7,
    arbitrary: fc.record({
      do: fc.constant('ask' as const),
      queue: anyQueueName,
      session: anySessionId,
      form: fc.constantFrom('work' as const, 'work' as const, 'work' as const, 'takeAll' as const, 'take' as const),
      most: oneOfNumbers(1, 2, 20),
      wait: anyDuration_ms,
      visibility: oneOfNumbers(50, 500, 30_000),
    }),
  },
  {
    weight: 9,
    arbitrary: fc.record({
      do: fc.constantFrom(
        'ack' as const,
        'ack' as const,
        'ack and produce' as const,
        'nack' as const,
        'release' as const,
        'extend' as const,
        'reject' as const,
      ),
      session: anySessionId,
      pick: anyPickIndex,
      delay: fc.option(oneOfNumbers(0, 100), { freq: 2 }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constantFrom('redrive' as const, 'purge' as const, 'remove' as const),
      queue: anyQueueName,
      pick: anyPickIndex,
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constant('limit' as const),
      queue: anyQueueName,
      most: oneOfNumbers(0, 2, 1_000_000),
      failures: oneOfNumbers(2, 5),
    }),
  },
  {
    weight: 5,
    arbitrary: fc.record({ do: fc.constant('pass' as const), ms: oneOfNumbers(1, 50, 400, 2000, 40_000) }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constantFrom('confirm' as const, 'cancel' as const), pick: anyPickIndex }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('end' as const), session: anySessionId }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('cut' as const) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('stop' as const), ms: oneOfNumbers(300, 100_000) }) },
);
type QueueStep = typeof anyStep extends fc.Arbitrary<infer S> ? S : never;

/** Generates test steps in which the sessions of workers end frequently. */
const anyWorkerDeathStep: fc.Arbitrary<QueueStep> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({
      do: fc.constant('produce' as const),
      queue: anyQueueName,
      count: oneOfNumbers(1, 3),
      priority: oneOfNumbers(4, 9),
      delay: oneOfNumbers(0),
      expire: oneOfNumbers(0),
      every: oneOfNumbers(0),
      name: fc.constantFrom('', ''),
    }),
  },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('ask' as const),
      queue: anyQueueName,
      session: anySessionId,
      form: fc.constant('work' as const),
      most: oneOfNumbers(1, 2, 20),
      wait: oneOfNumbers(0, 100_000),
      visibility: oneOfNumbers(1000, 100_000),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      do: fc.constantFrom('ack' as const, 'ack' as const, 'nack' as const, 'extend' as const),
      session: anySessionId,
      pick: anyPickIndex,
      delay: oneOfNumbers(0),
    }),
  },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('end' as const), session: anySessionId }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('confirm' as const), pick: anyPickIndex }) },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constant('pass' as const), ms: oneOfNumbers(400, 1000, 1000, 30_000) }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('cut' as const) }) },
);

/** The wall-clock time at which the cluster is bootstrapped. */
const BOOTSTRAP_TIME_MS = 1_700_000_000_000;
/** The model finishes all due work in one entry. */
const MODEL_LIMITS = { work_rows_max: 1_000_000 };

/** Runs each step on a shard, on a replica restored from the shard's last checkpoint, and on the model. */
class ShardAndModel {
  readonly model = new WorkQueueModel();
  readonly #tables = new StrictTables();
  readonly #replica = new TestReplica(createShardMachine('s0', this.#tables, MODEL_LIMITS), VERSION_OF_0_1_0);
  #restoredReplica: TestReplica | undefined;
  readonly #lastSequenceBySession = new Map<number, number>();
  /** The receipts of all deliveries so far. */
  #receipts: (readonly [queue: string, id: number, delivery: number])[] = [];

  /** Leaves the rules of release 0.1.0, with the first timestamp entry. */
  switchRules(version: number): void {
    this.model.hasTimestamps = true;
    this.model.hasNewestRules = version === NEWEST_ENTRY_VERSION;
    for (const replica of [this.#replica, this.#restoredReplica]) if (replica !== undefined) replica.version = version;
    this.#applyEntry(encodeTimestampEntry(BOOTSTRAP_TIME_MS + this.model.wallTime, false));
  }

  applyStep(current: QueueStep): void {
    const { model } = this;
    switch (current.do) {
      case 'produce': {
        const message = [Buffer.from('x'), current.delay, current.priority, current.name, current.expire] as const;
        const messages = new Array(current.count).fill(message) as ArgumentOf<'queue.produce'>[0];
        const { priority, delay, expire, every, name } = current;
        this.#runCommand(11, 'queue.produce', [messages, every], current.queue, () => {
          const response = messages.map(() => model.produce(current.queue, priority, delay, expire, every, name));
          model.serveWaiters(current.queue);
          return response;
        });
        break;
      }
      case 'ask':
        this.#consume(current);
        break;
      case 'redrive':
        this.#redrive(current.queue, current.pick);
        break;
      case 'purge':
        this.#purge(current.queue, (['', 'ready', 'delayed', 'dead', 'taken'] as const)[current.pick % 5] ?? '');
        break;
      case 'remove': {
        const operation = model.hasNewestRules ? 'queue.discard' : 'queue.remove';
        this.#runCommand(11, operation, [current.pick], current.queue, () => {
          const job = model.jobs.find(({ queue: jobQueue, id }) => jobQueue === current.queue && id === current.pick);
          if (job === undefined || job.state === 'lent') return 'NOT_FOUND';
          model.cancelJob(job);
          model.serveWaiters(current.queue);
          return job.state;
        });
        break;
      }
      case 'limit':
        this.#setLimits(current);
        break;
      case 'pass':
        this.#advanceTime(current.ms, 0);
        break;
      case 'stop':
        // Without timestamp entries, the shard cannot know how long the cluster was down.
        this.#advanceTime(1, model.hasTimestamps ? current.ms : 0);
        break;
      case 'confirm':
      case 'cancel':
        this.#confirmOrCancel(current.do, current.pick);
        break;
      case 'end':
        this.#lastSequenceBySession.delete(current.session);
        this.#endSession(current.session);
        break;
      case 'cut':
        this.#restoreFromCheckpoint();
        break;
      default:
        this.#sendWorkerCommand(current);
    }
    this.expectMatchesModel();
  }

  /** Asserts that the shard's messages and next deadline match the model. */
  expectMatchesModel(): void {
    const { model } = this;
    for (const name of QUEUE_NAMES) {
      const jobs = model.messagesInStates(name, 'ready', 'delayed', 'taken', 'lent', 'dead');
      const rows = this.#replica.query(
        model.hasNewestRules ? 'queue.peek' : 'queue.look',
        ['', 9, 0, 1000],
        name,
      ) as unknown[][];
      expect(
        rows.map(([id, state, , deliveries, failures, left, , priority]) => [
          id,
          state,
          deliveries,
          failures,
          left,
          priority,
        ]),
      ).to.deep.equal(
        jobs.map(({ id, state, deliveries, failures, due, priority }) => [
          id,
          state === 'lent' ? 'taken' : state,
          deliveries,
          failures,
          state === 'delayed' ? due - model.wallTime : state === 'taken' ? due - model.time : 0,
          priority,
        ]),
      );
    }
    const ahead = model.wallTime - model.time;
    const dues = model.jobs.map(({ state, due }) => (state === 'taken' ? due : due - ahead));
    const next = Math.min(...dues, ...model.waiters.map(({ deadline }) => deadline));
    expect(this.#replica.machine.deadline(), 'an early deadline is harmless').to.be.at.most(next);
  }

  expectReplicasMatch(): void {
    if (this.#restoredReplica !== undefined)
      expect(this.#restoredReplica.machine.fingerprint()).to.equal(this.#replica.machine.fingerprint());
  }

  #redrive(queue: string, most: number): void {
    const { model } = this;
    const expected = () => {
      const dead = model.messagesInStates(queue, 'dead');
      const redriven = dead.slice(0, most || dead.length);
      for (const job of redriven) Object.assign(job, { state: 'ready', failures: 0 });
      model.serveWaiters(queue);
      return [redriven.length, dead.length - redriven.length] as const;
    };
    // The cursor of `queue.redrive_page` is opaque.
    if (model.hasNewestRules)
      this.#runCommand(
        11,
        'queue.redrive_page',
        [most, null],
        queue,
        () => expected()[0],
        (response) => (response as number[])[0],
      );
    else this.#runCommand(11, 'queue.redrive', [most], queue, expected);
  }

  #purge(queue: string, state: '' | Exclude<ModelMessageState, 'lent'>): void {
    const { model } = this;
    const expected = () => {
      const states: ModelMessageState[] = state === '' ? ['ready', 'delayed', 'dead'] : [state];
      if (state === 'taken' && model.hasNewestRules) states.push('lent');
      const jobs = model.messagesInStates(queue, ...states);
      for (const job of jobs) model.cancelJob(job);
      model.serveWaiters(queue);
      return [jobs.length, 0];
    };
    if (model.hasNewestRules) this.#runCommand(11, 'queue.clear', [state, 0], queue, expected);
    else this.#runCommand(11, 'queue.purge', [state], queue, expected);
  }

  #setLimits({ queue, most, failures }: Extract<QueueStep, { do: 'limit' }>): void {
    const { model } = this;
    const expected = () => {
      model.limitsByQueue.set(queue, { most, failures });
      model.serveWaiters(queue);
      return [most, failures, 30_000, 300_000, false];
    };
    const changes: ArgumentOf<'queue.configure'>[0] = [
      ['concurrency', most],
      ['max_deliver', failures],
    ];
    const positional = (response: unknown) =>
      toPositional(Object.fromEntries(response as []) as Parameters<typeof toPositional>[0]);
    if (model.hasNewestRules) this.#runCommand(11, 'queue.configure', [changes], queue, expected, positional);
    else this.#runCommand(11, 'queue.set', [most, failures, null, null, null], queue, expected);
  }

  #advanceTime(ms: number, downtime_ms: number): void {
    const { model } = this;
    model.advance(ms, downtime_ms);
    this.#replica.time = model.time;
    this.#applyEntry(
      downtime_ms > 0 ? encodeTimestampEntry(BOOTSTRAP_TIME_MS + model.wallTime, false) : encodeTickEntry(),
    );
  }

  #consume({
    queue: name,
    session: sessionId,
    form,
    most,
    wait,
    visibility: visibility_ms,
  }: Extract<QueueStep, { do: 'ask' }>): void {
    const { model } = this;
    const lane = (this.#lastSequenceBySession.get(sessionId) ?? 0) + 1;
    const expected = () => {
      const origin = { queue: name, session: sessionId, lane };
      const request = { form, maxCount: form === 'take' ? 1 : most, visibility_ms, deadline: model.time + wait };
      const ask: ConsumeRequest = { ...origin, ...request, waited: false, delivered: [] };
      const given = model.deliver(ask);
      if (given !== undefined) return given;
      if (wait === 0) return form === 'take' ? null : [];
      model.waiters.push({ ...ask, waited: true });
      return 'PENDING';
    };
    if (form === 'take') this.#runCommand(sessionId, 'queue.take', [wait], name, expected);
    else this.#runCommand(sessionId, 'queue.consume', [most, wait, visibility_ms, form === 'takeAll'], name, expected);
  }

  /** Sends a worker's ack, nack, extend or reject for a receipt, which can be stale. */
  #sendWorkerCommand({
    do: action,
    session: sessionId,
    pick: pickIndex,
    delay,
  }: Extract<QueueStep, { delay: number | null }> & { session: number; pick: number }): void {
    const { model } = this;
    const receipts = this.#receipts;
    const [name, id, delivery] = receipts[receipts.length - 1 - (pickIndex % Math.max(1, receipts.length))] ?? [
      'jobs',
      9999,
      1,
    ];
    const checkReceipt = () => model.checkReceipt(name, id, delivery);
    const withMessage = (done: (job: ModelMessage, status: number) => unknown) => () => {
      const [status, , job] = checkReceipt();
      if (job === undefined) return status === 2 ? 'STALE_RECEIPT' : 'NOT_FOUND';
      const response = done(job, status);
      model.serveWaiters(name);
      return response;
    };
    const nacked = (fails: (job: ModelMessage) => void) =>
      withMessage((job, status) => {
        if (status === 0) fails(job);
        if (!model.jobs.includes(job)) return ['ready', 0];
        return [job.state, job.state === 'delayed' ? job.due - model.wallTime : 0];
      });
    switch (action) {
      case 'ack':
        this.#runCommand(sessionId, 'queue.ack', [[[id, delivery]], []], name, () => {
          const [status, last, job] = checkReceipt();
          if (job !== undefined) model.drop(job);
          model.serveWaiters(name);
          return [[status, last]];
        });
        break;
      case 'ack and produce':
        this.#runCommand(sessionId, 'queue.ack', [[[id, delivery]], [['done', Buffer.from('x'), 0, 4]]], name, () => {
          const [status, last, job] = checkReceipt();
          if (job === undefined) return status === 2 ? 'STALE_RECEIPT' : 'NOT_FOUND';
          model.drop(job);
          model.serveWaiters(name);
          model.produce('done');
          model.serveWaiters('done');
          return [[status, last]];
        });
        break;
      case 'nack':
        this.#runCommand(
          sessionId,
          'queue.nack',
          [id, delivery, delay, false],
          name,
          nacked((job) => {
            model.clearPoisonSuspicion(job);
            model.fail(job, delay);
          }),
        );
        break;
      case 'release':
        this.#runCommand(
          sessionId,
          'queue.nack',
          [id, delivery, delay, true],
          name,
          nacked((job) => {
            model.clearPoisonSuspicion(job);
            // A worker confirms a delivery before it starts the handler, and an unstarted job can still expire.
            if (model.hasNewestRules && job.isUnconfirmed) model.requeue(job, delay ?? 0);
            else model.requeueWithoutExpiry(job, delay ?? 0);
          }),
        );
        break;
      case 'extend':
        this.#runCommand(sessionId, 'queue.extend', [id, delivery, 700], name, () => {
          const [status, , job] = checkReceipt();
          if (job === undefined || job.state === 'dead') return status === 2 ? 'STALE_RECEIPT' : 'NOT_FOUND';
          if (job.state !== 'taken' && model.freeSlots(name) <= 0) return 'STALE_RECEIPT';
          if (job.state !== 'taken') job.holder = sessionId;
          Object.assign(job, { state: 'taken', due: model.time + 700, isUnconfirmed: false, awaitsIdleWorker: false });
          return 700;
        });
        break;
      case 'reject':
        this.#runCommand(
          sessionId,
          'queue.reject',
          [id, delivery, 'why'],
          name,
          withMessage((job) => {
            model.deadLetter(job);
            return 'dead';
          }),
        );
        break;
    }
  }

  /**
   * Confirms the outcome of a consume request that had to wait, or cancels a waiting or unconfirmed consume request.
   */
  #confirmOrCancel(action: 'confirm' | 'cancel', pickIndex: number): void {
    const { model } = this;
    const asks =
      action === 'confirm'
        ? model.unconfirmed.filter(({ waited }) => waited)
        : [...model.waiters, ...model.unconfirmed];
    const selected = asks[pickIndex % Math.max(1, asks.length)];
    if (selected === undefined) return;
    const isSelected = (ask: ConsumeRequest) => ask.session === selected.session && ask.lane === selected.lane;
    if (action === 'confirm') {
      this.#runCommand(selected.session, 'lane.confirm', [[selected.lane]], '', () => {
        model.confirm(isSelected);
        return null;
      });
      return;
    }
    // The response to `queue.take` is rebuilt from its message, which a purge can have removed.
    const isPurged = selected.form === 'take' && selected.delivered.some(([job]) => !model.jobs.includes(job));
    model.cancel(isSelected);
    model.serveWaiters(selected.queue);
    model.serveFreedWorkers();
    const replicas = [this.#replica, this.#restoredReplica].filter((replica) => replica !== undefined);
    const confirmed = selected.waited ? 0 : selected.lane - 1;
    const voided = replicas.map((replica) =>
      replica.run(selected.session, selected.lane, 'lane.void', [], { confirmed }),
    );
    for (const applied of voided) {
      expect(responseOf(applied.outcome)).to.equal(isPurged ? 'LANE_FORGOTTEN' : 'VOID');
      this.#checkSettledWaiters(applied);
    }
    model.settledWaiters = [];
  }

  #endSession(sessionId: number): void {
    const { model } = this;
    model.cancel((ask) => ask.session === sessionId, true);
    const inFlight = model
      .inFlightOf(sessionId)
      .sort((a, b) => (a.queue < b.queue ? -1 : a.queue > b.queue ? 1 : a.id - b.id));
    for (const job of inFlight) model.onWorkerLost(job, inFlight.length === 1);
    for (const name of ['done', 'jobs']) model.serveWaiters(name);
    model.serveFreedWorkers();
    this.#applyEntry(encodeSweepEntry(1000, [sessionId]));
  }

  /** Runs a command on the replicas and the model. A session's next command confirms its earlier responses. */
  #runCommand<N extends OperationName>(
    sessionId: number,
    name: N,
    argument: ArgumentOf<N>,
    queueName: string,
    expected: () => unknown,
    toCompared = (response: unknown) => response,
  ): void {
    const lane = (this.#lastSequenceBySession.get(sessionId) ?? 0) + 1;
    this.#lastSequenceBySession.set(sessionId, lane);
    const { model } = this;
    model.confirm((ask) => ask.session === sessionId && !ask.waited);
    const expectedResponse = expected();
    model.serveFreedWorkers();
    for (const replica of [this.#replica, this.#restoredReplica]) {
      if (replica === undefined) continue;
      const applied = replica.run(sessionId, lane, name, argument, { name: queueName, confirmed: lane - 1 });
      const response = responseOf(applied.outcome);
      const isDelivery = name === 'queue.consume' || name === 'queue.take';
      if (isDelivery && replica === this.#replica) this.#recordReceipts(queueName, response);
      expect(
        isDelivery ? withoutBodies(response) : toCompared(response),
        `${name} ${JSON.stringify(argument)}`,
      ).to.deep.equal(expectedResponse);
      this.#checkSettledWaiters(applied);
    }
    model.settledWaiters = [];
  }

  #applyEntry(entry: Buffer): void {
    this.#checkSettledWaiters(this.#replica.apply(entry));
    if (this.#restoredReplica !== undefined) {
      this.#restoredReplica.time = this.#replica.time;
      this.#checkSettledWaiters(this.#restoredReplica.apply(entry));
    }
    this.model.settledWaiters = [];
  }

  #checkSettledWaiters({ settled }: ApplyResult): void {
    const response = settled.map(({ session: sessionId, lane, outcome }) => [
      sessionId,
      lane,
      withoutBodies(responseOf(outcome)),
    ]);
    expect(response).to.deep.equal(this.model.settledWaiters);
  }

  #recordReceipts(name: string, response: unknown): void {
    if (!Array.isArray(response) || !Array.isArray(response[0])) return;
    this.#receipts.push(...response.map(([id, , delivery]) => [name, id, delivery] as const));
  }

  #restoreFromCheckpoint(): void {
    this.expectReplicasMatch();
    const cut = this.#tables.beginCheckpoint();
    while (cut.next(1000) !== null);
    cut.onFlushed();
    const copy = new TestReplica(createShardMachine('s0', new StrictTables(), MODEL_LIMITS), this.#replica.version);
    loadRows(this.#tables.store, copy.machine);
    copy.machine.onRestored(this.#replica.time);
    copy.time = this.#replica.time;
    copy.index = this.#replica.index;
    this.#restoredReplica = copy;
  }
}

/** Strips the message bodies from a response. */
function withoutBodies(response: unknown): unknown {
  if (!Array.isArray(response)) return response;
  if (response.length === 2 && Buffer.isBuffer(response[1])) return response[0];
  return response.map(([id, , delivery, failures]) => [id, delivery, failures]);
}

/** A session cancels its delivery and ends, and its ID is reused. No state of the old session must remain. */
const SESSION_ID_REUSE_STEPS: QueueStep[] = [
  { do: 'produce', queue: 'done', count: 1, priority: 4, delay: 0, expire: 0, every: 0, name: '' },
  { do: 'ask', queue: 'done', session: 13, form: 'work', most: 1, wait: 0, visibility: 50 },
  { do: 'cancel', pick: 0 },
  { do: 'end', session: 13 },
  { do: 'ask', queue: 'jobs', session: 13, form: 'work', most: 1, wait: 100, visibility: 50 },
  { do: 'ack', session: 13, pick: 0, delay: null },
  { do: 'produce', queue: 'jobs', count: 1, priority: 4, delay: 0, expire: 0, every: 0, name: '' },
];

/** Regression case: a purge of in-flight messages triggers new deliveries, which must not count as left to purge. */
const PURGE_THEN_DELIVER_STEPS: QueueStep[] = [
  { do: 'limit', queue: 'jobs', most: 2, failures: 2 },
  { do: 'ask', queue: 'jobs', session: 11, form: 'work', most: 2, wait: 10, visibility: 50 },
  { do: 'produce', queue: 'jobs', count: 40, priority: 4, delay: 0, expire: 0, every: 0, name: '' },
  { do: 'ask', queue: 'jobs', session: 11, form: 'work', most: 1, wait: 10, visibility: 50 },
  { do: 'purge', queue: 'jobs', pick: 14 },
];

/** A timeout frees a slot in the same entry in which the next job expires. The waiter must not get that job. */
const TIMEOUT_THEN_EXPIRY_STEPS: QueueStep[] = [
  { do: 'limit', queue: 'jobs', most: 1, failures: 2 },
  { do: 'produce', queue: 'jobs', count: 1, priority: 4, delay: 0, expire: 0, every: 0, name: '' },
  { do: 'ask', queue: 'jobs', session: 11, form: 'work', most: 1, wait: 0, visibility: 50 },
  { do: 'produce', queue: 'jobs', count: 1, priority: 9, delay: 0, expire: 1000, every: 0, name: '' },
  { do: 'ask', queue: 'jobs', session: 11, form: 'work', most: 1, wait: 100, visibility: 50 },
  { do: 'pass', ms: 2000 },
];

describe('work queue state machine', () => {
  const anySteps = (step: fc.Arbitrary<QueueStep>) => fc.array(step, { maxLength: 120, size: 'max' });
  const examples: [QueueStep[]][] = [[SESSION_ID_REUSE_STEPS], [PURGE_THEN_DELIVER_STEPS], [TIMEOUT_THEN_EXPIRY_STEPS]];

  /** Runs the steps before `switchAt` under the rules of release 0.1.0, and the others under the rules `version`. */
  function expectToMatchModel(steps: readonly QueueStep[], version = NEWEST_ENTRY_VERSION, switchAt = 0): void {
    const harness = new ShardAndModel();
    for (const [i, current] of steps.entries()) {
      if (i === switchAt) harness.switchRules(version);
      harness.applyStep(current);
    }
    harness.expectReplicasMatch();
  }

  it('matches a reference model under random operations, also after a restore from a checkpoint', async () => {
    await fc.assert(
      fc.property(anySteps(anyStep), (steps) => expectToMatchModel(steps)),
      { numRuns: 40, examples },
    );
  });

  it('matches a reference model when workers die frequently and leave possible poison messages', async () => {
    await fc.assert(
      fc.property(anySteps(anyWorkerDeathStep), (steps) => expectToMatchModel(steps)),
      { numRuns: 20 },
    );
  });

  it('matches a reference model under the rules of releases 0.1.0 and 0.2.0, and with a switch halfway', async () => {
    await fc.assert(
      fc.property(anySteps(anyStep), (steps) => {
        for (const switchAt of [-1, 0, steps.length >> 1]) expectToMatchModel(steps, RULES_V3, switchAt);
      }),
      { numRuns: 20, examples },
    );
  });
});
