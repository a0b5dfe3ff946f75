import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import * as library from 'bullmq';
import { createBullMQBackend } from '../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../protocol/client/index.js';
import { HOUR_MS, ScenarioApp } from '../support/client/bullmq/scenario.js';
import { until } from '../support/until.js';

/** Returns what it has observed, and what it expects. The two applications have the same queue. */
type Check = (first: ScenarioApp, second: ScenarioApp) => Promise<readonly [observed: unknown, expected: unknown]>;

const BACKEND_PATH = 'dist/protocol/client/adapters/bullmq.js';
const JOB_COUNT = 200;
const SCHEDULER_RUNS = 10;

const waitForCompleted = (app: ScenarioApp, count: number) =>
  until(
    `${count} jobs have completed`,
    async () => (await app.queue.getCompletedCount()) >= count,
    () => String(app.errors),
  );

/** Each check runs twice, so that each backend has each role. */
const CHECKS: Readonly<Record<string, Check>> = {
  async 'each job of both producers completes once, also after a retry'(first, second) {
    const completed: string[] = [];
    const starts = new Set<ScenarioApp>();
    const ids = Array.from({ length: JOB_COUNT }, (_, i) => `job${i}`);
    for (const app of [first, second]) {
      const handle = async ({ name, opts, attemptsMade }: library.Job) => {
        starts.add(app);
        await until('both workers have started a job', () => starts.size === 2);
        if (attemptsMade + 1 < Number(opts.attempts)) throw new Error('broken');
        completed.push(name);
      };
      app.worker(handle, { concurrency: 4 });
    }
    const optionsOf = (i: number) => ({ attempts: 1 + (i % 3), priority: i % 5, delay: i % 7, backoff: i % 11 });
    await Promise.all(ids.map((id, i) => (i % 2 ? first : second).add(id, optionsOf(i))));
    await waitForCompleted(first, JOB_COUNT);
    return [completed.sort(), ids.sort()];
  },

  async 'a scheduler neither stops nor doubles while both upsert and run it'(first, second) {
    const runs: unknown[] = [];
    const upsert = ({ queue }: ScenarioApp) => queue.upsertJobScheduler('s', { every: 50 }, { data: runs.length });
    const pendingCounts: number[] = [];
    await upsert(first);
    for (const apps of [[second], [first, second], [first]]) {
      const workers = apps.map((app) => app.worker(async ({ id }) => runs.push(id)));
      for (let i = 0; i < SCHEDULER_RUNS; i++) {
        await Promise.all([first, second].map(upsert));
        const count = runs.length;
        await until('the scheduler runs again', () => runs.length > count);
      }
      await Promise.all(workers.map((worker) => worker.close()));
      await until('no job is active', async () => (await first.queue.getActiveCount()) === 0);
      await until('the next job is due', async () => (await first.queue.getDelayedCount()) === 0);
      pendingCounts.push(await first.queue.getWaitingCount());
    }
    return [
      [runs, pendingCounts],
      [[...new Set(runs)], [1, 1, 1]],
    ];
  },

  async 'deduplication ids with and without a ttl are shared'(first, second) {
    const holders: unknown[] = [];
    for (const deduplication of [{ id: 'plain' }, { id: 'timed', ttl: HOUR_MS }]) {
      const add = async (app: ScenarioApp, n: number) =>
        (await app.add(`${deduplication.id}${n}`, { deduplication })).id;
      await add(first, 1);
      holders.push(await add(second, 2), await second.queue.getDeduplicationJobId(deduplication.id));
      await second.queue.removeDeduplicationKey(deduplication.id);
      holders.push(await add(first, 3));
    }
    return [
      [holders, await second.queue.count()],
      [['plain1', 'plain1', 'plain3', 'timed1', 'timed1', 'timed3'], 4],
    ];
  },

  async "the other backend's worker finishes flows, with their values and failure policies"(first, second) {
    const failing = (id: string, policy: string) => first.node(`failing-${id}`, { [policy]: true });
    const middle = first.node('middle', {}, [first.node('b'), failing('c', 'ignoreDependencyOnFailure')]);
    await first
      .flows()
      .addBulk([
        first.node('root', {}, [first.node('a'), middle, failing('d', 'removeDependencyOnFailure')]),
        first.node('doomed', {}, [failing('e', 'failParentOnFailure')]),
      ]);
    second.worker(async (job) => {
      if (job.name.startsWith('failing')) throw new Error('broken');
      const outcomes = { ...(await job.getChildrenValues()), ...(await job.getIgnoredChildrenFailures()) };
      return Object.fromEntries(Object.entries(outcomes).map(([key, value]) => [key.split(':').at(-1), value]));
    });
    await first.reach('doomed', 'failed');
    return [(await first.reach('root', 'completed')).returnvalue, { a: {}, middle: { b: {}, 'failing-c': 'broken' } }];
  },

  async "a worker's limiter and retention end after that worker has closed"(first, second) {
    const limited = first.worker(async () => {}, {
      limiter: { max: 2, duration: HOUR_MS },
      removeOnComplete: { count: 1 },
    });
    await limited.waitUntilReady();
    const successor = second.worker(async () => {}, { autorun: false });
    await successor.waitUntilReady();
    await first.addAll('abcde');
    await first.reach('b', 'completed');
    await until('the older job is removed', async () => (await first.queue.getCompletedCount()) === 1);
    await limited.close();
    const before = await first.states('abc');
    successor.run().catch((error) => second.errors.push(String(error)));
    await second.reach('e', 'completed');
    return [
      [before, await second.queue.getCompletedCount()],
      [['unknown', 'completed', 'waiting'], 4],
    ];
  },
};

/** Yields each verdict with its statement. */
export async function* checkMixedBackends(
  release: string,
  oldClient: Cluster,
  newClient: Cluster,
): AsyncGenerator<[boolean, string]> {
  const earlier: { createBullMQBackend: typeof createBullMQBackend } = await import(
    pathToFileURL(join(release, BACKEND_PATH)).href
  );
  const factories = { earlier: earlier.createBullMQBackend(oldClient), current: createBullMQBackend(newClient) };
  for (const [statement, check] of Object.entries(CHECKS))
    for (const [one, other] of [
      ['earlier', 'current'],
      ['current', 'earlier'],
    ] as const) {
      const first = new ScenarioApp({ library, factory: factories[one], connection: {} });
      const second = new ScenarioApp({ library, factory: factories[other], connection: {} }, first.name);
      const [observed, expected] = await check(first, second).catch((error) => [String(error)]);
      const errors = [...first.errors, ...second.errors];
      await Promise.all([first.close(), second.close()]);
      const holds = isDeepStrictEqual(observed, expected) && errors.length === 0;
      yield [
        holds,
        `BullMQ, ${one} backend first: ${statement}${holds ? '' : `: ${JSON.stringify({ observed, expected, errors })}`}`,
      ];
    }
}
