/** Promises to a program that is busy, or stands still, past the deadline of a call: what was answered in time counts, and what was not sent yet is. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

const TIMEOUT_MS = 200;

describe('a client whose event loop is blocked past the timeout', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  /** The program computes for so long. */
  async function busy(ms: number): Promise<void> {
    world.sleep();
    await world.pass(ms);
    world.wake();
  }

  beforeEach(async () => {
    world = new FakeWorld(23);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world, timeout_ms: TIMEOUT_MS }));
    await world.result(cluster.queue().enqueue('first'));
  });

  afterEach(async () => {
    await world.result(cluster.close());
  });

  it('returns a command response that arrived while it was blocked', async () => {
    const call = cluster.queue().enqueue('second');
    await world.pass(1);
    await busy(2 * TIMEOUT_MS);
    expect(await world.result(call)).to.equal(2);
  });

  it('returns read and admin responses that arrived while it was blocked', async () => {
    const calls = Promise.all([cluster.queue().size(), cluster.admin('status', null)]);
    await world.pass(1);
    await busy(2 * TIMEOUT_MS);
    expect((await world.result(calls))[0]).to.equal(1);
  });

  it('sends and completes a command that it had not sent before it was blocked', async () => {
    const call = cluster.queue().enqueue('second');
    await busy(2 * TIMEOUT_MS);
    expect(await world.result(call)).to.equal(2);
  });

  it('connects even though the connect timeout passed while it was blocked', async () => {
    const connected = connect({ nodes: fake.addresses, env: world, timeout_ms: TIMEOUT_MS });
    await busy(6000);
    await world.result((await world.result(connected)).close());
  });

  it('fails with TIMEOUT about a second after resuming if no response arrives', async () => {
    fake.stuck = true;
    const call = cluster.queue().enqueue('second');
    const ended = call.catch((error: ConcordError) => error);
    await busy(3 * TIMEOUT_MS);
    const before = world.scheduler.now();
    expect(await world.result(ended)).to.include({ code: 'TIMEOUT', definite: false });
    expect(world.scheduler.now() - before).to.be.at.most(1001);
  });
});
