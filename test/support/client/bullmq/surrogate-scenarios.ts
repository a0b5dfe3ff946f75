/** Scenarios for text with an unpaired surrogate, such as a title that `slice()` has cut within an emoji. */
import { until } from '../../until.js';
import { HOUR_MS, type Scenario, TOKEN } from './scenario.js';

const CUT = 'a😀'.slice(0, 2);
const STORED = 'a\ufffd';

/** On Redis, the oldest BullMQ garbles the text of the scenarios with `needsNewest`, and then loses their jobs. */
export const SURROGATE_SCENARIOS: readonly Scenario[] = [
  {
    title: 'replaces an unpaired surrogate in the name, id and options of a job, and finds the job by either id',
    needsNewest: true,
    async run(app) {
      await app.add(CUT, { backoff: { type: CUT }, telemetry: { metadata: '\\ud83d' } });
      const { name, opts } = await app.get(STORED);
      const states = await app.states([CUT, STORED]);
      return [name, opts.jobId, opts.backoff, opts.telemetry?.metadata, states, await app.queue.remove(CUT)];
    },
    expected: [STORED, STORED, { type: STORED }, '\\ud83d', ['waiting', 'waiting'], 1],
  },
  {
    title: 'keeps an unpaired surrogate in the data, progress and return value of a job',
    async run(app) {
      const job = await app.add('a');
      await Promise.all([job.updateData(CUT), job.updateProgress(CUT)]);
      await app.completeNext(CUT);
      const { data, progress, returnvalue } = await app.get('a');
      return [data, progress, returnvalue];
    },
    expected: [CUT, CUT, CUT],
  },
  {
    title: 'replaces an unpaired surrogate in a log line and a failure reason, but not in a stack trace',
    async run(app) {
      await (await app.add('a')).log(CUT);
      await (await app.take()).moveToFailed(new Error(CUT), TOKEN);
      const { failedReason, stacktrace } = await app.get('a');
      return [(await app.queue.getJobLogs('a')).logs, failedReason, stacktrace?.[0]?.split('\n')[0]];
    },
    expected: [[STORED], STORED, `Error: ${CUT}`],
  },
  {
    title: 'reads and removes a deduplication id with an unpaired surrogate',
    needsNewest: true,
    async run(app) {
      await app.addAll('ab', { deduplication: { id: CUT } });
      return [await app.queue.getDeduplicationJobId(CUT), await app.queue.removeDeduplicationKey(CUT)];
    },
    expected: ['a', 1],
  },
  {
    title: 'runs and removes a job scheduler with an unpaired surrogate in its id',
    needsNewest: true,
    async run(app) {
      await app.queue.upsertJobScheduler(CUT, { every: HOUR_MS }, { data: CUT });
      const { name, data, repeatJobKey } = await app.completeNext();
      const keys = (await app.queue.getJobSchedulers()).map(({ key }) => key);
      return [name, data, repeatJobKey, keys, await app.queue.removeJobScheduler(CUT)];
    },
    expected: [STORED, CUT, STORED, [STORED], true],
  },
  {
    title: "accepts an unpaired surrogate in a queue's name and prefix, a worker's name and a token",
    needsNewest: true,
    async run(app) {
      const name = app.name + CUT;
      const queue = app.openQueue(name, { prefix: CUT });
      await queue.add('a', {});
      const job = await app.worker(null, { prefix: CUT, name: CUT }, name).getNextJob(CUT);
      await job?.extendLock(CUT, HOUR_MS);
      await job?.moveToCompleted(1, CUT, false);
      return [job?.processedBy, await queue.getCompletedCount()];
    },
    expected: [STORED, 1],
  },
  {
    title: 'runs a flow with unpaired surrogates in its ids and queue names',
    needsNewest: true,
    async run(app) {
      const queueName = app.name + CUT;
      await app.flows().add({ ...app.node(CUT, {}, [app.node(`${CUT}child`)]), queueName });
      const { id, parent } = await app.completeNext();
      return [id, parent?.id, await app.openQueue(queueName).getJobState(CUT)];
    },
    expected: [`${STORED}child`, STORED, 'waiting'],
  },
  {
    title: 'replaces an unpaired surrogate in a custom event',
    async run(app) {
      const events = app.queueEvents({ lastEventId: '0' });
      const received: unknown[] = [];
      events.on('custom' as 'added', (fields) => received.push(fields));
      await events.waitUntilReady();
      await app.queue.getBackend().publishEvent({ event: 'custom', [CUT]: CUT }, 100);
      await until('the event arrives', () => received.length > 0);
      return received;
    },
    expected: [{ [STORED]: STORED }],
  },
];
