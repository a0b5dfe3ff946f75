/** Tests the environment that simulates a client crash: its connections close, and new connections fail. */
import { expect } from 'chai';
import type { Random, Scheduler, SocketHandlers } from '../../../../protocol/platform/env.js';
import { createKillableEnv } from '../../../../tui/connection/killable-env.js';
import { stub } from '../../../support/stub.js';

/** Creates an environment that tracks its open sockets. A destroyed socket closes asynchronously. */
function createTrackingEnv() {
  const open = new Set<string>();
  const env = {
    scheduler: stub<Scheduler>(),
    random: stub<Random>(),
    network: {
      listen: () => {},
      connect(address: string, handlers: SocketHandlers) {
        open.add(address);
        const destroy = () => {
          if (open.delete(address)) setImmediate(() => handlers.close(null));
        };
        const rest = { remote: address, buffered: () => 0, write: () => true, pause() {}, resume() {} };
        return { ...rest, end: destroy, destroy };
      },
    },
  };
  return { env, open };
}

const closedSocketNames: string[] = [];
const closeTrackingHandlers = (name: string): SocketHandlers => ({
  open() {},
  data() {},
  drain() {},
  close: () => closedSocketNames.push(name),
});

describe('killable client environment', () => {
  beforeEach(() => {
    closedSocketNames.length = 0;
  });

  it('closes every connection when killed, and calls the close handler of each', async () => {
    const { env, open } = createTrackingEnv();
    const killable = createKillableEnv(env);
    killable.env.network.connect('a:1', closeTrackingHandlers('a'));
    killable.env.network.connect('b:1', closeTrackingHandlers('b')).end();
    expect([...open]).to.deep.equal(['a:1']);
    killable.kill();
    expect([...open]).to.deep.equal([]);
    await new Promise(setImmediate);
    expect(closedSocketNames).to.have.members(['a', 'b']);
  });

  it('closes a connection that is opened after the kill', async () => {
    const { env, open } = createTrackingEnv();
    const killable = createKillableEnv(env);
    killable.kill();
    killable.env.network.connect('a:1', closeTrackingHandlers('a'));
    expect([...open]).to.deep.equal([]);
    await new Promise(setImmediate);
    expect(closedSocketNames).to.deep.equal(['a']);
  });
});
