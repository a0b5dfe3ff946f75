/** Tests the idle timeout of authenticated client connections. */
import { expect } from 'chai';
import { ClientRegistry } from '../../../../node/network/clients.js';
import { IdleTimeout } from '../../../../node/network/idle-timeout.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { accept, dial } from '../../../../protocol/wire/connection.js';
import { Loopback } from '../../../support/loopback.js';
import { ADDRESS, hello, welcome } from '../../../support/protocol/handshake-messages.js';

describe('idle timeout of client connections', () => {
  /** Whether an idle client is still connected after `minutes`. The client pings once, in minute `pingMinute`. */
  function isStillConnected(minutes: number, login: boolean, pingMinute = -1): boolean {
    const loopback = new Loopback();
    const clients = new ClientRegistry(loopback.scheduler);
    const idleTimeout = new IdleTimeout(loopback.scheduler, () => clients.all());
    const handlers = {
      onReady(connection: Parameters<ClientRegistry['add']>[0]) {
        clients.add(connection, 'silent', login ? { user: 'ann', hash: Buffer.alloc(32) } : null);
        idleTimeout.start();
      },
      onMessage() {},
      onClose() {},
    };
    loopback.network.listen(
      ADDRESS,
      (socket) => accept(socket, loopback.scheduler, { authorize: () => welcome() }, handlers),
      () => {},
    );
    let reason = '';
    const clientConnection = dial(loopback, ADDRESS, hello(), {
      onReady() {},
      onMessage() {},
      onClose(_, { error }) {
        reason = error?.code ?? 'closed';
      },
    });
    loopback.settle();
    for (let minute = 0; minute < minutes; minute++) {
      if (minute === pingMinute) clientConnection.send({ kind: 'ping', correlation: 1 });
      // The traffic of other clients must not count.
      clients.traffic.receivedBytes++;
      loopback.advance(60_000);
    }
    idleTimeout.stop();
    if (reason !== '') expect(reason).to.equal('SILENT');
    return reason === '';
  }
  const timeoutMinutes = LIMITS.silence_ms_max / 60_000;

  it('disconnects an authenticated client after ten idle minutes, but not one that pings', () => {
    expect(isStillConnected(timeoutMinutes - 1, true)).to.equal(true);
    expect(isStillConnected(timeoutMinutes + 2, true)).to.equal(false);
    expect(isStillConnected(timeoutMinutes + 2, true, 5)).to.equal(true);
  });

  it('keeps an idle client connected if authentication is disabled', () => {
    expect(isStillConnected(2 * timeoutMinutes, false)).to.equal(true);
  });
});
