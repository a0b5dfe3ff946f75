/** Short runs of the soak scenarios `away` and `power`, whose state exceeds the memory and log budgets. */
import { expect } from 'chai';
import { CATCH_UP_OPTIONS, runCatchUp } from '../../soak/follower-catch-up.js';
import { MIB } from '../../soak/measurements.js';
import { runPowerFailures } from '../../soak/power-failures.js';
import { defaultsOf } from '../../soak/scenario.js';

const DISCARD_OUTPUT = () => {};

describe('a cluster whose state is larger than its log budget', function () {
  this.timeout(120_000);

  it('catches up a lagging follower with a snapshot while clients keep working', async () => {
    const sizes = { live: MIB, log: 4 * MIB, memory_budget: 4 * MIB, log_budget: MIB, segment_bytes: 128 << 10 };
    const plan = { ...defaultsOf(CATCH_UP_OPTIONS), ...sizes, commands_per_s: 200, seconds: 0.2, kill: true };
    const { installedSnapshot, intactMessages, during } = await runCatchUp(plan, DISCARD_OUTPUT);
    expect(installedSnapshot?.bytes).to.be.above(plan.live / 2);
    expect(intactMessages).to.be.above(0);
    expect(during.histogram.count, 'commands completed during the snapshot').to.be.above(0);
  });

  it('loses and duplicates no acknowledged message in power cuts during checkpoints and snapshots', async () => {
    const run = await runPowerFailures({ cuts: 3, seed: 3, interval_ms_max: 300, outage_ms_max: 1200 }, DISCARD_OUTPUT);
    expect(run.violations).to.deep.equal([]);
    expect(run.dequeued).to.be.at.least(run.acknowledged);
    expect(run.checkpointIndex, 'no checkpoint was written').to.be.above(0);
    expect(run.firstLogIndex, 'the log was never compacted').to.be.above(1);
  });
});
