/** A running cluster compares its replicas, reports a difference, and repairs it only when that is safe. */
import { expect } from 'chai';
import { alterLastByte } from '../stored-rows.js';
import { SimulatedCluster } from './cluster.js';
import { SoftwareFaults } from './software-faults.js';
import { agreed, drained, failure, Load, lead, SMALL, SOON_MS } from './words.js';

const ALL = ['n1', 'n2', 'n3'];

describe('replica comparison', () => {
  let faults: SoftwareFaults;
  const queue = () => faults.client.queue(faults.queueIn('s0'));
  const differs = (id: string) => faults.status(id, 's0')?.differs;
  const untilEqual = () => faults.cluster.until(() => faults.cluster.ids.every((id) => !differs(id)), 6 * SOON_MS);

  async function startAltered(
    ids: readonly string[],
    members = ALL,
    alter = (value: Buffer, _: string) => alterLastByte(value),
  ) {
    faults = await SoftwareFaults.start({ ids: members, copies: members.length });
    await faults.cluster.result(queue().enqueue(20));
    await faults.compare('s0');
    await faults.restartAltered(ids, 's0', 'messages', alter);
  }

  it('finds no difference under load, although the replicas checkpoint and restart at different times', async () => {
    faults = await SoftwareFaults.start({ ...SMALL, shards: 2 });
    const { cluster, client } = faults;
    const load = new Load(cluster, client);
    for (const id of ALL) {
      await load.flows(200);
      await cluster.result(client.queue().consume({ n: 7 }));
      cluster.kill(id);
      cluster.start(id);
      await cluster.pass(3000);
      for (const group of cluster.groups)
        expect(await faults.compare(group)).to.deep.include({ nodes: [], compared: ALL });
    }
    await load.stop();
  });

  it('lists a replica that is down as absent', async () => {
    faults = await SoftwareFaults.start();
    faults.cluster.kill('n3');
    expect(await faults.compare('s0')).to.deep.include({ nodes: [], compared: ['n1', 'n2'], absent: ['n3'] });
  });

  it('keeps its interval while a member is connected but sends no digest', async () => {
    faults = await SoftwareFaults.start({ compare_ms: 2000 });
    const { cluster } = faults;
    const completed = () => cluster.node('n1').integrity.comparer.completedCount;
    cluster.node('n3').integrity.comparer.onDigestEntryApplied = () => {};
    await cluster.pass(10_000);
    const before = completed();
    await cluster.pass(10_000);
    expect(completed()).to.be.above(before);
  });

  it('reports a follower that differs, and rebuilds it without touching its log, term or vote', async () => {
    await startAltered(['n3']);
    const { cluster } = faults;
    const durable = () => {
      const { term, vote, log } = cluster.replica('n3', 's0')?.raft ?? {};
      return [term, vote, log?.first];
    };
    const before = durable();
    expect(await faults.compare('s0')).to.deep.include({ nodes: ['n3'], majority: ['n1', 'n2'], tables: ['messages'] });
    expect(faults.stopped('s0'), 'one comparison is not enough').to.deep.equal([]);
    await faults.untilStopped('s0', 'n3');
    expect(differs('n2')).to.deep.include({ nodes: ['n3'] });
    await untilEqual();
    expect(await agreed(cluster)).to.equal(true);
    expect(durable()).to.deep.equal(before);
    expect(cluster.disk('n3').contents('/n3/replaced/s0.first.rows').includes('messages')).to.equal(true);
    await lead(cluster, 'n3', 's0');
    expect(await drained(cluster, queue())).to.deep.equal([20]);
  });

  it('reports but does not rebuild a leader that differs, until leadership is transferred', async () => {
    await startAltered(['n3']);
    await lead(faults.cluster, 'n3', 's0');
    await faults.compare('s0');
    await faults.cluster.pass(60_000);
    expect(differs('n1')).to.deep.include({ nodes: ['n3'] });
    expect(await agreed(faults.cluster)).to.equal(false);
    await lead(faults.cluster, 'n1', 's0');
    await untilEqual();
    expect(await drained(faults.cluster, queue())).to.deep.equal([20]);
  });

  it('reports a difference but rebuilds nothing if no majority agrees', async () => {
    await startAltered(['n2', 'n3'], ALL, (value, id) => value.fill(Number(id[1]), value.length - 1));
    expect(await faults.compare('s0')).to.deep.include({ nodes: ALL, majority: [] });
    await faults.cluster.pass(60_000);
    expect(new Set(faults.cluster.fingerprints('s0')).size).to.equal(3);
  });

  it('rebuilds two divergent replicas out of five, one at a time', async () => {
    await startAltered(['n4', 'n5'], [...ALL, 'n4', 'n5']);
    await faults.compare('s0');
    await faults.untilStopped('s0', 'n4');
    await faults.untilStopped('s0');
    await faults.untilStopped('s0', 'n5');
    await untilEqual();
    expect(await agreed(faults.cluster)).to.equal(true);
  });

  it('is rejected while a member runs release 0.2.0', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.machine('n3').entries = 3;
    cluster.start(...ALL);
    await lead(cluster, 'n1', 's0');
    const client = await cluster.result(cluster.client('operator'));
    const error = await failure(cluster, client.admin('compare', { group: 's0' }, { node: 'n1' }));
    expect(error.message).to.contain('until n3 runs 0.3.0');
  });
});
