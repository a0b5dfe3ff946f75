/** Tests how the HTTP gateway and the CLI consume chunked bodies. */
import { expect } from 'chai';
import type { Client } from '../../../../protocol/client/cluster.js';
import { Delivery } from '../../../../protocol/client/queues/workers/delivery.js';
import { receiveMessages } from '../../../../tui/commands/definitions/queues/messages.js';
import type { CommandCall } from '../../../../tui/connection/command-call.js';
import { JobWaits } from '../../../../tui/gateway/job-waits.js';
import type { Route } from '../../../../tui/gateway/route.js';
import { WORKER_ROUTES } from '../../../../tui/gateway/routes/worker-routes.js';
import { stub } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';
import { beforeTransfer, sleep } from './interference.js';

const LARGE = Buffer.alloc(1_100_000);

describe('chunked bodies in the tools', () => {
  const { setInterval } = globalThis;
  const { downloadBytes } = Object.getOwnPropertyDescriptors(Delivery.prototype);
  let cluster: SimulatedCluster;
  let client: Client;

  beforeEach(async () => {
    cluster = await startCluster({ segment_bytes: 4 << 20 });
    client = (await cluster.result(cluster.client('a'))) as Client;
  });

  afterEach(() => {
    globalThis.setInterval = setInterval;
    Object.defineProperties(Delivery.prototype, { downloadBytes });
  });

  it("keeps the gateway's jobs during a slow download, and then starts the queue's visibility timeout", async () => {
    const jobs = client.queue('jobs');
    await cluster.result(Promise.all([jobs.settings({ visibility_ms: 1000 }), jobs.produceMany([LARGE, 1])]));
    let tick = () => {};
    const captureTick = (callback: () => void) => {
      tick = callback;
    };
    Object.assign(globalThis, { setInterval: captureTick });
    beforeTransfer(async () => {
      await sleep(cluster, 10_000);
      tick();
      await sleep(cluster, 22_000);
    });
    const call: unknown = {
      cluster: client,
      client: { jobWaits: new JobWaits(client) },
      name: 'jobs',
      body: { n: 2, wait_ms: 0, visibility_ms: 0 },
      options: { timeout_ms: 5000 },
      downloadOptions: { timeout_ms: 60_000 },
      signal: new AbortController().signal,
      request: { socket: { setTimeout() {} } },
      buffers: { admit: () => true },
    };
    const route = WORKER_ROUTES.find(({ id }) => id === 'consumeJobs') as Route;
    const consuming = Promise.resolve(route.run(call as Parameters<Route['run']>[0]));
    await cluster.advance(31_000);
    expect((await cluster.result(jobs.get(2)))?.state).to.equal('taken');
    expect(Object(await cluster.result(consuming)).jobs.length).to.equal(2);
    await cluster.advance(1500);
    expect((await cluster.result(jobs.get(2)))?.failures).to.equal(1);
  });

  it('omits a small message from the reply of the CLI if the library has requeued it', async () => {
    await cluster.result(client.queue('jobs').produceMany([1, LARGE, 3]));
    // Exceeds the limit of one consume() without uploading that much.
    Object.defineProperty(Delivery.prototype, 'downloadBytes', {
      get() {
        return this.needsDownload ? 65 << 20 : 0;
      },
    });
    const callOptions = () => ({ timeout_ms: 5000, signal: new AbortController().signal });
    const call = stub<CommandCall>({ cluster: async () => client, node: undefined, onError() {}, callOptions });
    const { bodyById } = await cluster.result(receiveMessages('jobs', 'consume', { n: 3 }, call));
    expect([...bodyById.keys()]).to.eql([1]);
  });
});
