/** Tests that the loads of the comparison with BullMQ make the calls that their titles name. */
import { expect } from 'chai';
import { CALL_LOADS, planArrivals } from '../../bench/bullmq/arrival-loads.js';
import { Comparison } from '../../bench/bullmq/comparison.js';
import type { BenchQueue, ResultMode, WorkerSettings } from '../../bench/bullmq/job-system.js';
import { JOB, type LoadRun } from '../../bench/bullmq/load.js';
import { parseOptions } from '../../bench/bullmq/options.js';
import { THROUGHPUT_LOADS } from '../../bench/bullmq/throughput-loads.js';

/** Records the calls of a load. Its worker handles one job. */
class RecordingQueue implements BenchQueue {
  readonly results: ResultMode;
  readonly deduplicationIds: string[] = [];
  added = 0;
  reads = 0;
  worker: WorkerSettings | null = null;

  constructor(results: ResultMode) {
    this.results = results;
  }

  add = async () => this.added++;
  addAndWait = this.add;
  addWithOptions = async (_job: unknown, id: string) => this.deduplicationIds.push(id);
  addForReading = async () => async () => this.reads++;
  addFlow = async (_parent: unknown, children: readonly unknown[]) => (this.added += 1 + children.length);
  addMany = async () => {};
  close = async () => {};

  startWorker(handler: (job: typeof JOB) => unknown, settings: WorkerSettings): void {
    this.worker = settings;
    handler(JOB);
  }
}

/** Runs a load for no time, so that each of its loops makes exactly one call. Returns the queues that it opened. */
async function runOnce(title: string): Promise<RecordingQueue[]> {
  const queues: RecordingQueue[] = [];
  const openQueue = async (results: ResultMode) => {
    const queue = new RecordingQueue(results);
    queues.push(queue);
    return queue;
  };
  await THROUGHPUT_LOADS.find((load) => load.title === title)?.measure({ duration_ms: 0, seed: 1, openQueue });
  return queues;
}

describe('loads of the BullMQ comparison', () => {
  it('spreads 64 requests evenly over 16 queues', async () => {
    const queues = await runOnce('Add to 16 queues, 64 concurrent requests');
    expect(queues.map(({ added }) => added)).to.deep.equal(Array(16).fill(4));
  });

  it('gives each job its own deduplication ID, so that no job is dropped as a duplicate', async () => {
    const [queue] = await runOnce('Add with ID and priority, 64 concurrent requests');
    expect(new Set(queue?.deduplicationIds).size).to.equal(64);
  });

  it('adds flows of 4 jobs with 64 requests, after one flow that is not measured', async () => {
    const [queue] = await runOnce('Add flows of 4 jobs, 64 concurrent requests');
    expect(queue?.added).to.equal(4 * 65);
  });

  it('makes the same number of calls with and without reads, and reads in half of the mixed calls', async () => {
    const counts: number[][] = [];
    for (const load of CALL_LOADS) {
      const queue = new RecordingQueue('dropped');
      await load.measure({ duration_ms: 10, seed: 1, openQueue: async () => queue });
      counts.push([queue.added, queue.reads]);
    }
    expect(counts).to.deep.equal([
      [6, 0],
      [3, 3],
    ]);
  });

  const WORK_LOADS: readonly (readonly [title: string, results: ResultMode, worker: WorkerSettings])[] = [
    ['Work, concurrency 1', 'dropped', { concurrency: 1 }],
    ['Work, concurrency 1 with prefetch', 'dropped', { concurrency: 1, prefetch: 64 }],
    ['Work, concurrency 10', 'dropped', { concurrency: 10 }],
    ['Work, concurrency 64', 'dropped', { concurrency: 64 }],
    ['Work, concurrency 64, results kept', 'kept', { concurrency: 64 }],
  ];
  for (const [title, results, worker] of WORK_LOADS)
    it(`runs the load "${title}" with the settings in its title`, async () => {
      const [queue] = await runOnce(title);
      expect(queue).to.deep.include({ results, worker });
    });

  it('warms up each system with 5,000 jobs before it measures a load with one job at a time', async () => {
    const jobs = { concord: 0, 'bullmq-redis': 0 };
    const jobsPerSecond = { concord: 1000, 'bullmq-redis': 2500 };
    let jobsBeforeMeasuring = {};
    const options = parseOptions(['--only', 'add, one', '--seconds', '1']);
    const systems = new Map(
      (['concord', 'bullmq-redis'] as const).map((system) => [
        system,
        { openQueue: async () => Object.assign(new RecordingQueue('dropped'), { system }) },
      ]),
    );
    const throughputLoads = options.throughputLoads.map((load) => ({
      ...load,
      async measure({ openQueue }: LoadRun) {
        const { system } = (await openQueue('dropped')) as BenchQueue & { system: keyof typeof jobs };
        jobs[system] += jobsPerSecond[system];
        return jobsPerSecond[system];
      },
    }));
    await new Comparison(systems, { ...options, throughputLoads }, (progress) => {
      if (progress.startsWith('Warming up:')) Object.assign(jobs, { concord: 0, 'bullmq-redis': 0 });
      else jobsBeforeMeasuring = { ...jobs };
    }).run();
    expect(jobsBeforeMeasuring).to.deep.equal({ concord: 5000, 'bullmq-redis': 5000 });
  });

  it('plans arrivals at the requested rate, with exponentially distributed gaps', () => {
    const times = planArrivals(10_000, 200, 1);
    const gaps = times.map((time, i) => time - (times[i - 1] ?? 0));
    expect(times.at(-1)).to.be.closeTo(50_000, 1500);
    expect(gaps.filter((gap) => gap > 5).length / gaps.length).to.be.closeTo(1 / Math.E, 0.02);
  });
});
