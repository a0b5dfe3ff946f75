/** What `advance()` does to each duration that a command can carry: a case that shows its end, or why it continues. */
import { Queue, Worker, type WorkerOptions } from 'bullmq';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster, JobOptions, QueueSettings } from '../../../protocol/client/index.js';
import { until } from '../until.js';

/** The length of the duration in every case. */
export const HOUR_MS = 3_600_000;

/** Starts a duration on resources called `name`. Returns a test of whether it has ended, which must not wait. */
type DurationCase = (client: Cluster, name: string) => Promise<() => Promise<boolean>>;

function queueCase(settings: Partial<QueueSettings>, start: DurationCase): DurationCase {
  return async (client, name) => {
    await client.queue(name).settings(settings);
    return start(client, name);
  };
}

const isDeliverable = (client: Cluster, name: string) => async () => (await client.queue(name).consume()).length > 0;
const isReady = (client: Cluster, name: string) => async () => (await client.queue(name).counts()).ready > 0;
const isGone = (client: Cluster, name: string) => async () => (await client.cache().get(name)) === undefined;

async function deliverJob(client: Cluster, name: string, options: JobOptions = {}) {
  await client.queue(name).produce(1, options);
  const [message] = await client.queue(name).consume();
  if (message === undefined) throw new Error(`queue ${name} has delivered no job`);
  return message;
}

const failJob: DurationCase = async (client, name) => {
  await (await deliverJob(client, name)).nack();
  return isReady(client, name);
};

const exhaustRate =
  (options: JobOptions): DurationCase =>
  async (client, name) => {
    await (await deliverJob(client, name, options)).ack();
    await client.queue(name).produce(2, options);
    return isDeliverable(client, name);
  };

const keyCase =
  (write: (cache: ReturnType<Cluster['cache']>, key: string) => Promise<unknown>): DurationCase =>
  async (client, name) => {
    await write(client.cache(), name);
    // Repeated reads make the node cache the key.
    for (let i = 0; i < 4; i++) await client.cache().get(name);
    return isGone(client, name);
  };

/** The caller of the cases must close these. */
export const openBullMQObjects: { close(): Promise<void> }[] = [];

/** The worker takes jobs only on request. */
function openBullMQ(client: Cluster, name: string, options: Pick<WorkerOptions, 'limiter'>) {
  const backend = createBullMQBackend(client);
  const queue = new Queue(name, { connection: {} }, backend);
  const worker = new Worker(name, null, { connection: {}, ...options }, backend);
  openBullMQObjects.push(queue, worker);
  return { queue, takeJob: () => worker.getNextJob('token', { block: false }) };
}

function bullmqCase(
  start: (bullmq: ReturnType<typeof openBullMQ>) => ReturnType<DurationCase>,
  options: Pick<WorkerOptions, 'limiter'> = {},
): DurationCase {
  return (client, name) => start(openBullMQ(client, name, options));
}

/** A key is the service and the name of a duration. Further words distinguish several cases. */
export const SKIPPED_DURATIONS: Readonly<Record<string, DurationCase>> = {
  'queue.delay_ms': async (client, name) => {
    await client.queue(name).produce(1, { delay_ms: HOUR_MS });
    return isReady(client, name);
  },
  'queue.expire_ms': async (client, name) => {
    await client.queue(name).produce(1, { expire_ms: HOUR_MS });
    return async () => (await client.queue(name).size()) === 0;
  },
  'queue.every_ms': async (client, name) => {
    await client.queue(name).produce(1, { every_ms: HOUR_MS });
    await client.queue(name).dequeue();
    return isReady(client, name);
  },
  'queue.max_wait_ms': async (client, name) => {
    const options = { unique: 'u', onDuplicate: 'debounce', max_wait_ms: HOUR_MS } as const;
    const debounce = () => client.queue(name).produce(1, { ...options, delay_ms: HOUR_MS });
    await debounce();
    return async () => {
      if (await isReady(client, name)()) return true;
      await debounce();
      return false;
    };
  },
  'queue.backoff_ms': queueCase({ backoff_ms: HOUR_MS, backoff_max_ms: 9 * HOUR_MS, jitter_percent: 0 }, failJob),
  'queue.backoff_max_ms': queueCase(
    { backoff_ms: HOUR_MS, backoff_max_ms: HOUR_MS, jitter_percent: 0 },
    async (client, name) => {
      await (await deliverJob(client, name)).nack({ delay_ms: 0 });
      await (await client.queue(name).consume())[0]?.nack();
      return isReady(client, name);
    },
  ),
  'queue.release_ms': async (client, name) => {
    await client.queue(name).produce(1);
    const worker = client.queue(name).work((_, task) => task.sleep('nap', HOUR_MS), { signals: false });
    await until('the job sleeps', async () => (await client.queue(name).counts()).delayed === 1);
    await worker.close();
    return isReady(client, name);
  },
  'queue.keep_ms': queueCase({ keep_ms: HOUR_MS }, async (client, name) => {
    const message = await deliverJob(client, name);
    await message.ack();
    return async () =>
      (await client
        .queue(name)
        .result(message.id)
        .catch(() => undefined)) === undefined;
  }),
  'queue.keep_completed_ms': queueCase({ keep_completed_ms: HOUR_MS }, async (client, name) => {
    await (await deliverJob(client, name)).ack();
    return async () => (await client.queue(name).counts()).completed === 0;
  }),
  'queue.keep_dead_ms': queueCase({ keep_dead_ms: HOUR_MS }, async (client, name) => {
    await (await deliverJob(client, name)).reject();
    return async () => (await client.queue(name).counts()).dead === 0;
  }),
  'queue.older_than_ms': async (client, name) => {
    await (await deliverJob(client, name)).reject();
    return async () => (await client.queue(name).purge({ state: 'dead', older_than_ms: HOUR_MS })) === 1;
  },
  'queue.dedup_window_ms': queueCase({ dedup_window_ms: HOUR_MS }, async (client, name) => {
    const produce = () => client.queue(name).produce(1, { dedup: 'd' });
    await produce();
    return async () => (await produce().then(() => client.queue(name).size())) === 2;
  }),
  'queue.rate_period_ms': queueCase({ rate: 1, rate_period_ms: HOUR_MS }, exhaustRate({})),
  'queue.group_rate_period_ms': queueCase(
    { group_rate: 1, group_rate_period_ms: HOUR_MS },
    exhaustRate({ group: 'g' }),
  ),
  'queue.partition_rate_period_ms': queueCase(
    { partition_rate: 1, partition_rate_period_ms: HOUR_MS },
    exhaustRate({ partition: 'p' }),
  ),
  'queue.pause_ms': async (client, name) => {
    await client.queue(name).pause({ for_ms: HOUR_MS });
    await client.queue(name).produce(1);
    return isDeliverable(client, name);
  },
  'schedule.every_ms': async (client, name) => {
    await client.queue(name).schedule('s', 1, { every_ms: HOUR_MS });
    return isReady(client, name);
  },
  'lock.min_hold_ms': async (client, name) => {
    await (await client.lock(name).acquire({ min_hold_ms: HOUR_MS })).release();
    return async () => Boolean(await client.lock(name).tryAcquire());
  },
  'line.expire_ms': keyCase((cache, key) => cache.set(key, 1, { expire_ms: HOUR_MS })),
  'line.expire_ms of an unflushed write': keyCase((cache, key) =>
    cache.set(key, 1, { expire_ms: HOUR_MS, durability: 'memory' }),
  ),
  'line.expire_ms of a counter': keyCase((cache, key) => cache.increment(key, 1, { expire_ms: HOUR_MS })),
  'line.expire_ms in a near cache': async (client, name) => {
    const near = client.nearCache();
    await client.cache().set(name, 1, { expire_ms: HOUR_MS });
    for (let i = 0; i < 4; i++) await near.get(name);
    return async () => (await near.get(name)) === undefined;
  },
  'file.expire_ms': async (client, name) => {
    await client.files.put(name, Buffer.from('text'), { expire_ms: HOUR_MS });
    return async () => !(await client.files.stat(name));
  },
  'bullmq.delay_ms': bullmqCase(async ({ queue }) => {
    await queue.add('job', 1, { delay: HOUR_MS });
    return async () => (await queue.getWaitingCount()) === 1;
  }),
  'bullmq.ttl_ms': bullmqCase(async ({ queue }) => {
    const add = () => queue.add('job', 1, { deduplication: { id: 'd', ttl: HOUR_MS } });
    const first = await add();
    return async () => (await add()).id !== first.id;
  }),
  'bullmq.period_ms': bullmqCase(
    async ({ queue, takeJob }) => {
      await queue.add('job', 1);
      await takeJob();
      return async () => (await queue.getRateLimitTtl(1)) <= 0;
    },
    { limiter: { max: 1, duration: HOUR_MS } },
  ),
  'bullmq.keep_ms': bullmqCase(async ({ queue, takeJob }) => {
    const completeJob = async () => {
      const { id = '' } = await queue.add('job', 1, { removeOnComplete: { age: HOUR_MS / 1000 } });
      await (await takeJob())?.moveToCompleted(1, 'token', false);
      return id;
    };
    const first = await completeJob();
    // As on Redis, only the completion of another job removes the old ones.
    return async () => (await completeJob().then(() => queue.getJob(first))) === undefined;
  }),
  'bullmq.age_ms': bullmqCase(async ({ queue, takeJob }) => {
    await queue.add('job', 1);
    await (await takeJob())?.moveToCompleted(1, 'token', false);
    return async () => (await queue.clean(HOUR_MS, 0)).length === 1;
  }),
};

/** Durations that reach the code of another case. */
export const EQUIVALENT_DURATIONS: Readonly<Record<string, string>> = {
  'lease.min_hold_ms': 'lock.min_hold_ms',
  'bullmq.left_ms': 'bullmq.period_ms',
  'transaction.expire_ms': 'line.expire_ms',
  ...Object.fromEntries(
    ['delay_ms', 'max_wait_ms', 'backoff_ms', 'backoff_max_ms', 'keep_completed_ms', 'keep_dead_ms'].map((name) => [
      `transaction.${name}`,
      `queue.${name}`,
    ]),
  ),
};

export const UNSKIPPED_DURATIONS: Readonly<Record<string, readonly string[]>> = {
  'A running client would lose what it holds.': [
    'session.ttl_ms',
    'lock.hold_ms',
    'lock.after_ms',
    'lease.ttl_ms',
    'line.ttl_ms',
    'queue.visibility_ms',
    'bullmq.visibility_ms',
    'bullmq.lock_ms',
  ],
  'A temporary cluster has no users.': ['user.ttl_ms'],
  'A former holder needs real time to stop.': ['lock.delay_ms'],
  "The caller's own timer measures the wait.": [
    'queue.wait_ms',
    'bullmq.wait_ms',
    'lock.wait_ms',
    'lease.wait_ms',
    'sem.wait_ms',
  ],
  'It is a measurement, and nothing becomes due.': ['member.median_ms', 'member.tail_ms', 'member.others_ms'],
};
