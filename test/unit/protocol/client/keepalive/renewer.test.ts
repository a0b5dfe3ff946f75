/** Tests the client's keepalive thread, which sends only keepalives, and only while the event loop is blocked. */

import { expect } from 'chai';
import { type Cluster, connect } from '../../../../../protocol/client/index.js';
import { createRenewer } from '../../../../../protocol/client/keepalive/renewer.js';
import type { Socket, SocketHandlers } from '../../../../../protocol/platform/env.js';
import { FEATURE_KEEPALIVE_REUSE } from '../../../../../protocol/wire/messages.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { stub } from '../../../../support/stub.js';

const TTL_MS = 10_000;

describe('session renewer', () => {
  it('starts no further round of keepalives when only the routes change', () => {
    let connections = 0;
    const renew = createRenewer({
      scheduler: { now: () => TTL_MS, after: () => ({ cancel() {} }) },
      network: {
        connect() {
          connections++;
          return stub({ destroy() {} });
        },
      },
    });
    const session = (id: number, address: string) => ({
      ttl_ms: TTL_MS,
      renewed: new BigInt64Array(new SharedArrayBuffer(16)),
      ways: [{ address, hello: Uint8Array.of() }],
      trust: null,
      question: Uint8Array.of(id),
      yes: Uint8Array.of(),
    });
    for (const address of ['a:1', 'b:1', 'c:1']) renew(1, session(7, address));
    expect(connections).to.equal(1);
    renew(1, session(8, 'a:1'));
    expect(connections, 'a new session').to.equal(2);
  });

  describe('with a slow leader', () => {
    const YES = Buffer.of(0, 0, 0, 2, 0x93, 21);
    const frameOf = (text: string) => Buffer.concat([Buffer.of(0, 0, 0, text.length), Buffer.from(text)]);
    let env: FakeEnv;
    let renewed: BigInt64Array<SharedArrayBuffer>;
    let sendTimes_ms: number[];

    /** Starts a renewer whose leader welcomes it at once, and then responds to keepalives, but not pings, late. */
    function start(welcome: string, delay_ms: number): void {
      env = new FakeEnv(1);
      renewed = new BigInt64Array(new SharedArrayBuffer(16));
      sendTimes_ms = [];
      const { scheduler } = env;
      const connect = (_: string, handlers: SocketHandlers) => {
        scheduler.after(1, () => handlers.open());
        const write = (bytes: Buffer) => {
          if (bytes.toString() === 'hello') scheduler.after(1, () => handlers.data(frameOf(welcome)));
          if (bytes.toString() === 'keepalive') {
            sendTimes_ms.push(scheduler.now());
            scheduler.after(delay_ms, () => handlers.data(YES));
          }
          return true;
        };
        return stub<Socket>({ write, destroy() {} });
      };
      const ways = [{ address: 'a:1', hello: Buffer.from('hello') }];
      const session = { ttl_ms: TTL_MS, renewed, ways, trust: null, question: Buffer.from('keepalive'), yes: YES };
      createRenewer({ scheduler, network: { connect } })(1, session);
    }

    for (const [kind, welcome] of [
      ['allows', FEATURE_KEEPALIVE_REUSE],
      ['does not allow', 'welcome'],
    ] as const) {
      it(`counts a late response from when its keepalive was sent, if the node ${kind} reuse`, async () => {
        start(welcome, 0.3 * TTL_MS);
        await env.pass(0.85 * TTL_MS);
        expect(sendTimes_ms.length, 'a second connection is tried meanwhile').to.be.above(1);
        expect(Number(renewed[1]) / 1000).to.be.closeTo(sendTimes_ms[0] ?? 0, 0.001);
      });

      it(`ignores a response that arrives after its timeout, if the node ${kind} reuse`, async () => {
        start(welcome, 0.8 * TTL_MS);
        await env.pass(3 * TTL_MS);
        expect(sendTimes_ms.length).to.be.above(1);
        expect(renewed[1]).to.equal(0n);
      });
    }
  });
});

describe('client keepalive thread', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(3);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env, ttl_ms: TTL_MS }));
    await env.until(() => cluster.members.every(({ connected }) => connected));
  });

  afterEach(async () => {
    env.resumeClient();
    await env.result(cluster.close());
  });

  /** Blocks the client's event loop for `ms`, and returns the kinds of message that each node received. */
  async function receivedWhileBlocked(ms: number): Promise<string[][]> {
    await env.pass(100);
    const before = fake.nodes.map(({ received }) => received.length);
    env.blockClient();
    await env.pass(ms);
    return fake.nodes.map(({ received }, i) => received.slice(before[i]).map(({ kind }) => kind));
  }

  it('sends a keepalive to the leader every half TTL while the event loop is blocked, and keeps no connection that the node has not granted', async () => {
    const lock = await env.result(cluster.lock('k').acquire());
    const [leader, ...others] = await receivedWhileBlocked(10 * TTL_MS);
    expect(new Set(leader)).to.deep.equal(new Set(['keepalive']));
    expect(leader?.length).to.be.within(18, 21);
    expect(others).to.deep.equal([[], []]);
    expect([lock.state, cluster.session.state]).to.deep.equal(['held', 'open']);
    await env.pass(TTL_MS / 2);
    expect(fake.nodes.map(({ connections }) => connections.size)).to.deep.equal([1, 1, 1]);
  });

  it('finds the new leader if the old leader is unresponsive or has lost leadership', async () => {
    const lock = await env.result(cluster.lock('k').acquire());
    env.blockClient();
    fake.node('n1').stop();
    fake.elect('c', 'n2');
    await env.pass(3 * TTL_MS);
    expect(lock.state).to.equal('held');
    fake.elect('c', 'n3');
    await env.pass(3 * TTL_MS);
    expect(lock.state).to.equal('held');
    fake.node('n1').resume();
  });

  it('sends nothing if the event loop is free, the session holds nothing, or the client is closed', async () => {
    await env.result(cluster.queue().enqueue(1));
    expect(await receivedWhileBlocked(3 * TTL_MS)).to.deep.equal([[], [], []]);
    env.resumeClient();
    await env.result(cluster.lock('k').acquire());
    const receivedBefore = fake.node('n1').received.length;
    await env.pass(10 * TTL_MS);
    const keepalives = fake
      .node('n1')
      .received.slice(receivedBefore)
      .filter(({ kind }) => kind === 'keepalive');
    expect(keepalives.length, "only the event loop's keepalives").to.be.within(29, 31);
    await env.result(cluster.close());
    expect(await receivedWhileBlocked(3 * TTL_MS)).to.deep.equal([[], [], []]);
  });

  it('does not revive an expired session, and the client detects the expiry once its event loop resumes', async () => {
    const lock = await env.result(cluster.lock('k').acquire());
    env.blockClient();
    fake.expireSession(cluster.session.id);
    await env.pass(TTL_MS);
    expect(lock.state).to.equal('lost');
    env.resumeClient();
    await env.until(() => cluster.session.state === 'ended');
  });
});
