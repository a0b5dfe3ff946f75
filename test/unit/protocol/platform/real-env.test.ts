/** Tests that both the real environment and the simulated loopback environment meet the `Env` contract. */
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { mock } from 'node:test';
import { expect } from 'chai';
import { formatAddress, parseAddress } from '../../../../protocol/platform/address.js';
import type { Listener, Socket } from '../../../../protocol/platform/env.js';
import { listenAt, realEnv } from '../../../../protocol/platform/real-env.js';
import { Loopback } from '../../../support/loopback.js';
import { describeEnvCompliance } from '../../../support/protocol/env-compliance.js';

describeEnvCompliance('real', () => ({
  env: realEnv(),
  address: '127.0.0.1:0',
  async until(condition) {
    while (!condition()) await new Promise((resolve) => setTimeout(resolve, 1));
  },
}));

describeEnvCompliance('simulated', () => {
  const env = new Loopback();
  return {
    env,
    address: '127.0.0.1:0',
    async until(condition) {
      for (let elapsed_ms = 0; !condition(); elapsed_ms++) {
        if (elapsed_ms > 1000) throw new Error('condition not met within 1,000 ms');
        env.advance(1);
      }
    },
  };
});

describe('real listener', () => {
  it('lets the kernel queue more than 511 connections', async function () {
    if (process.platform !== 'linux' || Number(readFileSync('/proc/sys/net/core/somaxconn')) < 1024) this.skip();
    const listener = await new Promise<Listener | null>((resolve) =>
      listenAt(
        '127.0.0.1:0',
        (accepted) => accepted.destroy(),
        (_, listening) => resolve(listening),
      ),
    );
    const { host, port } = parseAddress(listener?.address ?? '');
    const sockets = Array.from({ length: 600 }, () => connect(port, host).on('error', () => {}));
    // The sockets connect in this tick, and the listener accepts none before the event loop continues.
    await new Promise((resolve) => process.nextTick(resolve));
    const suffix = port.toString(16).toUpperCase().padStart(4, '0');
    const established = readFileSync('/proc/net/tcp', 'latin1').match(
      new RegExp(`^ *\\d+: \\S+ \\S+:${suffix} 01`, 'gm'),
    );
    for (const socket of sockets) socket.destroy();
    await new Promise<void>((resolve) => listener?.close(resolve));
    expect(established?.length).to.be.above(550);
  });
});

describe('address parsing', () => {
  it('parses and formats host:port addresses with a host name, an IPv4 address or an IPv6 address', () => {
    expect(parseAddress('localhost:7101')).to.deep.equal({ host: 'localhost', port: 7101 });
    expect(parseAddress('127.0.0.1:0')).to.deep.equal({ host: '127.0.0.1', port: 0 });
    expect(parseAddress('[::1]:65535')).to.deep.equal({ host: '::1', port: 65_535 });
    for (const address of ['n1.example:7101', '127.0.0.1:1', '[fe80::1]:7101']) {
      const { host, port } = parseAddress(address);
      expect(formatAddress(host, port)).to.equal(address);
    }
  });

  it('rejects malformed addresses', () => {
    for (const bad of ['', 'n1', 'n1:', ':7101', 'n1:x', 'n1:65536', '::1:7101', '[::1]', 'n1:7101 ', 'n1:-1', '[]:1'])
      expect(() => parseAddress(bad), bad).to.throw(/invalid address/);
  });
});

describe('real scheduler with mocked timers', () => {
  it('keeps running while the application has mocked the global timers', async () => {
    const { scheduler } = realEnv();
    mock.timers.enable();
    try {
      await new Promise<void>((resolve) => {
        scheduler.defer(() => scheduler.after(1, resolve));
      });
    } finally {
      mock.timers.reset();
    }
  });
});

describe('real network', () => {
  it('reports an invalid address as an error for both connect and listen', async () => {
    const { network } = realEnv();
    const closed = await new Promise<Error | null>((resolve) => {
      network.connect('nowhere', { open() {}, data() {}, drain() {}, close: resolve });
    });
    expect(closed?.message).to.match(/invalid address/);
    const listenError = await new Promise<Error | null>((resolve) => {
      network.listen('nowhere', () => ({ open() {}, data() {}, drain() {}, close() {} }), resolve);
    });
    expect(listenError?.message).to.match(/invalid address/);
  });

  it('connects to an IPv6 address', async () => {
    const { network } = realEnv();
    const listener = await new Promise<Listener | null>((resolve) => {
      const echo = (socket: Socket) => ({
        open() {},
        data: (chunk: Buffer) => socket.write(chunk),
        drain() {},
        close() {},
      });
      network.listen('[::1]:0', echo, (_error, listening) => resolve(listening));
    });
    if (listener === null) return; // Skip the rest of the test, because this machine has no IPv6.
    expect(listener.address).to.match(/^\[::1\]:\d+$/);
    const echoed = await new Promise<string>((resolve) => {
      const socket = network.connect(listener.address, {
        open: () => socket.write(Buffer.from('over six')),
        data(chunk) {
          resolve(chunk.toString());
          socket.destroy();
        },
        drain() {},
        close() {},
      });
    });
    listener.close(() => {});
    expect(echoed).to.equal('over six');
  });
});

describe('real scheduler', () => {
  it('accepts a delay above the maximum of `setTimeout`', async () => {
    const { scheduler } = realEnv();
    let ran = false;
    const timer = scheduler.after(2 ** 40, () => {
      ran = true;
    });
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(ran).to.equal(false);
    timer.cancel();
  });
});
