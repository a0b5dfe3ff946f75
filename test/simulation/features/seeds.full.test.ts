/** Runs a few seeds of each feature workload. Together, they must exercise every guarantee of that workload. */
import { expect } from 'chai';
import { omitStackTraces } from '../../support/stack-traces.js';
import { runPinnedSeeds } from '../pinned-seeds.js';
import { FEATURE_NAMES, type FeatureName } from '../seed-config.js';
import { generateSeedConfig } from '../seed-run.js';

/** Timeout for the seeds of one workload on a busy machine, in ms. */
const TEST_TIMEOUT_MS = 300_000;

const IDLE_TIMER_CHECK_NAMES = [
  'delayed job',
  'expiring job',
  'expiring key',
  'expiring job event',
  'interval schedule',
  'cron schedule',
  'rate-limited waiter',
].map((timer) => `${timer} in an idle cluster`);

/** Fast three-node seeds for each workload, and the checks that they must exercise. */
const SEEDS_BY_WORKLOAD: Readonly<
  Record<FeatureName, { readonly seeds: readonly number[]; readonly checks: readonly string[] }>
> = {
  jobs: {
    seeds: [8, 289],
    checks: [
      'delivery at the rate limit',
      'delivery ahead of its message group',
      'job event',
      'gap in job events',
      'job result',
      'result of a handler',
      'removal of a running job of a message group',
      'event of a removed job',
      'event of a purged job',
      'event of a redriven job',
      'job read by its ID',
      'listed completed job',
      'retried dead letter',
      'promoted job',
      'rescheduled job',
    ],
  },
  schedules: {
    seeds: [56, 239],
    checks: [
      'run of an interval schedule',
      'run of a cron schedule',
      'run skipped for an unfinished job',
      'run between a start and an end',
      'ended schedule',
      'delayed job',
      'expired key',
    ],
  },
  batches: {
    seeds: [189, 208],
    checks: ['batch of enqueues', 'batch at a nearly full queue', 'headers of a retried job'],
  },
  throttles: {
    seeds: [242],
    checks: [
      'delivery at the rate limit of a period',
      'delivery at the rate limit of a message group',
      'delivery after the pause of a queue',
      'delivery after the pause of a message group',
    ],
  },
  partitions: {
    seeds: [189],
    checks: [
      'delivery at the concurrency limit of a partition',
      'delivery at the rate limit of a partition',
      'delivery ahead of an older job of another partition',
    ],
  },
  bullmq: {
    seeds: [239, 248],
    checks: [
      'completion of a redelivered job',
      'duplicate within a TTL',
      'duplicate of an unfinished job',
      'upsert of a scheduler',
      'advance of a scheduler',
      'command that waits for a cached key',
      'parent of a staged flow',
      'staged flow that was never committed',
      'full window of a limiter',
      'read between unawaited changes',
      'job that the backend ran again',
      'imported job with a reserved id',
    ],
  },
  flows: {
    seeds: [2, 12, 193],
    checks: [
      'completed child of a delivered parent',
      'dead child of a delivered parent',
      'removed child of a delivered parent',
      'root of a nested flow',
      'parent that a child has failed',
      'job of a flow in a worker',
      'redriven parent that waits for its dead child',
      'redriven parent that is dead again',
      'job of a retried flow',
      'job of a cancelled flow',
      'flow that cannot succeed',
      'job that was returned unstarted',
      'detached child',
    ],
  },
  elections: {
    seeds: [154],
    checks: [
      'write of a new leader',
      'rejected write of a former leader',
      'run that leads again after a loss',
      'read leader',
      'observed leader',
      'converged observer',
    ],
  },
  watches: {
    seeds: [248],
    checks: [
      'initial value',
      'set event',
      'deleted event',
      'expired event',
      'converged watcher',
      'write in memory',
      'forwarded write',
      'registered key',
      'read of an ephemeral key',
      'ephemeral key of an ended session',
    ],
  },
  'watched-caches': { seeds: [154], checks: ['forwarded write', 'refused ownership'] },
  unique: {
    seeds: [189],
    checks: [
      'ignored duplicate',
      'replaced job',
      'successor of a running job',
      'replaced successor',
      'run of a debounced job',
      'removal of a running unique job',
      'redrive of a job whose key is held',
      'requeued job that its successor replaced',
      'replacement of a delivered job',
      'debounce at its maximum wait',
      'freed key that another job keeps',
    ],
  },
  transactions: {
    seeds: [3],
    checks: [
      'transfer in a function',
      'transfer with checks',
      'cancelled transfer',
      'sum of the accounts',
      'waiting transaction that committed',
      'waiting transaction that did not commit',
      'booked message',
      'booked task',
      'booking with a stale receipt',
      'single memory increment',
      'single quorum increment',
      'batched memory increment',
      'batched quorum increment',
      'increment in a transaction',
      'counter without a lost cache line',
      'TTL after a change of the expiry',
    ],
  },
  steps: {
    seeds: [154],
    checks: [
      'stored step',
      'skipped step',
      'delivery after a sleep',
      'finished job with steps',
      'redriven job with steps',
      'changed job with steps',
      'log of a job',
    ],
  },
  keys: {
    seeds: [154],
    checks: [
      'duplicate of a queued job',
      'duplicate of a completed job',
      'retried job with a key',
      'acknowledgement of a dead job',
      'completed job that retention dropped',
      'dead job that retention dropped',
      'reverse listing with an offset',
      'event taken',
      'event custom',
    ],
  },
  leases: {
    seeds: [154],
    checks: [
      'later lease of a lock',
      'lease after a wait',
      'retry that returned the same lease',
      'renewed lease',
      'renewal after the end',
      'renewal after a revocation',
      'renewal without permission',
    ],
  },
  users: {
    seeds: [207, 248],
    checks: ['permitted request', 'request after a revocation', 'message for a waiting user'],
  },
  backups: { seeds: [193, 218], checks: ['restored backup', 'fencing token from before a restore'] },
  retries: {
    seeds: [2, 189, 193],
    checks: [
      'fixed backoff',
      'exponential backoff',
      'retry after its backoff',
      'dead letter after the attempts of its job',
      'redrive of a job with a retry policy',
      'job of a dead worker without quarantine',
    ],
  },
};

describe('feature workloads under faults', function () {
  this.timeout(TEST_TIMEOUT_MS);
  omitStackTraces();

  for (const workload of FEATURE_NAMES)
    it(`passes and exercises every check of the "${workload}" workload, including timers in an idle cluster`, async () => {
      const { seeds, checks } = SEEDS_BY_WORKLOAD[workload];
      const { eventNames } = await runPinnedSeeds(workload, seeds);
      const unexercised = [...checks, ...IDLE_TIMER_CHECK_NAMES].filter(
        (check) => !eventNames.includes(`checked: ${check}`),
      );
      expect(unexercised, 'never exercised').to.deep.equal([]);
    });

  it('includes seeds with a slow clock, with a fast clock, and with and without replica comparison', () => {
    const configs = FEATURE_NAMES.flatMap((workload) =>
      SEEDS_BY_WORKLOAD[workload].seeds.map((seed) => generateSeedConfig(seed, workload)),
    );
    expect(configs.map(({ wrongClockError_ms = 0 }) => Math.sign(wrongClockError_ms))).to.include.members([-1, 1]);
    expect(configs.map(({ compare_ms = 0 }) => compare_ms > 0)).to.include.members([false, true]);
  });
});
