/** Tests which nodes may be members: bootstrap, lost and corrupt data, foreign nodes, and graceful shutdown. */
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { ConcordError, type ErrorCode } from '../../../protocol/errors.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { type TestCluster, useClusters, useSharedCluster } from '../../support/processes/cluster.js';
import { frameMessage, sendUntilClosed } from '../../support/processes/raw-client.js';
import { RealNode } from '../../support/processes/real-node.js';
import { EnqueueTraffic } from '../../support/processes/traffic.js';
import { hello } from '../../support/protocol/handshake-messages.js';
import { until } from '../../support/until.js';

const SECTOR_BYTES = 512;

/** Asserts that a call fails with one of the given codes, and returns the error. */
async function expectRejection(call: Promise<unknown>, ...codes: ErrorCode[]): Promise<ConcordError> {
  const outcome = await call.then(
    () => null,
    (error: unknown) => error,
  );
  expect(outcome).to.be.instanceOf(ConcordError);
  expect((outcome as ConcordError).code).to.be.oneOf(codes);
  return outcome as ConcordError;
}

/** Returns the path of a node's first log segment. */
function firstSegmentPath(node: RealNode): string {
  const directory = join(node.plan.data, 'log');
  const [first] = readdirSync(directory).filter((name) => name.endsWith('.log'));
  return join(directory, first ?? '');
}

/** Resolves when the nodes in `ids` have all log entries of the leader of shard `s0`. */
async function waitForCatchUp(cluster: TestCluster, ...ids: string[]): Promise<void> {
  await until(`${ids} have caught up`, async () => {
    const leader = await cluster.replica('s0', await cluster.leader('s0'));
    return leader.commit === leader.last && ids.every((id) => leader.match[id] === leader.last);
  });
}

describe('cluster bootstrap and membership', () => {
  const createCluster = useClusters();

  async function startWithMessage(
    ...options: Parameters<typeof createCluster>
  ): Promise<{ cluster: TestCluster; client: Cluster }> {
    const cluster = await createCluster(...options);
    await cluster.start();
    const client = await cluster.client();
    await client.queue().enqueue('first');
    return { cluster, client };
  }

  describe('first start', () => {
    it('waits for all initial members before it serves requests', async () => {
      const cluster = await createCluster();
      await cluster.start('n1', 'n2');
      const noRedirectClient = await cluster.client({ follow: false });
      await expectRejection(noRedirectClient.queue().enqueue('too early'), 'NO_LEADER');
      const error = await expectRejection(noRedirectClient.queue().size(), 'NO_LEADER');
      expect(error.message).to.contain('is waiting for all initial members');
      expect(error.definite).to.equal(true);
      const client = await cluster.client();
      const early = client.queue().enqueue('first');
      await cluster.start('n3');
      expect(await early).to.equal(1);
      expect(await client.queue().dequeue()).to.deep.equal({ id: 1, body: 'first' });
    });

    it('bootstraps only once even if the nodes are killed during the bootstrap', async () => {
      const cluster = await createCluster();
      const distinctClusterNames = () => new Set([...cluster.nodes.values()].flatMap((node) => clusterNames(node)));
      const clusterNames = (node: RealNode) =>
        node.log().flatMap(({ msg, cluster: name }) => (msg === 'member' ? [name] : []));
      for (const delay of [0, 1, 2, 4, 8, 16]) {
        await cluster.start();
        await new Promise((resolve) => setTimeout(resolve, delay));
        await cluster.kill();
      }
      await cluster.start();
      expect(await (await cluster.client()).queue().enqueue('first')).to.equal(1);
      for (const node of cluster.nodes.values())
        await until(`${node.id} has logged its membership`, () => clusterNames(node).length > 0);
      expect(distinctClusterNames().size).to.equal(1);
    });
  });

  describe('lost data directory', () => {
    it('never lets a node that lost its data vote, and stops it once it reaches a peer', async () => {
      const { cluster, client } = await startWithMessage();
      await cluster.kill();
      rmSync(cluster.node('n2').plan.data, { recursive: true });
      await cluster.start('n2');
      await cluster.start('n1');
      expect((await cluster.node('n2').ended).stderr).to.contain('was lost or replaced');
      await cluster.start('n3');
      expect(await client.queue().dequeue()).to.deep.equal({ id: 1, body: 'first' });
    });

    it('does not form a majority from two nodes that lost their data', async () => {
      const { cluster } = await startWithMessage();
      await cluster.kill();
      for (const id of ['n1', 'n2']) rmSync(cluster.node(id).plan.data, { recursive: true });
      await cluster.start('n1', 'n2');
      const noRedirectClient = await cluster.client({ follow: false });
      await expectRejection(noRedirectClient.queue().dequeue(), 'NO_LEADER');
      await cluster.start('n3');
      for (const id of ['n1', 'n2']) expect((await cluster.node(id).ended).code).to.equal(1);
    });
  });

  describe('corrupt data', () => {
    it('accepts a log with a torn last write batch and resyncs it from the peers', async () => {
      const { cluster, client } = await startWithMessage();
      await client.queue().enqueue('x'.repeat(10_000));
      // Unlike after a real power cut, the torn entry was acknowledged, so the other two nodes must have it.
      await waitForCatchUp(cluster, 'n1', 'n2', 'n3');
      // Kill all nodes, because a surviving leader knows what n3 had persisted and would rightly stop n3 for losing it.
      await cluster.kill();
      const path = firstSegmentPath(cluster.node('n3'));
      const bytes = readFileSync(path);
      const last = bytes.lastIndexOf('xxxx');
      expect(last).to.be.above(0);
      bytes.fill(0, Math.floor(last / SECTOR_BYTES) * SECTOR_BYTES);
      writeFileSync(path, bytes);
      await cluster.start();
      await waitForCatchUp(cluster, 'n3');
      await cluster.kill('n1');
      expect(await client.queue().dequeue()).to.deep.equal({ id: 1, body: 'first' });
      expect(await client.queue().dequeue()).to.deep.equal({ id: 2, body: 'x'.repeat(10_000) });
    });
  });

  describe('foreign nodes', () => {
    it('does not bootstrap together with a node of another cluster', async () => {
      const cluster = await createCluster();
      await cluster.start('n1', 'n2');
      await cluster.node('n3').start({ cluster: 'other' });
      const noRedirectClient = await cluster.client({ follow: false, cluster: 'test' });
      await expectRejection(noRedirectClient.queue().enqueue('too early'), 'NO_LEADER');
      await cluster.kill('n3');
      rmSync(cluster.node('n3').plan.data, { recursive: true });
      await cluster.start('n3');
      expect(await (await cluster.client()).queue().enqueue('first')).to.equal(1);
    });

    it('rejects a member of another cluster that has the same name', async () => {
      const { cluster, client } = await startWithMessage();
      const { cluster: twin } = await startWithMessage();
      await cluster.kill('n3');
      await twin.kill('n3');
      const { listen, peers } = cluster.node('n3').plan;
      await twin.node('n3').start({ listen, peers });
      const hasRejectedN3 = (id: string) =>
        cluster
          .node(id)
          .log()
          .some(({ msg, peer }) => msg === 'peer refused' && peer === 'n3');
      for (const id of ['n1', 'n2']) await until(`${id} has logged the rejection`, () => hasRejectedN3(id));
      await cluster.kill('n2');
      // If the other cluster's n3 counted as a member, n1 would still have a majority.
      await expectRejection(client.queue().size({ timeout_ms: 1000 }), 'DEADLINE', 'NO_LEADER', 'TIMEOUT');
      await cluster.start('n2');
      expect(await client.queue().dequeue()).to.deep.equal({ id: 1, body: 'first' });
    });

    it('fails to start on a non-loopback address without a certificate, and explains why', async () => {
      const cluster = await createCluster({ nodes: 1 });
      for (const listen of ['0.0.0.0:20000', 'example.org:20000']) {
        const { code, stderr } = await cluster.node('n1').startExpectingExit({ listen });
        expect(code).to.equal(2);
        expect(stderr).to.contain('listen').and.contain('only on loopback: ');
      }
      expect(readdirSync(cluster.directory)).to.deep.equal([]);
    });
  });

  describe('graceful shutdown', () => {
    it('transfers leadership on SIGTERM, so that commands continue without an election timeout', async () => {
      // The election timeout is 60 s, so only a leadership transfer can pass this test.
      const { cluster, client } = await startWithMessage({ election_ms: 60_000 });
      const traffic = new EnqueueTraffic(client);
      for (let stops = 0; stops < 3; stops++) {
        await traffic.waitForAcks(200);
        const leader = await cluster.leader('s0');
        const { code, stderr } = await cluster.stop(leader);
        expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
        const logLines = cluster.node(leader).log();
        const shutdownLines = logLines.slice(logLines.findLastIndex(({ msg }) => msg === 'stopping'));
        const stepDown = shutdownLines.find(
          ({ msg, group, role }) => msg === 'role' && group === 's0' && role === 'follower',
        );
        expect(stepDown?.['reason']).to.match(/^a candidate of term/);
        expect(shutdownLines.at(-1)).to.include({ msg: 'stopped' });
        await traffic.waitForAcks(200);
        await cluster.start(leader);
        await waitForCatchUp(cluster, leader);
      }
      await traffic.stop();
      expect([...traffic.failed.values()]).to.deep.equal([]);
      await traffic.verify(client);
    });
  });
});

/** The tests in this suite share one running cluster, and none of them harms it permanently. */
describe('startup of a node in a three-node cluster', () => {
  const shared = useSharedCluster();

  it('rejects a known member with an empty data directory, and accepts it again with its data', async () => {
    const { cluster, client } = shared();
    const node = cluster.node('n2');
    await node.kill();
    const { data } = node.plan;
    renameSync(data, `${data}.kept`);
    for (let tries = 0; tries < 2; tries++) {
      const { code, stderr } = await node.startExpectingExit();
      expect(code).to.equal(1);
      expect(stderr).to.match(/^concord-node n2: .*data directory was lost or replaced\n$/);
      await client.queue().enqueue('meanwhile');
    }
    rmSync(data, { recursive: true });
    renameSync(`${data}.kept`, data);
    await node.start();
    await waitForCatchUp(cluster, 'n2');
    await cluster.kill('n1');
    expect(await client.queue().size()).to.equal(2);
  });

  it('fails to start if only the identity file is missing', async () => {
    const node = shared().cluster.node('n2');
    await node.kill();
    const path = join(node.plan.data, 'identity.json');
    const identity = readFileSync(path);
    rmSync(path);
    const { code, stderr } = await node.startExpectingExit();
    expect(code).to.equal(1);
    expect(stderr).to.contain('identity.json');
    expect(existsSync(path)).to.equal(false);
    writeFileSync(path, identity);
  });

  it('rejects a client that expects another cluster name', async () => {
    const { cluster } = shared();
    const error = await expectRejection(cluster.client({ cluster: 'other' }), 'WRONG_CLUSTER');
    expect(error.message).to.contain('test').and.contain('other');
    await cluster.client({ cluster: 'test' });
  });

  it('fails to start with the data directory of another node or another cluster', async () => {
    const { cluster } = shared();
    await cluster.kill('n1', 'n2');
    const wrongNode = await cluster.node('n1').startExpectingExit({ data: cluster.node('n2').plan.data });
    expect(wrongNode.code).to.equal(2);
    expect(wrongNode.stderr).to.contain('belongs to node n2, not n1');
    const wrongCluster = await cluster.node('n1').startExpectingExit({ cluster: 'other' });
    expect(wrongCluster.code).to.equal(2);
    expect(wrongCluster.stderr).to.contain('belongs to cluster test, not other');
  });

  it('fails to start a second process on a data directory that is in use', async () => {
    const { cluster, client } = shared();
    const { plan, pid } = cluster.node('n1');
    const [listen = ''] = await findFreeAddresses(1);
    const { code, stderr } = await new RealNode({ ...plan, listen }).startExpectingExit();
    expect(code).to.equal(1);
    expect(stderr).to.contain(plan.data).and.contain('in use');
    await client.queue().size({ node: 'n1' });
    expect(cluster.node('n1').pid).to.equal(pid);
  });

  it('does not admit a joining node whose address is in use by a member', async () => {
    const { cluster, client } = shared();
    const { plan, pid } = cluster.node('n1');
    const peers = cluster.node('n2').plan.listen;
    const joiner = new RealNode({ ...plan, id: 'n4', data: join(cluster.directory, 'n4'), peers });
    const { code, stderr } = await joiner.startExpectingExit();
    expect(code).to.equal(1);
    expect(stderr).to.contain(`${plan.listen} is in use by another process`);
    expect(client.members.map(({ id }) => id)).to.not.include('n4');
    await client.queue().size({ node: 'n1' });
    expect(cluster.node('n1').pid).to.equal(pid);
  });

  it('responds with WRONG_NODE to a peer that expects another node at its address', async () => {
    const { cluster, client } = shared();
    const [{ plan, pid }, { data }] = [cluster.node('n1'), cluster.node('n2').plan];
    const identity = JSON.parse(readFileSync(join(data, 'identity.json'), 'utf8'));
    const { cluster: name, incarnation } = identity;
    const n2 = { role: 'peer', id: 'n2', cluster: name, incarnation, bootstrapped: true, recorded: 'that of n4' };
    const [response] = await sendUntilClosed(plan.listen, frameMessage(hello({ ...n2, to: 'n4' })));
    expect(response).to.include('WRONG_NODE');
    await client.queue().size({ node: 'n1' });
    expect(cluster.node('n1').pid).to.equal(pid);
  });

  it('fails to start if its port is in use, and reports the address', async () => {
    const { cluster, client } = shared();
    const node = cluster.node('n1');
    await node.kill();
    // Any connection to this port was meant for the node, so drop it.
    const server = createServer((socket) => socket.destroy());
    const [host, port] = node.plan.listen.split(':');
    await new Promise<void>((resolve) => server.listen(Number(port), host, resolve));
    try {
      const { code, stderr } = await node.startExpectingExit();
      expect(code).to.equal(1);
      expect(stderr).to.contain(`${node.plan.listen} is in use by another process`);
    } finally {
      await new Promise((resolve) => server.close(resolve));
    }
    await client.queue().enqueue('goes on');
  });
});

describe('a single-node cluster', () => {
  const shared = useSharedCluster({ nodes: 1 });

  it('stops gracefully on SIGQUIT, survives SIGHUP, SIGUSR2 and SIGALRM, and keeps its data', async () => {
    const { cluster, client } = shared();
    const node = cluster.node('n1');
    await client.queue().enqueue('first');
    for (const signal of ['SIGHUP', 'SIGUSR2', 'SIGALRM'] as const) process.kill(node.pid, signal);
    await client.queue().enqueue('second');
    process.kill(node.pid, 'SIGQUIT');
    expect(await node.ended).to.deep.equal({ code: 0, signal: null, stderr: '' });
    expect(node.log().at(-1)).to.include({ msg: 'stopped' });
    await node.start();
    expect(await client.queue().dequeue()).to.deep.equal({ id: 1, body: 'first' });
    expect(await client.queue().dequeue()).to.deep.equal({ id: 2, body: 'second' });
  });

  it('fails to start on a corrupt log because it has no peers, and reports the file and offset', async () => {
    const { cluster, client } = shared();
    await client.queue().enqueue('x'.repeat(10_000));
    const node = cluster.node('n1');
    await node.kill();
    const path = firstSegmentPath(node);
    const intact = readFileSync(path);
    const at = intact.indexOf('xxxx') + 1000;
    const corrupt = Buffer.from(intact);
    corrupt[at] = 0x79;
    writeFileSync(path, corrupt);
    const { code, stderr } = await node.startExpectingExit();
    expect(code).to.equal(1);
    const [, file, offset] = /^concord-node n1: (\S+), byte (\d+): /.exec(stderr) ?? [];
    expect(file).to.equal(path);
    expect(Number(offset)).to.be.within(at - 10_000, at);
    writeFileSync(path, intact);
  });

  it('fails every start if its log is missing', async () => {
    const node = shared().cluster.node('n1');
    await node.kill();
    const log = join(node.plan.data, 'log');
    renameSync(log, `${log}.kept`);
    for (let tries = 0; tries < 2; tries++) {
      const { code, stderr } = await node.startExpectingExit();
      expect(code).to.equal(1);
      expect(stderr).to.contain(log).and.contain('missing or empty');
    }
    rmSync(log, { recursive: true, force: true });
    renameSync(`${log}.kept`, log);
  });
});
