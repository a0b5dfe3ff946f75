/** The uses of all services in the steady-use test. Each leaves no live data behind, or only data that expires. */

import type { Cluster, Message, Queue } from '../../../../protocol/client/types.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { LOCK_MODES } from '../../../../protocol/schema/services/locks.js';
import type { NumberedRecord } from '../../../../protocol/schema/services/queues/queue-restore.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import {
  BULL_OPTIONS,
  FOREVER,
  FOREVER_MS,
  fail,
  handle,
  KEEP_MS,
  LARGE_TEXT,
  LASTING_QUEUES,
  type LastingClients,
  never,
} from './lasting-things.js';

export interface ActivityContext extends LastingClients {
  /** A name that only this use has. */
  readonly name: string;
  /** Connects a new client with this use's name, as the user with the given secret or as an administrator. */
  connect(secret?: string): Promise<Cluster>;
  /** Kills the process of the client that `connect` has returned. */
  kill(): void;
  sleep(ms: number): Promise<void>;
}

export type Activity = (context: ActivityContext) => Promise<unknown>;

/** Above the size from which a value is uploaded in chunks. */
const CHUNKED_BYTES = 1 << 20;
const FENCED_LOCKS = 4;
/** More items than the work budget lets one log entry handle. */
const CROWD = Array.from({ length: 24 }, (_, i) => i);

const ignore = () => {};

async function take(queue: Queue): Promise<Message> {
  const [message] = await queue.consume({ wait_ms: 10_000 });
  return message as Message;
}

/** Leaves a hold, a wait or a subscription of each kind, for the end of the client's session to clean up. */
async function holdEverything(client: Cluster, { name, peer, sleep }: ActivityContext): Promise<void> {
  await peer.lock(`${name}:busy`).acquire({ hold_ms: 2000 });
  await peer.semaphore(FOREVER).setLimit(1000);
  await client.lock(name).acquire({ delay_ms: 100 });
  await client.semaphore(FOREVER).acquire();
  await client.election(`${name}:election`).campaign(name);
  await client.cache().register(`${FOREVER}:${name}`, 1);
  await client.nearCache({ durability: 'memory' }).set(name, 1, { expire_ms: KEEP_MS });
  await client.cache().watchPrefix(name).ready;
  await client.queue('jobs').listen(ignore);
  await client.queue(name).produceMany([1, 2], { group: name, backoff_ms: 10 });
  await client.queue(name).produce(3, { backoff_ms: 10 });
  await client.queue(name).consume({ n: 2 });
  client.onLockNews(ignore);
  client.observe(ignore);
  const waits = [
    client.lock(`${name}:busy`).acquire(),
    client.queue(`${name}:empty`).consume({ wait_ms: 30_000 }),
    client.cache().getOrSet(`${name}:load`, never),
  ];
  for (const wait of waits) wait.catch(ignore);
  await sleep(500);
}

/** Completes the jobs of `holdEverything`, after its client has gone. */
async function takeOver({ peer, name }: ActivityContext): Promise<void> {
  for (let job = 0; job < 3; job++) await (await take(peer.queue(name))).ack();
}

const CLIENTS: Record<string, Activity> = {
  async closed(c) {
    const client = await c.connect();
    await holdEverything(client, c);
    await client.close();
    await takeOver(c);
  },
  async killed(c) {
    await holdEverything(await c.connect(), c);
    c.kill();
    await takeOver(c);
  },
  async user(c) {
    const secret = `${c.name}@sim/${'x'.repeat(43)}`;
    await c.client.command('user.set', [c.name, [['write', 'all', '*']], 0, hashSecret(secret), 0]);
    const client = await c.connect(secret);
    await holdEverything(client, c);
    await client.command('lease.acquire', [`${c.name}:lease`, c.name, 99, LOCK_MODES.x, 5000, 0, '']);
    await c.client.command('user.remove', [c.name]);
    await c.sleep(2000);
    c.kill();
    await takeOver(c);
  },
};

const LOCKS: Record<string, Activity> = {
  async contention({ client, peer, name, sleep }) {
    await Promise.all([client, peer].map((holder) => holder.withLock(name, () => sleep(100))));
    const lock = await client.lock(name).acquire({ mode: 's' });
    await lock.convert('x');
    await peer.lock(name).acquire({ wait_ms: 100 }).catch(ignore);
    await peer.command('lock.revoke', [name, 100]);
    await sleep(500);
  },
  async deadlock({ client, peer, name }) {
    const [a, b] = [client.lockContext(), peer.lockContext()];
    await Promise.all([a.acquire(`${name}:a`, { hold_ms: 1000 }), b.acquire(`${name}:b`, { hold_ms: 1000 })]);
    await Promise.allSettled([a.acquire(`${name}:b`, { hold_ms: 100 }), b.acquire(`${name}:a`, { hold_ms: 100 })]);
  },
  async lease({ client, name }) {
    const { value } = await client.command('lease.acquire', [name, name, 1_000_000, LOCK_MODES.x, 1000, 0, '']);
    const [number = 0] = (value as ResultOf<'lease.acquire'>) ?? [];
    await client.command('lease.release', [name, name, number]);
    await client.command('lease.acquire', [`${name}:expires`, name, 1_000_000, LOCK_MODES.x, 1000, 0, '']);
  },
  async fences({ client, name }) {
    const locks = await client.lockContext().acquire(Array.from({ length: FENCED_LOCKS }, (_, i) => `${name}:${i}`));
    await Promise.all(
      locks.map(async (lock, i) => {
        const options = { fence: lock.fence };
        if (i === 0) await client.queue(name).consume({ ...options, wait_ms: 100 });
        await (i % 2 === 0 ? client.queue('plain').size(options) : client.queue('plain').enqueue(1, options));
        await (i % 2 === 0 ? client.semaphore(FOREVER).setLimit(1000, options) : client.files.stat(name, options));
        await lock.release();
      }),
    );
  },
  async semaphore({ client, peer, sleep }) {
    await client.semaphore('single').setLimit(1);
    const hold = (holder: Cluster) =>
      holder
        .semaphore('single')
        .acquire()
        .then((permits) => sleep(50).then(() => permits.release()));
    await Promise.all([client, peer].map(hold));
  },
  async semaphorePerName({ client, peer, name, sleep }) {
    const hold = async (holder: Cluster) => {
      await using _ = await holder.semaphore(name).acquire(1, { limit: 1 });
      await sleep(50);
    };
    await Promise.all([client, peer].map(hold));
  },
  async election({ client, peer, name }) {
    await using observer = peer.election(name).observe();
    const leadership = await client.election(name).campaign(name);
    await observer.next();
    const successor = peer.election(name).campaign(name);
    await leadership.resign();
    await (await successor).resign();
  },
};

const QUEUES: Record<string, Activity> = {
  async results({ client, name }) {
    const queue = client.queue('jobs');
    const options = { jobKey: name, jobName: name, dedup: name, headers: { [name]: name }, backoff_ms: 10 };
    await queue.produce('retry', options);
    await queue.produce('retry', options);
    await queue.awaitResult({ key: name });
    await queue.awaitResult(await queue.produce(LARGE_TEXT));
    await queue.awaitResult(await queue.produce('steps', { keep_completed: 2, keep_completed_ms: 1000 }));
    await queue.emit(name);
  },
  async deadLetters({ client, name }) {
    const queue = client.queue('jobs');
    const job = await queue.produce('dead', { jobKey: name, group: name });
    await queue.awaitResult(job).catch(ignore);
    await queue.retry(job);
  },
  async unique({ client, name }) {
    for (const onDuplicate of ['ignore', 'replace', 'debounce'] as const)
      await client.queue('jobs').produceMany([1, 2], {
        unique: `${name}:${onDuplicate}`,
        onDuplicate,
        delay_ms: 100,
        ...(onDuplicate === 'debounce' && { max_wait_ms: 1000 }),
      });
  },
  async changes({ client, name }) {
    const queue = client.queue('limited');
    const job = await queue.produce(1, { jobKey: name, delay_ms: FOREVER_MS });
    await queue.update(job, { body: 2, priority: 1, state: { [name]: 1 } });
    await queue.why(job);
    await queue.cancel(job);
    await queue.promote(await queue.produce(1, { delay_ms: FOREVER_MS }));
    await queue.produce(1, { delay_ms: 200, expire_ms: 100 });
  },
  async limits({ client, name }) {
    const queue = client.queue('limited');
    await queue.produceMany(['throttle', 'retry'], { group: name, backoff_ms: 10 });
    await queue.produceMany([1, 2], { partition: name });
    await queue.pause({ group: `${name}:paused`, for_ms: 100 });
    await client.queue('plain').produceMany([1, 2], { group: name, priority: 1 });
  },
  async schedules({ client, name, sleep }) {
    const queue = client.queue('jobs');
    await queue.schedule(name, 1, { every_ms: 1000, overlap: 'skip' });
    await queue.schedule(`${name}:cron`, 1, { cron: '* * * * *' });
    const recurring = await queue.produce(1, { dedup: name, every_ms: 1000 });
    await sleep(1500);
    await queue.cancel(recurring);
    await queue.unschedule(name);
    await queue.unschedule(`${name}:cron`);
  },
  async flows({ client, name }) {
    for (const onDead of ['ignore', 'fail'] as const) {
      const children = [
        { queue: 'jobs', body: 1 },
        { queue: 'jobs', body: 'dead', onDead },
      ];
      await client.flow({ queue: 'jobs', body: 1, jobKey: `${name}:${onDead}`, children });
    }
    await client
      .queue('jobs')
      .awaitResult({ key: `${name}:fail` })
      .catch(ignore);
    await client.queue('jobs').retryFlow({ key: `${name}:fail` });
  },
  /** An application deletes no queue that has only had jobs, such as a queue for replies. */
  async abandonedQueue({ client, peer, name, sleep }) {
    const queue = client.queue(name);
    const worker = peer.queue(name).work(handle, { signals: false });
    await queue.produceMany([1, 2], { group: name, partition: name, jobName: name });
    await queue.produce(1, { jobKey: name, unique: name });
    while (worker.progress.done < 3) await sleep(100);
    await worker.close();
    await queue.enqueue(1);
    await queue.dequeue();
  },
  async deletedQueue({ client, name }) {
    const queue = client.queue(name);
    await queue.settings({ ...LASTING_QUEUES.limited, keep_dead: 1 });
    await using events = queue.events({ lifecycle: true });
    await events.ready;
    await queue.schedule(name, 1, { every_ms: 60_000 });
    await queue.produceMany([1, 2, 3, 4, 5], { dedup: String, jobKey: String, group: String });
    await (await take(queue)).ack({ result: 1 });
    await (await take(queue)).reject('bad');
    await queue.redrive();
    const { id, deliveries } = await take(queue);
    await client.command('queue.extend', [id, deliveries, 1000, true], { queue: name });
    await queue.cancel(await take(queue));
    await queue.emit(1);
    await (await take(queue)).throttle({ pause_ms: 1000 });
    await queue.pause({ group: name, for_ms: 60_000 });
    await queue.produceMany([1, 2], { group: name });
    await queue.produceMany([1, 2], { partition: name });
    await queue.delete();
  },
  async restoredQueue({ client, name, sleep }) {
    const target = { queue: name };
    await client.command('queue.skip_ids', [(await client.queue('jobs').produce(1)).id + 1], target);
    while ((await client.command('queue.restore_begin', ['archive', [], 1], target)).value !== 'ready')
      await sleep(100);
    const records: NumberedRecord[] = [[1, ['job', [1, 'waiting', Buffer.of(1), []]]]];
    while ((await client.command('queue.restore', ['archive', 0, records], target)).value === 0) await sleep(100);
    for (const forget of [false, true]) await client.command('queue.restore_end', ['archive', 1, forget], target);
    await client.queue(name).dequeue();
    await client.command('queue.merge', [null, [[['job', [1, 'waiting', Buffer.of(1), []]], [], []]]], target);
    await client.queue(name).dequeue();
  },
  /** A queue's event numbers outlast it, until the shard needs the row for another queue. */
  async eventNumbers({ client, name }) {
    for (let i = 0; i < 5; i++) {
      await client.queue(`${name}:${i}`).settings({ keep_ms: KEEP_MS });
      await client.queue(`${name}:${i}`).delete();
    }
  },
  async bullmq({ bullmq, bullQueue, bullEvents, bullFlows, name, sleep }) {
    const removal = { removeOnComplete: { count: 5 }, removeOnFail: { count: 5 } };
    await bullQueue.add(name, 'fail', { ...removal, jobId: name, attempts: 2 });
    const job = await bullQueue.add(name, 1, { ...removal, deduplication: { id: name, ttl: 1000 }, delay: 100 });
    await job.log(name);
    await job.waitUntilFinished(bullEvents);
    const deduplication = { id: `${name}:last`, keepLastIfActive: true };
    await bullQueue.add(name, 'slow', { ...removal, deduplication });
    await sleep(100);
    await bullQueue.add(name, LARGE_TEXT, { ...removal, deduplication });
    const child = (data: string) => ({ name, queueName: bullQueue.name, data, opts: removal });
    await bullFlows.add({ ...child('parent'), children: [child('postpone'), child(LARGE_TEXT)] });
    await bullQueue.upsertJobScheduler(name, { every: 1000 }, { opts: removal });
    await sleep(1500);
    await bullQueue.removeJobScheduler(name);
    const queue = new bullmq.Queue(name, BULL_OPTIONS);
    const worker = new bullmq.Worker(name, async () => 1, BULL_OPTIONS);
    await queue.add(name, 1, { lifo: true });
    await sleep(500);
    await worker.close();
    await queue.obliterate({ force: true });
    await queue.close();
  },
  async bullmqClosing({ connect, bullQueue }) {
    const client = await connect();
    await client.command('bullmq.close', [], { queue: `{bull}${bullQueue.name}` });
    await client.close();
  },
};

const KEYS: Record<string, Activity> = {
  async keys({ client, peer, name }) {
    const cache = client.cache({ durability: 'memory' });
    await cache.set(`${FOREVER}:${name}`, 1);
    await peer.cache().update(`${FOREVER}:${name}`, () => 2, { durability: 'quorum' });
    await cache.delete(`${FOREVER}:${name}`);
    await cache.increment(`${name}:counter`, 1, { expire_ms: 1000 });
    await cache.set(`${name}:evictable`, 1, { evictable: true, expire_ms: KEEP_MS });
    await cache.getMany([`${name}:evictable`, `${name}:absent`]);
  },
  async loads({ client, peer, name, sleep }) {
    const load = () => sleep(100).then(() => 1);
    await Promise.all([client, peer].map((loader) => loader.cache().getOrSet(name, load, { expire_ms: 1000 })));
    const failLate = () => sleep(100).then(fail);
    await Promise.allSettled([client, peer].map((loader) => loader.cache().getOrSet(`${name}:fails`, failLate)));
  },
  async nearCaches({ client, peer, name }) {
    await client.nearCache().set(name, 1);
    await peer.nearCache().get(name);
    await peer.nearCache().get(`${name}:absent`);
    await client.nearCache().delete(name);
  },
  async watches({ client, peer, name }) {
    await using watch = peer.cache().watch(name);
    await watch.ready;
    const registration = await client.cache().register(name, 1);
    await watch.next();
    await registration.close();
  },
  async transactions({ client, peer, name }) {
    const key = `{jobs}${name}`;
    await peer.nearCache({ durability: 'memory' }).set(key, 1);
    await client.transaction(async (transaction) => {
      transaction.set(key, await transaction.get(key), { expire_ms: 1000 });
      transaction.produce('jobs', 1, { dedup: name });
    });
  },
};

const FILES: Record<string, Activity> = {
  async files({ client: { files }, name }) {
    await files.put(name, Buffer.from(name), { metadata: { name } });
    await files.append(name, Buffer.from(name));
    await files.move(name, `${name}:moved`);
    await files.get(`${name}:moved`).toArray();
    await files.remove(`${name}:moved`);
    await files.put('replaced', Buffer.from(name), { contentType: 'text/plain', metadata: { name } });
  },
  async expiringFiles({ client: { files }, name }) {
    await files.put(name, Buffer.from(name), { contentType: 'text/plain', expire_ms: KEEP_MS });
    await files.append(name, Buffer.from(name));
    await files.move(name, `${name}:moved`);
  },
  async purgedFiles({ client: { files }, name }) {
    await files.put(name, Buffer.alloc(CHUNKED_BYTES, name), { metadata: { name } });
    const download = files.get(name);
    await download.file;
    await files.remove(name, { purge: true });
    download.destroy();
  },
};

export const ACTIVITIES = { ...CLIENTS, ...LOCKS, ...QUEUES, ...KEYS, ...FILES };

/** Activities that are too slow to run more than once in a round. */
export const SLOW_ACTIVITIES: Record<string, Activity> = {
  async largeJob({ client }) {
    const queue = client.queue('jobs');
    await queue.awaitResult(await queue.produce(Buffer.alloc(CHUNKED_BYTES)));
  },
  async largeFlow({ bullFlows, bullQueue, name }) {
    const job = { name, queueName: bullQueue.name, opts: { removeOnComplete: true } };
    await bullFlows.add({ ...job, children: [1, 2].map(() => ({ ...job, data: 'x'.repeat(CHUNKED_BYTES / 2) })) });
  },
  async crowdedPauses({ client, name }) {
    const queue = client.queue('paused groups');
    // The sweep must last for several log entries, or a node can apply all of it before the test sees its row.
    const groups = CROWD.flatMap((i) => [0, 1, 2, 3].map((j) => `${name}:${i}:${j}`));
    await Promise.all(groups.map((group) => queue.pause({ group, for_ms: 60_000 })));
    await queue.resume();
  },
  /** The writes wait for the owner of the cache line, and are then served together. */
  async crowdedKey({ client, peer, name }) {
    await peer.nearCache({ durability: 'memory' }).set(name, 0, { expire_ms: KEEP_MS });
    const write = (i: number) => client.command('line.write', [Buffer.of(i), KEEP_MS, null], { key: name });
    await Promise.all([...CROWD, ...CROWD].map(write));
  },
  async crowdedLock({ client, peer, name, sleep }) {
    const holder = await peer.lock(name).acquire();
    const readers = CROWD.map(() => client.lock(name).acquire({ mode: 's' }));
    await sleep(100);
    await holder.release();
    await Promise.all(readers);
    await peer.command('lock.revoke', [name, 0]);
  },
  async crowdedSemaphore({ client, peer, sleep }) {
    await peer.semaphore('crowded').setLimit(2 * CROWD.length);
    const all = await peer.semaphore('crowded').acquire(2 * CROWD.length);
    const waits = CROWD.map(async () => (await client.semaphore('crowded').acquire()).release());
    await sleep(100);
    await peer.semaphore('crowded').setLimit(CROWD.length);
    await all.release();
    await Promise.all(waits);
  },
  async crowdedFence({ client, peer, name, sleep }) {
    const former = await client.lock(name).acquire();
    const waits = CROWD.map(() => client.queue(name).consume({ wait_ms: 2000, fence: former.fence }));
    const ended = Promise.allSettled(waits);
    await sleep(100);
    await former.release();
    await peer.withLock(name, ({ fence }) => peer.queue(name).size({ fence }));
    await ended;
  },
  async crowdedSession({ connect, peer, name, sleep }) {
    const client = await connect();
    await client.queue(name).produceMany(CROWD);
    await client.queue(name).consume({ n: CROWD.length });
    await client.lockContext().acquire(CROWD.map((i) => `${name}:${i}`));
    await Promise.all(CROWD.map((i) => client.cache().register(`${name}:${i}`, i)));
    await client.close();
    // The shard requeues the session's jobs over several log entries, and a purge omits those still in flight.
    for (let left = CROWD.length; left > 0; await sleep(100)) left -= await peer.queue(name).purge();
  },
  async crowdedFlow({ client, name }) {
    const children = CROWD.map(() => ({ queue: name, body: 1 }));
    await client.flow({ queue: name, body: 1, children });
    await client
      .queue(name)
      .consume({ n: CROWD.length })
      .then((jobs) => Promise.all(jobs.map((job) => job.reject())));
    await client.queue(name).redrive();
    await client.queue(name).produceMany(CROWD, { group: name, partition: name });
    await Promise.all(CROWD.map((i) => client.queue(name).pause({ group: `${i}`, for_ms: KEEP_MS })));
    await client.queue(name).delete();
  },
};
