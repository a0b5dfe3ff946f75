/**
 * Tests that one wall clock that is off by seconds or hours never makes a delay, an expiry or a schedule fire early.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { TIMER_EARLY_MS_MAX } from '../../checkers/wall-time-checker.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, startCluster, waitForLeader } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;
/**
 * Wait after a clock change, in ms. It exceeds both a starting node's wait for its peers' clocks and the interval
 * between clock readings.
 */
const CLOCK_SYNC_WAIT_MS = 5500;

describe('a cluster with one wrong wall clock', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  /** How far the wall-clock time of s0 lagged behind the true time at each probe, in ms. */
  let lags: number[];

  /** Starts a cluster in which the clock of n1 is wrong. */
  const setUp = async (size: number, wrong_ms: number) => {
    const nodeIds = Array.from({ length: size }, (_, i) => `n${i + 1}`);
    const errors = [wrong_ms];
    cluster = await startCluster({ nodeIds, copies: size, wrong_ms: () => errors.pop() ?? 0 });
    client = await cluster.result(cluster.client('a', { timeout_ms: 30_000 }));
    lags = [];
    await probe();
  };
  /**
   * Appends an entry and checks the lag of its wall-clock time. If the lag has shrunk, timers set at an earlier probe
   * would fire early.
   */
  const probe = async () => {
    await cluster.result(client.queue().enqueue('x'));
    const machine = cluster.replica(await waitForLeader(cluster), 's0')?.machine;
    const lag = cluster.wallTime - (machine?.timeline.dateAt(machine.time) ?? 0);
    expect(Math.max(...lags) - lag, `early at probe ${lags.length}`).to.be.at.most(TIMER_EARLY_MS_MAX);
    lags.push(lag);
  };
  const lagGrowth = () => (lags.at(-1) ?? 0) - (lags[0] ?? 0);
  const restart = (ids: readonly string[], downtime_ms = 0) => {
    for (const id of cluster.ids) if (cluster.isUp(id)) cluster.kill(id);
    cluster.skipWallTime(downtime_ms);
    cluster.start(...ids);
  };
  const majority = () => cluster.ids.slice(0, (cluster.ids.length >> 1) + 1);
  const startAbsent = () => cluster.start(...cluster.ids.filter((id) => !cluster.isUp(id)));

  for (const size of [2, 3, 5])
    for (const wrong_ms of [-1200, 1200, -50_000, 50_000, -HOUR_MS, HOUR_MS])
      it(`fires no timer early across restarts (${size} nodes, clock off by ${wrong_ms} ms)`, async () => {
        await setUp(size, wrong_ms);
        restart(majority(), HOUR_MS);
        for (const leader of ['n2', 'n1']) {
          await makeLeader(cluster, leader, 's0');
          await probe();
        }
        // Restart all nodes, so that the leader that logged an uncertain wall-clock time is gone when the absent nodes
        // return.
        restart(cluster.ids);
        await probe();
        restart(majority());
        await probe();
        startAbsent();
        await cluster.advance(1000);
        await probe();
      });

  it('keeps a delay, an expiry and a schedule on time when the third node outvotes a slow clock', async () => {
    await setUp(3, -50_000);
    restart(majority(), HOUR_MS);
    await probe();
    const startedAt = cluster.wallTime;
    const delayed = client.queue('delayed');
    const scheduled = client.queue('every');
    await cluster.result(delayed.produce('x', { delay_ms: 15_000 }));
    await cluster.result(client.cache().set('key', 1, { expire_ms: 15_000, durability: 'quorum' }));
    await cluster.result(scheduled.schedule('s', 'x', { every_ms: 15_000 }));
    const observe = async () => [
      ...(await cluster.result(Promise.all([delayed, scheduled].map((queue) => queue.size())))),
      await cluster.result(client.cache().get('key')),
    ];
    startAbsent();
    await cluster.advance(startedAt + 14_000 - cluster.wallTime);
    expect(await observe()).to.deep.equal([0, 0, 1]);
    await cluster.advance(2000);
    expect(await observe()).to.deep.equal([1, 1, undefined]);
  });

  it('computes the next cron run from the slower clock of a two-node cluster', async () => {
    await setUp(2, 3000);
    const queue = client.queue('cron');
    await cluster.result(queue.schedule('s', 'x', { cron: '0 * * * *', timezone: 'UTC' }));
    await cluster.advance(1000);
    const [schedule] = await cluster.result(queue.schedules());
    expect(schedule?.next_ms).to.be.closeTo(HOUR_MS - (cluster.wallTime % HOUR_MS), 200);
  });

  it('advances wall-clock time by the downtime of a two-node cluster, minus the difference between its clocks', async () => {
    await setUp(2, -3000);
    restart(cluster.ids, 8 * HOUR_MS);
    await probe();
    expect(lagGrowth()).to.be.closeTo(3000, 200);
  });

  it('advances wall-clock time by the full downtime if the third node starts a second after the others', async () => {
    await setUp(3, -50_000);
    restart(majority(), 8 * HOUR_MS);
    const probed = client.queue().enqueue('x');
    await cluster.advance(1000);
    startAbsent();
    await cluster.result(probed);
    await probe();
    expect(lagGrowth()).to.be.closeTo(0, 200);
  });

  it('does not slow the wall-clock time of an idle Raft group after a fast clock is outvoted', async () => {
    await setUp(3, 50_000);
    restart(majority());
    await probe();
    lags = lags.slice(-1);
    startAbsent();
    await cluster.advance(20_000);
    await probe();
    expect(lagGrowth()).to.be.closeTo(0, 200);
  });

  for (const size of [1, 2])
    it(`fires no timer early if the clock is changed while the nodes run (cluster of ${size})`, async () => {
      await setUp(size, -20_000);
      for (const wrong_ms of [20_000, 0, 2000]) {
        cluster.machine('n1').clockError_ms = wrong_ms;
        await cluster.advance(CLOCK_SYNC_WAIT_MS);
        await probe();
      }
    });
});
