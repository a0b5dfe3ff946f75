/** Tests that a slow upload makes no job run twice, and that a graceful shutdown waits for it. */
import { expect } from 'chai';
import { ChunkWindow } from '../../../../protocol/client/session/chunked/chunk-window.js';
import type { Cluster, Queue, Task } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';
import { sleep } from './interference.js';

const LARGE = Buffer.alloc(1_100_000);
const NEXT = { queue: '{jobs}next', body: LARGE };

describe('a slow upload', () => {
  const { run } = ChunkWindow.prototype;
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;
  let other: Cluster;
  let upload_ms: number;

  beforeEach(async () => {
    cluster = await startCluster({ segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
    other = await cluster.result(cluster.client('b'));
    upload_ms = 4500;
    jobs = client.queue('jobs');
    await cluster.result(jobs.settings({ keep_ms: 600_000, visibility_ms: 2000 }));
    ChunkWindow.prototype.run = async function (transfers, ...rest) {
      for (const transfer of transfers) {
        await sleep(cluster, upload_ms / transfers.length);
        await run.call(this, [transfer], ...rest);
      }
    };
  });

  afterEach(() => {
    ChunkWindow.prototype.run = run;
  });

  /** Returns the bodies that another client receives from now on. */
  function watchRedeliveries(): unknown[] {
    const bodies: unknown[] = [];
    void other.queue('jobs').work((body) => void bodies.push(body), { signals: false });
    return bodies;
  }

  const endings: Record<string, (task: Task) => unknown> = {
    'a returned result': () => LARGE,
    'ack({ result })': (task) => task.ack({ result: LARGE }),
    'ack({ produce })': (task) => task.ack({ produce: [NEXT] }),
    'runChildren()': (task) => task.runChildren('parts', [NEXT]),
    'a transaction': (task) => client.transaction({ ack: [task], produce: [NEXT] }),
  };
  for (const [name, end] of Object.entries(endings))
    for (const closes of [false, true])
      it(`of ${name} repeats no job${closes ? ' if the worker and the client close' : ''}`, async () => {
        await cluster.result(jobs.produceMany(['large', 'small']));
        const options = { limit_ms: 1000, concurrency: 2, signals: false, onFailure() {} };
        const worker = jobs.work((body, task) => (body === 'large' ? end(task) : sleep(cluster, 200)), options);
        await cluster.advance(600);
        const repeated = watchRedeliveries();
        const { done } = worker.progress;
        if (closes) await cluster.result(Promise.all([worker.close(), client.close()]));
        await cluster.advance(closes ? 500 : upload_ms);
        upload_ms = 0;
        expect({ repeated, done }).to.eql({ repeated: [], done: 1 });
        expect(await cluster.result(other.queue('jobs').get(1))).to.include({ failures: 0, deliveries: 1 });
      });

  it('keeps consumed messages, and the order of their follow-up jobs', async () => {
    await cluster.result(jobs.produceMany([1, 2]));
    const messages = await cluster.result(jobs.consume({ n: 2 }));
    const repeated = watchRedeliveries();
    const acks = messages.map((message, i) => message.ack({ produce: [i === 0 ? NEXT : { ...NEXT, body: 'small' }] }));
    await cluster.result(Promise.all(acks));
    expect([repeated, (await cluster.result(other.queue(NEXT.queue).get(2)))?.body === 'small']).to.eql([[], true]);
  });

  it('of an unawaited job ends before close()', async () => {
    upload_ms = 12_000;
    const [{ id }] = await cluster.result(Promise.all([jobs.produce(LARGE), client.close()]));
    expect(id).to.equal(1);
  });

  it('is abandoned by close() if it makes no progress', async () => {
    for (const node of cluster.ids) cluster.network.block(node, 'a');
    const calls = Promise.all([jobs.produce(LARGE, { timeout_ms: 3_600_000 }), client.close()]);
    expect(await expectFailure(cluster, calls)).to.include({ code: 'CLOSED', definite: true });
  });
});
