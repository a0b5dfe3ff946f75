/** Clients that have logged in and say nothing any more. */
import { expect } from 'chai';
import { ClientRegistry } from '../../node/network/clients.js';
import { IdleTimeout } from '../../node/network/silence.js';
import { accept, dial } from '../../protocol/connection.js';
import { LIMITS } from '../../protocol/limits.js';
import { ADDRESS, hello, welcome } from './greetings.js';
import { Loopback } from './loopback.js';

describe('idle timeout of client connections', () => {
  /** Whether such a client is still there after so many minutes, one of which it may speak in. */
  function isLeft(minutes: number, login: boolean, speaks = -1): boolean {
    const world = new Loopback();
    const clients = new ClientRegistry(world.scheduler);
    const silence = new IdleTimeout(world.scheduler, () => clients.all());
    const handlers = {
      onReady(connection: Parameters<ClientRegistry['add']>[0]) {
        clients.add(connection, 'silent', login ? { user: 'ann', hash: Buffer.alloc(32) } : null);
        silence.start();
      },
      onMessage() {},
      onClose() {},
    };
    world.network.listen(
      ADDRESS,
      (socket) => accept(socket, world.scheduler, { authorize: () => welcome() }, handlers),
      () => {},
    );
    let reason = '';
    const far = dial(world, ADDRESS, hello(), {
      onReady() {},
      onMessage() {},
      onClose(_, { error }) {
        reason = error?.code ?? 'closed';
      },
    });
    world.settle();
    for (let minute = 0; minute < minutes; minute++) {
      if (minute === speaks) far.send({ kind: 'ping', correlation: 1 });
      world.pass(60_000);
    }
    silence.stop();
    if (reason !== '') expect(reason).to.equal('SILENT');
    return reason === '';
  }
  const most = LIMITS.silence_ms_max / 60_000;

  it('disconnects an authenticated client after ten idle minutes, but not one that pings', () => {
    expect(isLeft(most - 1, true)).to.equal(true);
    expect(isLeft(most + 2, true)).to.equal(false);
    expect(isLeft(most + 2, true, 5)).to.equal(true);
  });

  it('keeps an idle client connected if authentication is disabled', () => {
    expect(isLeft(2 * most, false)).to.equal(true);
  });
});
