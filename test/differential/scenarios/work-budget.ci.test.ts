/** Tests that the bulk work of queues continues over several log entries, equally on a replica that restarts. */
import { mock } from 'node:test';
import { expect } from 'chai';
import {
  encodeCommandEntry,
  encodeFirstCommandEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
} from '../../../node/engine/log-entries.js';
import { MessageQueue } from '../../../node/services/messages/message-queue.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../node/services/queues/core/limits.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry, JobOptionValues } from '../../../protocol/schema/services/queues/job-options.js';
import type { QueueSettingsChange } from '../../../protocol/schema/services/queues/queue-settings.js';
import { commandEnvelope, responseOf } from '../../support/services/test-replica.js';
import { findExcessWork } from '../../support/services/work-check.js';
import { declarationOf } from '../clients.js';
import { ReplicaPair } from '../replica-pair.js';

const BUDGET = 100;
const JOBS = 300;
const [ADMIN, WORKER] = [1, 2];
const BODY = encode('job');

class Shard {
  readonly pair: ReplicaPair;
  /** The waiting commands that entries have completed. */
  settledCount = 0;
  readonly #lanes = new Map<number, number>();
  /** The work of each entry, while `expectDivided` runs. */
  #work: number[] | undefined;

  constructor(limits: Partial<QueueLimits> = {}) {
    this.pair = new ReplicaPair('s0', { work_rows_max: BUDGET, queue: { ...QUEUE_LIMITS, ...limits } });
    this.apply(encodeTimestampEntry(Date.UTC(2030, 0, 1), false));
  }

  apply(entry: Buffer) {
    const applied = this.pair.apply(entry, () => 'entry');
    this.settledCount += applied.settled.length;
    if (this.#work?.push(this.pair.machine.work.spent) === 2) this.pair.restartRebuiltReplica(true);
    return applied;
  }

  run<N extends OperationName>(operation: N, argument: ArgumentOf<N>, session = ADMIN): ResultOf<N> {
    const lane = (this.#lanes.get(session) ?? 0) + 1;
    this.#lanes.set(session, lane);
    const envelope = commandEnvelope('s0', session, lane, operation, argument, { name: 'q', confirmed: lane - 1 });
    const entry = lane === 1 ? encodeFirstCommandEntry(1000, envelope) : encodeCommandEntry(envelope);
    return responseOf(this.apply(entry).outcome) as ResultOf<N>;
  }

  read<N extends OperationName>(operation: N, argument: ArgumentOf<N>): ResultOf<N> {
    return responseOf(this.pair.read(declarationOf(operation), 'q', encode(argument), () => operation)) as ResultOf<N>;
  }

  get counts() {
    return fromPairs(this.read('queue.counts', []));
  }

  add(optionsOf: (i: number) => JobOptionValues = (i) => ({ key: `job ${i}` }), count = JOBS): this {
    this.run('queue.add', [
      Array.from({ length: count }, (_, i) => [BODY, toPairs<JobOptionEntry>(optionsOf(i))] as const),
    ]);
    return this;
  }

  take() {
    const jobs = this.run('queue.consume', [JOBS, 0, 1000, false], WORKER);
    this.run('lane.confirm', [[]], WORKER);
    return jobs;
  }

  rejectAll(): this {
    for (const [id, , delivery] of this.take()) this.run('queue.reject', [id, delivery, 'broken'], WORKER);
    return this.pass(0);
  }

  completeAll(): this {
    this.run('queue.ack', [this.take().map(([id, , delivery]) => [id, delivery] as const), []], WORKER);
    return this;
  }

  configure(change: QueueSettingsChange): this {
    this.run('queue.configure', [Object.entries(change)] as ArgumentOf<'queue.configure'>);
    return this;
  }

  addWaiters(count: number): this {
    for (let i = 0; i < count; i++) this.run('queue.consume', [1, 60_000, 0, false], WORKER);
    return this;
  }

  pass(ms: number): this {
    const { pair } = this;
    pair.time += ms;
    while (pair.machine.deadline(pair.time) <= pair.time) this.apply(encodeTickEntry());
    return this;
  }

  empty(): void {
    for (let [, next] = this.run('queue.empty', [0]); next !== 0;) [, next] = this.run('queue.empty', [next]);
  }

  clean(state: 'dead' | 'completed', older_than_ms = 0, cursor?: number[]): void {
    const argument = toPairs<ArgumentOf<'queue.clean'>[number]>({ state, older_than_ms, cursor });
    const page = fromPairs(this.run('queue.clean', argument));
    if (page.cursor !== undefined) this.clean(state, older_than_ms, page.cursor);
  }

  redrive(cursor: ArgumentOf<'queue.redrive_page'>[1] = null): void {
    const [, next] = this.run('queue.redrive_page', [0, cursor]);
    if (next !== null) this.redrive(next);
  }

  /** Runs bulk work to its end. `rows_max` is the budget plus the largest step. */
  expectDivided(start: () => unknown, rows_max = 1.5 * BUDGET): void {
    const work: number[] = [];
    this.#work = work;
    start();
    this.pass(0);
    this.#work = undefined;
    expect(Math.max(...work), 'rows of the largest entry').to.be.at.most(rows_max);
    expect(work.length, 'entries').to.be.above(2);
    this.pair.compare();
  }
}

/** Flows of a parent and `size` - 1 children. */
function flowsOf(size: number, onDead: 'fail' | 'ignore', child: JobOptionValues = {}) {
  return (i: number): JobOptionValues => (i % size === 0 ? {} : { parent: [i - (i % size), onDead], ...child });
}

describe('the work budget of queues', () => {
  it('divides the deletion of a queue with dead letters and completed jobs', () => {
    const shard = new Shard()
      .configure({ keep_completed: JOBS })
      .add(() => ({}))
      .completeAll()
      .add()
      .rejectAll();
    shard.expectDivided(() => shard.empty());
    expect(shard.counts).to.include({ dead: 0, completed: 0 });
  });

  it('divides a purge by age, also where it only skips jobs', () => {
    const shard = new Shard()
      .add()
      .rejectAll()
      .pass(5000)
      .add(() => ({}))
      .rejectAll();
    shard.expectDivided(() => shard.clean('dead', 1000));
    expect(shard.counts).to.include({ dead: JOBS });
    expect(shard.read('queue.get', [JOBS])).to.equal(null);
  });

  it('divides the purge of a client of release 0.2.0', () => {
    const shard = new Shard().add();
    shard.expectDivided(() => {
      for (let left = JOBS; left > 0;) [, left] = shard.run('queue.purge', ['']);
    }, 2.5 * BUDGET);
    expect(shard.counts).to.include({ ready: 0 });
  });

  for (const size of [3, 150])
    it(`delivers no parent while it purges flows of ${size} jobs`, () => {
      const shard = new Shard().add(flowsOf(size, 'ignore', { delay_ms: 9000 })).addWaiters(1);
      shard.expectDivided(() => shard.empty(), 4 * BUDGET);
      expect(shard.counts).to.include({ ready: 0, delayed: 0, blocked: 0, dead: 0 });
      expect(shard.settledCount).to.equal(0);
    });

  it('keeps the parents that a purge of ready jobs releases', () => {
    const shard = new Shard().add(flowsOf(3, 'ignore'));
    for (let [, next] = shard.run('queue.clear', ['ready', 0]); next !== 0;)
      [, next] = shard.run('queue.clear', ['ready', next]);
    expect(shard.counts).to.include({ ready: JOBS / 3, blocked: 0 });
  });

  it('does not search the whole queue for one page of a purge', () => {
    const shard = new Shard().add();
    const search = mock.method(MessageQueue.prototype, 'idsBelow').mock;
    try {
      shard.run('queue.clear', ['ready', 0]);
    } finally {
      search.restore();
    }
    expect(new Set(search.calls.flatMap(({ result }) => result)).size).to.be.within(1, BUDGET);
  });

  it('divides a redrive', () => {
    const shard = new Shard().add().rejectAll();
    shard.expectDivided(() => shard.redrive());
    expect(shard.counts).to.include({ ready: JOBS, dead: 0 });
  });

  it('does not fail a redriven parent whose children are in a later page', () => {
    const shard = new Shard().add(flowsOf(3, 'fail', { priority: 1 })).rejectAll();
    expect(shard.counts).to.include({ dead: JOBS });
    shard.expectDivided(() => shard.redrive(), 2 * BUDGET);
    shard.expectDivided(() => shard.pass(5000));
    expect(shard.counts).to.include({ blocked: JOBS / 3, dead: 0 });
  });

  it('fails redriven parents again if their redrive stops before their children', () => {
    const shard = new Shard().add(flowsOf(3, 'fail', { priority: 1 })).rejectAll();
    const [count] = shard.run('queue.redrive_page', [0, null]);
    expect(shard.pass(4999).counts).to.include({ blocked: count });
    expect(shard.pass(1).counts).to.include({ blocked: 0, dead: JOBS });
  });

  it('divides the drops after a lower retention', () => {
    const shard = new Shard().add().rejectAll();
    shard.expectDivided(() => shard.configure({ keep_dead: 5 }));
    expect(shard.counts).to.include({ dead: 5 });
  });

  it("keeps completed jobs near the shard's limit if each acknowledgement exceeds the budget", () => {
    const shard = new Shard({ completed_jobs_max: 50 }).configure({ keep_completed: 10_000 });
    for (let round = 0; round < 3; round++) shard.add(() => ({})).completeAll();
    expect(shard.counts.completed).to.be.within(50, 70);
  });

  it('divides the expiry of jobs and events', () => {
    const shard = new Shard().configure({ keep_ms: 1000 }).add(() => ({ expire_ms: 10 }));
    shard.expectDivided(() => shard.pass(10));
    shard.expectDivided(() => shard.pass(1000));
    expect(shard.counts).to.include({ ready: 0 });
  });

  it("divides a session's end, and counts no failure for the last of its jobs", () => {
    const shard = new Shard().configure({ max_deliver: 1 }).add(undefined, 201);
    shard.take();
    expect(shard.read('queue.workers', [0, 10])).to.deep.equal([[WORKER, 201, false]]);
    shard.expectDivided(() => shard.apply(encodeSweepEntry(1000, [WORKER])));
    expect(shard.counts).to.include({ taken: 0, dead: 0 });
    expect(shard.read('queue.workers', [0, 10])).to.deep.equal([]);
  });

  it('divides the deliveries to waiting consumers after a pause', () => {
    const shard = new Shard().configure({ paused: true }).add().addWaiters(JOBS);
    shard.expectDivided(() => shard.configure({ paused: false }));
    expect(shard.settledCount).to.equal(JOBS);
    expect(shard.counts).to.include({ taken: JOBS });
  });

  it('divides the confirmation of many deliveries, which the end of their session does not undo', () => {
    const shard = new Shard().configure({ paused: true, keep_completed: JOBS }).add();
    const lanes = Array.from({ length: JOBS / 5 }, (_, i) => i + 1);
    for (const _ of lanes) shard.run('queue.consume', [5, 60_000, 0, true], WORKER);
    shard.configure({ paused: false }).pass(0);
    shard.expectDivided(() => {
      shard.run('lane.confirm', [lanes], WORKER);
      shard.apply(encodeSweepEntry(1000, [WORKER]));
    }, 4 * BUDGET);
    expect(shard.counts).to.include({ ready: 0, completed: JOBS });
  });

  it('divides the confirmation of one response with many jobs', () => {
    const shard = new Shard().configure({ keep_completed: JOBS }).add();
    shard.run('queue.consume', [JOBS, 0, 0, true], WORKER);
    shard.expectDivided(() => shard.run('lane.confirm', [[1]], WORKER), 8 * BUDGET);
    expect(shard.counts).to.include({ ready: 0, completed: JOBS });
  });

  it('divides a change of the limit of all partitions', () => {
    const shard = new Shard().configure({ partition_concurrency: 1 }).add((i) => ({ partition: `p${i >> 1}` }));
    expect(shard.take()).to.have.lengthOf(JOBS / 2);
    shard.expectDivided(() => shard.configure({ partition_concurrency: 2 }));
    expect(shard.take()).to.have.lengthOf(JOBS / 2);
  });

  it('is reported as exceeded by an entry that removes 1,000 jobs with keys', () => {
    const shard = new Shard().add(undefined, 1000);
    const { machine } = shard.pair;
    const envelope = commandEnvelope('s0', WORKER, 1, 'queue.empty', [0], { name: 'q' });
    const entry = encodeFirstCommandEntry(1000, envelope);
    machine.work.rows_max = 100_000;
    const applied = machine.applyEntry(entry, { index: 100, term: 1, time: 0 });
    machine.work.rows_max = BUDGET;
    expect(findExcessWork(machine, entry, applied)).to.match(/a log entry changed \d+ rows/);
  });
});
