/** `bench work`: messages taken and acknowledged by a worker, what results, events and limits cost them, and how soon a worker that waits is given the next. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../protocol/client/index.js';
import type { Cluster, QueueSettings } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { QUEUE_SERVICE } from '../../protocol/services/queues.js';
import { delay } from '../control-flow.js';
import type { StepFigures } from './figures.js';
import { Histogram } from './histogram.js';
import { cpuWith } from './proc.js';
import { type Measured, measureSteps, WARM_UP_MS } from './steps.js';
import type { Target } from './target.js';

const QUEUE = 'bench';
/** In the same shard: what stands in braces says where a queue is. */
const BESIDE = `{${QUEUE}} beside`;
/** Messages that a worker has in hand at once. */
const IN_HAND = 64;
/** For each second: more than a worker gets done. */
const MESSAGES_PER_S = 80_000;
const MESSAGES_MAX = 500_000;
const BYTES_MAX = 512 << 20;
/** Nodes that have just been filled have yet to compile what workers need, ms. */
const WORK_WARM_UP_MS = 3 * WARM_UP_MS;
/** What a queue can be told besides, and what a worker finds then. Queues that are told nothing come first: what others beside them use costs them nothing. */
const MANNERS: readonly {
  readonly what: string;
  readonly settings: Partial<QueueSettings>;
  readonly result?: object;
}[] = [
  { what: 'taken and acknowledged', settings: {} },
  { what: 'the same, events kept', settings: { keep_ms: 600_000 } },
  { what: 'the same, results kept', settings: { keep_ms: 600_000 }, result: { path: 'thumb/a.png' } },
  { what: 'the same, with limits', settings: { concurrency: 10_000, rate: 100_000 } },
];
const NO_MANNER = { keep_ms: 0, rate: 0, concurrency: 0 };
/** After a message, until its worker waits for the next one, ms. */
const PAUSE_MS = 3;

/** Measures each for so many seconds; `tell` hears the figures of one after the other. An aborted signal ends it early. @throws ConcordError */
export async function benchWork(
  { nodes, secret, pids }: Pick<Target, 'nodes' | 'secret' | 'pids'>,
  { size, seconds }: { readonly size: number; readonly seconds: number },
  signal: AbortSignal,
  tell: (figures: StepFigures) => void,
): Promise<void> {
  const shown = secret === undefined ? {} : { secret };
  const clients = await Promise.all([connect({ nodes, ...shown }), connect({ nodes, ...shown })]);
  const [producer, worker] = clients;
  const value = Buffer.alloc(size, 'x');
  const ms = seconds * 1000;
  const queue = producer.queue(QUEUE);
  const wanted = Math.min(
    MESSAGES_MAX,
    BYTES_MAX / Math.max(1, size),
    (WORK_WARM_UP_MS / 1000 + seconds) * MESSAGES_PER_S,
  );
  let beside: Measured | undefined;
  try {
    if ((await queue.size()) > 0)
      throw new ConcordError(
        'INVALID',
        `queue ${QUEUE} has messages, which the benchmark would consume: empty it first`,
      );
    await measureSteps(
      { bench: 'work', size },
      [
        ...MANNERS.map(({ what, settings, result }) => async () => {
          await fill(producer, value, wanted - (await queue.size()));
          await queue.settings({ ...NO_MANNER, ...settings });
          return { what, ...(await worked(worker, wanted, ms, result, pids)) };
        }),
        async () => {
          await emptied(producer, QUEUE);
          await queue.settings(NO_MANNER);
          const [given, enqueued] = await handedOver(producer, worker, value, ms);
          beside = enqueued;
          return given;
        },
        // Measured in turns with them: after a pause an enqueue takes longer as well.
        async () => beside as Measured,
      ],
      signal,
      tell,
    );
  } finally {
    for (const name of [QUEUE, BESIDE]) await emptied(producer, name).catch(() => {});
    await queue.settings(NO_MANNER).catch(() => {});
    await Promise.all(clients.map((client) => client.close()));
  }
}

async function fill(client: Cluster, value: Buffer, count: number): Promise<void> {
  const many = QUEUE_SERVICE.limits.messages_per_command_max.value;
  const batch = new Array<Buffer>(Math.max(1, Math.min(many, Math.floor(500_000 / Math.max(1, value.length))))).fill(
    value,
  );
  for (let done = 0; done < count; done += batch.length) await client.queue(QUEUE).produceMany(batch);
}

async function emptied(client: Cluster, queue: string): Promise<void> {
  for (let left = 1; left > 0; )
    [, left] = (await client.command('queue.purge', [''], { queue })).value as [number, number];
}

/** A worker does nothing but return, with so many messages in hand, until the time is over or all are done. */
async function worked(
  client: Cluster,
  messages: number,
  ms: number,
  result: object | undefined,
  pids: Target['pids'],
): Promise<Omit<Measured, 'what'>> {
  const stop = new AbortController();
  let done = 0;
  const onProgress = (progress: { readonly done: number }) => {
    done = progress.done;
    if (done >= messages) stop.abort();
  };
  const working = client.queue(QUEUE).work(() => result, { concurrency: IN_HAND, signal: stop.signal, onProgress });
  await Promise.race([sleep(WORK_WARM_UP_MS), working]);
  const [before, began, cpu] = [done, performance.now(), cpuWith(pids.values())];
  await Promise.race([delay(ms, stop.signal), working]);
  const [count, took, cpuAfter] = [done - before, performance.now() - began, cpuWith(pids.values())];
  const cpu_us = cpu === null || cpuAfter === null ? null : cpuAfter - cpu;
  stop.abort();
  await working;
  return { in_flight: IN_HAND, latencies: null, count, ms: took, cpu_us };
}

/** From the produce of a message to the worker that waits for it, one message at a time; and in turns with them, enqueues for which nobody waits. */
async function handedOver(
  producer: Cluster,
  worker: Cluster,
  value: Buffer,
  ms: number,
): Promise<readonly [given: Measured, enqueued: Measured]> {
  const latencies = { given: new Histogram(), enqueued: new Histogram() };
  const stop = new AbortController();
  let came = () => {};
  const working = worker.queue(QUEUE).work(() => came(), { signal: stop.signal });
  const began = performance.now();
  /** For a call that begins now: records how long it took, once there is no more to compile. */
  const timer = (histogram: Histogram) => {
    const since = performance.now();
    return () => {
      if (since > began + WARM_UP_MS) histogram.record(performance.now() - since);
    };
  };
  while (performance.now() < began + WARM_UP_MS + ms) {
    await sleep(PAUSE_MS);
    const isGiven = timer(latencies.given);
    const given = new Promise<void>((resolve) => {
      came = () => {
        isGiven();
        resolve();
      };
    });
    await Promise.all([producer.queue(QUEUE).produce(value), given]);
    await sleep(PAUSE_MS);
    const isEnqueued = timer(latencies.enqueued);
    await producer.queue(BESIDE).enqueue(value);
    isEnqueued();
  }
  stop.abort();
  await working;
  const measured = (what: string, histogram: Histogram) => ({
    what,
    in_flight: 1,
    latencies: histogram,
    count: histogram.count,
    ms,
  });
  return [measured('to a worker that waits', latencies.given), measured('enqueues, beside it', latencies.enqueued)];
}
