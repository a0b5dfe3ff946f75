/** Tests which node a client sends its cache calls to. The fake nodes respond to them as each test directs. */
import { expect } from 'chai';
import { type Cluster, type ConnectOptions, connect } from '../../../../../protocol/client/index.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ErrorCode } from '../../../../../protocol/errors.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

const MEMORY = { durability: 'memory' } as const;

describe('routing of cache calls', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let clients: Cluster[];
  let client: Cluster;
  /** How n2, the leader of the only shard, responds. */
  let homeMode: 'serve' | 'hold' | ErrorCode;
  let heldResponses: (() => void)[];
  /** Each received write, as its sequence number and node. */
  let writes: string[];

  async function addClient(options?: Partial<ConnectOptions>): Promise<Cluster> {
    const added = await env.result(connect({ nodes: fake.addresses, env, ...options }));
    await env.until(() => added.members.every(({ connected }) => connected));
    clients.push(added);
    return added;
  }

  async function elect(node: string): Promise<void> {
    fake.elect('s0', node);
    await env.pass(20);
  }

  const serverOf = async (reader: Cluster) => (await env.result(reader.cache().entry('k')))?.node;
  const servers = () => Promise.all(clients.map(async (reader) => (await reader.cache().entry('k'))?.node));
  const countHomeReads = () => fake.node('n2').received.filter(({ kind }) => kind === 'cache_read').length;

  beforeEach(async () => {
    env = new FakeEnv(3);
    fake = new FakeCluster(env);
    [clients, heldResponses, writes, homeMode] = [[], [], [], 'serve'];
    for (const node of fake.nodes)
      node.intercept = (message, connection) => {
        if (message.kind !== 'cache_read' && message.kind !== 'cache_write') return false;
        if (message.kind === 'cache_write') writes.push(`${message.number} ${node.id}`);
        const { correlation } = message;
        const result = encode(message.kind === 'cache_read' ? [encode(1), 1, 'E', 'hit'] : [1, 'M']);
        const reply = () =>
          connection.send({ kind: 'reply', correlation, group: '', term: 0, index: 0, ok: true, result });
        if (node.id !== 'n2' || homeMode === 'serve') reply();
        else if (homeMode === 'hold') heldResponses.push(reply);
        else
          connection.send({ kind: 'failure', correlation, code: homeMode, message: '', definite: true, details: {} });
        return true;
      };
    fake.elect('s0', 'n2');
    client = await addClient();
    await addClient({ nodes: fake.addresses.reverse() });
  });

  afterEach(() => env.result(Promise.all(clients.map((each) => each.close()))));

  it("uses the shard's leader, and stays there until another leader is elected", async () => {
    expect(await env.result(servers())).to.deep.equal(['n2', 'n2']);
    await elect('');
    expect(await env.result(servers())).to.deep.equal(['n2', 'n2']);
    await elect('n3');
    expect(await env.result(servers())).to.deep.equal(['n3', 'n3']);
  });

  it('uses the first node for the textbook cache and without `follow`', async () => {
    const { scheduler, network, random } = env;
    for (const options of [{ follow: false }, { env: { scheduler, network, random, usesTextbookCache: true } }])
      expect(await serverOf(await addClient(options))).to.equal('n1');
  });

  const FAILURES = {
    'is unreachable': () => fake.node('n2').kill(),
    'is cut off': () => fake.node('n2').learnLeader('c', { term: 9, leader: '' }),
    'is stopping': () => {
      homeMode = 'STOPPING';
    },
    'has no lease': () => {
      homeMode = 'NO_LEADER';
    },
  };
  for (const [title, fail] of Object.entries(FAILURES))
    it(`uses one substitute in all clients if the home ${title}`, async () => {
      fail();
      await env.pass(1500);
      for (let i = 0; i < 5; i++) expect(await env.result(servers())).to.deep.equal(['n1', 'n1']);
      expect(countHomeReads()).to.be.at.most(clients.length);
    });

  it('returns to the home once a probe shows that it has its lease again', async () => {
    for (const mode of ['NO_LEADER', 'NO_LEADER', 'serve'] as const) {
      homeMode = mode;
      expect(await serverOf(client)).to.equal('n1');
      await env.pass(1500);
    }
    expect(await serverOf(client)).to.equal('n2');
  });

  for (const call of ['get', 'ttl', 'delete'] as const)
    it(`sends ${call}() to the log if the shard loses its leader just after a cache rejects it`, async () => {
      fake.node('n2').intercept = (message, connection) => {
        if (message.kind !== 'cache_read' && message.kind !== 'cache_write') return false;
        const failure = { code: 'NO_LEADER', message: '', definite: true, details: { unreachable_shard: 's0' } };
        connection.send({ kind: 'failure', correlation: message.correlation, ...failure });
        fake.elect('s0', '');
        return true;
      };
      let hasEnded = false;
      client
        .cache(MEMORY)
        [call]('k')
        .catch(() => {})
        .finally(() => (hasEnded = true));
      await env.pass(1000);
      expect(hasEnded).to.equal(false);
      await elect('n3');
      await env.until(() => fake.node('n3').received.some(({ kind }) => kind === 'command'));
    });

  it("holds a key's writes for its new home until the previous home has responded", async () => {
    homeMode = 'hold';
    const cache = client.cache(MEMORY);
    const calls: Promise<unknown>[] = [cache.set('k', 1), cache.set('k', 2)];
    await elect('n3');
    const expiring = cache.set('k', 3, { timeout_ms: 100 }).catch((error: unknown) => error);
    calls.push(cache.set('k', 4), cache.set('k', 5), cache.set('other', 6));
    await env.pass(1000);
    expect(await expiring).to.include({ code: 'DEADLINE', definite: true });
    expect(writes.splice(0)).to.deep.equal(['1 n2', '2 n2', '6 n3']);
    for (const respond of heldResponses) respond();
    await env.result(Promise.all(calls));
    expect(writes).to.deep.equal(['4 n3', '5 n3']);
  });

  it('lets a small write pass a burst of large writes, unless the burst has its key', async () => {
    const cache = client.cache(MEMORY);
    const burst = Array.from({ length: 20 }, (_, i) => cache.set(`large${i}`, Buffer.alloc(500_000)));
    await env.result(Promise.all([...burst, cache.set('large19', 21), cache.set('small', 22)]));
    expect(writes.slice(-2)).to.deep.equal(['20 n2', '21 n2']);
  });

  it('does not hold a write behind one that is stuck at a node that is cut off', async () => {
    homeMode = 'hold';
    const stuck = client.cache(MEMORY).set('k', 1, { timeout_ms: 60_000 });
    FAILURES['is cut off']();
    await elect('n3');
    await env.result(client.cache(MEMORY).set('k', 2));
    for (const respond of heldResponses) respond();
    await env.result(stuck);
    expect(writes).to.deep.equal(['1 n2', '2 n3']);
  });
});
