/** Tests the transitions between the dialer's states, by the connections that a link opens. */
import { expect } from 'chai';
import { Link } from '../../../../../protocol/client/links/link.js';
import { Queries } from '../../../../../protocol/client/session/calls/query.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { DeferredSocket } from '../../../../../protocol/platform/deferred-socket.js';
import type { ClientIdentity, SocketHandlers } from '../../../../../protocol/platform/env.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import type { FakeNode } from '../../../../support/client/fake-node.js';
import { patch, stub } from '../../../../support/stub.js';

const RELAY = 'relay:7100';
/** Replaces the client's socket handlers, so that its connection attempt never completes. */
const IGNORING_HANDLERS: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

describe('Dialer', () => {
  let env: FakeEnv;
  let node: FakeNode;
  let link: Link;
  let dials: ('direct' | 'relay')[];
  let directPath: 'working' | 'refused' | 'lost';
  let relays: string[];
  let reportedState: 'down' | undefined;
  /** For each failure that the link has reported, whether it was already connecting again. */
  let connectingAtFailures: boolean[];

  beforeEach(() => {
    env = new FakeEnv(1);
    node = new FakeCluster(env).node('n1');
    [dials, directPath, relays, reportedState, connectingAtFailures] = [[], 'working', [], undefined, []];
    const { connect } = env.network;
    env.network.connect = (address, handlers) => {
      dials.push(address === RELAY ? 'relay' : 'direct');
      if (address === RELAY || directPath === 'working') return connect(node.address, handlers);
      return connect('nowhere:1', directPath === 'lost' ? IGNORING_HANDLERS : handlers);
    };
    const { links, timers } = new Queries(env, { cluster: '', clientId: 'client' });
    patch(links, {
      onLinkUp: () => true,
      onLinkDown: () => connectingAtFailures.push(link.dialer.isConnecting),
      onPush() {},
      listRelays: () => relays,
      reportedStateOf: () => reportedState,
      needFor: () => 'none',
    });
    link = new Link(env, timers, links, node.address, { node: node.id, isSeed: false });
  });

  async function connect(): Promise<void> {
    link.dialer.connect();
    await env.until(() => link.isUp);
  }

  /** Returns the callbacks of the pending refreshes. */
  function makeSecretAsync(): Set<(error: Error | null) => void> {
    const pending = new Set<(error: Error | null) => void>();
    const refresh = (done: (error: Error | null) => void) => {
      const finish = (error: Error | null) => pending.delete(finish) && done(error);
      pending.add(finish);
      return { cancel: () => pending.delete(finish) };
    };
    const source = { refresh, problem: undefined };
    patch(env.network, { identity: stub<ClientIdentity>({ secret: () => Buffer.alloc(0), source }) });
    return pending;
  }

  it('ignores `connect` while dialing and while connected', async () => {
    link.dialer.connect();
    expect(link.dialer.isConnecting).to.equal(true);
    await connect();
    link.dialer.connect();
    expect(link.dialer.isConnecting).to.equal(false);
    expect(dials).to.deep.equal(['direct']);
  });

  it('backs off after its connection closes, and then dials again', async () => {
    await connect();
    link.drop('test');
    expect([link.dialer.connection, link.dialer.isConnecting, dials.length]).to.deep.equal([undefined, false, 1]);
    await env.until(() => link.isUp);
    expect(dials).to.have.length(2);
  });

  it('postpones attempts to a member that is down, until a request demands it', async () => {
    [directPath, reportedState] = ['refused', 'down'];
    link.dialer.connect();
    await env.pass(2000);
    expect(dials).to.have.length(1);
    link.dialer.demand();
    expect(dials).to.have.length(2);
  });

  it('dials only after one refresh of the secret has succeeded, and backs off after a failed one', async () => {
    const pending = makeSecretAsync();
    link.dialer.connect();
    link.dialer.connect();
    expect([pending.size, link.dialer.isConnecting]).to.deep.equal([1, true]);
    for (const finish of pending) finish(new Error('no secret'));
    expect([dials.length, link.dialer.isConnecting]).to.deep.equal([0, false]);
    await env.until(() => pending.size === 1);
    for (const finish of pending) finish(null);
    await env.until(() => link.isUp);
  });

  it('restarts a lost attempt only once if an async function returns the secret', async () => {
    const pending = makeSecretAsync();
    directPath = 'lost';
    for (let i = 0; i < 4; i++) {
      link.dialer.reconnectNow();
      for (const finish of pending) finish(null);
      await env.pass(200);
    }
    expect(dials).to.have.length(2);
  });

  it('continues an attempt through a relay without reporting a failure', async () => {
    [directPath, relays] = ['lost', [RELAY]];
    await connect();
    expect([dials.at(-1), link.isRelayed, connectingAtFailures]).to.deep.equal(['relay', true, []]);
  });

  it('neither times out, hedges nor relays while its dial waits in this process, but does so afterwards', async () => {
    [directPath, relays] = ['lost', [RELAY]];
    const { connect } = env.network;
    let start = () => {};
    env.network.connect = (address, handlers) => {
      env.network.connect = connect;
      handlers.queued?.(true);
      start = () => handlers.queued?.(false);
      return connect(address, handlers);
    };
    link.dialer.connect();
    await env.pass(2 * LIMITS.hello_ms_max);
    link.dialer.reconnectNow();
    expect([dials, connectingAtFailures]).to.deep.equal([['direct'], []]);
    start();
    await env.until(() => link.isUp);
    expect(link.isRelayed).to.equal(true);
  });

  it('measures the handshake of a hedged attempt from the start of that attempt', async () => {
    directPath = 'lost';
    link.dialer.connect();
    directPath = 'working';
    await env.until(() => link.isUp);
    const roundTrips = Math.round(link.handshake_ms / (2 * env.latency_ms));
    expect([dials.length, roundTrips]).to.deep.equal([2, 2]);
  });

  it('reports an overdue attempt as failed, but still accepts its welcome', async () => {
    node.stop();
    link.dialer.connect();
    await env.pass(LIMITS.hello_ms_max + 100);
    expect(connectingAtFailures).to.deep.equal([false]);
    node.resume();
    await env.until(() => link.isUp);
    expect(dials).to.have.length(1);
  });

  for (const [isTls, title] of [
    [true, 'names the MTU if a TLS handshake stalls on an open connection'],
    [false, 'does not name the MTU if the TCP connect gets no response'],
  ] as const)
    it(title, async () => {
      env.network.connect = (address, handlers) => {
        if (isTls) env.scheduler.defer(() => handlers.established?.());
        return new DeferredSocket(address, () => env.scheduler.defer(() => handlers.close(null)));
      };
      const { links } = new Queries(env, { cluster: '', clientId: 'client' });
      links.start([node.address]);
      // A call's timeout can end before the handshake's.
      for (const wait_ms of [1000, LIMITS.hello_ms_max]) {
        await env.pass(wait_ms);
        expect(links.unreachableReason.text.includes('MTU')).to.equal(isTls);
      }
    });

  it('names the MTU if the node closes a stalled TLS handshake, but not if it closes one at once', async () => {
    const namesMtu = [];
    for (const wait_ms of [0, LIMITS.hello_ms_max - 100]) {
      env.network.connect = (address, handlers) => {
        env.scheduler.defer(() => handlers.established?.());
        env.scheduler.after(wait_ms + 1, () =>
          handlers.close(Object.assign(new Error('reset'), { code: 'ECONNRESET' })),
        );
        return new DeferredSocket(address, () => {});
      };
      const { links } = new Queries(env, { cluster: '', clientId: 'client' });
      links.start([node.address]);
      await env.until(() => links.unreachableReason.text.includes('reset'));
      namesMtu.push(links.unreachableReason.text.includes('MTU'));
    }
    expect(namesMtu).to.deep.equal([false, true]);
  });

  it('restarts an attempt for a new address, but keeps an established connection', async () => {
    link.dialer.connect();
    link.setAddress('second:7100');
    await env.until(() => link.isUp);
    link.setAddress('third:7100');
    expect([dials.length, link.isUp]).to.deep.equal([2, true]);
  });

  it('skips the direct path for only one attempt after a change to a relay', async () => {
    relays = [RELAY];
    await connect();
    link.leavePath('test', 'relay');
    await env.until(() => link.isUp);
    link.leavePath('test', 'any');
    await env.until(() => link.isUp);
    expect(dials).to.deep.equal(['direct', 'relay', 'direct']);
  });

  it('counts as connecting while it reports a return to the direct path, but not at the next failure', async () => {
    await connect();
    link.dialer.returnToDirectPath();
    expect(dials).to.have.length(2);
    await env.until(() => link.isUp);
    link.drop('test');
    expect(connectingAtFailures).to.deep.equal([true, false]);
  });

  it('keeps the connection of a retired link until it closes, and then dials no more', async () => {
    await connect();
    link.register({ isAtMostOnce: true, onResponse() {}, onLost() {} });
    link.retire();
    expect(link.dialer.connection?.isOpen).to.equal(true);
    node.resetConnections();
    await env.pass(10_000);
    expect([link.dialer.connection, dials.length]).to.deep.equal([undefined, 1]);
  });

  const ENTER_STATE: Record<string, () => unknown> = {
    backoff: () => connect().then(() => link.drop('test')),
    refreshing: () => {
      makeSecretAsync();
      link.dialer.connect();
    },
    dialing: () => link.dialer.connect(),
    connected: connect,
  };
  for (const [state, enter] of Object.entries(ENTER_STATE))
    it(`never dials again after it is stopped in the state ${state}`, async () => {
      relays = [RELAY];
      await enter();
      dials = [];
      link.stop();
      link.dialer.reconnectNow();
      await env.pass(10_000);
      expect([dials, link.dialer.connection, link.dialer.isConnecting]).to.deep.equal([[], undefined, false]);
    });
});
