/**
 * Tests that a Raft group's wall-clock time follows the majority of clocks, even across downtime, and ignores a single
 * wrong clock.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { STEP_TIMEOUT_MS, startCluster, waitForLeader } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;

describe('replicated wall-clock time', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  const setUp = async (options?: SimulationOptions) => {
    cluster = await startCluster(options);
    client = await cluster.result(cluster.client('a'));
  };
  /** Appends an entry to the log of s0 and returns its wall-clock time, in ms since the first entry. */
  const appendAndGetWallTime = async () => {
    await cluster.result(client.queue().enqueue('x'));
    const machine = cluster.replica(await waitForLeader(cluster), 's0')?.machine;
    return machine?.timeline.dateAt(machine.time) ?? 0;
  };
  const killAll = () => {
    for (const id of cluster.ids) cluster.kill(id);
  };

  it('advances while all nodes are down', async () => {
    await setUp();
    const before = await appendAndGetWallTime();
    const { wallTime: startWallTime } = cluster;
    killAll();
    cluster.skipWallTime(8 * HOUR_MS);
    cluster.start(...cluster.ids);
    expect((await appendAndGetWallTime()) - before).to.be.closeTo(cluster.wallTime - startWallTime, 200);
  });

  it('does not mistake the drift of an idle leader for a change of the clocks', async () => {
    await setUp({ clock: () => ({ rate: 0.95, offset: 0 }) });
    const before = await appendAndGetWallTime();
    const { wallTime: startWallTime } = cluster;
    await cluster.advance(100_000);
    expect((await appendAndGetWallTime()) - before).to.be.closeTo(cluster.wallTime - startWallTime, 500);
  });

  it('releases delayed jobs that became due during downtime without a client request, and appends no log entry until a job is due', async () => {
    await setUp();
    const jobs = (id: string) => cluster.machine(id).node?.groups.messageStoresOf('s0')[0]?.find('jobs');
    await cluster.result(client.queue('jobs').produce('soon', { delay_ms: HOUR_MS }));
    await cluster.result(client.queue('jobs').produce('later', { delay_ms: 8 * HOUR_MS + 60_000 }));
    const lastIndex = () => cluster.replica(cluster.leaders('s0')[0] ?? 'n1', 's0')?.raft.log.last;
    const before = lastIndex();
    await cluster.advance(60_000);
    expect(lastIndex()).to.equal(before);
    killAll();
    cluster.skipWallTime(8 * HOUR_MS - 60_000);
    cluster.start(...cluster.ids);
    const leader = await waitForLeader(cluster);
    await cluster.until(() => jobs(leader)?.readyCount === 1, STEP_TIMEOUT_MS);
    const indexAfterRelease = lastIndex();
    await cluster.advance(50_000);
    expect([jobs(leader)?.readyCount, lastIndex()]).to.deep.equal([1, indexAfterRelease]);
    await cluster.until(() => jobs(leader)?.readyCount === 2, 11_000);
  });

  for (const clockError_ms of [YEAR_MS, -YEAR_MS])
    for (const lastNode of ['n1', 'n2', 'n3'])
      it(`stays correct if the clock of n1 is off by ${clockError_ms} ms and ${lastNode} starts last`, async () => {
        await setUp();
        cluster.machine('n1').clockError_ms = clockError_ms;
        const before = await appendAndGetWallTime();
        const { wallTime: startWallTime } = cluster;
        killAll();
        cluster.skipWallTime(8 * HOUR_MS);
        const others = cluster.ids.filter((id) => id !== lastNode);
        cluster.start(...others);
        const pendingWallTime = appendAndGetWallTime();
        await cluster.advance(1000);
        cluster.start(lastNode);
        expect((await cluster.result(pendingWallTime)) - before).to.be.closeTo(cluster.wallTime - startWallTime, 1000);
      });
});
