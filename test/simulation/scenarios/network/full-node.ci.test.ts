/** Tests a cluster whose nodes are at their connection limit. */

import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import type { MessageOf } from '../../../../protocol/wire/messages.js';
import { connectionNotes } from '../../../../tui/health/limit-problems.js';
import { DEFAULT_PLACE } from '../../../../tui/syntax/advice.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, RawClient } from '../scenario-helpers.js';

type Hello = Partial<MessageOf<'hello'>>;

import { Fleet } from './fleet-fixture.js';

const SECRET = `ann@sim/${'x'.repeat(43)}`;
const ANN = { user: 'ann', secret: () => Buffer.from(SECRET), trust: null };
const OPERATOR: Hello = { features: ['purpose:operator'] };
const KEEPALIVE: Hello = { features: ['purpose:keepalive'] };

describe('a node at its connection limit', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function start(hasUsers = false): Promise<void> {
    cluster = new SimulatedCluster(1, { connections: 80 });
    cluster.network.hasCertificates = hasUsers;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    client = await cluster.result(cluster.client('app'));
    if (hasUsers)
      await cluster.result(client.command('user.set', ['ann', [['write', 'all', '']], 0, hashSecret(SECRET), 0]));
    await cluster.advance(1000);
  }

  const admitted = (): Hello => ({
    cluster: JSON.parse(cluster.disk('n1').contents('/n1/identity.json').toString()).cluster,
  });
  const usedSlots = () => cluster.node('n1').metrics.rows('concord_client_connections')[0]?.[2] ?? 0;

  /** Returns the number of connections that the node accepts. */
  async function open(node: string, hello: Hello = {}, count = 200): Promise<number> {
    const clients = Array.from({ length: count }, () => new RawClient(cluster, node, hello));
    await cluster.advance(100);
    return clients.filter(({ closeReason }) => closeReason === '').length;
  }

  async function fillAll(...hellos: Hello[]): Promise<void> {
    for (const node of cluster.ids) for (const hello of [{}, ...hellos]) await open(node, hello);
  }

  async function expectLockToOutlastBlock(holder: Cluster, name: string): Promise<void> {
    const lock = await cluster.result(holder.lock('a').acquire());
    cluster.processOf(name).blockEventLoop();
    await cluster.advance(40_000);
    cluster.processOf(name).resume();
    await cluster.advance(1000);
    expect(lock.signal.aborted).to.equal(false);
    await cluster.result(lock.release());
  }

  it('refuses a new client with an error that names the setting', async () => {
    await start();
    await fillAll();
    const error = await expectFailure(cluster, cluster.client('late'));
    expect(error.message).to.include('setting `connections`').and.not.include('no response');
    expect(error.hint).to.include('setting "connections"').and.not.include('addresses');
  });

  it('logs one warning per minute while it refuses clients', async () => {
    await start();
    const countWarnings = () => cluster.faultCounts.get('n1 connection limit reached');
    await open('n1');
    expect(countWarnings()).to.equal(1);
    await cluster.advance(60_000);
    await open('n1');
    expect(countWarnings()).to.equal(2);
  });

  it('names the setting in the errors of later calls that need the node', async () => {
    await start();
    cluster.processOf('app').blockEventLoop();
    cluster.network.reset('app', 'n1');
    await cluster.advance(100);
    for (const hello of [{}, admitted()]) await open('n1', hello);
    cluster.processOf('app').resume();
    await cluster.advance(4000);
    for (const call of [client.lock('a').tryAcquire(), client.admin('status', null, { node: 'n1' })].map((promise) =>
      (promise as Promise<never>).catch((error: ConcordError) => error),
    ))
      expect((await cluster.result(call)).hint).to.include('setting "connections"');
  });

  it('admits an operator, whatever the applications have used', async () => {
    await start();
    await fillAll(admitted(), KEEPALIVE);
    expect(await open('n1', OPERATOR, 1)).to.equal(1);
    expect(await open('n1', { ...OPERATOR, to: 'n2' }, 1), 'through a proxy').to.equal(1);
    expect(await open('n1', { features: ['os_user:root', 'purpose:application'] }, 1), 'with-lock').to.equal(0);
  });

  it('keeps the lock of a client whose event loop is blocked', async () => {
    await start();
    await fillAll(admitted(), OPERATOR);
    await expectLockToOutlastBlock(client, 'app');
  });

  for (const isProxied of [false, true])
    it(`lets more keepalive threads than its reserve holds take turns${isProxied ? ' as their proxy' : ''}`, async () => {
      await start();
      const count = isProxied ? 30 : 50;
      if (isProxied)
        for (let i = 0; i < count; i++) for (const id of ['n1', 'n3']) cluster.network.block(`app${i}`, id);
      const fleet = await new Fleet(cluster).grow(count);
      await fillAll(admitted());
      for (const name of fleet.names) cluster.processOf(name).blockEventLoop();
      await cluster.advance(30_000);
      for (const name of fleet.names) cluster.processOf(name).resume();
      await cluster.advance(1000);
      expect(fleet.lostLocks).to.equal(0);
    });

  it('lets an admitted client reconnect and transfer files, while new clients compete for its slots', async () => {
    await start();
    await fillAll();
    cluster.processOf('app').blockEventLoop();
    for (const node of cluster.ids) cluster.network.reset('app', node);
    await fillAll();
    cluster.processOf('app').resume();
    await cluster.result(client.files.put('a', Buffer.alloc(500_000, 1)));
    expect(client.members.filter(({ connected }) => connected)).to.have.length(3);
  });

  it("admits another member's cache and file transfers", async () => {
    await start();
    await fillAll(admitted(), KEEPALIVE, OPERATOR);
    for (const id of ['cache:n2', 'files:n2']) expect(await open('n1', { id }, 1), id).to.equal(1);
  });

  it('frees the slot of a proxied connection when it closes', async () => {
    await start();
    const before = usedSlots();
    await open('n1', { to: 'n2' }, 10);
    expect(usedSlots()).to.equal(before + 10);
    cluster.kill('n2');
    await cluster.advance(3000);
    expect(usedSlots()).to.be.at.most(before + 1);
  });

  it('is reported before it is full, but not in the field that fails `health` of release 0.8.0', async () => {
    await start();
    const describeLimits = async () => {
      const reports = cluster.ids.map((node) => client.admin('status', null, { node }));
      const states = (await cluster.result(Promise.all(reports))).map(({ value }) => value as NodeState);
      expect(states.flatMap(({ near_limits }) => near_limits)).to.deep.equal([]);
      return connectionNotes({ members: states.map((state) => ({ state })) })
        .map((note) => DEFAULT_PLACE.render(note))
        .join();
    };
    expect(await describeLimits()).to.equal('');
    for (const node of ['n1', 'n2']) await open(node, {}, 65);
    expect(await describeLimits())
      .to.match(/n1 is at \d+% of its limit of client connections/)
      .and.match(/n2 is at \d+%/);
  });

  describe('with users', () => {
    /** Starts clients of the user until one is refused. */
    async function fillUser(): Promise<Cluster[]> {
      const clients: Cluster[] = [];
      for (;;) {
        const next = await cluster.result(cluster.client(`ann${clients.length}`, {}, ANN).catch(() => null));
        if (next === null) return clients;
        clients.push(next);
      }
    }

    it('gives one user half of the connections, and warns of that limit', async () => {
      await start(true);
      expect(await fillUser()).to.have.length(39);
      const { value } = await cluster.result(client.admin('status', null, { node: 'n1' }));
      expect((value as NodeState).connection_warnings?.map(({ metric }) => metric)).to.deep.equal(['user_connections']);
    });

    it('gives no reserved connection to a stranger without a secret, whatever they claim', async () => {
      await start(true);
      const [holder] = await fillUser();
      await open('n1', { features: ['purpose:application'] });
      const before = usedSlots();
      for (const hello of [OPERATOR, KEEPALIVE, admitted(), { id: 'cache:n2' }, { ...OPERATOR, to: 'n2' }]) {
        const strangers = Array.from({ length: 30 }, () => new RawClient(cluster, 'n1', hello, { asNobody: true }));
        await cluster.advance(200);
        expect(strangers.filter(({ closeReason }) => closeReason === 'LOGIN_FAILED')).to.have.length(30);
      }
      expect(usedSlots()).to.equal(before);
      expect(await open('n1', OPERATOR)).to.equal(32);
      await expectLockToOutlastBlock(holder as Cluster, 'ann0');
    });
  });
});
