/** Tests that a call to an unresponsive node does not block other calls, and that errors include the caller's stack. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { queuedValues } from '../../../../support/client/queue-state.js';

describe('individual client calls', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(47);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.until(() => cluster.members.every(({ connected }) => connected));
    await env.result(cluster.queue().enqueue('first'));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('falls back to the leader without blocking later calls if the named node is unresponsive', async () => {
    fake.node('n3').stop();
    const before = env.scheduler.now();
    const calls = [cluster.queue().enqueue('named', { node: 'n3' }), cluster.queue().enqueue('behind')];
    expect(await env.result(Promise.all(calls))).to.deep.equal([2, 3]);
    expect(env.scheduler.now() - before).to.be.below(300);
    expect(queuedValues(fake.groups.s0)).to.deep.equal(['first', 'named', 'behind']);
  });

  it('includes the caller in the stack trace of an error that is created asynchronously', async () => {
    for (const node of fake.nodes) node.stop();
    const callsByName: Record<string, () => Promise<unknown>> = {
      enqueue: () => cluster.queue().enqueue(1, { timeout_ms: 50 }),
      dequeue: () => cluster.queue().dequeue({ timeout_ms: 50 }),
      size: () => cluster.queue().size({ timeout_ms: 50, signal: new AbortController().signal }),
      acquire: () => cluster.lock('k').acquire({ timeout_ms: 50, wait_ms: 0 }),
      admin: () => cluster.admin('status', null, { timeout_ms: 50 }),
      stat: () => cluster.files.stat('a', { timeout_ms: 50 }),
      get: () => cluster.cache().get('k', { timeout_ms: 50 }),
      set: () => cluster.cache({ durability: 'memory' }).set('k', 1, { timeout_ms: 50 }),
      near: () => cluster.nearCache().get('k', { timeout_ms: 50 }),
    };
    for (const [name, call] of Object.entries(callsByName)) {
      async function callerOfMine(): Promise<void> {
        await call();
      }
      const { stack, message } = await env.failure<ConcordError>(callerOfMine());
      expect(stack, name).to.contain('callerOfMine').and.to.contain(message);
    }
  });
});
