/** Tests fault injection on real nodes: each fault takes effect, appears in the node's status, and can be healed. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster, Fault, NodeState } from '../../../protocol/client/index.js';
import { ConcordError } from '../../../protocol/errors.js';
import { executeLine } from '../../../tui/commands/runtime/execute.js';
import { ClusterHandle } from '../../../tui/connection/cluster-handle.js';
import { type TestCluster, useClusters, useSharedCluster } from '../../support/processes/cluster.js';
import { EnqueueTraffic } from '../../support/processes/traffic.js';
import { until } from '../../support/until.js';

/** Number of acknowledged enqueues required during each fault. */
const ACKS_PER_FAULT = 200;

describe('fault injection', function () {
  this.timeout(120_000);
  const createCluster = useClusters();
  let cluster: TestCluster;
  let client: Cluster;

  async function startCluster(options: Parameters<typeof createCluster>[0] = {}): Promise<void> {
    cluster = await createCluster({ flags: ['--faults'], ...options });
    await cluster.start();
    await cluster.leader('s0');
    client = await cluster.client();
  }

  /** Sends a fault injection request to a node, and returns the faults that are then active on it. */
  async function sendFault(node: string, command: string, argument: object = {}): Promise<readonly Fault[]> {
    const { value } = await client.admin(command, argument, { node });
    return (value as { faults: readonly Fault[] }).faults;
  }

  async function sendFaultToAll(command: string, argument: object = {}): Promise<void> {
    await Promise.all([...cluster.nodes.keys()].map((id) => sendFault(id, command, argument)));
  }

  async function statusOf(node: string): Promise<NodeState> {
    return (await client.admin('status', {}, { node })).value as NodeState;
  }

  /** Resolves when all replicas of `s0` have the same leader, term and log position. */
  async function waitForConvergence(): Promise<void> {
    await until('all replicas have converged', async () => {
      const states = await Promise.all([...cluster.nodes.keys()].map((id) => cluster.replica('s0', id)));
      const distinct = new Set(states.map(({ term, leader, applied, last }) => [term, leader, applied, last].join()));
      return distinct.size === 1 && states[0]?.leader !== '';
    });
  }

  async function stopAndVerify(traffic: EnqueueTraffic): Promise<void> {
    await traffic.stop();
    await waitForConvergence();
    await traffic.verify(await cluster.client());
    expect([...traffic.failed.values()]).to.deep.equal([]);
  }

  it('is rejected with FAULTS_OFF unless the node was started with --faults', async () => {
    await startCluster({ flags: [], nodes: 1 });
    for (const command of ['partition', 'slow', 'lose', 'fill', 'timeout', 'heal', 'faults', 'flip']) {
      const error = await sendFault('n1', command, { peers: ['n2'], way: 'both' }).catch((thrown: unknown) => thrown);
      expect(error).to.be.instanceOf(ConcordError).and.include({ code: 'FAULTS_OFF', definite: true });
    }
    expect(await statusOf('n1')).to.not.have.property('faults');
  });

  it('is enabled in a temporary cluster, where each fault command affects the nodes that it names', async () => {
    const connectOptions = { connect: [], cluster: '', clientId: '', temp: true } as const;
    const handle = new ClusterHandle({ ...connectOptions, follow: true, readonly: false, timeout_ms: 30_000 });
    const run = async (line: string) => {
      const { ok, error, result } = await executeLine(line, handle.context, new AbortController().signal);
      expect(ok, `${line}: ${error?.message}`).to.equal(true);
      return (result as { faults: readonly { node: string; fault: string }[] }).faults;
    };
    try {
      await executeLine('enqueue 1', handle.context, new AbortController().signal);
      const lines = ['partition n1 | n2', 'slow n1 5ms', 'slow n2 1ms --disk', 'lose n3 1%', 'fill n3'];
      for (const line of lines) await run(line);
      const summary = (await run('faults')).map(({ node, fault }) => `${node} ${fault}`);
      const expected = ['n1 partition', 'n1 slow', 'n2 partition', 'n2 slow', 'n3 fill', 'n3 lose'];
      expect([...new Set(summary)].sort()).to.deep.equal(expected);
      expect(await run('heal')).to.deep.equal([]);
    } finally {
      await handle.close();
    }
  });

  for (const way of ['out', 'in'] as const)
    it(`makes the cluster replace a leader that is partitioned in one direction (${way}), without losing a message`, async () => {
      await startCluster({ election_ms: 300 });
      const traffic = new EnqueueTraffic(await cluster.client());
      await traffic.waitForAcks(ACKS_PER_FAULT);
      const oldLeader = await cluster.leader('s0');
      await sendFault(oldLeader, 'partition', { peers: null, way });
      await until('another node leads', async () => (await cluster.leader('s0')) !== oldLeader);
      await traffic.waitForAcks(ACKS_PER_FAULT);
      await sendFault(oldLeader, 'heal', { peers: null });
      await stopAndVerify(traffic);
    });

  it('delays the bootstrap until a partition is healed', async () => {
    cluster = await createCluster({ flags: ['--faults'] });
    await cluster.start('n1', 'n2');
    client = await cluster.client();
    await until('n1 and n2 are connected', async () => (await statusOf('n1')).members[1]?.connected === true);
    await sendFault('n1', 'partition', { peers: null, way: 'both' });
    await cluster.start('n3');
    const noRedirectClient = await cluster.client({ follow: false });
    await until('n2 and n3 are connected', async () => (await statusOf('n3')).members[1]?.connected === true);
    await until('n1 reports that it is waiting', () =>
      noRedirectClient
        .queue()
        .size({ node: 'n1' })
        .then(
          () => expect.fail('it was bootstrapped'),
          (error: Error) => error.message.includes('n1 is waiting for all initial members'),
        ),
    );
    expect((await statusOf('n1')).members[2]?.connected).to.equal(false);
    await sendFault('n1', 'heal', { peers: null });
    await waitForConvergence();
    expect(await client.queue().size({ node: 'n1' })).to.equal(0);
  });

  it('does not stop commits if 30 % of peer messages are lost', async () => {
    await startCluster();
    const traffic = new EnqueueTraffic(await cluster.client());
    await sendFaultToAll('lose', { percent: 30, peers: null });
    await traffic.waitForAcks(ACKS_PER_FAULT);
    await sendFaultToAll('heal', { peers: null });
    await stopAndVerify(traffic);
  });

  it('causes no election and does not stop commits if every link has a 200 ms delay', async () => {
    await startCluster();
    const before = await cluster.replica('s0', 'n1');
    const traffic = new EnqueueTraffic(await cluster.client());
    await sendFaultToAll('slow', { ms: 200, disk: false, peers: null });
    await traffic.waitForAcks(ACKS_PER_FAULT);
    await sendFaultToAll('slow', { ms: 10, disk: true, peers: null });
    await traffic.waitForAcks(ACKS_PER_FAULT);
    await sendFaultToAll('heal', { peers: null });
    await stopAndVerify(traffic);
    const { term, leader } = await cluster.replica('s0', 'n1');
    expect({ term, leader }).to.deep.equal({ term: before.term, leader: before.leader });
  });

  it('loses no acknowledged message in simulated power cuts of all nodes under load', async () => {
    // Use tiny log segments, so that power cuts also hit the creation and renaming of a segment.
    await startCluster({ flags: ['--faults-hold-writes', '--segment-bytes', '65536'] });
    const traffic = new EnqueueTraffic(await cluster.client());
    for (let cuts = 0; cuts < 3; cuts++) {
      await traffic.waitForAcks(5 * ACKS_PER_FAULT);
      await cluster.kill();
      await cluster.start();
    }
    await traffic.waitForAcks(ACKS_PER_FAULT);
    await stopAndVerify(traffic);
    for (const { plan } of cluster.nodes.values()) {
      expect(readdirSync(plan.data)).to.include('.unnamed');
      expect(readdirSync(join(plan.data, 'log')).length).to.be.above(3);
    }
  });

  describe('on a shared cluster', () => {
    const shared = useSharedCluster({ flags: ['--faults'] });
    beforeEach(() => {
      ({ cluster, client } = shared());
    });
    afterEach(() => sendFaultToAll('heal', { peers: null }));

    it('reports active faults to status observers, and clears the faults when the node restarts', async () => {
      const reportedFaults = new Map<string, readonly Fault[]>();
      client.observe((event) => {
        if (event.kind === 'status' && event.state.faults !== undefined)
          reportedFaults.set(event.node, event.state.faults);
      });
      await until('n2 reports no faults', () => reportedFaults.get('n2')?.length === 0);
      await sendFault('n2', 'lose', { percent: 5, peers: ['n3'] });
      await until('n2 reports the message loss', () => reportedFaults.get('n2')?.[0]?.percent === 5);
      expect((await statusOf('n2')).faults).to.have.length(1);
      await sendFault('n2', 'heal', { peers: null });
      await until('n2 reports that it is healed', () => reportedFaults.get('n2')?.length === 0);
      await sendFault('n2', 'fill');
      await cluster.kill('n2');
      await cluster.start('n2');
      await until('n2 is back', () => client.members.some(({ id, connected }) => id === 'n2' && connected));
      const isFullyConnected = async (id: string) => (await statusOf(id)).members.every(({ connected }) => connected);
      await until(
        'n1 and n3 have reconnected to n2',
        async () => (await isFullyConnected('n1')) && (await isFullyConnected('n3')),
      );
      expect(await sendFault('n2', 'faults')).to.deep.equal([]);
    });

    it('makes the cluster replace a partitioned leader, which steps down and catches up after healing', async () => {
      const traffic = new EnqueueTraffic(await cluster.client());
      await traffic.waitForAcks(ACKS_PER_FAULT);
      const oldLeader = await cluster.leader('s0');
      await sendFault(oldLeader, 'partition', { peers: null, way: 'both' });
      // Like a real partition, the fault closes no connection. The link watchdog does that later.
      expect((await statusOf(oldLeader)).members.map(({ connected }) => connected)).to.deep.equal([true, true, true]);
      await until('another node leads', async () => (await cluster.leader('s0')) !== oldLeader);
      await traffic.waitForAcks(ACKS_PER_FAULT);
      await until(
        `${oldLeader} has stepped down`,
        async () => (await cluster.replica('s0', oldLeader)).role !== 'leader',
      );
      const staleReplica = await cluster.replica('s0', oldLeader);
      await traffic.waitForAcks(ACKS_PER_FAULT);
      expect((await cluster.replica('s0', oldLeader)).commit).to.equal(staleReplica.commit);
      expect(await sendFault(oldLeader, 'heal', { peers: null })).to.deep.equal([]);
      await stopAndVerify(traffic);
    });

    it('blocks new connections across a partition, and allows them soon after healing', async () => {
      const connected = async (id: string, peer: string) =>
        (await statusOf(id)).members.find((member) => member.id === peer)?.connected === true;
      // Covers both roles: the partitioned n2 ignores the connection from n1, and does not connect to n3.
      await sendFault('n2', 'partition', { peers: null, way: 'both' });
      await cluster.kill('n1', 'n3');
      await cluster.start('n1', 'n3');
      await until('n1 and n3 are connected', () => connected('n1', 'n3'));
      await until('n1 has logged that n2 does not respond', () =>
        cluster
          .node('n1')
          .log()
          .some(({ msg, peer, cause }) => msg === 'peer unreachable' && peer === 'n2' && cause === 'timeout'),
      );
      expect([await connected('n2', 'n1'), await connected('n2', 'n3')]).to.deep.equal([false, false]);
      await sendFault('n2', 'heal', { peers: ['n3'] });
      await until('n2 and n3 are connected', () => connected('n2', 'n3'));
      expect(await connected('n2', 'n1')).to.equal(false);
      await sendFault('n2', 'heal', { peers: null });
      await until('n1 and n2 are connected', () => connected('n1', 'n2'));
      await waitForConvergence();
    });

    it('makes a node quarantine its log and resync after a bit flip', async () => {
      const follower = (await cluster.leader('s0')) === 'n1' ? 'n2' : 'n1';
      const size = await client.queue().size();
      for (let n = 0; n < 20; n++) await client.queue().enqueue(n);
      const file = 'log/0000000001.log';
      const { value } = await client.admin('flip', { file, offset: 600, bit: 3 }, { node: follower });
      const { before, after } = value as { before: number; after: number };
      expect(before ^ after).to.equal(8);
      await cluster.kill(follower);
      await cluster.start(follower);
      const logLines = () => cluster.node(follower).log();
      await until('the node is repaired', () => logLines().some(({ msg }) => msg === 'repaired'));
      const corruptionLine = logLines().find(({ msg }) => msg === 'damaged');
      expect(corruptionLine?.['error']).to.match(/0000000001\.log, byte \d+: .*corrupt/);
      expect(corruptionLine?.['aside']).to.match(/log\.damaged-1$/);
      expect(await client.queue().size()).to.equal(size + 20);
    });

    it('rejects enqueues with NO_SPACE while the disks are filled, and accepts them after healing', async () => {
      await sendFaultToAll('fill');
      const queue = client.queue();
      let rejection: unknown = null;
      let enqueued = await queue.size();
      await until('an enqueue is rejected', async () => {
        await queue.enqueue(Buffer.alloc(100_000)).then(
          () => enqueued++,
          (error: unknown) => {
            rejection = error;
          },
        );
        return rejection !== null;
      });
      expect(rejection).to.be.instanceOf(ConcordError).and.include({ code: 'NO_SPACE', definite: true });
      const spaces = await Promise.all([...cluster.nodes.keys()].map(async (id) => (await statusOf(id)).space));
      expect(spaces.filter((space) => space !== 'ok').length, 'a majority is low on space').to.be.at.least(2);
      expect(await queue.dequeue()).to.not.equal(undefined);
      await sendFaultToAll('heal', { peers: null });
      await until('there is free space', () =>
        queue.enqueue('more').then(
          () => true,
          () => false,
        ),
      );
      expect(await queue.size()).to.equal(enqueued);
    });
  });
});
