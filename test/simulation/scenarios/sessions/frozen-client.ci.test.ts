/** Tests the first calls of a process that wakes after its session has ended, as a serverless function does. */
import type { JobJson } from 'bullmq';
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { stub } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBackend } from '../../workloads/features/bullmq-backend-loader.js';
import type { FeatureContext } from '../../workloads/features/context.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';

const FREEZE_MS = 20_000;
/** Less than a link needs to notice a silent node by its idle checks. */
const PROMPT = { timeout_ms: 1500 };

describe('a client that wakes after its session has ended', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    await makeLeader(cluster, 'n2', 's0');
    client = await cluster.result(cluster.client('a'));
    await cluster.until(() => client.members.every(({ connected }) => connected), 1000);
  });

  /** Makes `calls` before any of the client's timers has fired. */
  async function freeze<T>(breakLink: (node: string) => void, calls: () => Promise<T>): Promise<T> {
    await cluster.advance(100);
    cluster.processOf('a').pause();
    for (const node of cluster.ids) breakLink(node);
    await cluster.advance(FREEZE_MS);
    cluster.processOf('a').resume();
    return await cluster.result(calls());
  }

  const dropSilently = (node: string) => cluster.network.blackhole('a', node);
  const FATES: Record<string, (node: string) => void> = {
    intact: () => {},
    reset: (node) => cluster.network.reset('a', node),
    'silently dropped': dropSilently,
    'silently dropped at the leader of the coordination group': (node) => node === 'n1' && dropSilently(node),
    'silently dropped at the leader of the shard': (node) => node === 'n2' && dropSilently(node),
  };

  for (const [fate, breakLink] of Object.entries(FATES)) {
    it(`runs its first calls once, in a new session, if its connections are ${fate}`, async () => {
      const queue = client.queue();
      await cluster.result(queue.enqueue('before'));
      const { id } = client.session;
      await freeze(breakLink, () =>
        Promise.all([
          queue.enqueue('a', PROMPT),
          queue.enqueue('b', PROMPT),
          queue.size(PROMPT),
          client.cache({ durability: 'memory' }).set('key', 1, PROMPT),
          client.lock('report').acquire(PROMPT),
        ]),
      );
      expect(client.session.id).to.be.above(id);
      expect(await cluster.result(queue.size())).to.equal(3);
    });

    it(`adds its first BullMQ jobs once if its connections are ${fate}`, async () => {
      const backend = loadBackend(stub<FeatureContext>({ cluster }), client, PROMPT)('mail', { connection: {} });
      const add = () => backend.addJob({ name: 'job', data: '{}', opts: {}, timestamp: 0 } as JobJson, '');
      await cluster.result(add());
      const results = await freeze(breakLink, () => Promise.all([add(), backend.getCounts(['waiting']), add()]));
      expect(results).to.deep.equal(['2', [2], '3']);
    });
  }

  it('does not wait on a dead connection if it has only read, and so has no session', async () => {
    await cluster.result(client.queue().size());
    expect(await freeze(dropSilently, () => client.queue().size(PROMPT))).to.equal(0);
  });

  it('keeps the connections that still work', async () => {
    const states: string[] = [];
    client.onConnectionChange(({ state }) => states.push(state));
    await cluster.result(client.queue().enqueue('before'));
    await freeze(
      () => {},
      () => client.queue().enqueue('after'),
    );
    await cluster.advance(5000);
    expect(states).to.deep.equal([]);
  });
});
