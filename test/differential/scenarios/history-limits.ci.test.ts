/** Tests that a shard at a shared limit drops the history of its largest queue, equally on a replica that restarts. */
import { expect } from 'chai';
import { encodePressureEntry, encodeTickEntry, encodeTimestampEntry } from '../../../node/engine/log-entries.js';
import { RULES_V6 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../node/services/queues/core/limits.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import { EARLY_DROP_WARNING_MS } from '../../../node/services/queues/retention/early-drops.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { toPairs } from '../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry, JobOptionValues } from '../../../protocol/schema/services/queues/job-options.js';
import type { JobUpdateField } from '../../../protocol/schema/services/queues/job-updates.js';
import { bullMQJob, settlement } from '../../support/services/bullmq-jobs.js';
import { responseOf } from '../../support/services/test-replica.js';
import { declarationOf, SimulatedClients } from '../clients.js';
import { ReplicaPair } from '../replica-pair.js';

const NOW = Date.UTC(2030, 0, 1);
const MONTH = { keep_completed_ms: 30 * 86_400_000 };
/** The small queue sorts first and has the oldest job, so that neither order can explain why it keeps that job. */
const [SMALL, LARGE] = ['invoices', 'photos'];

class Shard {
  readonly pair: ReplicaPair;
  readonly #clients: SimulatedClients;

  constructor(limits: Partial<QueueLimits>, rules = NEWEST_ENTRY_VERSION) {
    this.pair = new ReplicaPair('s0', { work_rows_max: 5, queue: { ...QUEUE_LIMITS, ...limits } });
    this.pair.rulesVersion = rules;
    this.#clients = new SimulatedClients(this.pair, () => {});
    this.#clients.openSession();
    this.propose(encodeTimestampEntry(NOW, false));
  }

  get queues() {
    return this.pair.machine.service(ShardQueueService) as ShardQueueService;
  }

  propose(entry: Buffer): void {
    this.#clients.propose(entry, () => 'entry');
  }

  send<N extends OperationName>(name: string, operation: N, argument: ArgumentOf<N>): ResultOf<N> {
    const outcome = this.#clients.send({ declared: declarationOf(operation), session: 1, name, argument });
    return responseOf(outcome) as ResultOf<N>;
  }

  /** Runs the due work. Before each of its entries, the second replica restarts from its rows. */
  pass(ms = 0): void {
    const { pair } = this;
    pair.time += ms;
    do {
      pair.restartRebuiltReplica(true);
      this.propose(encodeTickEntry());
    } while (pair.machine.deadline(pair.time) <= pair.time);
    pair.compare();
  }

  add(queue: string, ...jobs: JobOptionValues[]): void {
    this.send(queue, 'queue.add', [
      jobs.map((job) => [encode('x'.repeat(100)), toPairs<JobOptionEntry>(job)] as const),
    ]);
  }

  take(queue: string): readonly [id: number, delivery: number] {
    const [id = 0, , delivery = 0] = this.send(queue, 'queue.consume', [1, 0, 0, false])[0] ?? [];
    return [id, delivery];
  }

  complete(queue: string, count: number, options: JobOptionValues = MONTH, isFlow = false): void {
    for (let i = 0; i < count; i++) {
      this.add(queue, options, ...(isFlow ? [{ parent: [0, 'fail'] as const }] : []));
      if (isFlow) this.send(queue, 'queue.finish', [...this.take(queue), encode('x'.repeat(100))]);
      this.send(queue, 'queue.ack', [[this.take(queue)], []]);
    }
  }

  /** Returns the ID of the dead letter. */
  kill(queue: string, log?: string): number {
    this.add(queue, {});
    const [id, delivery] = this.take(queue);
    const update = { id, delivery, reject: ['failed', 'at handler'] as const, log: log === undefined ? log : [log] };
    this.send(queue, 'queue.update', toPairs<JobUpdateField>(update));
    return id;
  }

  completedIn(...queues: string[]): number[] {
    return queues.map((queue) => this.queues.lifecycle.retention.lists.countOf(queue, 'completed'));
  }

  warnings(): string[] {
    return this.queues.lifecycle.retention.earlyDrops
      .list(this.pair.time)
      .map(({ queue, cause }) => `${queue} ${cause}`);
  }
}

describe('a shard at a limit that its queues share', () => {
  const cases = {
    queue_completed_jobs: { completed_jobs_max: 5 },
    queue_completed_bytes: { completed_bytes_max: 550 },
    queue_job_data_bytes: { job_data_bytes_max: 2500 },
    queue_flow_children: { flow_children_max: 7 },
    queue_flow_result_bytes: { flow_result_bytes_max: 700 },
  };
  for (const [cause, limits] of Object.entries(cases))
    it(`drops the completed jobs of the largest queue for ${cause}, and names that queue`, () => {
      const shard = new Shard(limits);
      shard.complete(SMALL, 1, MONTH, true);
      shard.complete(LARGE, 20, MONTH, true);
      shard.pass();
      const [small, large] = shard.completedIn(SMALL, LARGE);
      expect(small).to.equal(1);
      expect(large).to.be.within(1, 19);
      expect(shard.warnings()).to.eql([`${LARGE} ${cause}`]);
    });

  it('drops the oldest job of any queue under rules 6', () => {
    const shard = new Shard({ completed_jobs_max: 5 }, RULES_V6);
    shard.complete(SMALL, 1);
    shard.complete(LARGE, 5);
    expect(shard.completedIn(SMALL, LARGE)).to.eql([0, 5]);
  });

  it('counts the jobs of rules 6 while they change, and then drops from the largest queue', () => {
    const shard = new Shard({ completed_jobs_max: 30 }, RULES_V6);
    shard.complete(SMALL, 1);
    shard.complete(LARGE, 26);
    shard.pair.rulesVersion = NEWEST_ENTRY_VERSION;
    shard.complete(SMALL, 1);
    const { totals } = shard.queues.lifecycle.retention.completed;
    expect(totals.isComplete).to.equal(false);
    shard.complete(LARGE, 1);
    shard.pass();
    expect([totals.of(SMALL).rows, totals.of(LARGE).rows]).to.eql([2, 27]);
    shard.complete(LARGE, 5);
    shard.pass();
    expect(shard.completedIn(SMALL, LARGE)).to.eql([2, 28]);
  });

  it("keeps a small history while another queue's backlog fills the limit of job data", () => {
    const shard = new Shard({ job_data_bytes_max: 10_000 });
    shard.complete(SMALL, 1);
    while (!shard.queues.lifecycle.jobTables.isNearLimit()) shard.add(LARGE, MONTH, MONTH);
    shard.pass();
    expect(shard.completedIn(SMALL)).to.eql([1]);
  });

  it('drops the events and jobs of the largest queue first if the disks are full', () => {
    const shard = new Shard({});
    for (const queue of [SMALL, LARGE]) shard.send(queue, 'queue.configure', [[['keep_ms', 60_000]]]);
    shard.complete(SMALL, 1, {});
    shard.complete(LARGE, 10, {});
    shard.pass(5000);
    shard.propose(encodePressureEntry({ jobs_max: 8, dropTarget: Math.floor(shard.queues.history.bytes / 2) }));
    shard.pass();
    expect(shard.completedIn(SMALL)).to.eql([1]);
    expect(shard.queues.lifecycle.events.diskBytesOf(SMALL)).to.be.above(0);
    expect(shard.warnings()).to.eql([`${LARGE} disk`]);
  });

  it('drops the logs of the largest queue before the completed jobs of another, once deliveries are stopped', () => {
    const shard = new Shard({});
    shard.complete(SMALL, 1);
    const id = shard.kill(SMALL, 'line');
    for (let i = 0; i < 5; i++) shard.kill(LARGE, 'x'.repeat(1000));
    shard.propose(encodePressureEntry({ jobs_max: 0, dropTarget: 2500 }));
    shard.pass();
    expect([shard.completedIn(SMALL), shard.queues.records.linesOf(SMALL, id)]).to.eql([[1], ['line']]);
    expect(shard.queues.records.logBytesOf(LARGE)).to.be.within(2000, 3000);
  });

  it('makes space for a log line at the expense of the queue with the most logs', () => {
    const shard = new Shard({ job_data_bytes_max: 5300 });
    const [first] = Array.from({ length: 5 }, () => shard.kill(LARGE, 'x'.repeat(1000)));
    const lines = ['a'.repeat(100), 'b'.repeat(100), 'c'.repeat(100)];
    shard.add(SMALL, {});
    const [id] = shard.take(SMALL);
    for (const line of lines) shard.send(SMALL, 'queue.update', toPairs<JobUpdateField>({ id, log: [line] }));
    shard.pass();
    expect(shard.queues.records.linesOf(SMALL, id)).to.eql(lines);
    expect(shard.queues.records.linesOf(LARGE, first as number)).to.eql([]);
  });

  it('stores an error and its stack trace at the expense of the queue with the most, also if stored under rules 6', () => {
    const shard = new Shard({ reasons_max: 8, stacks_max: 5 }, RULES_V6);
    const large = Array.from({ length: 9 }, () => shard.kill(LARGE));
    shard.pair.rulesVersion = NEWEST_ENTRY_VERSION;
    shard.pass();
    const small = [shard.kill(SMALL), shard.kill(SMALL)];
    shard.pass();
    const { deadLetterReasons: errors } = shard.queues.lifecycle;
    for (const id of small) expect(errors.failureOf(SMALL, id)).to.include({ reason: 'failed', stack: 'at handler' });
    expect(large.filter((id) => errors.reasonOf(LARGE, id) !== '')).to.eql(large.slice(2, 8));
    expect(large.filter((id) => errors.stackOf(LARGE, id) !== '')).to.eql(large.slice(2, 5));
  });
});

describe('the warning about jobs that are dropped early', () => {
  it('ends 10 minutes after the last drop', () => {
    const shard = new Shard({ completed_jobs_max: 2 });
    shard.complete(LARGE, 3, { keep_completed: 10 });
    shard.pass();
    shard.pass(EARLY_DROP_WARNING_MS - 1);
    expect(shard.warnings()).to.have.length(1);
    shard.pass(1);
    expect(shard.warnings()).to.eql([]);
  });

  it("does not appear if a job's own retention drops it", () => {
    const shard = new Shard({ completed_jobs_max: 2 });
    shard.complete(LARGE, 5, { keep_completed: 2 });
    shard.pass();
    expect(shard.warnings()).to.eql([]);
  });

  const options = [
    [{}, false],
    [{ keep: 10 }, true],
    [{ keep_ms: 60_000 }, true],
    [{ keep: 2 }, false],
  ] as const;
  for (const [fields, isEarly] of options)
    it(`${isEarly ? 'appears' : 'does not appear'} for BullMQ jobs that complete with ${JSON.stringify(fields)}`, () => {
      const shard = new Shard({ completed_jobs_max: 2 });
      const queue = '{bull}jobs';
      for (let i = 0; i < 4; i++) {
        shard.send(queue, 'bullmq.add', [NOW, [bullMQJob(`job ${i}`)], []]);
        const [id, delivery] = shard.take(queue);
        shard.send(queue, 'bullmq.work', [NOW, [settlement(id, 'complete', { delivery, ...fields })], []]);
        shard.pass();
      }
      expect(shard.completedIn(queue)).to.eql([2]);
      expect(shard.warnings()).to.have.length(isEarly ? 1 : 0);
    });
});
