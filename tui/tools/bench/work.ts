/** `bench work`: measures worker throughput, the cost of results, events and limits, and the delivery latency. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../protocol/client/index.js';
import type { Cluster, QueueSettings } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import { delay } from '../../platform/control-flow.js';
import type { BenchTarget } from './load/target.js';
import { LatencyHistogram } from './measurement/histogram.js';
import { readCombinedCpu } from './measurement/proc.js';
import type { BenchStepResult } from './measurement/results.js';
import { measureSteps, type StepMeasurement, WARM_UP_MS } from './measurement/steps.js';

const QUEUE_NAME = 'bench';
/** A queue in the same shard as `QUEUE_NAME`, because the name in braces determines the shard. */
const BASELINE_QUEUE_NAME = `{${QUEUE_NAME}} beside`;
const WORKER_CONCURRENCY = 64;
/** Messages to prefill per second of the benchmark, which is more than a worker can process. */
const PREFILL_MESSAGES_PER_S = 80_000;
const PREFILL_MESSAGES_MAX = 500_000;
const PREFILL_BYTES_MAX = 512 << 20;
/** Longer than the usual warm-up, because the freshly filled nodes have not yet compiled the delivery code. */
const WORK_WARM_UP_MS = 3 * WARM_UP_MS;
/** The queue settings and job results to measure. The defaults run first, so that other variants cannot slow them. */
const WORKER_VARIANTS: readonly {
  readonly what: string;
  readonly settings: Partial<QueueSettings>;
  readonly result?: object;
}[] = [
  { what: 'taken and acknowledged', settings: {} },
  { what: 'the same, events kept', settings: { keep_ms: 600_000 } },
  { what: 'the same, results kept', settings: { keep_ms: 600_000 }, result: { path: 'thumb/a.png' } },
  { what: 'the same, with limits', settings: { concurrency: 10_000, rate: 100_000 } },
];
const DEFAULT_QUEUE_SETTINGS = { keep_ms: 0, rate: 0, concurrency: 0 };
/** Delay after each message, so that the worker is idle again before the next one. */
const IDLE_PAUSE_MS = 3;

/** Runs each measurement for `seconds`. Aborting the signal ends the benchmark early. @throws ConcordError */
export async function benchWork(
  { reachableAddresses, secret, pids }: Pick<BenchTarget, 'reachableAddresses' | 'secret' | 'pids'>,
  { size, seconds }: { readonly size: number; readonly seconds: number },
  signal: AbortSignal,
  onResult: (figures: BenchStepResult) => void,
): Promise<void> {
  const credentials = secret === undefined ? {} : { secret };
  const clients = await Promise.all([
    connect({ nodes: reachableAddresses, ...credentials }),
    connect({ nodes: reachableAddresses, ...credentials }),
  ]);
  const [producer, worker] = clients;
  const value = Buffer.alloc(size, 'x');
  const ms = seconds * 1000;
  const queue = producer.queue(QUEUE_NAME);
  const messageCount = Math.min(
    PREFILL_MESSAGES_MAX,
    PREFILL_BYTES_MAX / Math.max(1, size),
    (WORK_WARM_UP_MS / 1000 + seconds) * PREFILL_MESSAGES_PER_S,
  );
  let baseline: StepMeasurement | undefined;
  try {
    if ((await queue.size()) > 0)
      throw new ConcordError(
        'INVALID',
        `queue ${QUEUE_NAME} has messages, which the benchmark would consume: empty it first`,
      );
    await measureSteps(
      { bench: 'work', size },
      [
        ...WORKER_VARIANTS.map(({ what, settings, result }) => async () => {
          await prefillQueue(producer, value, messageCount - (await queue.size()));
          await queue.settings({ ...DEFAULT_QUEUE_SETTINGS, ...settings });
          return { what, ...(await measureWorker(worker, messageCount, ms, result, pids)) };
        }),
        async () => {
          await producer.queue(QUEUE_NAME).purge();
          await queue.settings(DEFAULT_QUEUE_SETTINGS);
          const [delivered, enqueued] = await measureDelivery(producer, worker, value, ms);
          baseline = enqueued;
          return delivered;
        },
        // The baseline enqueues were interleaved with the deliveries, because an enqueue is also slower after a pause.
        async () => baseline as StepMeasurement,
      ],
      signal,
      onResult,
    );
  } finally {
    for (const name of [QUEUE_NAME, BASELINE_QUEUE_NAME])
      await producer
        .queue(name)
        .purge()
        .catch(() => {});
    await queue.settings(DEFAULT_QUEUE_SETTINGS).catch(() => {});
    await Promise.all(clients.map((client) => client.close()));
  }
}

async function prefillQueue(client: Cluster, value: Buffer, count: number): Promise<void> {
  const batchMax = QUEUE_SERVICE.limits.messages_per_command_max.value;
  const batch = new Array<Buffer>(
    Math.max(1, Math.min(batchMax, Math.floor(500_000 / Math.max(1, value.length)))),
  ).fill(value);
  for (let done = 0; done < count; done += batch.length) await client.queue(QUEUE_NAME).produceMany(batch);
}

/** Measures a worker whose handler returns immediately, until `ms` has passed or all messages are done. */
async function measureWorker(
  client: Cluster,
  messages: number,
  ms: number,
  result: object | undefined,
  pids: BenchTarget['pids'],
): Promise<Omit<StepMeasurement, 'what'>> {
  const stop = new AbortController();
  let done = 0;
  const onProgress = (progress: { readonly done: number }) => {
    done = progress.done;
    if (done >= messages) stop.abort();
  };
  const working = client
    .queue(QUEUE_NAME)
    .work(() => result, { concurrency: WORKER_CONCURRENCY, signal: stop.signal, onProgress });
  await Promise.race([sleep(WORK_WARM_UP_MS), working]);
  const [before, startedAt, cpuBefore] = [done, performance.now(), readCombinedCpu(pids.values())];
  await Promise.race([delay(ms, stop.signal), working]);
  const [count, elapsed, cpuAfter] = [done - before, performance.now() - startedAt, readCombinedCpu(pids.values())];
  const cpu_us = cpuBefore === null || cpuAfter === null ? null : cpuAfter - cpuBefore;
  stop.abort();
  await working;
  return { in_flight: WORKER_CONCURRENCY, latencies: null, count, ms: elapsed, cpu_us };
}

/** Measures the latency from a produce to an idle worker, interleaved with baseline enqueues that have no worker. */
async function measureDelivery(
  producer: Cluster,
  worker: Cluster,
  value: Buffer,
  ms: number,
): Promise<readonly [delivered: StepMeasurement, enqueued: StepMeasurement]> {
  const latencies = { delivered: new LatencyHistogram(), enqueued: new LatencyHistogram() };
  const stop = new AbortController();
  let onDelivery = () => {};
  const working = worker.queue(QUEUE_NAME).work(() => onDelivery(), { signal: stop.signal });
  const began = performance.now();
  /** Starts timing a call. The returned function records the latency, unless the call began during the warm-up. */
  const startTimer = (histogram: LatencyHistogram) => {
    const started = performance.now();
    return () => {
      if (started > began + WARM_UP_MS) histogram.record(performance.now() - started);
    };
  };
  while (performance.now() < began + WARM_UP_MS + ms) {
    await sleep(IDLE_PAUSE_MS);
    const recordDelivery = startTimer(latencies.delivered);
    const delivered = new Promise<void>((resolve) => {
      onDelivery = () => {
        recordDelivery();
        resolve();
      };
    });
    await Promise.all([producer.queue(QUEUE_NAME).produce(value), delivered]);
    await sleep(IDLE_PAUSE_MS);
    const recordEnqueue = startTimer(latencies.enqueued);
    await producer.queue(BASELINE_QUEUE_NAME).enqueue(value);
    recordEnqueue();
  }
  stop.abort();
  await working;
  const toMeasurement = (what: string, histogram: LatencyHistogram) => ({
    what,
    in_flight: 1,
    latencies: histogram,
    count: histogram.count,
    ms,
  });
  return [
    toMeasurement('to a worker that waits', latencies.delivered),
    toMeasurement('enqueues, beside it', latencies.enqueued),
  ];
}
