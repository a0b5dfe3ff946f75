/** Tests the translation of calls for older nodes, against preset responses. */

import { expect } from 'chai';
import { connect } from '../../../../../protocol/client/index.js';
import { RemoteQueueAdmin } from '../../../../../protocol/client/queues/queue-admin.js';
import { errorFromWire } from '../../../../../protocol/client/session/calls/retry-policy.js';
import { Compatibility } from '../../../../../protocol/client/session/compatibility.js';
import type { ClusterConnection } from '../../../../../protocol/client/session/connection.js';
import type { CallResponse } from '../../../../../protocol/client/session/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { stub } from '../../../../support/stub.js';

const QUEUE = { group: 's0', name: 'jobs' };
const REQUEST_MS = 300;

/** Each request takes `REQUEST_MS`. The cluster rejects an operation without a response as unknown. */
function createOlderCluster(responses: { [N in OperationName]?: (argument: unknown[]) => unknown }) {
  const requests: { name: string; timeout_ms: number | undefined }[] = [];
  const clock = { ms: 0 };
  const send: ClusterConnection['readAt'] = async (_, name, argument, options, toResult) => {
    requests.push({ name, timeout_ms: options?.timeout_ms });
    await undefined;
    clock.ms += REQUEST_MS;
    const respond = responses[name];
    if (respond === undefined) throw new ConcordError('UNKNOWN_COMMAND');
    return toResult(stub<CallResponse>({ value: respond(argument as unknown[]) }));
  };
  const transport = { runAt: send, readAt: send, links: { all: [] }, timers: { now: () => clock.ms } };
  const compatibility = new Compatibility({ ...transport, downloads: stub({}), settings: { timeout_ms: 5000 } });
  return { compatibility, requests, clock, queue: new RemoteQueueAdmin(compatibility, () => QUEUE) };
}

describe('calls to a cluster of an earlier release', () => {
  it('gives each fallback only the time that the call has left', async () => {
    const { queue, requests } = createOlderCluster({ 'queue.list': () => [] });
    await queue.settings(undefined, { timeout_ms: 1000 });
    expect(requests).to.deep.equal([
      { name: 'queue.settings', timeout_ms: 1000 },
      { name: 'queue.find', timeout_ms: 700 },
      { name: 'queue.list', timeout_ms: 400 },
    ]);
  });

  it('skips a frequent operation for 10 s after its rejection', async () => {
    const { compatibility, requests, clock } = createOlderCluster({ 'queue.dequeue': () => null });
    for (const pause_ms of [0, 0, 10_000]) {
      clock.ms += pause_ms;
      await compatibility.request(QUEUE, 'queue.take', [0], undefined);
    }
    expect(requests.map(({ name }) => name.slice('queue.'.length)).join()).to.equal(
      'take,dequeue,dequeue,take,dequeue',
    );
  });

  it('ends a redrive at the original number of dead letters, although they keep failing', async () => {
    const { queue } = createOlderCluster({
      'queue.redrive': ([limit]) => [Math.min(Number(limit) || 10_000, 10_000), 15_000],
    });
    expect(await queue.redrive()).to.equal(25_000);
  });

  for (const [condition, countsAfterRounds, rounds] of [
    ['until the queue is empty', [2, 1, 0], 3],
    ['at most 20 times', new Array(100).fill(1), 20],
  ] as const)
    it(`repeats the purges of a deletion ${condition}`, async () => {
      const counts = [...countsAfterRounds];
      const { queue } = createOlderCluster({
        'schedule.list': () => [],
        'queue.clear': ([state]) => [state === 'taken' ? 1 : 0, 0],
        'queue.find': () => [0, counts.shift(), 0, 0],
        'queue.configure': () => [],
        'queue.settings': () => [],
      });
      expect((await queue.delete()).jobs).to.equal(rounds);
    });

  it('reports a job option that the node does not know as UNKNOWN_COMMAND', () => {
    try {
      OPERATIONS['queue.add'].argument.check([[[Buffer.of(1), [['later_option', 1]]]]]);
      expect.fail('the option was accepted');
    } catch (error) {
      expect(errorFromWire('INVALID', `queue.add: ${(error as Error).message}`, {}).code).to.equal('UNKNOWN_COMMAND');
    }
  });
});

describe('a client whose nodes did not know at the handshake that all members support batches', () => {
  it('batches its commands', async () => {
    const env = new FakeEnv(1);
    const fake = new FakeCluster(env);
    for (const node of fake.nodes) node.features = ['life:1', 'subscriptions:1'];
    const cluster = await env.result(connect({ nodes: fake.addresses, env }));
    const indexes = new Set<number>();
    const produce = (body: number) => cluster.queue().produce(body, { onReceipt: ({ index }) => indexes.add(index) });
    await env.result(Promise.all([1, 2, 3].map(produce)));
    expect(indexes.size, 'log entries').to.equal(1);
    await env.result(cluster.close());
  });
});
