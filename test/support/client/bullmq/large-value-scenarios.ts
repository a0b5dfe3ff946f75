/** Scenarios whose job data and return values exceed one command. */
import { fileURLToPath } from 'node:url';
import { abbreviate, largeText } from './large-values.js';
import { namesOf, type Scenario } from './scenario.js';

const SANDBOXED_PROCESSOR = fileURLToPath(new URL('./sandboxed-processor.js', import.meta.url));
const [A, B] = [largeText('a'), largeText('b')];

export const LARGE_VALUE_SCENARIOS: readonly Scenario[] = [
  {
    title: 'passes data and a return value of 16 MiB, although the job is removed on completion',
    needsNewest: true,
    async run(app) {
      const text = 'x'.repeat((16 << 20) - 2);
      const { events } = await app.listen([]);
      const finished = (await app.add('a', { removeOnComplete: true }, text)).waitUntilFinished(events);
      app.worker(async ({ data }) => data);
      return (await finished) === text;
    },
    expected: true,
  },
  {
    title: 'keeps the order of large and small jobs, and of their unawaited updates',
    async run(app) {
      const bulk = [B, 4].map((data, i) => ({ name: `bulk${i}`, data }));
      const [a, b] = await Promise.all([app.add('a', {}, A), app.add('b', {}, 2)]);
      await Promise.all([a.updateData(B), a.updateData(1), b.updateData(A), app.queue.addBulk(bulk)]);
      const jobs = await app.queue.getJobs('waiting', 0, -1, true);
      return [namesOf(jobs), abbreviate(jobs.map(({ data }) => data))];
    },
    expected: [['a', 'b', 'bulk0', 'bulk1'], abbreviate([1, A, B, 4])],
  },
  {
    title: 'retries a job with the large data that its failed attempt has stored',
    async run(app) {
      await app.add('a', { attempts: 2 }, A);
      app.worker(async (job) => {
        if (job.attemptsMade > 0) return job.data;
        void job.updateData(B);
        throw new Error('broken');
      });
      return abbreviate((await app.reach('a', 'completed')).returnvalue);
    },
    expected: abbreviate(B),
  },
  {
    title: 'gives a large parent the large results of its removed children in another queue',
    async run(app) {
      const queueName = `${app.name}-children`;
      const children = [A, B].map((data, i) => ({ ...app.node(`c${i}`, { removeOnComplete: true }), queueName, data }));
      await app.flows().add({ ...app.node('p', {}, children), data: B });
      app.worker(async ({ data }) => data, { concurrency: 2 }, queueName);
      const parent = await app.take();
      return abbreviate([parent.data, ...Object.values(await parent.getChildrenValues()).sort()]);
    },
    expected: abbreviate([B, A, B]),
  },
  {
    title: 'passes large values to and from a sandboxed processor',
    needsNewest: true,
    async run(app) {
      await app.add('a', {}, { value: 1, text: A });
      app.worker(SANDBOXED_PROCESSOR);
      return abbreviate((await app.reach('a', 'completed')).returnvalue.text);
    },
    expected: abbreviate(A),
  },
];
