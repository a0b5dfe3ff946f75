/** Tests retry policies of queues and jobs, and the stored errors of failed jobs, in the state machine. */
import { expect } from 'chai';
import { RULES_V3, RULES_V4 } from '../../../../../node/engine/rules.js';
import type { Instant } from '../../../../../node/engine/service.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { JobTables } from '../../../../../node/services/queues/core/job-table.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import { backoffDelay } from '../../../../../node/services/queues/delivery/backoff.js';
import { DeadLetterReasons } from '../../../../../node/services/queues/delivery/dead-letter-reasons.js';
import { RetryPolicies } from '../../../../../node/services/queues/delivery/retry-policies.js';
import type { RetryPolicy } from '../../../../../protocol/client/types.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../../../protocol/schema/operations.js';
import { QUEUE_DEFAULTS } from '../../../../../protocol/schema/services/queues/queue-settings.js';
import { createQueueShard, PRODUCER, WORKER_A, WORKER_B } from '../../../../support/services/queue-shard-fixture.js';
import { stub } from '../../../../support/stub.js';

const DAY_MS = 86_400_000;
const FIXED_MINUTE = { backoff: 'fixed', backoff_ms: 60_000, jitter_percent: 0 } as const;

function setUp(settings: Partial<RetryPolicy> = {}, limits: Partial<QueueLimits> = {}) {
  const shard = createQueueShard(limits);
  const { ask, consume, replica } = shard;
  const configure = (change: object) => ask(PRODUCER, 'queue.configure', [Object.entries(change)] as never);
  expect(configure(settings)).to.be.an('array');
  /** Consumes the next job and fails it. Returns the job's state and its retry delay. */
  const failNext = (reason = 'failed') => {
    const [[id, , delivery]] = consume(WORKER_A) as [[number, unknown, number]];
    return ask(WORKER_A, 'queue.fail', [id, delivery, null, reason, `stack of ${reason}`]) as [string, number];
  };
  const peek = () => replica.query('queue.peek', ['', 9, 0, 100], 'jobs') as ResultOf<'queue.peek'>;
  return {
    ...shard,
    configure,
    failNext,
    add: (options: object = {}) => ask(PRODUCER, 'queue.add', [[[encode(0), Object.entries(options)]]] as never),
    /** Fails the only job until it is dead, and returns its retry delays. */
    delaysUntilDead() {
      const delays: number[] = [];
      for (let [state, delay_ms] = failNext(); state !== 'dead'; [state, delay_ms] = failNext()) {
        delays.push(delay_ms);
        replica.time += delay_ms;
      }
      return delays;
    },
    /** Returns `[reason, stack]` of each job. */
    errors: () =>
      peek().map(([id, , , , , , reason]) => [reason, ...(replica.query('queue.stacks', [[id]], 'jobs') as [])]),
    rowCount: (table: string) => [...shard.tables.rows()].filter(([key]) => key.toString().startsWith(table)).length,
  };
}

describe('the retry policy of a queue', () => {
  const cases: [string, Partial<RetryPolicy>, number[]][] = [
    ['doubles an exponential delay up to its maximum', { backoff_ms: 100, backoff_max_ms: 500 }, [100, 200, 400, 500]],
    ['repeats a fixed delay', { backoff: 'fixed', backoff_ms: 70, max_deliver: 3 }, [70, 70]],
    ['retries immediately if the delay is 0', { backoff_ms: 0, max_deliver: 3 }, [0, 0]],
    ['does not shorten a first delay above the maximum', { backoff_ms: DAY_MS, max_deliver: 3 }, [DAY_MS, DAY_MS]],
  ];
  for (const [title, settings, delays] of cases)
    it(title, () => {
      const { add, delaysUntilDead } = setUp({ jitter_percent: 0, ...settings });
      add();
      expect(delaysUntilDead()).to.deep.equal(delays);
    });

  it('has the delays of release 0.2.0 by default', () => {
    const delays = [1, 2, 3, 9, 10, 255].map((failures) => backoffDelay(QUEUE_DEFAULTS, 'jobs', 7, failures));
    expect(delays).to.deep.equal([515, 1346, 2997, 190051, 282976, 182373]);
  });

  it('spreads the delays of different jobs over the whole jitter range', () => {
    const policy = { ...QUEUE_DEFAULTS, jitter_percent: 20 };
    const delays = Array.from({ length: 500 }, (_, id) => backoffDelay(policy, 'jobs', id, 1));
    expect(Math.min(...delays)).to.be.within(800, 810);
    expect(Math.max(...delays)).to.be.within(990, 1000);
  });

  it('rejects a value that is out of bounds, as a setting and as a job option', () => {
    const { configure, add, states, rowCount } = setUp();
    for (const invalid of [
      { backoff: 'linear' },
      { jitter_percent: 101 },
      { backoff_ms: 2 ** 32 },
      { max_deliver: 256 },
    ])
      expect([configure(invalid), add(invalid)]).to.deep.equal(['INVALID', 'INVALID']);
    expect([states(), rowCount('queues.settings')]).to.deep.equal([[0, 0, 0, 0], 0]);
  });
});

describe('the retry options of a job', () => {
  it("override the queue's settings field by field", () => {
    const { add, delaysUntilDead } = setUp({ max_deliver: 4, backoff_ms: 10, jitter_percent: 0 });
    add({ backoff_ms: 300 });
    expect(delaysUntilDead()).to.deep.equal([300, 600, 1200]);
    add({ max_deliver: 2 });
    expect(delaysUntilDead()).to.deep.equal([10]);
  });

  it("override the queue's settings with 0", () => {
    const { add, failNext } = setUp({ max_deliver: 1 });
    add({ max_deliver: 0, backoff_ms: 0 });
    for (let i = 0; i < 300; i++) expect(failNext()).to.deep.equal(['ready', 0]);
  });

  it('apply again from the first attempt after a redrive', () => {
    const { add, ask, delaysUntilDead } = setUp();
    add({ max_deliver: 3, backoff_ms: 10, jitter_percent: 0 });
    delaysUntilDead();
    ask(PRODUCER, 'queue.redrive_page', [0, null]);
    expect(delaysUntilDead()).to.deep.equal([10, 20]);
  });

  it('count an expired visibility timeout as an attempt, which is retried without backoff', () => {
    const { add, consume, replica, states } = setUp();
    add({ max_deliver: 2, ...FIXED_MINUTE });
    consume(WORKER_A, 1, 100);
    replica.time += 100;
    expect(consume(WORKER_B, 1, 100)).to.deep.equal([[1, 0, 2, 1]]);
    replica.time += 100;
    expect([consume(WORKER_B), states()]).to.deep.equal([[], [0, 0, 0, 1]]);
  });

  it('count a lost worker as an attempt, which is retried within a second', () => {
    const { add, consume, end, replica, states } = setUp();
    add({ max_deliver: 2, ...FIXED_MINUTE });
    consume(WORKER_A);
    end(WORKER_A);
    replica.time += 1000;
    expect(consume(WORKER_B)).to.deep.equal([[1, 0, 2, 1]]);
    end(WORKER_B);
    expect(states()).to.deep.equal([0, 0, 0, 1]);
  });

  it("count towards the shard's limit of per-job data, unlike a job without options", () => {
    const { add } = setUp({}, { job_data_bytes_max: 100 });
    expect([add(FIXED_MINUTE), add(FIXED_MINUTE), add()]).to.deep.equal([[[1, 'added']], 'QUEUE_FULL', [[2, 'added']]]);
  });

  it("are the job's properties in its details", () => {
    const policies = new RetryPolicies(new JobTables(new Tables(), { job_data_bytes_max: 1000 }), stub());
    policies.onAdded('jobs', 1, { priority: 1, max_deliver: 0, ...FIXED_MINUTE });
    expect(policies.describe('jobs', 1)).to.deep.equal(Object.entries({ max_deliver: 0, ...FIXED_MINUTE }));
    expect(policies.describe('jobs', 2)).to.deep.equal([]);
  });
});

describe('the last error of a job', () => {
  it('is shown while the job waits for a retry, and replaced by each failure', () => {
    const { add, failNext, errors, replica, consume, nack } = setUp(FIXED_MINUTE);
    add();
    for (const reason of ['first', 'second']) {
      failNext(reason);
      expect(errors()).to.deep.equal([[reason, `stack of ${reason}`]]);
      replica.time += 60_000;
    }
    consume(WORKER_A);
    nack(WORKER_A, 1, 3);
    expect(errors()).to.deep.equal([['', '']]);
  });

  const endings: Record<string, (shard: ReturnType<typeof setUp>) => unknown> = {
    acknowledged: ({ consume, ack }) => [consume(WORKER_A), ack(WORKER_A, 1, 2)],
    dequeued: ({ ask, confirm }) => [ask(WORKER_A, 'queue.dequeue', [0]), confirm(WORKER_A)],
    taken: ({ ask, confirm }) => [ask(WORKER_A, 'queue.take', [0]), confirm(WORKER_A)],
    removed: ({ ask }) => ask(PRODUCER, 'queue.discard', [1]),
    'purged as a dead letter': ({ ask, failNext }) => [failNext(), ask(PRODUCER, 'queue.clear', ['dead', 0])],
  };
  for (const [ending, end] of Object.entries(endings))
    it(`is deleted together with the job's options if the job is ${ending}`, () => {
      const shard = setUp();
      shard.add({ max_deliver: 2, backoff_ms: 0 });
      shard.failNext();
      expect(shard.rowCount('queues.retry_errors\0')).to.equal(1);
      end(shard);
      expect(shard.rowCount('queues.retry_') + shard.rowCount('queues.dead_errors')).to.equal(0);
    });

  it('is stored for a dead letter even if retried jobs have reached their limits', () => {
    const { add, failNext, errors } = setUp(FIXED_MINUTE, { reasons_max: 2, stacks_max: 1 });
    for (const max_deliver of [5, 5, 5, 1, 1, 1]) {
      add({ max_deliver });
      failNext('x');
    }
    const upToLimits = [
      ['x', 'stack of x'],
      ['x', ''],
      ['', ''],
    ];
    expect(errors()).to.deep.equal([...upToLimits, ...upToLimits]);
  });

  describe('at the switch to the rules of release 0.3.0', () => {
    const at = (rulesVersion: number): Instant => ({ time: 1, date: 77, hasTimestamp: true, rulesVersion });
    const error = { reason: 'x', stack: 'y' };

    it('starts to be stored for retried jobs, and with its time', () => {
      const reasons = new DeadLetterReasons(new Tables(), QUEUE_LIMITS);
      reasons.recordRetry('jobs', 1, error, at(RULES_V3));
      reasons.record('jobs', 2, error, at(RULES_V3));
      reasons.recordRetry('jobs', 3, error, at(RULES_V4));
      reasons.record('jobs', 4, error, at(RULES_V4));
      const timed = { ...error, failedAt: 77 };
      expect([1, 2, 3, 4].map((id) => reasons.failureOf('jobs', id))).to.deep.equal([undefined, error, timed, timed]);
    });

    it('stops being limited to 10,000 reasons and 2,000 stack traces', () => {
      const counts = [RULES_V3, RULES_V4].map((version) => {
        const reasons = new DeadLetterReasons(new Tables(), QUEUE_LIMITS);
        const ids = Array.from({ length: 10_001 }, (_, id) => id);
        for (const id of ids) reasons.record('jobs', id, error, at(version));
        return [
          ids.filter((id) => reasons.reasonOf('jobs', id)).length,
          ids.filter((id) => reasons.stackOf('jobs', id)).length,
        ];
      });
      expect(counts).to.deep.equal([
        [10_000, 2000],
        [10_001, 10_001],
      ]);
    });
  });
});
