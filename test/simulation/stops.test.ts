/** Nodes that are stopped one after the other, under load: clients must not notice. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import { agreed, drained, failure, Load, lead, leaderOf, led, running, SOON_MS, Stranger } from './words.js';

describe('graceful shutdown of a node', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function begin(options: Parameters<typeof running>[0] = {}): Promise<void> {
    cluster = await running(options);
    client = await cluster.result(cluster.client('a'));
    await cluster.result(client.queue().enqueue('first'));
  }

  async function stopped(id: string): Promise<void> {
    cluster.stop(id);
    await cluster.until(() => !cluster.isUp(id), SOON_MS);
  }

  it('transfers leadership before it exits, without waiting for an election timeout', async () => {
    // An election after a timeout would take longer than a test may.
    await begin();
    const quiet = await running({ raft: { election_ms: 60_000, heartbeat_ms: 100 } });
    cluster = quiet;
    client = await cluster.result(cluster.client('b'));
    await cluster.result(client.queue().enqueue('first'));
    for (const id of ['n1', 'n2', 'n3', 'n1']) {
      await lead(cluster, id, 'c', 's0');
      const began = cluster.time.now();
      await stopped(id);
      expect(cluster.time.now() - began).to.be.below(200);
      expect([leaderOf(cluster, 'c'), leaderOf(cluster, 's0')], 'both groups have a new leader').to.not.include('');
      await cluster.result(client.queue().enqueue(id));
      cluster.start(id);
      await cluster.until(() => cluster.converged('s0') !== null, SOON_MS);
    }
  });

  it('completes accepted commands, and rejects later ones with a definite error', async () => {
    await begin();
    const impatient = await cluster.result(cluster.client('impatient', { follow: false }));
    await cluster.until(() => impatient.members.every(({ connected }) => connected), SOON_MS);
    await cluster.result(impatient.queue().enqueue('second'));
    const calls = Array.from({ length: 50 }, (_, i) => client.queue().enqueue(i));
    await cluster.pass(0.3);
    cluster.stop('n1');
    await cluster.until(() => !cluster.leaders('s0').includes('n1'), SOON_MS);
    const late = await failure(cluster, impatient.queue().enqueue('late', { node: 'n1' }));
    expect(late.code).to.be.oneOf(['STOPPING', 'UNREACHABLE', 'NO_LEADER', 'NOT_LEADER']);
    expect(late.definite).to.equal(true);
    await cluster.result(Promise.all(calls));
    expect(await cluster.result(client.queue().size())).to.equal(52);
  });

  it('fails no cache write during a rolling restart', async () => {
    await begin();
    const cache = client.cache<number>();
    let isOver = false;
    let written = 0;
    const write = async () => {
      while (!isOver) await cache.set(`key-${written % 5}`, ++written);
    };
    const writers = Promise.all(Array.from({ length: 20 }, write));
    for (const id of ['n1', 'n2', 'n3']) {
      await cluster.pass(500);
      await stopped(id);
      cluster.start(id);
      await cluster.until(() => cluster.converged('s0') !== null, SOON_MS);
    }
    isOver = true;
    await cluster.result(writers);
    expect(written).to.be.above(100);
  });

  it('responds with STOPPING to reads and commands while it shuts down', async () => {
    await begin();
    const stranger = await new Stranger(cluster, 'n1').connected();
    cluster.stop('n1');
    // Until then, others may still need the node.
    await cluster.until(() => !cluster.leaders('s0').includes('n1'), SOON_MS);
    const body = Buffer.from([0x90]);
    const read = { deadline_ms: 1000, group: 's0', name: '', fence: '', operation: 18, body };
    expect(await stranger.ask({ kind: 'read', correlation: 1, ...read })).to.include({ code: 'STOPPING' });
    expect(await stranger.ask({ kind: 'command', correlation: 2, envelope: body })).to.include({ code: 'STOPPING' });
  });

  it('exits promptly if there is no node to transfer leadership to', async () => {
    await begin();
    cluster.kill('n2');
    cluster.kill('n3');
    const began = cluster.time.now();
    await stopped('n1');
    expect(cluster.time.now() - began).to.be.below(100);
  });

  it('exits within 3 s if the target of its leadership transfer does not respond', async () => {
    await begin();
    // With n3 there is a majority; n2 looks like an equally good transfer target.
    cluster.pause('n2');
    const began = cluster.time.now();
    await stopped('n1');
    expect(cluster.time.now() - began).to.be.below(3000);
    cluster.resume('n2');
    await led(cluster, 's0', 'n1');
    await cluster.result(client.queue().enqueue('second'));
  });

  it('exits promptly if all nodes stop together, without passing leadership back and forth', async () => {
    await begin({ shards: 12 });
    for (const [i, group] of cluster.groups.entries()) await lead(cluster, cluster.ids[i % 3] ?? '', group);
    const terms = () => cluster.groups.map((group) => Math.max(...cluster.ids.map((id) => termOf(id, group))));
    const termOf = (id: string, group: string) => cluster.replica(id, group)?.raft.term ?? 0;
    const before = terms();
    let last = before;
    cluster.looked = () => {
      last = terms().map((term, i) => Math.max(term, last[i] ?? 0));
    };
    const began = cluster.time.now();
    for (const id of cluster.ids) cluster.stop(id);
    await cluster.until(() => cluster.ids.every((id) => !cluster.isUp(id)), SOON_MS);
    expect(cluster.time.now() - began).to.be.below(200);
    for (const [i, term] of last.entries()) expect(term - (before[i] ?? 0)).to.be.at.most(cluster.ids.length);
  });

  it('receives no leadership while it stops, even if the cluster map prefers it as leader', async () => {
    await begin({ shards: 12 });
    const wanted = (id: string) => cluster.groups.filter((group) => cluster.map?.placement(group)?.leader === id);
    const [[s1 = '', ...others], [s2 = '']] = [wanted('n1'), wanted('n2')];
    await lead(cluster, 'n1', s2, ...others);
    await lead(cluster, 'n2', s1);
    for (const group of wanted('n2')) if (group !== s2) await lead(cluster, 'n2', group);
    for (const group of wanted('n3')) await lead(cluster, 'n3', group);
    // A leader keeps its shards for a while.
    await cluster.pass(2500);
    let wasAsked = false;
    cluster.looked = () => {
      wasAsked ||= cluster.leaders(s1).includes('n1');
    };
    await stopped('n1');
    expect([wasAsked, leaderOf(cluster, s1)]).to.deep.equal([false, 'n2']);
  });

  it('exits if it is the only member', async () => {
    await begin();
    const alone = await running({ ids: ['n1'] });
    alone.stop('n1');
    await alone.until(() => !alone.isUp('n1'), SOON_MS);
  });

  it('fails no command and keeps the session during a rolling restart under load', async () => {
    await begin();
    const load = new Load(cluster, client, { depth: 8, pause_ms: 5 });
    const { id: session } = client.session;
    for (let round = 0; round < 2; round++)
      for (const id of cluster.ids) {
        await load.flows(50);
        await stopped(id);
        await load.flows(50);
        cluster.start(id);
        await cluster.until(() => cluster.replica(id, 's0')?.raft.leader !== '' && cluster.isUp(id), SOON_MS);
      }
    await load.flows(50);
    await load.stop();
    expect(load.failures).to.deep.equal([]);
    expect(client.session).to.deep.equal({ id: session, state: 'open' });
    const bodies = await drained(cluster, client.queue());
    expect(bodies.slice(1)).to.have.members(load.acknowledged);
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
  });
});
