/** The things that never end in the steady-use test. A cleanup that waits for the oldest item stops at one of them. */
import type * as BullMQ from 'bullmq';
import type { Cluster, QueueSettings, Task } from '../../../../protocol/client/types.js';

export interface LastingClients {
  readonly client: Cluster;
  readonly peer: Cluster;
  /** BullMQ in the process of `client`. */
  readonly bullmq: typeof BullMQ;
  /** A queue of `bullmq` that has a worker. */
  readonly bullQueue: BullMQ.Queue;
  readonly bullEvents: BullMQ.QueueEvents;
  readonly bullFlows: BullMQ.FlowProducer;
  /** The other objects that never end, so that the test can measure them. */
  readonly handles: readonly unknown[];
}

/** The retention period of all data whose retention the application chooses. */
export const KEEP_MS = 5000;
export const FOREVER_MS = 30 * 86_400_000;
/** The name of each thing that never ends, and the prefix of the keys that are always watched. */
export const FOREVER = 'forever';
/** So few that the first round fills every cache. */
export const CACHE_LINES = 8;
export const BULL_OPTIONS = { connection: {} };
/** Too large for the row of a job. */
export const LARGE_TEXT = 'x'.repeat(10_000);
/** More than a download reads ahead. */
const DOWNLOAD_BYTES = 3 << 20;

const RETENTION = {
  keep_ms: KEEP_MS,
  keep_completed: 1000,
  keep_completed_ms: KEEP_MS,
  keep_dead_ms: KEEP_MS,
  dedup_window_ms: KEEP_MS,
  lifecycle_events: true,
};

/** Queues that have a worker and are never deleted, because a deletion would remove what their jobs leave behind. */
export const LASTING_QUEUES = {
  jobs: RETENTION,
  limited: { ...RETENTION, rate: 1000, rate_period_ms: 2000, group_rate: 1, partition_rate: 1, reposition: true },
  plain: { rate: 1000 },
} satisfies Record<string, Partial<QueueSettings>>;

export const never = () => new Promise<never>(() => {});
export const fail = () => Promise.reject(new Error('expected failure'));

/** The body of a job selects what its handler does. */
export async function handle(body: unknown, task: Task): Promise<unknown> {
  if (body === FOREVER) await never();
  if (body === 'dead') return task.reject('bad');
  if (body === 'retry' && task.failures === 0) await fail();
  if (body === 'throttle' && task.deliveries === 1) return task.throttle({ pause_ms: 100, scope: 'group' });
  if (body === 'steps') {
    await task.progress(1);
    await task.log(LARGE_TEXT);
    await task.step(`step ${task.id}`, () => LARGE_TEXT);
    await task.sleep('sleep', 100);
    await task.runChildren('children', [{ queue: task.queue, body: LARGE_TEXT }]);
  }
  return body;
}

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

export async function startLastingThings(
  client: Cluster,
  peer: Cluster,
  bullmq: typeof BullMQ,
  sleep: (ms: number) => Promise<void>,
): Promise<LastingClients> {
  for (const user of [client, peer]) user.nearCache({ lines: CACHE_LINES });
  await peer.semaphore(FOREVER).setLimit(1000);
  const handles: unknown[] = [
    await peer.lock(FOREVER).acquire(),
    await peer.election(`${FOREVER}:election`).campaign(1),
    await peer.semaphore(FOREVER).acquire(),
    await peer.cache().register(FOREVER, 1),
    client.lock(FOREVER).acquire({ wait_ms: 86_400_000 }),
  ];
  for (const [name, settings] of Object.entries(LASTING_QUEUES)) {
    const queue = peer.queue(name);
    await queue.settings(settings);
    await queue.produce(FOREVER, { jobKey: FOREVER, dedup: FOREVER });
    await queue.produce(1, { delay_ms: FOREVER_MS });
    handles.push(queue.work(handle, { concurrency: 8, signals: false }));
  }
  const iterators = [
    peer.cache().watchPrefix(FOREVER),
    client.election(`${FOREVER}:election`).observe(),
    client.queue('jobs').events({ lifecycle: true }),
  ];
  handles.push(iterators, iterators.map(drain));

  await peer.files.put(FOREVER, Buffer.alloc(DOWNLOAD_BYTES));
  const download = peer.files.get(FOREVER);
  await new Promise((resolve) => download.once('readable', resolve));
  handles.push(download);

  const processJob = async (job: BullMQ.Job, token?: string) => {
    if (job.data === FOREVER) await never();
    if (job.data === 'fail') await fail();
    if (job.data === 'slow') await sleep(300);
    if (job.data !== 'postpone' || job.attemptsStarted > 1) return job.data === LARGE_TEXT ? LARGE_TEXT : 1;
    await job.moveToDelayed(job.timestamp + 1000, token);
    throw new bullmq.DelayedError();
  };
  const limiter = { max: 1000, duration: 1000 };
  handles.push(new bullmq.Worker('bull', processJob, { ...BULL_OPTIONS, concurrency: 8, limiter }));
  const bullQueue = new bullmq.Queue('bull', BULL_OPTIONS);
  const bullEvents = new bullmq.QueueEvents('bull', BULL_OPTIONS);
  await bullEvents.waitUntilReady();
  await bullQueue.add(FOREVER, FOREVER);
  const [{ name = '' } = {}] = await client.queues({ match: '*bull*' });
  await client.queue(name).settings({ keep_ms: KEEP_MS });
  return { client, peer, bullmq, bullQueue, bullEvents, bullFlows: new bullmq.FlowProducer(BULL_OPTIONS), handles };
}
