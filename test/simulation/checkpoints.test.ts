/** Checkpoints: a start reads only what is behind the last one, and older log is removed. */
import { expect } from 'chai';
import { PAGE_KEY } from '../../node/services/messages/rows.js';
import type { Cluster } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import { agreed, drained, Load, led, running, SMALL, SOON_MS } from './words.js';

/** The key prefix of messages among the rows of a group. */
const MESSAGES = 'messages\0';

describe('checkpoints with small log budgets', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: Load;

  beforeEach(async () => {
    cluster = await running(SMALL);
    client = await cluster.result(cluster.client('a'));
    load = new Load(cluster, client, { pause_ms: 2 });
    await load.flows(50);
  });

  const segments = (id: string) => cluster.machine(id).segments();
  const firstSegment = (id: string) => Number(/(\d+)\.log$/.exec(segments(id)[0] ?? '')?.[1]);
  const checkpoint = (id: string, group = 's0') => cluster.machine(id).checkpoint(group)?.index ?? 0;

  async function kept(): Promise<void> {
    await load.stop();
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
    const bodies = await drained(cluster, client.queue());
    expect(bodies).to.have.members(load.acknowledged);
    expect(load.failures).to.deep.equal([]);
  }

  it('applies only the entries after the checkpoint on restart', async () => {
    await load.flows(600);
    await load.stop();
    expect(await agreed(cluster)).to.equal(true);
    cluster.kill('n3');
    const behind = (cluster.replica('n1', 's0')?.applied ?? 0) - checkpoint('n3');
    expect(checkpoint('n3')).to.be.above(300);
    cluster.start('n3');
    const applied = (id: string) => cluster.replica(id, 's0')?.applied;
    await cluster.until(() => applied('n3') === applied('n1'), SOON_MS);
    expect(cluster.replica('n3', 's0')?.counts.appliedEntries).to.be.at.least(behind);
    expect(cluster.replica('n3', 's0')?.counts.appliedEntries, 'at most a few extra no-op entries').to.be.at.most(
      behind + 5,
    );
    await kept();
  });

  it('listens on its port before it has loaded its checkpoints', async () => {
    await load.flows(600);
    cluster.kill('n3');
    cluster.start('n3');
    await cluster.until(() => cluster.network.listensOn(cluster.address('n3')), SOON_MS);
    expect(cluster.replica('n3', 's0')?.suspended).to.equal(true);
    await cluster.until(() => cluster.replica('n3', 's0')?.suspended === false, SOON_MS);
    await kept();
  });

  it('keeps the log within its budget under load, even if one Raft group is idle', async () => {
    const idle = cluster.replica('n1', 'c')?.raft.log.last;
    const { segment_bytes, budgets } = SMALL;
    // In addition to the budget: the segment that is being filled, and the one that was made in advance.
    const most = budgets.log_budget / segment_bytes + 2;
    for (let round = 0; round < 30; round++) {
      await load.flows(60);
      for (const id of cluster.ids) expect(segments(id).length, id).to.be.at.most(most);
    }
    expect(cluster.replica('n1', 'c')?.raft.log.last, 'group c stayed idle').to.equal(idle);
    for (const id of cluster.ids) expect(firstSegment(id), id).to.be.above(most);
    await kept();
  });

  it('keeps acknowledged messages across repeated power cuts of all nodes', async () => {
    for (let round = 0; round < 4; round++) {
      await load.flows(150);
      for (const id of cluster.ids) cluster.cutPower(id);
      await cluster.pass(50);
      cluster.start(...cluster.ids);
      await led(cluster);
    }
    expect(checkpoint('n1')).to.be.above(300);
    await load.stop();
    const bodies = (await drained(cluster, client.queue())) as number[];
    expect(load.acknowledged.filter((number) => !bodies.includes(number))).to.deep.equal([]);
    expect(await agreed(cluster)).to.equal(true);
  });

  it('never persists a message that was enqueued and dequeued between two checkpoints', async () => {
    await load.stop();
    await drained(cluster, client.queue());
    const written = new Set<string>();
    let checkpoints = 0;
    cluster.written = (id, { group }, { spaces }) => {
      if (id !== 'n1' || group !== 's0') return;
      checkpoints++;
      for (const rows of spaces.values())
        for (const { key } of rows) {
          if (!key.toString('latin1').startsWith(MESSAGES)) continue;
          // A message that is lent has two rows: its body, and its state.
          const [queue, store] = PAGE_KEY.decode(key.subarray(MESSAGES.length));
          written.add(`${queue} ${store}`);
        }
    };
    for (let number = 0; number < 300; number++) {
      await cluster.result(client.queue().enqueue(number));
      expect((await cluster.result(client.queue().dequeue()))?.body).to.equal(number);
    }
    expect(checkpoints).to.be.above(3);
    expect(written.size, 'only messages that were in the queue at a checkpoint').to.be.at.most(checkpoints);
  });

  it('exits if the state store cannot be written, and restarts from the previous checkpoint', async () => {
    cluster.machine('n3').mayEnd('EIO');
    cluster.disk('n3').faults.fail({ operation: 'sync', code: 'EIO', path: 'data.mdb' });
    await cluster.until(() => cluster.machine('n3').end !== null, SOON_MS);
    const before = checkpoint('n3');
    await load.flows(50);
    cluster.start('n3');
    await cluster.until(() => checkpoint('n3') > before, SOON_MS);
    await kept();
  });

  it('postpones checkpoints while the disk is full, and resumes them once there is free space', async () => {
    cluster.disk('n3').faults.leave(0);
    await cluster.pass(500);
    const before = checkpoint('n3');
    await load.flows(40);
    expect(checkpoint('n3')).to.equal(before);
    cluster.disk('n3').faults.heal();
    await cluster.until(() => checkpoint('n3') > before, SOON_MS);
    await kept();
  });
});

describe('checkpoints under light, steady load', () => {
  it('writes a checkpoint every few seconds to keep restarts short', async () => {
    const cluster = await running();
    const client = await cluster.result(cluster.client('a'));
    const burst = Buffer.alloc(100_000);
    for (let i = 0; i < 3; i++) await cluster.result(client.queue().enqueue(burst));
    const behind = cluster.replica('n2', 's0')?.applied ?? 0;
    const checkpoint = () => cluster.machine('n2').checkpoint('s0')?.index ?? 0;
    for (let second = 0; second < 12; second++) {
      await cluster.result(client.queue().enqueue(second));
      await cluster.pass(1000);
    }
    expect(checkpoint()).to.be.at.least(behind);
  });
});
