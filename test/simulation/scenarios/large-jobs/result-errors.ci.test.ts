/** Tests which results workers send, and how they treat the errors of storing a result. */
// BullMQ's dependencies define globals, which must exist before the first test.
import { linkWorkers } from '../../../../protocol/client/adapters/bullmq/worker-link.js';
import 'bullmq';
import type * as BullMQ from 'bullmq';
import { expect } from 'chai';
import { RESULT_RETRY_MS_MAX } from '../../../../protocol/client/queues/workers/result-retries.js';
import { ChunkWindow } from '../../../../protocol/client/session/chunked/chunk-window.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { CODES, ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { startCluster } from '../scenario-helpers.js';
import { sleep } from './interference.js';

const CHUNKED = 'x'.repeat(1_000_000);
const INLINE = 'x'.repeat(200_000);
const OPTIONS = { connection: {}, lockDuration: 2000, stalledInterval: 1000 };

const TEMPORARY: readonly ErrorCode[] = [
  ...(['NO_SPACE', 'QUEUE_FULL', 'QUEUE_LIMIT', 'OVERLOADED', 'WINDOW_FULL', 'RETRY', 'LANE_GAP'] as const),
  ...(['NO_LEADER', 'NOT_LEADER', 'MOVED', 'STOPPING', 'UNREACHABLE', 'DEADLINE', 'TIMEOUT'] as const),
  ...(['SESSION_EXPIRED', 'LANE_FORGOTTEN'] as const),
];
/** These errors end the delivery or the client, so that the worker has nothing left to decide. */
const ENDING: readonly ErrorCode[] = ['STALE_RECEIPT', 'NOT_FOUND', 'CLOSED', 'CANCELLED'];
const TESTED_CODES = (Object.keys(CODES) as ErrorCode[]).filter((code) => !ENDING.includes(code));

describe('the result of a job', () => {
  const { run } = ChunkWindow.prototype;
  let cluster: SimulatedCluster;
  let client: Cluster;
  let bullmq: typeof BullMQ;
  let queue: BullMQ.Queue;
  let runs: number;

  beforeEach(async () => {
    cluster = await startCluster({ nodeIds: ['n1'], shards: 1, segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
    bullmq = loadBullMQ(cluster, client);
    queue = new bullmq.Queue('media', OPTIONS);
    runs = 0;
  });

  afterEach(() => {
    ChunkWindow.prototype.run = run;
  });

  function failTransfers(code: ErrorCode, count: number): void {
    let left = count;
    ChunkWindow.prototype.run = function (...args) {
      return left-- > 0 ? Promise.reject(new ConcordError(code)) : run.apply(this, args);
    };
  }

  async function until(isDone: () => boolean | Promise<boolean>): Promise<void> {
    while (!(await cluster.result(Promise.resolve(isDone())))) await cluster.advance(200);
  }

  const produce = (result: string) => async () => {
    runs++;
    return result;
  };

  /** Each starts a worker, and returns a function that runs one job and describes its end. */
  const workers = {
    async native() {
      const jobs = client.queue('jobs');
      await cluster.result(jobs.settings({ keep_completed: 1, visibility_ms: 2000 }));
      let resultError = '';
      const onFailure = () => {
        resultError = ' without a result';
      };
      const worker = jobs.work(produce(CHUNKED), { limit_ms: 1000, concurrency: 2, signals: false, onFailure });
      return async () => {
        const { done } = worker.progress;
        [runs, resultError] = [0, ''];
        await cluster.result(jobs.produce(1));
        await until(() => worker.progress.done > done);
        return `completed${resultError} in run ${runs}`;
      };
    },
    async BullMQ() {
      let end = '';
      new bullmq.Worker('media', produce(CHUNKED), { ...OPTIONS, concurrency: 2, removeOnComplete: { count: 1 } })
        .on('error', () => {})
        .on('completed', () => (end = 'completed'))
        .on('failed', (job) => (end = job?.finishedOn ? 'failed' : ''));
      return async () => {
        [runs, end] = [0, ''];
        await cluster.result(queue.add('a', 1, { attempts: 2 }));
        await until(() => end !== '');
        return `${end} in run ${runs}`;
      };
    },
  };

  for (const [kind, other, oversized] of [
    ['native', 'completed without a result in run 1', 'completed without a result in run 1'],
    ['BullMQ', 'completed in run 2', 'failed in run 1'],
  ] as const) {
    it(`is sent again by a ${kind} worker after exactly the temporary errors`, async () => {
      const runJob = await workers[kind]();
      for (const code of TESTED_CODES) {
        failTransfers(code, 1);
        const expected = TEMPORARY.includes(code) ? 'completed in run 1' : code === 'TOO_BIG' ? oversized : other;
        expect(await runJob(), code).to.equal(expected);
      }
    });

    it(`waits for space in a ${kind} worker, which keeps the job for longer than its lock lasts`, async () => {
      const runJob = await workers[kind]();
      failTransfers('NO_SPACE', 7);
      expect(await runJob()).to.equal('completed in run 1');
    });

    it(`is given up by a ${kind} worker if the space stays short`, async () => {
      const runJob = await workers[kind]();
      failTransfers('QUEUE_FULL', Number.POSITIVE_INFINITY);
      void sleep(cluster, 1.5 * RESULT_RETRY_MS_MAX).then(() => failTransfers('QUEUE_FULL', 0));
      expect(await runJob()).to.equal(other);
    });
  }

  it('is given up by a native worker that stops, before the drain ends', async () => {
    const jobs = client.queue('jobs');
    await cluster.result(jobs.settings({ keep_completed: 1 }));
    const worker = jobs.work(produce(CHUNKED), { signals: false, onFailure() {} });
    failTransfers('NO_SPACE', Number.POSITIVE_INFINITY);
    await cluster.result(jobs.produce(1));
    await cluster.advance(5000);
    expect(await cluster.result(worker.close())).to.include({ done: 1, running: 0 });
  });

  it('is given up by a BullMQ worker that closes, which has reported the refusal once', async () => {
    linkWorkers(bullmq.Worker);
    const codes: unknown[] = [];
    const worker = new bullmq.Worker('media', produce(CHUNKED), OPTIONS);
    worker.on('error', (error) => codes.push((error as ConcordError).code));
    failTransfers('NO_SPACE', Number.POSITIVE_INFINITY);
    await cluster.result(queue.add('a', 1));
    await cluster.advance(0.6 * RESULT_RETRY_MS_MAX);
    expect(codes).to.deep.equal(['NO_SPACE']);
    // A worker that kept retrying would store the result.
    failTransfers('NO_SPACE', 1);
    await cluster.result(worker.close());
    expect(await cluster.result(queue.getFailedCount())).to.equal(1);
  });

  it('leaves its native job in the queue if the client closes while the worker waits for space', async () => {
    await workers.native();
    failTransfers('NO_SPACE', Number.POSITIVE_INFINITY);
    await cluster.result(client.queue('jobs').produce(1));
    await cluster.advance(5000);
    await cluster.result(client.close());
    const other = await cluster.result(cluster.client('b'));
    expect(await cluster.result(other.queue('jobs').get(1))).to.include({ state: 'ready', failures: 0 });
  });

  for (const [size, result] of Object.entries({ inline: INLINE, chunked: CHUNKED })) {
    const loggedResults = () => Math.floor((cluster.replica('n1', 's0')?.appliedBytes ?? 0) / result.length);

    it(`is not sent by a BullMQ worker if nothing can read it (${size})`, async () => {
      await cluster.result(queue.addBulk(Array(5).fill({ name: 'a', opts: { removeOnComplete: true } })));
      let completed = 0;
      new bullmq.Worker('media', produce(result), { ...OPTIONS, concurrency: 3 }).on('completed', () => completed++);
      await until(() => completed === 5);
      expect(loggedResults()).to.equal(0);
    });

    it(`reaches a QueueEvents that attaches while the job runs, and is sent once (${size})`, async () => {
      const errors: Error[] = [];
      const received: boolean[] = [];
      const processor = async () => {
        if (runs++ > 0) return result;
        const events = new bullmq.QueueEvents('media', OPTIONS);
        await events.on('completed', ({ returnvalue }) => received.push(returnvalue === result)).waitUntilReady();
        return result;
      };
      new bullmq.Worker('media', processor, { ...OPTIONS, concurrency: 3 }).on('error', (error) => errors.push(error));
      for (let count = 1; count <= 4; count++) {
        await cluster.result(queue.add('a', 1, { removeOnComplete: true }));
        await until(() => received.length === count);
      }
      expect([received, errors, loggedResults()]).to.eql([Array(4).fill(true), [], 4]);
    });
  }
});
