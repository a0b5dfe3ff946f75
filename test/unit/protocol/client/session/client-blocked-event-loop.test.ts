/**
 * Tests an application that is blocked or paused past a call's deadline: responses that arrived in time count, and
 * unsent requests are still sent.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

const TIMEOUT_MS = 200;

describe('a client whose event loop is blocked past the timeout', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  /** Simulates an event loop that is blocked for `ms`. */
  async function blockEventLoop(ms: number): Promise<void> {
    env.pauseClient();
    await env.pass(ms);
    env.resumeClient();
  }

  beforeEach(async () => {
    env = new FakeEnv(23);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env, timeout_ms: TIMEOUT_MS }));
    await env.result(cluster.queue().enqueue('first'));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('returns a command response that arrived while it was blocked', async () => {
    const call = cluster.queue().enqueue('second');
    await env.pass(1);
    await blockEventLoop(2 * TIMEOUT_MS);
    expect(await env.result(call)).to.equal(2);
  });

  it('returns read and admin responses that arrived while it was blocked', async () => {
    const calls = Promise.all([cluster.queue().size(), cluster.admin('status', null)]);
    await env.pass(1);
    await blockEventLoop(2 * TIMEOUT_MS);
    expect((await env.result(calls))[0]).to.equal(1);
  });

  it('sends and completes a command that it had not sent before it was blocked', async () => {
    const call = cluster.queue().enqueue('second');
    await blockEventLoop(2 * TIMEOUT_MS);
    expect(await env.result(call)).to.equal(2);
  });

  it('connects even though the connect timeout passed while it was blocked', async () => {
    const connected = connect({ nodes: fake.addresses, env, timeout_ms: TIMEOUT_MS });
    await blockEventLoop(6000);
    await env.result((await env.result(connected)).close());
  });

  it('fails with TIMEOUT about a second after resuming if no response arrives', async () => {
    fake.commitsBlocked = true;
    const call = cluster.queue().enqueue('second');
    const outcome = call.catch((error: ConcordError) => error);
    await blockEventLoop(3 * TIMEOUT_MS);
    const before = env.scheduler.now();
    expect(await env.result(outcome)).to.include({ code: 'TIMEOUT', definite: false });
    expect(env.scheduler.now() - before).to.be.at.most(1001);
  });
});
