/** Programs that log in: each may do what an operator has allowed it, and nothing else. */

import net from 'node:net';
import { expect } from 'chai';
import { parseAddress } from '../../protocol/address.js';
import type { Cluster } from '../../protocol/client/index.js';
import { dial } from '../../protocol/connection.js';
import type { Env } from '../../protocol/env.js';
import { type MessageOf, PROTOCOL_VERSION } from '../../protocol/messages.js';
import { METRIC_PREFIX } from '../../protocol/metrics.js';
import { realEnv } from '../../protocol/tcp.js';
import { SecretNetwork } from '../../protocol/tls/secret-network.js';
import { LOGIN_METRICS } from '../unit/process-metrics.js';
import { networkKnowing } from '../unit/trusting-network.js';
import { CertifiedCluster } from './certified-cluster.js';
import type { TestCluster } from './cluster.js';
import { refusal } from './local-cluster.js';
import { standStill } from './program.js';
import { until } from './until.js';

/** What a client says first. */
function greeting(secret: string): MessageOf<'hello'> {
  const rest = { incarnation: '', bootstrapped: false, address: '', features: [], recorded: '', as_of: 0, to: '' };
  const protocol = PROTOCOL_VERSION;
  return { kind: 'hello', protocol, cluster: '', role: 'client', id: 'raw', auth: Buffer.from(secret), ...rest };
}

/** What a node says to that: `welcome`, or why not. */
function answerTo(env: Env, address: string, hello: MessageOf<'hello'>): Promise<string> {
  return new Promise((resolve) => {
    dial(env, address, hello, {
      onReady(connection, { id }) {
        resolve(hello.to === '' ? 'welcome' : `welcome by ${id}`);
        connection.end();
      },
      onMessage() {},
      onClose: (_, { error, message }) => resolve(`${error?.code}: ${message}`),
    });
  });
}

describe('user authentication and permissions', () => {
  // As in certificates.test.ts.

  let certified: CertifiedCluster;
  let cluster: TestCluster;
  let operator: Cluster;
  const user = (name: string, may: string) => certified.user(name, may);

  before(async () => {
    certified = await CertifiedCluster.make({ election_ms: null });
    ({ cluster, operator } = certified);
  });
  after(() => certified[Symbol.asyncDispose]());

  it('authenticates a client with only a secret, and enforces its permissions', async () => {
    const secret = await user('resizer', 'write queue=jobs* key=img:* file=img/* read key=conf:*');
    const client = await cluster.client({ secret });
    await client.queue('jobs').produce({ resize: 'a.png' });
    expect((await client.queue('jobs').dequeue())?.body).to.deep.equal({ resize: 'a.png' });
    await client.cache().set('img:1', 'small');
    await client.files.put('img/a.png', Buffer.from('picture'));
    expect(await client.cache().get('conf:size')).to.equal(undefined);
    const error = await refusal(client.queue('mail').produce('spam'), 'FORBIDDEN');
    expect(error.message).to.contain('user resizer lacks the permission `write queue=mail`');
    await refusal(client.cache().set('conf:size', 5), 'FORBIDDEN');
    await refusal(client.lock('deploy').acquire(), 'FORBIDDEN');
    await refusal(client.admin('status', {}), 'FORBIDDEN');
    await refusal(client.command('user.set', ['resizer', [['operate', '', '']], 2, null, 0]), 'FORBIDDEN');
  });

  it('reports the missing permission if a user may not observe node status', async () => {
    const client = await cluster.client({ secret: await user('blind', 'write queue=a') });
    const reasons = new Set<string>();
    client.observe((news) => news.kind === 'down' && reasons.add(news.reason));
    await until('a node has reported the reason', () => reasons.size > 0);
    expect([...reasons]).to.deep.equal(['subscribe: user blind lacks the permission `read all`']);
  });

  it('rejects a fencing token for a lock that the user may not use', async () => {
    const client = await cluster.client({ secret: await user('builder', 'write queue=builds lock=build') });
    const lock = await client.lock('build').acquire();
    await client.queue('builds').produce(1, { fence: `build:${lock.token}` });
    await refusal(client.queue('builds').produce(1, { fence: 'deploy:9000000000' }), 'FORBIDDEN');
  });

  it("keeps a user's lock while the event loop is blocked, because the keepalive thread also logs in", async () => {
    const client = await cluster.client({ secret: await user('busy', 'write lock=*'), ttl_ms: 2000 });
    const lock = await client.lock('long').acquire();
    standStill(6000);
    await lock.release();
  });

  it("does not let a user close another user's session", async () => {
    const [one, other] = await Promise.all(
      ['ann', 'ben'].map(async (name) => cluster.client({ secret: await user(name, 'write all') })),
    );
    if (one === undefined || other === undefined) throw new Error('expected two clients');
    await Promise.all([one, other].map((client) => client.queue().produce('opens a session')));
    await refusal(other.command('session.close', [one.session.id]), 'FORBIDDEN');
    await operator.command('session.close', [one.session.id]);
  });

  it('returns the same error for an unknown user and a wrong secret', async () => {
    const secret = await user('known', 'read all');
    const [before = '', after = ''] = secret.split('/');
    const wrong = `${before}/${after.startsWith('A') ? 'B' : 'A'}${after.slice(1)}`;
    const errors = [wrong, secret.replace('known', 'unknown')].map((text) =>
      refusal(cluster.client({ secret: text }), 'LOGIN_FAILED'),
    );
    const [one, other] = await Promise.all(errors);
    expect(one?.message).to.equal(other?.message);
    await refusal(cluster.client(), 'TLS_NEEDED');
  });

  it("never accepts a user's secret as a node's credential", async () => {
    const secret = await user('impostor', 'operate');
    const env = { ...realEnv(), network: new SecretNetwork(secret) };
    // The first connection finds out whom it talks to.
    await (await cluster.client({ env })).close();
    const hello = { ...greeting(secret), role: 'peer', id: 'n2', cluster: 'test' };
    expect(await answerTo(env, cluster.addresses[0] ?? '', hello)).to.match(/^LOGIN_FAILED.*cluster's TLS certificate/);
  });

  it('proxies a user to another node only after a successful login', async () => {
    const secret = await user('far', 'read all');
    const env = { ...realEnv(), network: networkKnowing({ name: 'concord', ca: certified.ca }) };
    const [n1 = ''] = cluster.addresses;
    expect(await answerTo(env, n1, { ...greeting(secret), to: 'n2' })).to.equal('welcome by n2');
    expect(await answerTo(env, n1, { ...greeting(`${secret.slice(0, -1)}-`), to: 'n2' })).to.match(/^LOGIN_FAILED/);
  });

  it('does not expose the secret on the wire, and rejects a replayed handshake', async () => {
    const [address = ''] = cluster.addresses;
    const heard: Buffer[] = [];
    const wire = net.createServer((near) => {
      const far = net.connect(parseAddress(address));
      near.on('data', (chunk) => heard.push(chunk)).pipe(far);
      far.pipe(near);
      for (const end of [near, far]) end.on('error', () => {});
    });
    await new Promise<void>((resolve) => wire.listen(0, '127.0.0.1', resolve));
    const { port } = wire.address() as net.AddressInfo;
    const secret = await user('recorded', 'write all');
    const env = { ...realEnv(), network: networkKnowing({ name: 'concord', ca: certified.ca }) };
    expect(await answerTo(env, `127.0.0.1:${port}`, greeting(secret))).to.equal('welcome');
    const said = Buffer.concat(heard);
    expect(said.includes(secret), 'the secret is not on the wire').to.equal(false);
    const answer = await new Promise<Buffer>((resolve) => {
      const parts: Buffer[] = [];
      const replay = net.connect(parseAddress(address), () => replay.write(said));
      replay.on('data', (chunk) => parts.push(chunk)).on('error', () => {});
      replay.once('close', () => resolve(Buffer.concat(parts)));
    });
    // An alert is all that there is behind the beginning of TLS: nobody was welcomed.
    expect(answer.length).to.be.below(2000);
    wire.close();
  });

  it('keeps admitting users during a flood of idle connections', async () => {
    const client = await cluster.client({ secret: await user('late', 'write all') });
    const address = cluster.addresses[0] ?? '';
    // From an address at which no member is: those may have as many as they need.
    const silent = Array.from({ length: 100 }, () =>
      net.connect({ ...parseAddress(address), localAddress: '127.0.0.9' }).on('error', () => {}),
    );
    await until(
      'most idle connections are closed',
      () => silent.filter(({ destroyed }) => destroyed).length >= 100 - 32,
    );
    await client.queue().produce('still served');
    const next = await cluster.client({ secret: await user('next', 'write all') });
    await next.queue().produce('let in');
    for (const socket of silent) socket.destroy();
  });

  it('exports metrics for logged-in users and failed logins', async () => {
    const client = await cluster.client({ secret: await user('heavy', 'write all') });
    const rows = async () => (await Promise.all(LOGIN_METRICS.map((name) => most(name)))) as readonly number[];
    const most = async (name: string) => {
      const nodes = [...cluster.nodes.keys()].map((node) => operator.admin('metrics', { pattern: name }, { node }));
      const found = (await Promise.all(nodes)).flatMap(({ value }) => value as [string, object, number][]);
      return Math.max(...found.filter(([full]) => full === METRIC_PREFIX + name).map(([, , value]) => value));
    };
    const body = 'x'.repeat(500_000);
    let isOver = false;
    const load = Promise.all(
      Array.from({ length: 8 }, async () => {
        while (!isOver) await client.queue('heavy').produce(body);
        await client.queue('heavy').size();
      }),
    );
    await until('every login metric is above zero', async () => (await rows()).every((value) => value > 0));
    isOver = true;
    await load;
  });

  it('applies a permission change and a user removal to a connected client', async () => {
    const client = await cluster.client({ secret: await user('temp', 'write queue=a') });
    await client.queue('a').produce(1);
    await operator.command('user.set', ['temp', [['write', 'queue', 'b']], 2, null, 0]);
    await until('the revoked permission is denied', () =>
      client
        .queue('a')
        .produce(1)
        .then(
          () => false,
          () => true,
        ),
    );
    await client.queue('b').produce(1);
    await operator.command('user.remove', ['temp']);
    await until('the removed user is locked out', () =>
      client
        .queue('b')
        .produce(1, { timeout_ms: 500 })
        .then(
          () => false,
          () => true,
        ),
    );
  });
});
