/** Scenarios for BullMQ's deduplication modes. */
import type { DeduplicationOptions } from 'bullmq';
import { until } from '../../until.js';
import { HOUR_MS, namesOf, type Scenario, type ScenarioApp, TOKEN } from './scenario.js';

const withMode = (mode: Partial<DeduplicationOptions> = {}) => ({ deduplication: { id: 'key', ...mode } });
const holderOf = (app: ScenarioApp) => app.queue.getDeduplicationJobId('key');
const KEEP_LAST = withMode({ keepLastIfActive: true });

/** These behave alike with and without a `ttl`, which the backend stores differently. */
const scenariosWith = (lifetime: { ttl?: number }, suffix: string): Scenario[] => [
  {
    title: `replaces a delayed duplicate, but not a waiting one, ${suffix}`,
    async run(app) {
      const options = { ...withMode({ ...lifetime, extend: true, replace: true }), delay: HOUR_MS };
      await app.addAll('ab', options);
      const replaced = [await app.states('ab'), await holderOf(app)];
      await app.queue.promoteJobs();
      await app.add('c', options);
      return [replaced, await app.states('bc')];
    },
    expected: [
      [['unknown', 'delayed'], 'b'],
      ['waiting', 'unknown'],
    ],
  },
  {
    title: `reschedules a delayed duplicate, which keeps its data, ${suffix}`,
    needsNewest: true,
    async run(app) {
      const options = withMode({ ...lifetime, reschedule: true });
      await app.add('a', { ...options, delay: HOUR_MS }, 'old');
      const { id } = await app.add('b', { ...options, delay: 1 }, 'new');
      return [id, (await app.take()).data, await app.states('b')];
    },
    expected: ['a', 'old', ['unknown']],
  },
  {
    title: `accepts a duplicate after removeDeduplicationKey(), ${suffix}`,
    async run(app) {
      await app.add('a', withMode(lifetime));
      const removed = [await app.queue.removeDeduplicationKey('key'), await app.queue.removeDeduplicationKey('key')];
      await app.addAll('bc', withMode(lifetime));
      const byFormerHolder = await (await app.get('a')).removeDeduplicationKey();
      await app.completeNext();
      return [removed, byFormerHolder, await holderOf(app), await app.states('abc')];
    },
    expected: [[1, 0], false, 'b', ['completed', 'waiting', 'unknown']],
  },
  {
    title: `frees the deduplication id of a removed job, ${suffix}`,
    async run(app) {
      await (await app.add('a', withMode(lifetime))).remove();
      return [await holderOf(app), (await app.add('b', withMode(lifetime))).id];
    },
    expected: [null, 'b'],
  },
];

export const DEDUPLICATION_SCENARIOS: readonly Scenario[] = [
  {
    title: 'ignores duplicates until the job has completed or failed',
    async run(app) {
      const add = async (id: string) => (await app.add(id, withMode())).id;
      const ids = [await add('a'), await add('b')];
      const active = await app.take();
      ids.push(await add('c'));
      await active.moveToCompleted(1, TOKEN, false);
      ids.push(await add('d'));
      await app.failNext();
      return [...ids, await add('e'), await holderOf(app)];
    },
    expected: [...'aaadee'],
  },
  {
    title: 'ignores duplicates during the ttl, even if the job has completed',
    async run(app) {
      await app.add('a', withMode({ ttl: HOUR_MS }));
      await app.completeNext();
      return [(await app.add('b', withMode({ ttl: HOUR_MS }))).id, await app.states('b')];
    },
    expected: ['a', ['unknown']],
  },
  {
    title: 'restarts the ttl with that of a duplicate in the mode extend, and accepts a job after it',
    async run(app) {
      await app.add('a', withMode({ ttl: HOUR_MS }));
      await app.add('b', withMode({ ttl: 1, extend: true }));
      await until('the ttl has ended', async () => (await holderOf(app)) === null);
      await app.add('c', withMode({ ttl: HOUR_MS }));
      return await app.states('abc');
    },
    expected: ['waiting', 'unknown', 'waiting'],
  },
  {
    title: 'runs only the last duplicate of an active job after it, in the mode keepLastIfActive',
    async run(app) {
      await app.addAll('ab', KEEP_LAST);
      const active = await app.take();
      await app.addAll('cd', KEEP_LAST);
      const meanwhile = [await app.poll(), await holderOf(app)];
      await active.moveToCompleted(1, TOKEN, false);
      return [active.name, meanwhile, namesOf(await app.completeAll())];
    },
    expected: ['a', [undefined, 'a'], ['d']],
  },
  {
    title: 'gives the id to the successor of keepLastIfActive, also after another duplicate has extended the id',
    async run(app) {
      await app.add('a', KEEP_LAST);
      const active = await app.take();
      await app.add('b', KEEP_LAST);
      await app.add('c', withMode({ ttl: HOUR_MS, extend: true }));
      await active.moveToCompleted(1, TOKEN, false);
      await app.completeAll();
      await app.add('d', KEEP_LAST);
      return namesOf(await app.completeAll());
    },
    expected: ['d'],
  },
  {
    title: 'fails an attempt of a job that has a duplicate, in the mode keepLastIfActive',
    async run(app) {
      await app.add('a', { ...KEEP_LAST, attempts: 2 });
      const active = await app.take();
      await app.add('b', KEEP_LAST);
      await active.moveToFailed(new Error('broken'), TOKEN, false);
      return namesOf(await app.completeAll());
    },
    expected: ['a', 'b'],
  },
  {
    title: 'frees the deduplication id of an active job that has a duplicate, in the mode keepLastIfActive',
    async run(app) {
      await app.add('a', KEEP_LAST);
      await app.take();
      await app.add('b', KEEP_LAST);
      return [
        await app.queue.removeDeduplicationKey('key'),
        await holderOf(app),
        await app.poll().then((job) => job?.name),
      ];
    },
    expected: [1, null, undefined],
  },
  ...scenariosWith({}, 'without a ttl'),
  ...scenariosWith({ ttl: HOUR_MS }, 'with a ttl'),
];
