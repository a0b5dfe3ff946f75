/** Tests the translation of calls for older nodes, against preset responses. */

import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { RemoteQueueAdmin } from '../../../../../protocol/client/queues/queue-admin.js';
import { errorFromWire } from '../../../../../protocol/client/session/calls/retry-policy.js';
import { Compatibility } from '../../../../../protocol/client/session/compatibility.js';
import { ClusterConnection } from '../../../../../protocol/client/session/connection.js';
import type { CallResponse } from '../../../../../protocol/client/session/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { ORDER_FENCE } from '../../../../../protocol/schema/services/queues/bullmq-format.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { stub } from '../../../../support/stub.js';

const QUEUE = { group: 's0', name: 'jobs' };
const REQUEST_MS = 300;

/** Each request takes `REQUEST_MS`. The cluster rejects an operation without a response as unknown. */
function createOlderCluster(responses: { [N in OperationName]?: (argument: unknown[]) => unknown }) {
  const requests: { name: string; timeout_ms: number | undefined; fence?: unknown }[] = [];
  const clock = { ms: 0 };
  const send: ClusterConnection['readAt'] = async (_, name, argument, options, toResult) => {
    requests.push({ name, timeout_ms: options?.timeout_ms, ...(options?.fence && { fence: options.fence }) });
    await undefined;
    clock.ms += REQUEST_MS;
    const respond = responses[name];
    if (respond === undefined) throw new ConcordError('UNKNOWN_COMMAND');
    return toResult(stub<CallResponse>({ value: respond(argument as unknown[]) }));
  };
  const transport = { runAt: send, readAt: send, links: { all: [] }, timers: { now: () => clock.ms } };
  const compatibility = new Compatibility({ ...transport, downloads: stub({}), settings: { timeout_ms: 5000 } });
  return { requests, queue: new RemoteQueueAdmin(compatibility, () => QUEUE) };
}

describe('calls to a cluster of an earlier release', () => {
  it('gives each fallback only the time that the call has left', async () => {
    const { queue, requests } = createOlderCluster({ 'queue.look': () => [] });
    await queue.peek({ timeout_ms: 1000 });
    expect(requests).to.deep.equal([
      { name: 'queue.jobs', timeout_ms: 1000 },
      { name: 'queue.peek', timeout_ms: 700 },
      { name: 'queue.look', timeout_ms: 400 },
    ]);
  });

  it('switches the rules of the shard with a logged read, if no older read has the options of a listing', async () => {
    const responses: Parameters<typeof createOlderCluster>[0] = {
      'bullmq.status': () => {
        responses['queue.jobs'] = () => [];
        return [];
      },
    };
    const { queue, requests } = createOlderCluster(responses);
    expect(await queue.peek({ reverse: true })).to.deep.equal([]);
    expect(requests.map(({ name, fence }) => [name, fence])).to.deep.equal([
      ['queue.jobs', undefined],
      ['bullmq.status', ORDER_FENCE],
      ['queue.jobs', undefined],
    ]);
  });

  it('rejects an option that a connected node does not support, and names the node', async () => {
    const env = new FakeEnv(1);
    const fake = new FakeCluster(env);
    const connection = new ClusterConnection(
      { nodes: fake.addresses, cluster: '', clientId: 'a', timeout_ms: 5000, ttl_ms: 5000, follow: true },
      env,
    );
    await env.result(connection.connect());
    const { compatibility } = connection;
    compatibility.checkOption({ key: 'known', since: NEWEST_ENTRY_VERSION });
    expect(() => compatibility.checkOption({ key: 'later', since: NEWEST_ENTRY_VERSION + 1 })).to.throw(
      /^n\d runs a release that does not support `later`/,
    );
    await env.result(connection.close());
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
