/** Tests that a restarted node is ready only once its clients are back, and that this wait prolongs no outage. */
import { expect } from 'chai';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import { Fleet } from './fleet-fixture.js';

const CLIENTS = 20;
const WAITING = /^the node is waiting for \d+ clients? to reconnect$/;

describe('readiness after a restart under a fleet of clients', () => {
  let cluster: SimulatedCluster;
  let fleet: Fleet;

  const reasonOf = (id: string) => cluster.machine(id).node?.notInQuorumReason();
  const isWaiting = (id: string) => WAITING.test(reasonOf(id) ?? '');

  async function start(clients = CLIENTS, options: SimulationOptions = {}): Promise<void> {
    cluster = await startCluster({ probesQuorum: true, ...options });
    fleet = await new Fleet(cluster).grow(clients, { ttl_ms: 600_000 });
    await cluster.advance(2000);
  }

  /** Returns true if any of the nodes has waited for clients before it was ready. */
  async function untilReady(ids: readonly string[], timeout_ms = STEP_TIMEOUT_MS): Promise<boolean> {
    let hasWaited = false;
    await cluster.until(() => {
      hasWaited ||= ids.some(isWaiting);
      return ids.every((id) => reasonOf(id) === null);
    }, timeout_ms);
    return hasWaited;
  }

  async function restart(...ids: string[]): Promise<void> {
    for (const id of ids) cluster.kill(id);
    await cluster.advance(100);
    cluster.start(...ids);
  }

  /** Restarts n3 while no client can reach it, and returns once it waits for them. */
  async function restartWithoutClients(): Promise<void> {
    for (const name of fleet.names) cluster.processOf(name).pause();
    await restart('n3');
    await cluster.until(() => isWaiting('n3'), STEP_TIMEOUT_MS);
  }

  for (const [kind, options] of [
    ['their own names', {}],
    ['one name', { clientId: 'worker' }],
  ] as const)
    it(`passes on each node of a rolling restart only when all clients with ${kind} have reconnected`, async () => {
      await start(0);
      await fleet.grow(CLIENTS, options);
      for (const id of cluster.ids) {
        cluster.network.throttleAccepts(id, 100);
        await restart(id);
        expect(await untilReady([id]), id).to.equal(true);
        await cluster.advance(50);
        expect(fleet.countConnectedTo(id), id).to.equal(CLIENTS);
      }
      expect(fleet.lostLocks).to.equal(0);
    });

  it('gets its leaderships back only after the wait, so that clients need no relay to reach it', async () => {
    await start(100, { shards: 8 });
    const countLed = () => cluster.node('n3').state().leads;
    expect(countLed()).to.be.above(0);
    cluster.kill('n3');
    await cluster.advance(3000);
    cluster.network.throttleAccepts('n3', 200);
    cluster.start('n3');
    await cluster.until(() => isWaiting('n3'), STEP_TIMEOUT_MS);
    for (; isWaiting('n3'); await cluster.advance(500)) expect(countLed()).to.equal(0);
    await cluster.until(() => countLed() > 0, STEP_TIMEOUT_MS);
  });

  for (const fault of ['kill', 'cutPower'] as const)
    it(`waits for clients whose redial pause has grown during two minutes after \`${fault}\``, async () => {
      await start();
      cluster[fault]('n3');
      await cluster.advance(120_000);
      cluster.start('n3');
      await untilReady(['n3']);
      await cluster.advance(50);
      expect(fleet.countConnectedTo('n3')).to.equal(CLIENTS);
    });

  it('waits on each node of a cluster in which some nodes are no voters of the coordination group', async () => {
    await start(5, { nodeIds: ['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7'] });
    for (const id of ['n1', 'n7']) {
      cluster.network.throttleAccepts(id, 200);
      await restart(id);
      await untilReady([id]);
      await cluster.advance(50);
      expect(fleet.countConnectedTo(id), id).to.equal(5);
    }
  });

  it('reports the awaited clients in the status, also without the HTTP port', async () => {
    await start(CLIENTS, { probesQuorum: false });
    for (const name of fleet.names) cluster.processOf(name).pause();
    await restart('n3');
    await cluster.advance(1500);
    const operator = await cluster.result(cluster.client('operator'));
    const status = async () => (await cluster.result(operator.admin('status', {}, { node: 'n3' }))).value;
    expect(await status()).to.include({ awaited_clients: CLIENTS });
    await cluster.advance(3000);
    expect(await status()).to.not.have.property('awaited_clients');
  });

  it('does not count clients that have returned through a relay', async () => {
    await start(3);
    await restartWithoutClients();
    for (const name of fleet.names) {
      cluster.network.block(name, 'n3');
      cluster.processOf(name).resume();
    }
    await cluster.until(() => fleet.countConnectedTo('n3') === 0, STEP_TIMEOUT_MS);
    await cluster.until(() => fleet.countConnectedTo('n3') === 3, STEP_TIMEOUT_MS);
    expect(reasonOf('n3')).to.equal('the node is waiting for 3 clients to reconnect');
    await untilReady(['n3']);
  });

  it('does not wait if the cluster has no clients', async () => {
    await start(0);
    await restart('n3');
    expect(await untilReady(['n3'])).to.equal(false);
  });

  it('does not wait for clients that have closed', async () => {
    await start();
    cluster.kill('n3');
    await cluster.result(Promise.all(fleet.clients.map((client) => client.close())));
    cluster.start('n3');
    expect(await untilReady(['n3'])).to.equal(false);
  });

  for (const [what, nodeIds, restarted] of [
    ['a single node', ['n1'], ['n1']],
    ['all nodes', ['n1', 'n2', 'n3'], ['n1', 'n2', 'n3']],
    ['a majority', ['n1', 'n2', 'n3'], ['n2', 'n3']],
    ['one of two nodes', ['n1', 'n2'], ['n2']],
  ] as const)
    it(`does not wait after a restart of ${what}`, async () => {
      await start(CLIENTS, { nodeIds: [...nodeIds] });
      for (const name of fleet.names) cluster.processOf(name).pause();
      await restart(...restarted);
      expect(await untilReady(restarted)).to.equal(false);
    });

  it('does not wait if the other members have no link to each other', async () => {
    await start();
    for (const name of fleet.names) cluster.processOf(name).pause();
    cluster.kill('n3');
    cluster.network.block('n1', 'n2');
    cluster.network.block('n2', 'n1');
    await cluster.advance(10_000);
    cluster.start('n3');
    expect(await untilReady(['n3'])).to.equal(false);
  });

  it('stops waiting if a second node fails, and does not wait again when that node returns', async () => {
    await start();
    await restartWithoutClients();
    cluster.kill('n2');
    await cluster.advance(100);
    expect(reasonOf('n3')).to.equal(null);
    cluster.start('n2');
    await untilReady(['n2']);
    expect(reasonOf('n3')).to.equal(null);
  });

  it('stops waiting for clients that do not return, although new clients keep opening sessions', async () => {
    await start();
    await restartWithoutClients();
    for (let i = 0; i < 7; i++) {
      await fleet.grow(1);
      await cluster.advance(500);
    }
    expect(reasonOf('n3')).to.equal(null);
  });

  it('passes at the first request if the wait has run out before it', async () => {
    await start();
    for (const name of fleet.names) cluster.processOf(name).pause();
    await restart('n3');
    await cluster.advance(10_000);
    expect(reasonOf('n3')).to.equal(null);
  });

  it('stops waiting after a minute, although clients are still returning', async () => {
    await start(70);
    await restartWithoutClients();
    const reasons: (string | null | undefined)[] = [];
    for (const name of fleet.names.slice(0, 62)) {
      cluster.processOf(name).resume();
      await cluster.advance(1000);
      reasons.push(reasonOf('n3'));
    }
    expect(reasons[50]).to.match(WAITING);
    expect(reasons.at(-1)).to.equal(null);
  });
});
