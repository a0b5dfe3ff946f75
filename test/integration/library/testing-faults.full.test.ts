/** Tests the faults, leader lookups and settings of `startTestCluster` on real nodes. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import type { ErrorCode } from '../../../protocol/errors.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import { startTestCluster, type TestCluster, type TestClusterOptions } from '../../../tui/testing.js';
import { readSignatures } from '../../support/client/public-methods.js';
import { expectUnknownArgumentsRejected } from '../../support/client/unknown-arguments.js';
import { expectRejection } from '../../support/processes/local-cluster.js';

async function expectError(call: Promise<unknown>, code: ErrorCode, text: string): Promise<void> {
  expect((await expectRejection(call, code)).message).to.include(text);
}

describe('a test cluster with fault injection', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let client: Cluster;

  before(async () => {
    cluster = await startTestCluster({ faults: 'hold-writes', settings: { shards: 2 } });
    client = await cluster.connect({ timeout_ms: 30_000 });
  });
  afterEach(() => cluster.heal());
  after(() => cluster?.close());

  async function listFaults(node: string): Promise<string[]> {
    const { faults = [] } = (await client.admin('status', null, { node })).value as NodeState;
    return faults.map(({ fault, peer, way, ms, percent }) => [fault, peer, way, ms, percent].filter(Boolean).join(' '));
  }

  it('starts its nodes with the given settings', () => {
    expect(client.groups).to.deep.equal(['c', 's0', 's1']);
  });

  it('rejects an unknown option and a surplus argument in every method, and changes no node', async () => {
    const values = { node: 'n1', clientId: 'a', side: 'n1', queue: 'a', key: 'a', lock: 'a', delay_ms: 5, percent: 5 };
    for (const signature of readSignatures('tui/testing'))
      await expectUnknownArgumentsRejected(signature, { target: { ...cluster, startTestCluster }, values });
    await expectError(cluster.connect({ nodes: cluster.addresses } as object), 'INVALID', '"nodes"');
    expect(await Promise.all(cluster.nodes.map(listFaults))).to.deep.equal([[], [], []]);
  });

  it('drops only the messages between the given sides, in the given direction', async () => {
    await cluster.partition(['n1'], { from: 'n2', oneWay: true });
    expect(await Promise.all(cluster.nodes.map(listFaults))).to.deep.equal([
      ['partition n2 out'],
      ['partition n1 in'],
      [],
    ]);
  });

  it('accepts a duration and a percentage as text, and names an invalid argument', async () => {
    await cluster.slow('n1', '5ms', { disk: true });
    await cluster.lose('n2', '1%');
    expect([await listFaults('n1'), await listFaults('n2')]).to.deep.equal([['slow 5'], ['lose n1 1', 'lose n3 1']]);
    await expectError(cluster.slow('n1', 'soon'), 'INVALID', '`delay_ms`');
    await expectError(cluster.lose('n1', 101), 'INVALID', '`percent`');
  });

  it("finds the new leader of a key's shard after a partition", async () => {
    const oldLeader = await cluster.leaderOfKey('{user}:1');
    await cluster.partition(oldLeader);
    expect(await cluster.leaderOfKey('{user}:1')).to.be.oneOf(cluster.nodes.filter((id) => id !== oldLeader));
  });

  it('injects latency, loss and a full disk, and heals only the given node', async () => {
    await cluster.slow('n1', 5, { disk: true });
    await cluster.fill('n1');
    await cluster.lose('n2', 1);
    expect(await listFaults('n1')).to.deep.equal(['fill', 'slow 5']);
    await cluster.heal('n1');
    expect([await listFaults('n1'), await listFaults('n2')]).to.deep.equal([[], ['lose n3 1']]);
  });

  it("never returns a queue's former leader that was just cut off", async () => {
    const former = await cluster.leaderOfQueue('jobs');
    await cluster.partition(former);
    expect(await cluster.leaderOfQueue('jobs')).not.to.equal(former);
  });

  it("never returns a lock's former leader whose outgoing messages were just cut", async () => {
    const former = await cluster.leaderOfLock('deploy');
    await cluster.partition(former, { oneWay: true });
    expect(await cluster.leaderOfLock('deploy')).not.to.equal(former);
  });

  it('reports NO_LEADER if only a minority is left', async () => {
    const leader = await cluster.leaderOfQueue('jobs');
    const followers = cluster.nodes.filter((node) => node !== leader);
    await Promise.all(followers.map(cluster.pause));
    await expectError(cluster.leaderOfQueue('jobs', { timeout_ms: 500 }), 'NO_LEADER', 'start or resume');
    await Promise.all(followers.map(cluster.resume));
  });

  it('rejects mistakes with their correction, and injects nothing', async () => {
    await expectError(cluster.partition('n4'), 'UNKNOWN_NODE', 'the nodes are n1, n2, n3');
    await expectError(cluster.partition(Promise.resolve('n1') as never), 'INVALID', 'await it first');
    await expectError(cluster.partition(['n1'], ['n2'] as never), 'INVALID', '{ from: ["n2"] }');
    await expectError(cluster.partition('n1', { from: [] }), 'INVALID', 'at least one node');
    await expectError(cluster.partition('n1', { oneway: true } as never), 'INVALID', 'use oneWay');
    await expectError(cluster.partition(cluster.nodes), 'INVALID', 'no second side');
    expect(await listFaults('n1')).to.deep.equal([]);
  });

  it('finds the successor of a killed leader, and replaces the killed node', async () => {
    const former = await cluster.leaderOfQueue('jobs');
    await cluster.kill(former);
    expect(await cluster.leaderOfQueue('jobs')).not.to.equal(former);
    expect(await cluster.add()).to.equal('n4');
    await cluster.remove(former);
    expect(cluster.nodes).to.deep.equal(['n1', 'n2', 'n3', 'n4'].filter((node) => node !== former));
  });
});

describe('a test cluster that is used incorrectly', function () {
  this.timeout(120_000);

  for (const [settings, code, text] of [
    [{ cacheLines: 4 }, 'INVALID', 'no setting "cacheLines": use cache_lines'],
    [{ listen: '127.0.0.1:1' }, 'INVALID', 'no setting "listen": use one of connections, shards'],
    [{ cache_lines: 0 }, 'INVALID', 'cache_lines must be an integer from 1 to 10000000, got 0'],
    [{ election_ms: 100 }, 'START_FAILED', 'heartbeat_ms must be at most a third of election_ms'],
  ] as const)
    it(`rejects the settings ${JSON.stringify(settings)}`, () =>
      expectError(startTestCluster({ nodes: 1, settings } as TestClusterOptions), code, text));

  it('names the next step if faults are off, no node runs or the cluster is closed', async () => {
    await using cluster = await startTestCluster({ nodes: 1 });
    await expectError(cluster.fill('n1'), 'FAULTS_OFF', 'startTestCluster({ faults: true })');
    await cluster.kill('n1');
    await expectError(cluster.leaderOfQueue('jobs'), 'UNREACHABLE', '`start()`');
    await cluster.restart('n1');
    const interrupted = expectError(cluster.leaderOfLock('deploy'), 'CLOSED', 'start a new one');
    await cluster.close();
    await interrupted;
    for (const call of [cluster.connect, cluster.heal, cluster.add, () => cluster.start('n1')])
      await expectError(call(), 'CLOSED', 'start a new one');
  });
});
