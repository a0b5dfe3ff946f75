/** Tests a BullMQ application whose transfers of large values are slow or fail. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import type * as BullMQ from 'bullmq';
import { expect } from 'chai';
import { ConcordError } from '../../../../protocol/errors.js';
import { CONFIRMATION_MS_MAX } from '../../../../protocol/schema/services/queues/queue-delivery.js';
import { largeText } from '../../../support/client/bullmq/large-values.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { startCluster } from '../scenario-helpers.js';
import { beforeTransfer, sleep } from './interference.js';

const LARGE = largeText('a');
const LOCK_MS = 1000;
const OPTIONS = { connection: {}, lockDuration: LOCK_MS, stalledInterval: LOCK_MS / 5 };

describe('chunked values in the BullMQ backend', () => {
  let cluster: SimulatedCluster;
  let bullmq: typeof BullMQ;
  let queue: BullMQ.Queue;
  let errors: string[];

  beforeEach(async () => {
    cluster = await startCluster({ segment_bytes: 4 << 20 });
    bullmq = loadBullMQ(cluster, await cluster.result(cluster.client('a')));
    queue = new bullmq.Queue('media', OPTIONS);
    errors = [];
  });

  const add = (jobId: string, data: unknown, options?: BullMQ.JobsOptions) =>
    cluster.result(queue.add(jobId, data, { jobId, ...options }));
  const work = (processor: BullMQ.Processor, concurrency = 1) =>
    new bullmq.Worker('media', processor, { ...OPTIONS, concurrency }).on('error', ({ message }) =>
      errors.push(message),
    );
  const delayTransfer = () => beforeTransfer(() => sleep(cluster, 3 * LOCK_MS));

  it('keeps the locks of all fetched jobs during a slow download and a slow upload', async () => {
    await add('a', LARGE);
    await add('b', 1);
    const started: string[] = [];
    delayTransfer();
    work(async ({ name, data }) => {
      if (started.push(name) === 1) delayTransfer();
      return data;
    }, 2).on('stalled', (jobId) => errors.push(`${jobId} stalled`));
    await cluster.advance(8 * LOCK_MS);
    expect([started, errors, await cluster.result(queue.getCompletedCount())]).to.eql([['a', 'b'], [], 2]);
  });

  it('renews the lock of a running job while its closing worker waits for the upload of another result', async () => {
    await add('a', 1);
    await add('b', 1);
    delayTransfer();
    const worker = work(async ({ name }) => (name === 'a' ? LARGE : await sleep(cluster, 4 * LOCK_MS)), 2);
    await cluster.advance(LOCK_MS / 4);
    work(async ({ name }) => errors.push(`${name} ran twice`));
    await cluster.result(worker.close());
    expect([errors, await cluster.result(queue.getCompletedCount())]).to.eql([[], 2]);
  });

  it('finishes an unawaited add() before its queue closes', async () => {
    beforeTransfer(() => sleep(cluster, 4 * LOCK_MS));
    const ended: string[] = [];
    void queue.add('a', LARGE).then(({ name }) => ended.push(name));
    await cluster.result(queue.close());
    expect(ended).to.eql(['a']);
  });

  it('starts the job that a settlement fetches after a slow upload', async () => {
    await add('a', 1);
    await add('b', 1);
    const events: string[] = [];
    beforeTransfer(() => sleep(cluster, CONFIRMATION_MS_MAX));
    work(async ({ name }) => events.push(name) === 1 && LARGE).on('drained', () => events.push('drained'));
    await cluster.advance(CONFIRMATION_MS_MAX + LOCK_MS);
    expect(events).to.eql(['a', 'b', 'drained']);
  });

  it('returns a job without an attempt if its worker closes during the download', async () => {
    const job = await add('a', LARGE);
    delayTransfer();
    const worker = work(async () => {});
    await cluster.advance(LOCK_MS);
    await cluster.result(worker.close());
    expect([await cluster.result(job.getState()), errors]).to.eql(['waiting', []]);
    expect((await cluster.result(queue.getJob('a')))?.attemptsStarted).to.equal(0);
  });

  it('gives the processor the new data of a job that changes during its download', async () => {
    const job = await add('a', LARGE);
    beforeTransfer(() => job.updateData('new'));
    work(async ({ data }) => data.slice(0, 3));
    await cluster.advance(LOCK_MS);
    expect((await cluster.result(queue.getJob('a')))?.returnvalue).to.equal('new');
  });

  it('fails waitUntilFinished() if the result is gone before its download', async () => {
    const events = new bullmq.QueueEvents('media', OPTIONS).on('error', ({ message }) => errors.push(message));
    await cluster.result(events.waitUntilReady());
    const waiting = (await add('a', 1, { removeOnComplete: true })).waitUntilFinished(events).catch(String);
    await cluster.advance(100);
    const gone = new ConcordError('NOT_FOUND', '', { details: { download: '' } });
    beforeTransfer(async () => beforeTransfer(() => Promise.reject(gone)));
    work(async () => LARGE);
    expect(await cluster.result(waiting)).to.include('its large return value was removed');
    expect(errors).to.have.length(1);
  });
});
