/** Tests that the timers and connections of an unreferenced `Env` let the process exit. */
import { expect } from 'chai';
import type { Network, Socket, SocketHandlers } from '../../../../protocol/platform/env.js';
import { makeUnrefable } from '../../../../protocol/platform/unrefable-env.js';
import { FakeEnv } from '../../../support/client/fake-env.js';

describe('an Env after unref()', () => {
  const ignored: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

  /** Returns a network whose attempts to connect stay pending until the test ends them. */
  function create() {
    const fake = new FakeEnv();
    const attempts = new Map<string, SocketHandlers>();
    const connect: Network['connect'] = (address, handlers) => {
      attempts.set(address, handlers);
      return {} as Socket;
    };
    const env = makeUnrefable({ scheduler: fake.scheduler, random: fake.random, network: { connect, listen() {} } });
    return { fake, env, attempts };
  }

  it('starts no attempt to connect until a pause after the pending attempts have ended', async () => {
    const { fake, env, attempts } = create();
    const started: string[][] = [];
    env.network.connect('a', { ...ignored, close: () => env.network.connect('c', ignored) });
    env.unref();
    env.network.connect('b', ignored);
    for (const step of [() => fake.pass(1000), () => attempts.get('a')?.close(null), () => fake.pass(1000)]) {
      await step();
      started.push([...attempts.keys()]);
    }
    expect(started).to.deep.equal([['a'], ['a'], ['a', 'b', 'c']]);
  });

  it('closes a connection that is destroyed before its attempt has started', async () => {
    const { fake, env, attempts } = create();
    let closeCount = 0;
    env.unref();
    env.network.connect('a', { ...ignored, close: () => closeCount++ }).destroy();
    await fake.pass(1000);
    expect([closeCount, attempts.size]).to.deep.equal([1, 0]);
  });
});
