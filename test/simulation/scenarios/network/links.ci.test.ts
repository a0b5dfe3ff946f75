/** Tests blackholed links, long partitions, slow links and address changes. All times are simulated. */
import { expect } from 'chai';
import { findPlacementProblem } from '../../checkers/placement-checks.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, membersOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import { forEachPair, RECOVERY_MS_MAX, startWithClient } from './link-fixture.js';

/** Bandwidth of a slow link: 500 kbit/s. */
const SLOW_BYTES_PER_MS = 62.5;

function findLostLinkLines({ trace }: SimulatedCluster): string[] {
  return trace.filter((line) => line.includes('lost its link'));
}

function memberAsSeenBy(cluster: SimulatedCluster, observer: string, member: string) {
  return cluster
    .node(observer)
    .state()
    .members.find(({ id }) => id === member);
}

describe('network links', () => {
  it('replaces blackholed connections between nodes within 3 s', async () => {
    const { cluster, timeToEnqueue } = await startWithClient();
    forEachPair(cluster.ids, (a, b) => cluster.network.blackhole(a, b));
    expect(await timeToEnqueue()).to.be.below(RECOVERY_MS_MAX);
  });

  it('does not wait for the handshake timeout if a connection attempt to a member is blackholed', async () => {
    const cluster = await startCluster();
    cluster.pause('n3');
    await cluster.advance(3200);
    cluster.network.blackhole('n1', 'n3');
    cluster.resume('n3');
    await cluster.advance(1500);
    expect(memberAsSeenBy(cluster, 'n1', 'n3')?.connected).to.equal(true);
  });

  it("does not wait for the handshake timeout if a client's connection attempts are blackholed", async () => {
    const { cluster, timeToEnqueue } = await startWithClient();
    for (const id of cluster.ids) cluster.pause(id);
    await cluster.advance(5200);
    for (const id of cluster.ids) cluster.network.blackhole('a', id);
    for (const id of cluster.ids) cluster.resume(id);
    expect(await timeToEnqueue()).to.be.below(RECOVERY_MS_MAX);
  });

  it('reports a timeout on both nodes while one direction of their link is blocked', async () => {
    const cluster = await startCluster();
    const causes = () =>
      [memberAsSeenBy(cluster, 'n2', 'n3'), memberAsSeenBy(cluster, 'n3', 'n2')].map(
        (member) => member?.unreachable?.cause,
      );
    cluster.network.block('n2', 'n3');
    await cluster.until(() => causes().join() === 'timeout,timeout', 15_000);
    cluster.heal();
    await cluster.until(() => causes().join() === ',', RECOVERY_MS_MAX);
  });

  it('reports that a stopped member refuses connections', async () => {
    const cluster = await startCluster();
    cluster.kill('n3');
    await cluster.advance(500);
    expect(memberAsSeenBy(cluster, 'n1', 'n3')?.unreachable).to.include({
      cause: 'refused',
      address: cluster.address('n3'),
    });
  });

  it('keeps links open while they are idle or all nodes stall together', async () => {
    const cluster = await startCluster();
    await cluster.advance(4000);
    for (const id of cluster.ids) cluster.pause(id);
    await cluster.advance(10_000);
    for (const id of cluster.ids) cluster.resume(id);
    await cluster.advance(3000);
    expect(findLostLinkLines(cluster)).to.deep.equal([]);
  });

  it('keeps a slow link between nodes while a large frame is in transit', async () => {
    const { cluster, enqueue } = await startWithClient();
    cluster.network.throttle('n1', 'n3', SLOW_BYTES_PER_MS);
    await cluster.result(enqueue(Buffer.alloc(400_000)));
    await cluster.advance(8000);
    expect(findLostLinkLines(cluster)).to.deep.equal([]);
  });

  it("keeps a client's slow connection while it uploads a large frame", async () => {
    const { cluster, enqueue } = await startWithClient();
    for (const id of cluster.ids) cluster.network.throttle('a', id, SLOW_BYTES_PER_MS);
    const startedAt = cluster.time.now();
    await cluster.result(enqueue(Buffer.alloc(400_000)));
    expect(cluster.time.now() - startedAt).to.be.below(400_000 / SLOW_BYTES_PER_MS + 500);
  });
});

describe('address changes', () => {
  function restartAt(cluster: SimulatedCluster, addresses: Readonly<Record<string, string>>): void {
    for (const [id, address] of Object.entries(addresses)) {
      cluster.kill(id);
      cluster.machine(id).address = address;
    }
    cluster.start(...Object.keys(addresses));
  }

  /** Waits until all members are connected, and every member and the cluster map have all current addresses. */
  async function waitUntilAddressesKnown(cluster: SimulatedCluster): Promise<void> {
    const isKnown = (id: string) =>
      cluster.map?.member(id)?.address === cluster.address(id) &&
      cluster.ids.every((observer) => {
        const seen = cluster.machine(observer).node === null ? undefined : memberAsSeenBy(cluster, observer, id);
        return seen?.connected === true && seen.address === cluster.address(id);
      });
    for (let waited_ms = 0; !cluster.ids.every(isKnown); waited_ms += 250) {
      expect(waited_ms).to.be.below(STEP_TIMEOUT_MS);
      await cluster.advance(250);
    }
  }

  async function startFiveNodeCluster(): Promise<SimulatedCluster> {
    const cluster = await startCluster();
    cluster.join('n4');
    cluster.join('n5');
    await cluster.until(
      () => membersOf(cluster) === 'n1,n2,n3,n4,n5' && findPlacementProblem(cluster, 3) === '',
      120_000,
    );
    await waitUntilAddressesKnown(cluster);
    await cluster.advance(500);
    return cluster;
  }

  it("propagates a node's new address to the members, the cluster map and a connected client", async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('a'));
    restartAt(cluster, { n3: '127.0.0.1:7203' });
    await waitUntilAddressesKnown(cluster);
    await makeLeader(cluster, 'n3', 's0');
    await cluster.advance(1000);
    // Block the other nodes, so that the request cannot be proxied through them.
    for (const id of ['n1', 'n2']) cluster.network.block('a', id);
    const { value } = await cluster.result(client.admin('status', {}, { node: 'n3', timeout_ms: 1000 }));
    expect(value).to.include({ node: 'n3', address: '127.0.0.1:7203' });
  });

  it('reconnects two non-initial members that change their addresses at the same time, even without a quorum', async () => {
    const cluster = await startFiveNodeCluster();
    for (const id of ['n2', 'n3']) cluster.kill(id);
    restartAt(cluster, { n4: '127.0.0.1:7204', n5: '127.0.0.1:7205' });
    await cluster.advance(500);
    expect(memberAsSeenBy(cluster, 'n4', 'n5')?.connected).to.equal(true);
    cluster.start('n2', 'n3');
    await waitUntilAddressesKnown(cluster);
  });

  it('reconnects members that swap addresses while all initial members also change address', async () => {
    const cluster = await startFiveNodeCluster();
    const [n4, n5] = [cluster.address('n5'), cluster.address('n4')];
    restartAt(cluster, { n1: '127.0.0.1:7201', n2: '127.0.0.1:7202', n3: '127.0.0.1:7203', n4, n5 });
    await waitUntilAddressesKnown(cluster);
  });
});
