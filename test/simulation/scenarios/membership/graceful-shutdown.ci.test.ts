/** Tests graceful shutdown and rolling restarts under load, which clients must not notice. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { patch } from '../../../support/stub.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import {
  drainQueue,
  EnqueueLoad,
  expectFailure,
  leaderOf,
  makeLeader,
  RawClient,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
  waitForLeader,
} from '../scenario-helpers.js';

describe('graceful shutdown of a node', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function setUp(options: Parameters<typeof startCluster>[0] = {}): Promise<void> {
    cluster = await startCluster(options);
    client = await cluster.result(cluster.client('a'));
    await cluster.result(client.queue().enqueue('first'));
  }

  async function stopAndWait(id: string): Promise<void> {
    cluster.stop(id);
    await cluster.until(() => !cluster.isUp(id), STEP_TIMEOUT_MS);
  }

  it('transfers leadership before it exits, without waiting for an election timeout', async () => {
    // The second cluster has a 60 s election timeout, so only a leadership transfer can pass this test.
    await setUp();
    const longTimeoutCluster = await startCluster({ raft: { election_ms: 60_000, heartbeat_ms: 100 } });
    cluster = longTimeoutCluster;
    client = await cluster.result(cluster.client('b'));
    await cluster.result(client.queue().enqueue('first'));
    for (const id of ['n1', 'n2', 'n3', 'n1']) {
      await makeLeader(cluster, id, 'c', 's0');
      const startedAt = cluster.time.now();
      await stopAndWait(id);
      expect(cluster.time.now() - startedAt).to.be.below(200);
      expect([leaderOf(cluster, 'c'), leaderOf(cluster, 's0')], 'both groups have a new leader').to.not.include('');
      await cluster.result(client.queue().enqueue(id));
      cluster.start(id);
      await cluster.until(() => cluster.convergedIndex('s0') !== null, STEP_TIMEOUT_MS);
    }
  });

  it('transfers leadership in time even if it cannot relinquish all of its cache lines', async () => {
    cluster = new SimulatedCluster(1, { raft: { election_ms: 60_000, heartbeat_ms: 100 } });
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a'));
    // If `line.release` fails, n1 must relinquish its lines in batches.
    const findOutdatedMember = (version: number) => (version === OPERATIONS['line.release'].since ? 'n3' : '');
    patch(cluster.replica('n1', 's0') ?? expect.fail('no replica'), { findOutdatedMember });
    const entries = Array.from({ length: 20_000 }, (_, i) => [`key-${i}`, i] as const);
    await cluster.result(client.cache({ durability: 'memory' }).setMany(entries, { node: 'n1' }));
    await cluster.advance(5000);
    cluster.network.delay_ms = { min: 250, spread: 0 };
    await stopAndWait('n1');
    expect([leaderOf(cluster, 'c'), leaderOf(cluster, 's0')], 'both groups have a new leader').to.not.include('');
    cluster.network.delay_ms = { min: 0.1, spread: 0 };
    expect(await cluster.result(client.cache().get('key-19999'))).to.equal(19_999);
  });

  it('has a successor without an election timeout if it exits while the votes cross a slow network', async () => {
    cluster = new SimulatedCluster(1, { raft: { election_ms: 60_000, heartbeat_ms: 100 } });
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a'));
    await cluster.result(client.cache({ durability: 'memory' }).set('key', 1, { node: 'n1' }));
    await cluster.advance(5000);
    const delay_ms = 250;
    cluster.network.delay_ms = { min: delay_ms, spread: 0 };
    await stopAndWait('n1');
    // The node exits once it has stepped down. Its successor then needs three trips: the votes, and its first commit.
    await cluster.advance(4 * delay_ms);
    expect([leaderOf(cluster, 'c'), leaderOf(cluster, 's0')], 'both groups have a new leader').to.not.include('');
    expect(await cluster.result(client.cache().get('key'))).to.equal(1);
  });

  it('disconnects its clients without waiting for its files to close', async () => {
    await setUp();
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    const { files } = cluster.node('n1');
    const closeFiles = files.close.bind(files);
    let resume: (() => void) | undefined;
    files.close = (done) => {
      resume = () => closeFiles(done);
    };
    cluster.stop('n1');
    await cluster.until(() => resume !== undefined, STEP_TIMEOUT_MS);
    await cluster.advance(10);
    expect(client.members.filter(({ connected }) => connected).map(({ id }) => id)).to.have.members(['n2', 'n3']);
    expect(cluster.isUp('n1')).to.equal(true);
    resume?.();
    await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
  });

  it('completes accepted commands, and rejects later ones with a definite error', async () => {
    await setUp();
    const noRedirectClient = await cluster.result(cluster.client('impatient', { follow: false }));
    await cluster.until(() => noRedirectClient.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.result(noRedirectClient.queue().enqueue('second'));
    const calls = Array.from({ length: 50 }, (_, i) => client.queue().enqueue(i));
    await cluster.advance(0.3);
    cluster.stop('n1');
    await cluster.until(() => !cluster.leaders('s0').includes('n1'), STEP_TIMEOUT_MS);
    const lateError = await expectFailure(cluster, noRedirectClient.queue().enqueue('late', { node: 'n1' }));
    expect(lateError.code).to.be.oneOf(['STOPPING', 'UNREACHABLE', 'NO_LEADER', 'NOT_LEADER']);
    expect(lateError.definite).to.equal(true);
    await cluster.result(Promise.all(calls));
    expect(await cluster.result(client.queue().size())).to.equal(52);
  });

  for (const durability of ['memory', 'quorum'] as const)
    it(`fails no ${durability} cache write during a rolling restart`, async () => {
      await setUp();
      const cache = client.cache<number>({ durability });
      let isDone = false;
      let written = 0;
      const write = async () => {
        while (!isDone) await cache.set(`key-${written % 5}`, ++written);
      };
      const writers = Promise.all(Array.from({ length: 20 }, write));
      for (const id of ['n1', 'n2', 'n3']) {
        await cluster.advance(500);
        await stopAndWait(id);
        cluster.start(id);
        await cluster.until(() => cluster.convergedIndex('s0') !== null, STEP_TIMEOUT_MS);
      }
      isDone = true;
      await cluster.result(writers);
      expect(written).to.be.above(100);
    });

  it('sends a cache write to another node if it crosses the close of its connection', async () => {
    await setUp();
    const keys = [...'abcdefghijkl'];
    const incrementAll = () => Promise.all(keys.map((key) => client.cache({ durability: 'memory' }).increment(key)));
    await makeLeader(cluster, 'n1', 's0');
    await cluster.result(incrementAll());
    // The client's next writes are lost, and it learns of the shutdown only after sending them.
    cluster.network.block('a', 'n1');
    const increments = incrementAll();
    await cluster.advance(5);
    await stopAndWait('n1');
    cluster.network.unblock('a', 'n1');
    expect(await cluster.result(increments)).to.deep.equal(keys.map(() => 2));
  });

  it('does not resend a cache write that a node has received but not answered before it closes', async () => {
    await setUp();
    await makeLeader(cluster, 'n1', client.groupOf('count'));
    await cluster.advance(500);
    await cluster.result(client.cache({ durability: 'memory' }).increment('count'));
    // The backup replica gets the next write, but n1 gets no confirmation.
    for (const id of ['n2', 'n3']) cluster.network.block(id, 'n1');
    const outcome = client
      .cache({ durability: 'memory' })
      .increment('count', 1, { timeout_ms: 20_000 })
      .catch((error: unknown) => error);
    await cluster.advance(5);
    cluster.node('n1').halt(() => {});
    expect(await cluster.result(outcome)).to.include({ code: 'TIMEOUT', definite: false });
    expect(await cluster.result(client.cache().get('count'))).to.equal(2);
  });

  it('responds with STOPPING to reads and commands while it shuts down', async () => {
    await setUp();
    const rawClient = await new RawClient(cluster, 'n1').waitUntilConnected();
    cluster.stop('n1');
    // The node keeps serving until it has transferred leadership, because clients may still need it.
    await cluster.until(() => !cluster.leaders('s0').includes('n1'), STEP_TIMEOUT_MS);
    const body = Buffer.from([0x90]);
    const read = { deadline_ms: 1000, group: 's0', name: '', fence: '', operation: 18, body };
    expect(await rawClient.request({ kind: 'read', correlation: 1, ...read })).to.include({ code: 'STOPPING' });
    expect(await rawClient.request({ kind: 'command', correlation: 2, envelope: body })).to.include({
      code: 'STOPPING',
    });
  });

  it('exits promptly if there is no node to transfer leadership to', async () => {
    await setUp();
    cluster.kill('n2');
    cluster.kill('n3');
    const startedAt = cluster.time.now();
    await stopAndWait('n1');
    expect(cluster.time.now() - startedAt).to.be.below(100);
  });

  it('exits within 3 s if the target of its leadership transfer does not respond', async () => {
    await setUp();
    // n1 and n3 are a majority, and the paused n2 looks like an equally good transfer target.
    cluster.pause('n2');
    const startedAt = cluster.time.now();
    await stopAndWait('n1');
    expect(cluster.time.now() - startedAt).to.be.below(3000);
    cluster.resume('n2');
    await waitForLeader(cluster, 's0', 'n1');
    await cluster.result(client.queue().enqueue('second'));
  });

  it('exits promptly if all nodes stop together, without passing leadership back and forth', async () => {
    await setUp({ shards: 12 });
    for (const [i, group] of cluster.groups.entries()) await makeLeader(cluster, cluster.ids[i % 3] ?? '', group);
    const terms = () => cluster.groups.map((group) => Math.max(...cluster.ids.map((id) => termOf(id, group))));
    const termOf = (id: string, group: string) => cluster.replica(id, group)?.raft.term ?? 0;
    const before = terms();
    let highestTerms = before;
    cluster.onNodeActivity = () => {
      highestTerms = terms().map((term, i) => Math.max(term, highestTerms[i] ?? 0));
    };
    const startedAt = cluster.time.now();
    for (const id of cluster.ids) cluster.stop(id);
    await cluster.until(() => cluster.ids.every((id) => !cluster.isUp(id)), STEP_TIMEOUT_MS);
    expect(cluster.time.now() - startedAt).to.be.below(200);
    for (const [i, term] of highestTerms.entries()) expect(term - (before[i] ?? 0)).to.be.at.most(cluster.ids.length);
  });

  it('receives no leadership while it stops, even if the cluster map prefers it as leader', async () => {
    await setUp({ shards: 12 });
    const preferredGroups = (id: string) =>
      cluster.groups.filter((group) => cluster.map?.placement(group)?.leader === id);
    const [[s1 = '', ...others], [s2 = '']] = [preferredGroups('n1'), preferredGroups('n2')];
    await makeLeader(cluster, 'n1', s2, ...others);
    await makeLeader(cluster, 'n2', s1);
    for (const group of preferredGroups('n2')) if (group !== s2) await makeLeader(cluster, 'n2', group);
    for (const group of preferredGroups('n3')) await makeLeader(cluster, 'n3', group);
    // Wait until the new leaders have led for long enough to be allowed to transfer their shards to the preferred
    // leader.
    await cluster.advance(2500);
    let hasLed = false;
    cluster.onNodeActivity = () => {
      hasLed ||= cluster.leaders(s1).includes('n1');
    };
    await stopAndWait('n1');
    expect([hasLed, leaderOf(cluster, s1)]).to.deep.equal([false, 'n2']);
  });

  it("completes if the node is the cluster's only member", async () => {
    await setUp();
    const singleNode = await startCluster({ nodeIds: ['n1'] });
    singleNode.stop('n1');
    await singleNode.until(() => !singleNode.isUp('n1'), STEP_TIMEOUT_MS);
  });

  it('fails no command and keeps the session during a rolling restart under load', async () => {
    await setUp();
    const load = new EnqueueLoad(cluster, client, { depth: 8, pause_ms: 5 });
    const { id: session } = client.session;
    for (let round = 0; round < 2; round++)
      for (const id of cluster.ids) {
        await load.waitForAcks(50);
        await stopAndWait(id);
        await load.waitForAcks(50);
        cluster.start(id);
        await cluster.until(() => cluster.replica(id, 's0')?.raft.leader !== '' && cluster.isUp(id), STEP_TIMEOUT_MS);
      }
    await load.waitForAcks(50);
    await load.stop();
    expect(load.failures).to.deep.equal([]);
    expect(client.session).to.deep.equal({ id: session, state: 'open' });
    const bodies = await drainQueue(cluster, client.queue());
    expect(bodies.slice(1)).to.have.members(load.acknowledged);
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
  });
});
