/** Tests how the client library uploads and downloads job bodies and results that need chunks. */
import { randomBytes } from 'node:crypto';
import { expect } from 'chai';
import { RESULT_GONE } from '../../../../protocol/client/queues/chunked/results.js';
import type { Cluster, Handler, Queue, WorkOptions } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import { beforeTransfer, sleep } from './interference.js';

const LARGE = randomBytes(1_100_000);
const OTHER = randomBytes(1_000_001);
/** Needs more chunks than can be in flight. */
const HUGE = randomBytes(3_600_000);
const RESULT = randomBytes(70_000);

/** Keeps megabytes out of the message of a failed assertion. */
function nameOf(value: unknown): unknown {
  if (!Buffer.isBuffer(value)) return value;
  return Object.entries({ LARGE, OTHER, HUGE, RESULT }).find(([, known]) => known.equals(value))?.[0] ?? 'corrupt';
}

describe('chunked values in the client library', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;

  beforeEach(async () => {
    cluster = await startCluster({ segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
    jobs = client.queue('jobs');
    await cluster.result(jobs.settings({ keep_ms: 600_000 }));
  });

  const otherQueue = async () => (await cluster.result(cluster.client('b'))).queue('jobs');
  const listBodies = async (queue = jobs) => (await cluster.result(queue.peek())).map(({ body }) => nameOf(body));
  const chunkBytes = () =>
    cluster
      .node('n1')
      .metrics.rows('concord_queue_chunk_bytes')
      .filter(([name]) => name === 'concord_queue_chunk_bytes')
      .reduce((sum, row) => sum + Number(row[2]), 0);
  const untilUploading = () => cluster.until(() => chunkBytes() > 0, STEP_TIMEOUT_MS);

  async function expectNoChunks(): Promise<void> {
    await cluster.advance(2000);
    expect(chunkBytes()).to.equal(0);
  }

  async function runJob(id: number, handler: Handler, options: WorkOptions = {}) {
    const worker = jobs.work(handler, { ...options, signals: false });
    const result = await cluster.result(jobs.awaitResult(id));
    await cluster.result(worker.close());
    return nameOf(result);
  }

  it('keeps the order of unawaited small and large calls', async () => {
    const flow = () => client.flow({ queue: 'jobs', body: 4 });
    await cluster.result(Promise.all([jobs.enqueue(1), jobs.enqueue(LARGE), jobs.enqueue(2), jobs.produce(3), flow()]));
    expect(await listBodies()).to.eql([1, 'LARGE', 2, 3, 4]);
  });

  it('lets acks and the jobs of other queues overtake an upload', async () => {
    await cluster.result(jobs.produce(1));
    const [message] = await cluster.result(jobs.consume());
    const ended: string[] = [];
    const calls = { large: jobs.produce(LARGE), ack: message?.ack(), other: client.queue('mail').produce(1) };
    await cluster.result(Promise.all(Object.entries(calls).map(([name, call]) => call?.then(() => ended.push(name)))));
    expect(ended.at(-1)).to.equal('large');
  });

  it('rejects a batch with a body above the limit before it uploads', async () => {
    await cluster.advance(500);
    const index = cluster.convergedIndex('s0');
    const error = await expectFailure(cluster, jobs.produceMany([LARGE, Buffer.alloc((16 << 20) + 1)]));
    expect(error).to.include({ code: 'TOO_BIG', definite: true });
    expect(cluster.convergedIndex('s0')).to.equal(Number(index));
  });

  it('frees the chunks of an aborted call, and runs the calls behind it', async () => {
    const abort = new AbortController();
    const [large, small] = [jobs.produce(HUGE, { signal: abort.signal }), jobs.produce(1)];
    await untilUploading();
    abort.abort();
    expect(await expectFailure(cluster, large)).to.include({ code: 'CANCELLED', definite: true });
    await cluster.result(small);
    await expectNoChunks();
    expect(await listBodies()).to.eql([1]);
  });

  it('frees the chunks of a duplicate, and of a batch that exceeds the queue', async () => {
    await cluster.result(Promise.all([jobs.produce(1, { dedup: 'd' }), jobs.settings({ max_bytes: 2_000_000 })]));
    expect(await cluster.result(jobs.produce(LARGE, { dedup: 'd' }))).to.include({ duplicate: true });
    const error = await expectFailure(cluster, jobs.produceMany([LARGE, OTHER]));
    expect(error).to.include({ code: 'QUEUE_FULL', definite: true });
    await expectNoChunks();
  });

  it('fails definitely if an upload times out', async () => {
    for (const node of cluster.ids) cluster.network.block(node, 'a');
    expect(await expectFailure(cluster, jobs.produce(LARGE, { timeout_ms: 500 }))).to.include({ definite: true });
    expect(await listBodies(await otherQueue())).to.eql([]);
  });

  it('continues an upload after a failover', async () => {
    const producing = jobs.produce(HUGE);
    await untilUploading();
    cluster.kill(leaderOf(cluster));
    await cluster.result(producing);
    expect(await listBodies()).to.eql(['HUGE']);
  });

  it('repeats an upload whose session has ended', async () => {
    const other = await cluster.result(cluster.client('b'));
    await cluster.result(other.queue('mail').produce(1));
    const producing = Promise.all([jobs.produce(HUGE), jobs.produce(1)]);
    await cluster.result(other.command('session.close', [client.session.id]));
    await cluster.result(producing);
    expect(await listBodies()).to.eql(['HUGE', 1]);
  });

  it('finishes an unawaited upload when the client closes', async () => {
    await cluster.result(Promise.all([jobs.produce(LARGE), jobs.produce(1), client.close()]));
    expect(await listBodies(await otherQueue())).to.eql(['LARGE', 1]);
  });

  for (const method of ['dequeue', 'consume'] as const)
    it(`keeps the message if ${method}() is aborted during its download`, async () => {
      await cluster.result(jobs.produce(LARGE, { keep_completed: 0 }));
      const abort = new AbortController();
      beforeTransfer(async () => abort.abort());
      expect(await expectFailure(cluster, jobs[method]({ signal: abort.signal }))).to.include({ code: 'CANCELLED' });
      expect(nameOf((await cluster.result(jobs.dequeue()))?.body)).to.equal('LARGE');
      await expectNoChunks();
    });

  it('gives each concurrent dequeue() a message, even if a job has only one attempt', async () => {
    await cluster.result(jobs.settings({ max_deliver: 1 }));
    const waiting = jobs.dequeue({ wait_ms: 5000 });
    await cluster.advance(100);
    await cluster.result(jobs.produce(OTHER));
    expect(nameOf((await cluster.result(waiting))?.body)).to.equal('OTHER');
    await cluster.result(jobs.produceMany([LARGE, 1, RESULT]));
    const messages = await cluster.result(Promise.all([jobs.dequeue(), jobs.dequeue(), jobs.dequeue()]));
    expect(messages.map((message) => nameOf(message?.body))).to.eql(['LARGE', 1, 'RESULT']);
    expect(await cluster.result(jobs.get(1))).to.include({ state: 'completed', failures: 0 });
  });

  it('counts a dequeue() once towards the rate limit', async () => {
    await cluster.result(Promise.all([jobs.settings({ rate: 1, rate_period_ms: 60_000 }), jobs.produce(LARGE)]));
    expect(nameOf((await cluster.result(jobs.dequeue()))?.body)).to.equal('LARGE');
  });

  it('keeps the turn of a partition whose next message dequeue() must download', async () => {
    await cluster.result(Promise.all([jobs.produce(LARGE, { partition: 'a' }), jobs.produce(1, { partition: 'b' })]));
    expect(nameOf((await cluster.result(jobs.dequeue()))?.body)).to.equal('LARGE');
  });

  it('gives the handler the new body of a job that changes during its download', async () => {
    const { id } = await cluster.result(jobs.produce(LARGE));
    beforeTransfer(() => jobs.update(id, { body: OTHER }));
    expect(await runJob(id, nameOf)).to.equal('OTHER');
  });

  it('counts neither a slow nor a failed download against the job', async () => {
    const { id } = await cluster.result(jobs.produce(LARGE));
    beforeTransfer(async () => {
      beforeTransfer(() => sleep(cluster, 4000));
      throw new ConcordError('OVERLOADED');
    });
    const handler: Handler = (body, { failures }) => [nameOf(body), failures];
    expect(await runJob(id, handler, { limit_ms: 1000, concurrency: 2, onFailure() {} })).to.eql(['LARGE', 0]);
    expect(await cluster.result(jobs.get(id))).to.include({ failures: 0 });
  });

  it('passes large results to a parent, and to listeners in the order of the events', async () => {
    const [events, heard] = [jobs.events(), [] as unknown[]];
    await cluster.result(jobs.listen((event) => void heard.push('value' in event && nameOf(event.value))));
    const children = [LARGE, 1, RESULT].map((body) => ({ queue: 'jobs', body }));
    const { id } = await cluster.result(client.flow({ queue: 'jobs', body: null, children }));
    const handler: Handler = async (body, task) =>
      body ?? (await task.children()).map(({ value }) => nameOf(value)).join();
    expect(await runJob(id, handler)).to.equal('LARGE,1,RESULT');
    await cluster.advance(500);
    expect(heard).to.have.members(['LARGE', 1, 'RESULT', 'LARGE,1,RESULT']);
    expect(heard.at(-1)).to.equal('LARGE,1,RESULT');
    for (const name of heard) expect(nameOf(Object((await cluster.result(events.next())).value).value)).to.equal(name);
  });

  it('reports a result error once the chunks of an unretained result are gone', async () => {
    const { id } = await cluster.result(jobs.produce(1, { keep_completed: 0 }));
    expect(await runJob(id, () => RESULT)).to.equal('RESULT');
    await cluster.advance(62_000);
    expect(await cluster.result(jobs.result(id))).to.include({ resultError: RESULT_GONE });
  });

  it('stores the result and the new job of a transaction', async () => {
    const { id } = await cluster.result(jobs.produce(1, { keep_completed: 1 }));
    const ack = (await cluster.result(jobs.consume())).map((message) => ({ message, result: RESULT }));
    await cluster.result(client.transaction({ ack, produce: [{ queue: 'jobs', body: LARGE }] }));
    const [job, [listed]] = await cluster.result(Promise.all([jobs.get(id), jobs.completed()]));
    expect([nameOf(job?.result), nameOf(listed?.result), await listBodies()]).to.eql(['RESULT', 'RESULT', ['LARGE']]);
  });
});
