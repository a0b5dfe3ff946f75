/** Tests cron schedules: many that are due together, leader changes, and clock jumps. */
import { expect } from 'chai';
import { ShardQueueService } from '../../../../node/services/queues/queues.js';
import type { Cluster, Queue } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { replayCommands } from '../../checkers/features/command-replay.js';
import { CronRunChecker } from '../../checkers/features/cron-run-check.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { seededRandom } from '../../environment/time.js';
import { Dice } from '../../seeds/seed-config.js';
import { expectFailure, startCluster, waitForLeader } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** Wait after a clock change, in ms. It exceeds the interval at which nodes read each other's clocks. */
const CLOCK_SYNC_WAIT_MS = 5500;

describe('cron schedules', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;

  const setUp = async (seed = 1) => {
    cluster = await startCluster({}, seed);
    client = await cluster.result(cluster.client('a', { timeout_ms: 30_000 }));
    jobs = client.queue('jobs');
  };
  const scheduleMany = async (count: number, cron: (i: number) => string) => {
    for (let at = 0; at < count; at += 500) {
      const indexes = Array.from({ length: Math.min(500, count - at) }, (_, i) => at + i);
      await cluster.result(Promise.all(indexes.map((i) => jobs.schedule(`s${i}`, i, { cron: cron(i) }))));
    }
  };
  const setClocks = (clockError_ms: number, ids = cluster.ids) => {
    for (const id of ids) cluster.machine(id).clockError_ms = clockError_ms;
  };
  /** Returns the offset from true time at which a node's wall clock shows `ms` after the next midnight. */
  const clockErrorFor = (ms: number) => DAY_MS - (cluster.wallTime % DAY_MS) + ms;
  const size = () => cluster.result(jobs.size());
  /** Replays the log of shard s0, checks every job that a cron schedule produced, and returns the number of jobs. */
  const checkRuns = () => {
    const check = new CronRunChecker('jobs');
    let before = 0;
    replayCommands('s0', cluster.raftChecker.entries('s0'), {}, ({ index }, _, machine) => {
      const outcome = machine.read(OPERATIONS['queue.size'].number, encode([]), 'jobs');
      const after = outcome.form === 'result' ? Number(decode(outcome.bytes)) : Number.NaN;
      check.checkEntry(after - before, index, machine);
      before = after;
    });
    return check.runCount;
  };

  it('produces each run of per-second schedules exactly once across a leader failure', async () => {
    await setUp();
    await scheduleMany(20, () => '*/1 * * * * *');
    await cluster.advance(2500 - (cluster.wallTime % 1000));
    const [before, startedAt] = [await size(), cluster.wallTime];
    const leader = await waitForLeader(cluster);
    cluster.cutPower(leader);
    await waitForLeader(cluster, 's0', leader);
    await cluster.advance(startedAt + 8000 - cluster.wallTime);
    const machine = cluster.replica(await waitForLeader(cluster), 's0')?.machine;
    expect(machine?.service(ShardQueueService)?.recentQueues()[0]?.ready).to.equal(before + 8 * 20);
    expect(checkRuns()).to.equal(before + 8 * 20);
  });

  it("fires a schedule by the majority's clocks if they jump forward or back, and ignores one clock's jump", async () => {
    await setUp();
    setClocks(clockErrorFor(HOUR_MS));
    await cluster.advance(CLOCK_SYNC_WAIT_MS);
    await cluster.result(jobs.schedule('nightly', 0, { cron: '0 3 * * *' }));
    const baseError_ms = cluster.machine('n2').clockError_ms;
    setClocks(baseError_ms + 3 * HOUR_MS, [await waitForLeader(cluster)]);
    await cluster.advance(CLOCK_SYNC_WAIT_MS);
    expect(await size(), "after the leader's clock jumped").to.equal(0);
    setClocks(baseError_ms + 1000 * DAY_MS);
    await cluster.advance(CLOCK_SYNC_WAIT_MS);
    expect(await size(), 'after all clocks jumped by years').to.equal(1);
    setClocks(clockErrorFor(3 * HOUR_MS - 2 * CLOCK_SYNC_WAIT_MS));
    await cluster.advance(2 * CLOCK_SYNC_WAIT_MS - 200);
    expect(await size(), 'just before 03:00').to.equal(1);
    await cluster.advance(1000);
    expect(await size(), 'just after 03:00').to.equal(2);
  });

  it('rejects a cron expression that would be misinterpreted, and accepts the step syntax 0/15', async () => {
    await setUp();
    expect(await expectFailure(cluster, jobs.schedule('noon', 0, { cron: '0 12 * * ? *' }))).to.include({
      code: 'INVALID',
    });
    await cluster.result(jobs.schedule('quarter', 0, { cron: '0/15 * * * *' }));
  });

  it('accepts a repeated schedule() call for a one-time schedule that has already run', async () => {
    await setUp();
    const cron = new Date(cluster.wallTime + 2000).toISOString();
    await cluster.result(jobs.schedule('once', 0, { cron }));
    await cluster.advance(3000);
    await cluster.result(jobs.schedule('once', 0, { cron }));
    expect(await expectFailure(cluster, jobs.schedule('other', 0, { cron }))).to.include({ code: 'INVALID' });
    expect(await size()).to.equal(1);
  });

  it('produces 10,000 runs that are due together within a second', async () => {
    await setUp();
    setClocks(clockErrorFor(2 * HOUR_MS));
    await cluster.advance(CLOCK_SYNC_WAIT_MS);
    await scheduleMany(10_000, () => '0 3 * * *');
    setClocks(clockErrorFor(3 * HOUR_MS - 2 * CLOCK_SYNC_WAIT_MS));
    await cluster.advance(2 * CLOCK_SYNC_WAIT_MS - 200);
    expect(await size()).to.equal(0);
    await cluster.advance(1100);
    expect(await size()).to.equal(10_000);
  });

  for (let seed = 1; seed <= 12; seed++)
    it(`loses and repeats no run while clocks jump and nodes are killed (seed ${seed})`, async () => {
      await setUp(seed);
      const dice = new Dice(seededRandom(seed));
      await scheduleMany(30, (i) => `*/${[1, 5, 20][i % 3]} * * * * *`);
      for (let step = 0; step < 12; step++) {
        const jump = dice.pick([-1, 1]) * dice.pick([300, 3000, 40_000, 100_000, HOUR_MS, 400 * DAY_MS]);
        if (dice.happens(0.7)) setClocks(cluster.machine('n1').clockError_ms + jump);
        const victim = dice.pick(['n1', 'n2', 'n3']);
        await cluster.advance(dice.between(0, CLOCK_SYNC_WAIT_MS));
        if (dice.happens(0.5)) cluster.kill(victim);
        await cluster.advance(dice.between(0, CLOCK_SYNC_WAIT_MS));
        if (!cluster.isUp(victim)) cluster.start(victim);
      }
      // A small backward jump pauses the schedules for up to a minute.
      await cluster.advance(90_000);
      const before = checkRuns();
      await cluster.advance(20_000);
      expect(checkRuns() - before).to.be.closeTo(10 * (20 + 4 + 1), 30);
    });
});
