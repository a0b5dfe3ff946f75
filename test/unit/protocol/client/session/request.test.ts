/** Tests the one path by which a command or read enters the client. The compiler checks the expected errors. */

import * as BullMQ from 'bullmq';
import { expect } from 'chai';
import { createFactory } from '../../../../../protocol/client/adapters/bullmq/factory.js';
import { ClusterConnection } from '../../../../../protocol/client/session/connection.js';
import { startDeadline } from '../../../../../protocol/client/session/deadlines.js';
import type { CallResponse, Cluster } from '../../../../../protocol/client/types.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../../../protocol/schema/operations.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

const QUEUE = { group: 's0', name: 'jobs' };

describe('a request', () => {
  let env: FakeEnv;
  let connection: ClusterConnection;

  beforeEach(async () => {
    env = new FakeEnv(1);
    const { addresses: nodes } = new FakeCluster(env);
    connection = new ClusterConnection(
      { nodes, cluster: '', clientId: 'a', timeout_ms: 5000, ttl_ms: 5000, follow: true },
      env,
    );
    await env.result(connection.connect());
  });
  afterEach(() => env.result(connection.close()));

  const logIndexOfSize = (fence?: string) =>
    env.result(connection.request(QUEUE, 'queue.size', [], fence ? { fence } : {}, { toResult: ({ index }) => index }));

  it('resolves with the declared result of a command and of a read', async () => {
    const id: number = await env.result(connection.request(QUEUE, 'queue.enqueue', [encode('a')], undefined));
    // @ts-expect-error The result of `queue.size` is a number.
    const size: string = await env.result(connection.request(QUEUE, 'queue.size', [], undefined));
    expect([id, size]).to.deep.equal([1, 1]);
  });

  it('sends a read through the log only if it has a fencing token', async () => {
    await env.result(connection.request(QUEUE, 'queue.enqueue', [encode('a')], undefined));
    const applied = await logIndexOfSize();
    expect([await logIndexOfSize(), await logIndexOfSize('deploy:1')]).to.deep.equal([applied, applied + 1]);
  });

  it("accepts only a decoder of its own operation's result", async () => {
    const policy = { toResult: ({ value }: CallResponse<ResultOf<'queue.peek'>>) => value.length };
    expect(await env.result(connection.request(QUEUE, 'queue.peek', ['', 9, 0, 1], undefined, policy))).to.equal(0);
    // @ts-expect-error The decoder is for another operation.
    expect(await env.result(connection.request(QUEUE, 'queue.size', [], undefined, policy))).to.equal(undefined);
  });

  it('gets only the time that its call has left', async () => {
    const remainingOptions = startDeadline(connection, { timeout_ms: 1000 });
    await env.pass(300);
    expect(remainingOptions()).to.deep.equal({ timeout_ms: 700 });
  });
});

describe('the BullMQ backend', () => {
  it('rejects a client of another release, which could ignore the order of its commands', () => {
    const client: Partial<Cluster> = { queue: () => expect.fail('the client was used') };
    expect(() => createFactory(BullMQ, client as Cluster)).to.throw('install the same release');
  });
});
