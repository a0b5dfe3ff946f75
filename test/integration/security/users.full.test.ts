/** Tests user authentication and permissions on real nodes: each client may do only what an operator has allowed. */

import { spawnSync } from 'node:child_process';
import net from 'node:net';
import { expect } from 'chai';
import type { Cluster, ConcordError } from '../../../protocol/client/index.js';
import { parseAddress } from '../../../protocol/platform/address.js';
import type { Env } from '../../../protocol/platform/env.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { METRIC_PREFIX } from '../../../protocol/schema/metrics.js';
import { SecretNetwork } from '../../../protocol/tls/secret-network.js';
import { dial } from '../../../protocol/wire/connection.js';
import { type MessageOf, PROTOCOL_VERSION } from '../../../protocol/wire/messages.js';
import { itIf, LINUX } from '../../support/conditional-tests.js';
import { LOGIN_METRICS } from '../../support/node/process-metrics.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import type { TestCluster } from '../../support/processes/cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { createTrustingNetwork } from '../../support/protocol/trusting-network.js';
import { createCommandContext, runLine } from '../../support/tui/command-fakes.js';
import { until } from '../../support/until.js';

/** Builds a client's hello message with the given secret. */
function createHello(secret: string): MessageOf<'hello'> {
  const rest = { incarnation: '', bootstrapped: false, address: '', features: [], recorded: '', as_of: 0, to: '' };
  const protocol = PROTOCOL_VERSION;
  return { kind: 'hello', protocol, cluster: '', role: 'client', id: 'raw', auth: Buffer.from(secret), ...rest };
}

/** Sends a hello message and resolves to 'welcome', or to the reason for the rejection. */
function sendHello(env: Env, address: string, hello: MessageOf<'hello'>): Promise<string> {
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
  // A three-node cluster with TLS, shared by all tests.

  let tlsCluster: CertifiedCluster;
  let cluster: TestCluster;
  let operator: Cluster;
  const createUser = (name: string, permissions: string) => tlsCluster.createUser(name, permissions);

  before(async () => {
    tlsCluster = await CertifiedCluster.make();
    ({ cluster, operator } = tlsCluster);
  });
  after(() => tlsCluster[Symbol.asyncDispose]());

  it('authenticates a client with only a secret, and enforces its permissions', async () => {
    const secret = await createUser('resizer', 'write queue=jobs* key=img:* file=img/* read key=conf:*');
    const client = await cluster.client({ secret });
    await client.queue('jobs').produce({ resize: 'a.png' });
    expect((await client.queue('jobs').dequeue())?.body).to.deep.equal({ resize: 'a.png' });
    await client.cache().set('img:1', 'small');
    await client.cache().set('img:2', 'small', { durability: 'memory' });
    await client.files.put('img/a.png', Buffer.from('picture'));
    expect(await client.cache().get('conf:size')).to.equal(undefined);
    const error = await expectRejection(client.queue('mail').produce('spam'), 'FORBIDDEN');
    expect(error.message).to.contain('user resizer lacks the permission `produce queue=mail`');
    for (const durability of ['quorum', 'memory'] as const)
      await expectRejection(client.cache().set('conf:size', 5, { durability }), 'FORBIDDEN');
    await expectRejection(client.lock('deploy').acquire(), 'FORBIDDEN');
    await expectRejection(client.admin('status', {}), 'FORBIDDEN');
    await expectRejection(client.command('user.set', ['resizer', [['operate', '', '']], 2, null, 0]), 'FORBIDDEN');
  });

  it('reports the missing permission if a user may not observe node status', async () => {
    const client = await cluster.client({ secret: await createUser('blind', 'write queue=a') });
    const reasons = new Set<string>();
    client.observe((event) => event.kind === 'down' && reasons.add(event.reason));
    await until('a node has reported the reason', () => reasons.size > 0);
    expect([...reasons]).to.deep.equal(['subscribe: user blind lacks the permission `monitor`']);
  });

  it('rejects a fencing token for a lock that the user may not use', async () => {
    const client = await cluster.client({ secret: await createUser('builder', 'write queue=builds lock=build') });
    const lock = await client.lock('build').acquire();
    await client.queue('builds').produce(1, { fence: `build:${lock.token}` });
    await expectRejection(client.queue('builds').produce(1, { fence: 'deploy:9000000000' }), 'FORBIDDEN');
  });

  it("does not let a user close another user's session", async () => {
    const [first, other] = await Promise.all(
      ['ann', 'ben'].map(async (name) => cluster.client({ secret: await createUser(name, 'write all') })),
    );
    if (first === undefined || other === undefined) throw new Error('expected two clients');
    await Promise.all([first, other].map((client) => client.queue().produce('opens a session')));
    await expectRejection(other.command('session.close', [first.session.id]), 'FORBIDDEN');
    await operator.command('session.close', [first.session.id]);
  });

  it('returns the same error for an unknown user and a wrong secret', async () => {
    const secret = await createUser('known', 'read all');
    const [before = '', after = ''] = secret.split('/');
    const wrong = `${before}/${after.startsWith('A') ? 'B' : 'A'}${after.slice(1)}`;
    const errors = [wrong, secret.replace('known', 'unknown')].map((text) =>
      expectRejection(cluster.client({ secret: text }), 'LOGIN_FAILED'),
    );
    const [first, other] = await Promise.all(errors);
    expect(first?.message).to.equal(other?.message);
    await expectRejection(cluster.client(), 'TLS_NEEDED');
  });

  it('asks for a secret if the CLI manages users without one', () => {
    const args = [CLI_PROGRAM, '--connect', cluster.addresses.join(), 'user', 'ann', 'operate'];
    expect(spawnSync(process.execPath, args, { encoding: 'utf8' }).stderr).to.include('TLS_NEEDED');
  });

  it("never accepts a user's secret as a node's credential", async () => {
    const secret = await createUser('impostor', 'operate');
    const env = { ...realEnv(), network: new SecretNetwork(secret) };
    // The first connection discovers the cluster's certificate.
    await (await cluster.client({ env })).close();
    const hello = { ...createHello(secret), role: 'peer', id: 'n2', cluster: 'test' };
    expect(await sendHello(env, cluster.addresses[0] ?? '', hello)).to.match(
      /^LOGIN_FAILED.*cluster's TLS certificate/,
    );
  });

  it('proxies a user to another node only after a successful login', async () => {
    const secret = await createUser('far', 'read all');
    const env = { ...realEnv(), network: createTrustingNetwork({ name: 'concord', ca: tlsCluster.ca }) };
    const [n1 = ''] = cluster.addresses;
    expect(await sendHello(env, n1, { ...createHello(secret), to: 'n2' })).to.equal('welcome by n2');
    expect(await sendHello(env, n1, { ...createHello(`${secret.slice(0, -1)}-`), to: 'n2' })).to.match(/^LOGIN_FAILED/);
  });

  it('does not expose the secret on the wire, and rejects a replayed handshake', async () => {
    const [address = ''] = cluster.addresses;
    const recordedChunks: Buffer[] = [];
    const recordingProxy = net.createServer((incoming) => {
      const outgoing = net.connect(parseAddress(address));
      incoming.on('data', (chunk: Buffer) => recordedChunks.push(chunk)).pipe(outgoing);
      outgoing.pipe(incoming);
      for (const side of [incoming, outgoing]) side.on('error', () => {});
    });
    await new Promise<void>((resolve) => recordingProxy.listen(0, '127.0.0.1', resolve));
    const { port } = recordingProxy.address() as net.AddressInfo;
    const secret = await createUser('recorded', 'write all');
    const env = { ...realEnv(), network: createTrustingNetwork({ name: 'concord', ca: tlsCluster.ca }) };
    expect(await sendHello(env, `127.0.0.1:${port}`, createHello(secret))).to.equal('welcome');
    const recording = Buffer.concat(recordedChunks);
    expect(recording.includes(secret), 'the secret is not on the wire').to.equal(false);
    const response = await new Promise<Buffer>((resolve) => {
      const parts: Buffer[] = [];
      const replay = net.connect(parseAddress(address), () => replay.write(recording));
      replay.on('data', (chunk: Buffer) => parts.push(chunk)).on('error', () => {});
      replay.once('close', () => resolve(Buffer.concat(parts)));
    });
    // The node sends only the start of the TLS handshake and an alert, so the replay was not accepted.
    expect(response.length).to.be.below(2000);
    recordingProxy.close();
  });

  // On macOS, 127.0.0.1 is the only IPv4 loopback address.
  itIf(LINUX, 'keeps admitting users during a flood of idle connections', async () => {
    const client = await cluster.client({ secret: await createUser('late', 'write all') });
    const address = cluster.addresses[0] ?? '';
    // Connect from an address that no member uses, because member addresses are exempt from the connection limit.
    const idleSockets = Array.from({ length: 100 }, () =>
      net.connect({ ...parseAddress(address), localAddress: '127.0.0.9' }).on('error', () => {}),
    );
    await until(
      'most idle connections are closed',
      () => idleSockets.filter(({ destroyed }) => destroyed).length >= 100 - 32,
    );
    await client.queue().produce('still served');
    const next = await cluster.client({ secret: await createUser('next', 'write all') });
    await next.queue().produce('let in');
    for (const socket of idleSockets) socket.destroy();
  });

  it('exports metrics for logged-in users and failed logins', async () => {
    const client = await cluster.client({ secret: await createUser('heavy', 'write all') });
    const readLoginMetrics = async () =>
      (await Promise.all(LOGIN_METRICS.map((name) => maxOfMetric(name)))) as readonly number[];
    const maxOfMetric = async (name: string) => {
      const nodes = [...cluster.nodes.keys()].map((node) => operator.admin('metrics', { pattern: name }, { node }));
      const samples = (await Promise.all(nodes)).flatMap(({ value }) => value as [string, object, number][]);
      return Math.max(...samples.filter(([full]) => full === METRIC_PREFIX + name).map(([, , value]) => value));
    };
    const body = 'x'.repeat(500_000);
    let isDone = false;
    const load = Promise.all(
      Array.from({ length: 8 }, async () => {
        // Overwrite one key, so that the load cannot reach a size limit, however long it runs.
        while (!isDone) await client.cache().set('heavy', body, { durability: 'quorum' });
      }),
    );
    await until('every login metric is above zero', async () => {
      // A client that gives up after the first byte of its TLS handshake.
      net
        .connect(parseAddress(cluster.addresses[0] ?? ''))
        .on('error', () => {})
        .end(Buffer.of(0x16))
        .resume();
      return (await readLoginMetrics()).every((value) => value > 0);
    });
    isDone = true;
    await load;
  });

  it('applies a permission change and a user removal to a connected client', async () => {
    const client = await cluster.client({ secret: await createUser('temp', 'write queue=a') });
    await client.queue('a').produce(1);
    await operator.command('user.set', ['temp', [['write', 'queue', 'b']], 2, null, 0]);
    await until('the revoked permission is denied', () =>
      client
        .queue('a')
        .produce(1)
        .then(
          () => false,
          ({ code }: ConcordError) => code === 'FORBIDDEN',
        ),
    );
    await client.queue('b').produce(1);
    await operator.command('user.remove', ['temp']);
    await until('the removed user is locked out', () =>
      client
        .queue('b')
        .produce(1)
        .then(
          () => false,
          ({ code }: ConcordError) => code === 'LOGIN_FAILED',
        ),
    );
  });

  it('administers a BullMQ queue without permission on its keys, and reports the skipped schedulers', async () => {
    const secret = await createUser('support', 'write queue={bull}mail queue={shop}mail');
    const context = createCommandContext(await cluster.client({ secret }));
    for (const line of [
      'produce {shop}mail 1',
      'purge {shop}mail --yes',
      'produce {bull}mail 1',
      'peek {bull}mail',
      'purge {bull}mail --yes',
    ])
      expect((await runLine(context, line)).error, line).to.equal(null);
    for (const line of ['schedules {bull}mail', 'queue {bull}mail delete --yes'])
      expect(String((await runLine(context, line)).notes), line).to.contain('{bull}mail:*');
  });
});
