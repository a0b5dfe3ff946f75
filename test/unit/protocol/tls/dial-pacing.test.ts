/** Tests that the clients of one process start few TLS connections in each event loop iteration. */
import net from 'node:net';
import { setImmediate as nextIteration } from 'node:timers/promises';
import tls from 'node:tls';
import { expect } from 'chai';
import type { SocketHandlers } from '../../../../protocol/platform/env.js';
import { generateSecret } from '../../../../protocol/secrets/secret.js';
import { SecretNetwork } from '../../../../protocol/tls/secret-network.js';

describe('the TLS dials of many clients in one process', () => {
  const secret = generateSecret('ann', { tls_name: 'concord.example', authorityId: Buffer.alloc(16) }).text;
  const { connect } = tls;
  let startedPorts: unknown[] = [];
  beforeEach(() => {
    startedPorts = [];
    const recordDial = ({ port }: tls.ConnectionOptions) => {
      startedPorts.push(port);
      return new net.Socket();
    };
    Object.assign(tls, { connect: recordDial });
  });
  afterEach(() => Object.assign(tls, { connect }));

  const dial = (port: number, handlers: Partial<SocketHandlers> = {}) =>
    new SecretNetwork(secret).connect(`127.0.0.1:${port}`, {
      open() {},
      data() {},
      drain() {},
      close() {},
      ...handlers,
    });

  it('start in order, four in each event loop iteration', async () => {
    for (let port = 1; port <= 10; port++) dial(port);
    const portsByIteration = [];
    for (let i = 0; i < 3; i++) portsByIteration.push(await nextIteration().then(() => startedPorts.splice(0).join()));
    expect(portsByIteration).to.deep.equal(['1,2,3,4', '5,6,7,8', '9,10']);
  });

  it('report that they wait, and not that a node has accepted them', async () => {
    const events: string[] = [];
    dial(1, { queued: (isQueued) => events.push(`queued ${isQueued}`), established: () => events.push('established') });
    await nextIteration();
    expect(events).to.deep.equal(['queued true', 'queued false']);
  });

  it('never start if they are cancelled while they wait, and close once', async () => {
    let closeCount = 0;
    const socket = dial(1, { close: () => closeCount++ });
    socket.destroy();
    socket.destroy();
    expect(closeCount).to.equal(0);
    await nextIteration();
    expect([startedPorts, closeCount]).to.deep.equal([[], 1]);
  });
});
