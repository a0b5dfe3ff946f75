/** Dates follow the wall clocks of a majority, even while all nodes are stopped; and a single wrong clock changes nothing. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import type { SimulationOptions } from './nodes.js';
import { led, running, SOON_MS } from './words.js';

const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;

describe('replicated wall-clock time', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  const begin = async (options?: SimulationOptions) => {
    cluster = await running(options);
    client = await cluster.result(cluster.client('a'));
  };
  /** Makes an entry in the log of s0, and returns its date, ms since the first one. */
  const date = async () => {
    await cluster.result(client.queue().enqueue('x'));
    const machine = cluster.replica(await led(cluster), 's0')?.machine;
    return machine?.timeline.dateAt(machine.time) ?? 0;
  };
  const stop = () => {
    for (const id of cluster.ids) cluster.kill(id);
  };

  it('advances while all nodes are down', async () => {
    await begin();
    const before = await date();
    const { date: since } = cluster;
    stop();
    cluster.leap(8 * HOUR);
    cluster.start(...cluster.ids);
    expect((await date()) - before).to.be.closeTo(cluster.date - since, 200);
  });

  it('releases delayed jobs that became due during downtime without a client request, and logs nothing until one is due', async () => {
    await begin();
    const jobs = (id: string) => cluster.machine(id).node?.groups.messageStoresOf('s0')[0]?.find('jobs');
    await cluster.result(client.queue('jobs').produce('soon', { delay_ms: HOUR }));
    await cluster.result(client.queue('jobs').produce('later', { delay_ms: 8 * HOUR + 60_000 }));
    const last = () => cluster.replica(cluster.leaders('s0')[0] ?? 'n1', 's0')?.raft.log.last;
    const before = last();
    await cluster.pass(60_000);
    expect(last()).to.equal(before);
    stop();
    cluster.leap(8 * HOUR - 60_000);
    cluster.start(...cluster.ids);
    const leader = await led(cluster);
    await cluster.until(() => jobs(leader)?.readyCount === 1, SOON_MS);
    const then = last();
    await cluster.pass(50_000);
    expect([jobs(leader)?.readyCount, last()]).to.deep.equal([1, then]);
    await cluster.until(() => jobs(leader)?.readyCount === 2, 11_000);
  });

  for (const wrong_ms of [YEAR, -YEAR])
    for (const late of ['n1', 'n2', 'n3'])
      it(`stays correct if the clock of n1 is off by ${wrong_ms} ms and ${late} starts last`, async () => {
        await begin();
        cluster.machine('n1').wrong_ms = wrong_ms;
        const before = await date();
        const { date: since } = cluster;
        stop();
        cluster.leap(8 * HOUR);
        const others = cluster.ids.filter((id) => id !== late);
        cluster.start(...others);
        const told = date();
        await cluster.pass(1000);
        cluster.start(late);
        expect((await cluster.result(told)) - before).to.be.closeTo(cluster.date - since, 1000);
      });
});
