/** Tests that pods with new IP addresses are reached while DNS still returns a stale answer for their names. */
import { expect } from 'chai';
import { encodeFrame } from '../../../../node/network/raw-frames.js';
import { dial } from '../../../../protocol/wire/connection.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { hello, welcome } from '../../../support/protocol/handshake-messages.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { DNS_TTL_MS, type PodOptions, SERVICE_ADDRESS, SimulatedPods } from '../../cluster/pods.js';
import { EnqueueLoad, makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

/** Three steps of this length end before the first stale answer expires. */
const POD_READY_MS = 7000;

describe('pods whose names are stale', () => {
  let cluster: SimulatedCluster;
  let pods: SimulatedPods;

  const peersOf = (id: string) =>
    cluster
      .machine(id)
      .node?.state()
      .members.filter((member) => member.id !== id);
  const isFullyLinked = () => cluster.ids.every((id) => peersOf(id)?.every(({ connected }) => connected));
  const waitUntilReady = (ids: readonly string[], limit_ms = POD_READY_MS) =>
    cluster.until(() => ids.every((id) => pods.isReady(id)), limit_ms);

  async function start(options: PodOptions = {}, simulation: SimulationOptions = {}) {
    cluster = new SimulatedCluster(1, { probesQuorum: true, ...simulation });
    pods = new SimulatedPods(cluster, options);
    await waitUntilReady(cluster.ids, STEP_TIMEOUT_MS);
  }

  async function replace(id: string): Promise<void> {
    await pods.delete(id);
    pods.create(id);
    await waitUntilReady([id]);
  }

  /** Returns the node that welcomes a client whom `relay` proxies to `to`, or the error. */
  async function proxy(relay: string, to: string): Promise<string> {
    const scheduler = cluster.time.createProcess('prober');
    const env = { scheduler, network: cluster.network.forProcess(scheduler), random: cluster.random };
    let result = '';
    const connection = dial(env, `${pods.hostOf(relay)}:7101`, hello({ role: 'client', cluster: '', to }), {
      onReady: (_, { id, cluster: name }) => {
        result = `${id} of ${name.split('#')[0]}`;
      },
      onMessage() {},
      onClose: (_, { message }) => {
        result ||= message;
      },
    });
    await cluster.until(() => result !== '', STEP_TIMEOUT_MS);
    connection.destroy();
    return result;
  }

  /** Listens at `host`, and responds to anything with `response`. Returns the number of connections so far. */
  function listenAsStranger(host: string, response?: WireMessage): () => number {
    let count = 0;
    cluster.network.forProcess(cluster.time.createProcess('stranger')).listen(
      `${host}:7101`,
      (socket) => {
        count++;
        return { open() {}, data: () => response && socket.write(encodeFrame(response)), drain() {}, close() {} };
      },
      () => {},
    );
    return () => count;
  }

  const ROLLOUTS: Record<string, PodOptions> = {
    'old addresses refuse connections': {},
    'old addresses drop packets': { oldAddress: 'drops' },
    'DNS has cached that the names do not exist': { cachesAbsence: true },
    'the resolver is slow': { staleLookup_ms: 15_000 },
    'the pods have IPv6 addresses': { family: 'ipv6' },
    'sockets report IPv4-mapped addresses': { family: 'mapped' },
  };
  for (const [condition, options] of Object.entries(ROLLOUTS))
    it(`fail no write in a rollout, and serve keys and files at once, if ${condition}`, async () => {
      await start(options);
      const client = await cluster.result(cluster.client('a', { nodes: [SERVICE_ADDRESS], timeout_ms: 5000 }));
      const load = new EnqueueLoad(cluster, client, { depth: 1, pause_ms: 100 });
      const staleUntil = cluster.time.now() + DNS_TTL_MS;
      for (const id of cluster.ids.toReversed()) {
        await replace(id);
        await makeLeader(cluster, id, 'c', 's0');
        await load.waitForAcks(3);
      }
      await cluster.result(client.cache({ durability: 'memory' }).set('city', 'Oslo'));
      await cluster.result(client.files.put('a', Buffer.from('x')));
      await load.stop();
      expect(load.failures).to.deep.equal([]);
      expect(isFullyLinked()).to.equal(true);
      expect(cluster.time.now(), 'all names are still stale').to.be.below(staleUntil);
    });

  it('find each other through the remaining pod if two are replaced at once', async () => {
    await start({ oldAddress: 'drops' });
    for (const id of ['n1', 'n2']) await pods.delete(id);
    for (const id of ['n1', 'n2']) pods.create(id);
    await cluster.until(isFullyLinked, POD_READY_MS);
  });

  it('link again after a connection reset', async () => {
    await start();
    for (const id of ['n3', 'n2']) await replace(id);
    for (const [a, b] of ['n1 n2', 'n1 n3', 'n2 n3'].map((pair) => pair.split(' ')))
      cluster.network.reset(a ?? '', b ?? '');
    expect(isFullyLinked()).to.equal(false);
    await cluster.until(isFullyLinked, POD_READY_MS);
  });

  it('recover when the answers expire if all are replaced at once', async () => {
    await start({ oldAddress: 'drops' });
    for (const id of cluster.ids) await pods.delete(id);
    for (const id of cluster.ids) pods.create(id);
    await waitUntilReady(cluster.ids, DNS_TTL_MS + POD_READY_MS);
    expect(isFullyLinked()).to.equal(true);
  });

  it('are proxied to the right member if they have swapped their addresses', async () => {
    await start();
    const [second, third] = [pods.hostOf('n2'), pods.hostOf('n3')];
    for (const id of ['n2', 'n3']) await pods.delete(id);
    pods.create('n2', third);
    pods.create('n3', second);
    await cluster.until(isFullyLinked, POD_READY_MS);
    expect([await proxy('n1', 'n2'), await proxy('n1', 'n3')]).to.deep.equal(['n2 of sim', 'n3 of sim']);
  });

  const STRANGERS: Record<string, WireMessage | undefined> = {
    'another member': welcome({ id: 'n2', cluster: 'sim' }),
    'a node with the same ID in another cluster': welcome({ id: 'n3', cluster: 'other', incarnation: 'other' }),
    'a node that refuses the cluster': { kind: 'refused', code: 'WRONG_CLUSTER', message: 'other', details: {} },
    'a program that never responds': undefined,
  };
  for (const [stranger, response] of Object.entries(STRANGERS))
    it(`are proxied to by name if the address that they report leads to ${stranger}`, async () => {
      await start();
      // As behind NAT, the pod's own view of its address is wrong for its peers.
      cluster.network.hostByProcess.set('n3', '172.17.0.2');
      const countConnections = listenAsStranger('172.17.0.2', response);
      cluster.network.reset('n1', 'n3');
      await cluster.advance(1000);
      const before = countConnections();
      expect([await proxy('n1', 'n3'), await proxy('n1', 'n3')]).to.deep.equal(['n3 of sim', 'n3 of sim']);
      expect(countConnections() - before, 'the proxy remembers the address that worked').to.equal(1);
    });

  it('are reached if a sidecar proxy hides the source of their connections', async () => {
    await start();
    cluster.network.translateSource = () => '127.0.0.6';
    for (const id of cluster.ids.toReversed()) await replace(id);
    expect(await proxy('n1', 'n3')).to.equal('n3 of sim');
  });

  it('are no longer dialled at an IP address that has refused, and are reported as down by name', async () => {
    await start({ cachesAbsence: true });
    await replace('n3');
    await pods.delete('n3');
    await cluster.advance(POD_READY_MS);
    const countConnections = listenAsStranger(pods.hostOf('n3'));
    await cluster.advance(POD_READY_MS);
    expect(countConnections()).to.equal(0);
    expect(peersOf('n1')?.at(-1)?.unreachable).to.include({ cause: 'dns', address: 'n3.pods:7101' });
  });
});
