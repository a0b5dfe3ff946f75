/** A few seeds of each feature workload. Together they must put every guarantee of the workload to the test. */
import { expect } from 'chai';
import { explore, swarmOf } from '../scenario.js';
import { FEATURE_NAMES, type FeatureName } from '../swarm.js';

/** Time limit for the seeds of a workload on a busy machine, ms. */
const LIMIT_MS = 300_000;

const IDLE = [
  'delayed job',
  'expiring job',
  'expiring key',
  'expiring job event',
  'interval schedule',
  'cron schedule',
  'rate-limited waiter',
].map((timer) => `${timer} in an idle cluster`);

/** Seeds that draw the workload themselves, on 3 nodes, and take little time. */
const SEEDS: Readonly<Record<FeatureName, { readonly seeds: readonly number[]; readonly checks: readonly string[] }>> =
  {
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
      ],
    },
    schedules: {
      seeds: [56, 239],
      checks: ['run of an interval schedule', 'run of a cron schedule', 'delayed job', 'expired key'],
    },
    batches: { seeds: [189, 208], checks: ['batch of enqueues', 'batch at a nearly full queue'] },
    users: {
      seeds: [207, 248],
      checks: ['permitted request', 'request after a revocation', 'message for a waiting user'],
    },
    backups: { seeds: [193, 218], checks: ['restored backup', 'fencing token from before a restore'] },
  };

describe('feature workloads under faults', function () {
  this.timeout(LIMIT_MS);
  const { stackTraceLimit } = Error;
  before(() => {
    // Errors are ordinary responses here, and there are thousands.
    Error.stackTraceLimit = 0;
  });
  after(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });

  for (const work of FEATURE_NAMES)
    it(`passes and exercises every check of the "${work}" workload, including timers in an idle cluster`, async () => {
      const { seeds, checks } = SEEDS[work];
      const counted = new Set<string>();
      for (const seed of seeds) {
        expect(swarmOf(seed).workload).to.equal(work);
        const run = await explore(seed);
        expect(run.void, `seed ${seed} is inconclusive`).to.equal(false);
        for (const name of run.faults.keys()) counted.add(name);
      }
      const unexercised = [...checks, ...IDLE].filter((check) => !counted.has(`checked: ${check}`));
      expect(unexercised, 'never exercised').to.deep.equal([]);
    });

  it('includes seeds with a slow clock, with a fast clock, and with and without replica comparison', () => {
    const swarms = Object.values(SEEDS).flatMap(({ seeds }) => seeds.map((seed) => swarmOf(seed)));
    expect(swarms.map(({ skew_ms = 0 }) => Math.sign(skew_ms))).to.include.members([-1, 1]);
    expect(swarms.map(({ compare_ms = 0 }) => compare_ms > 0)).to.include.members([false, true]);
  });
});
