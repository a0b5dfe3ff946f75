/** Snapshots: a member that was away until the log that it needs was removed gets the state instead, whatever happens on the way. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import type { MessageOf } from '../../protocol/messages.js';
import { decodeMessage } from '../../protocol/wire.js';
import type { SimulatedCluster } from './cluster.js';
import { between, block } from './stage.js';
import { agreed, drained, Load, lead, led, outrun, running, SMALL, SOON_MS } from './words.js';

/** Bodies that make a state of several chunks. */
const BODY = 'x'.repeat(4000);
const BODIES = 150;
/** Bytes that pass a slow link in a millisecond: so a snapshot takes seconds. */
const SLOW = 200;

describe('snapshot transfer to a lagging follower', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: Load;
  let rows: (MessageOf<'snapshot_rows'> & { readonly from: string })[];

  beforeEach(async () => {
    cluster = await running(SMALL);
    client = await cluster.result(cluster.client('a'));
    for (let n = 0; n < BODIES; n++) await cluster.result(client.queue().enqueue(`${n} ${BODY}`));
    rows = [];
    const { tap } = cluster.network;
    cluster.network.tap = (from, to, body) => {
      tap?.(from, to, body);
      const message = decodeMessage(body);
      if (message.kind === 'snapshot_rows' && to === 'n3') rows.push({ ...message, from });
    };
    load = new Load(cluster, client, { pause_ms: 2 });
  });

  const installed = () => cluster.faults.get('snapshot installed') ?? 0;
  const last = (id: string) => cluster.replica(id, 's0')?.raft.log.last ?? 0;
  const under = (id: string) => cluster.replica(id, 's0')?.raft.log.start.index ?? 0;
  /** The transfers of which rows were sent, each with its sender. */
  const transfers = () => [...new Set(rows.map(({ from, transfer }) => `${from} ${transfer}`))];
  /** How often rows were sent again. */
  const again = () => rows.filter(({ sequence }, i) => i > 0 && sequence <= (rows[i - 1]?.sequence ?? 0)).length;

  async function away(): Promise<void> {
    const had = last('n3');
    cluster.kill('n3');
    await outrun(cluster, load, 'n3', had);
  }

  async function kept(): Promise<void> {
    await load.stop();
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
    expect(load.failures).to.deep.equal([]);
  }

  it('lets the follower become leader and serve messages that were enqueued while it was down', async () => {
    await away();
    cluster.start('n3');
    await cluster.until(() => installed() === 1, SOON_MS);
    await kept();
    expect(transfers()).to.have.length(1);
    expect(rows.length, 'in chunks').to.be.above(4);
    expect(again()).to.equal(0);
    await lead(cluster, 'n3', 's0');
    cluster.kill('n1');
    const bodies = await drained(cluster, client.queue());
    expect(bodies.slice(BODIES)).to.have.members(load.acknowledged);
  });

  it('resumes the transfer where it stopped if the link is lost', async () => {
    await away();
    cluster.onSnapshot((from, to) => cluster.network.cut(from, to));
    cluster.start('n3');
    await cluster.until(() => installed() === 1, SOON_MS);
    await kept();
    expect(transfers()).to.have.length(1);
    expect(again(), 'the rows lost with the link were resent').to.equal(1);
  });

  it('restarts the transfer if the follower loses power during it', async () => {
    await away();
    cluster.onSnapshot(() => {
      cluster.cutPower('n3');
      cluster.time.add(300, () => cluster.start('n3'), null);
    });
    cluster.start('n3');
    await cluster.until(() => installed() === 1, SOON_MS);
    await kept();
    expect(rows.filter(({ sequence }) => sequence === 1)).to.have.length(2);
  });

  it('restarts the transfer from the new leader after a leadership transfer', async () => {
    await away();
    cluster.network.clog('n1', 'n3', SLOW);
    cluster.start('n3');
    await cluster.until(() => rows.length > 0, SOON_MS);
    await lead(cluster, 'n2', 's0');
    await cluster.until(() => installed() === 1, SOON_MS);
    cluster.heal();
    await kept();
    expect(transfers().map((one) => one.split(' ')[0])).to.deep.equal(['n1', 'n2']);
  });

  it('restarts the transfer if the leader dies, and lets the follower vote while it waits', async () => {
    await away();
    cluster.network.clog('n1', 'n3', SLOW);
    cluster.start('n3');
    await cluster.until(() => rows.length > 0, SOON_MS);
    cluster.kill('n1');
    cluster.heal();
    // Without n3 there is no majority: it votes while it waits for what it lacks.
    await led(cluster, 's0', 'n1');
    await cluster.until(() => installed() === 1, SOON_MS);
    cluster.start('n1');
    await load.flows(20);
    await load.stop();
    expect(await agreed(cluster)).to.equal(true);
  });

  it("keeps the leader's log within twice its budget if the follower dies during the transfer", async () => {
    await away();
    cluster.network.clog('n1', 'n3', SLOW);
    cluster.start('n3');
    await cluster.until(() => rows.length > 0, SOON_MS);
    cluster.kill('n3');
    const { segment_bytes, budgets } = SMALL;
    for (let round = 0; round < 30; round++) {
      await load.flows(60);
      expect(cluster.machine('n1').segments().length).to.be.at.most((2 * budgets.log_budget) / segment_bytes + 2);
    }
    cluster.heal();
    cluster.start('n3');
    await cluster.until(() => installed() > 0, SOON_MS);
    await kept();
  });

  it('needs only one snapshot even if the follower is slow to receive the entries after it', async () => {
    await away();
    cluster.start('n3');
    await cluster.until(() => installed() === 1, SOON_MS);
    const had = last('n3');
    cluster.network.clog('n1', 'n3', 20);
    // Only the limit lets the others remove log that it still needs.
    while (under('n2') <= last('n3')) await load.flows(50);
    cluster.heal();
    await cluster.until(() => last('n3') > had && last('n3') >= last('n1') - 50, SOON_MS);
    await kept();
    expect(installed()).to.equal(1);
  });

  it('installs two snapshots in a row and keeps them across a power cut', async () => {
    for (const round of [1, 2]) {
      await away();
      cluster.start('n3');
      await cluster.until(() => installed() === round, SOON_MS);
      await cluster.until(() => last('n3') > under('n3'), SOON_MS);
    }
    await kept();
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.start(...cluster.ids);
    await led(cluster);
    expect(await agreed(cluster)).to.equal(true);
  });

  it('installs a snapshot while the follower is still reading its old log from disk', async () => {
    await load.flows(50);
    cluster.kill('n3');
    cluster.start('n3');
    await cluster.until(() => cluster.replica('n3', 's0') !== undefined, SOON_MS);
    const { faults } = cluster.disk('n3');
    faults.slow({ operation: 'read', path: '/log/', ms: 100 * SOON_MS });
    const isReading = () => {
      const { applied = 0, raft } = cluster.replica('n3', 's0') ?? {};
      return applied < (raft?.commit ?? 0);
    };
    await cluster.until(isReading, SOON_MS);
    await cluster.pass(50);
    expect(isReading(), 'the follower is waiting for its disk').to.equal(true);
    const comeBack = block(cluster, between('n3', ['n1', 'n2']));
    for (const id of ['n1', 'n2']) cluster.network.cut('n3', id);
    await outrun(cluster, load, 'n3', last('n3'));
    faults.hasten();
    comeBack();
    await cluster.until(() => installed() === 1, SOON_MS);
    await kept();
  });

  it('blocks only the affected Raft group on the follower, while the other replicas keep serving', async () => {
    await lead(cluster, 'n2', 'c');
    await away();
    cluster.network.clog('n1', 'n3', SLOW);
    cluster.start('n3');
    // First it applies what its own log has behind its last checkpoint.
    await cluster.until(() => rows.length > 0 && cluster.replica('n3', 's0')?.applied === last('n3'), SOON_MS);
    const before = { c: cluster.replica('n3', 'c')?.applied ?? 0, s0: cluster.replica('n3', 's0')?.applied ?? 0 };
    const lock = await cluster.result(client.lock('a').acquire());
    await cluster.result(lock.release());
    await load.flows(50);
    await cluster.until(() => (cluster.replica('n3', 'c')?.applied ?? 0) > before.c, SOON_MS);
    expect(installed()).to.equal(0);
    expect(cluster.replica('n3', 's0')?.applied).to.equal(before.s0);
    cluster.heal();
    await cluster.until(() => installed() === 1, SOON_MS);
    await kept();
  });
});
