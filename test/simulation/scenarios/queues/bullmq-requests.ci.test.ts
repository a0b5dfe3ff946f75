/** Counts the requests that each method of the BullMQ backend makes through the client library. */
// BullMQ's dependencies define globals, which must exist before the first test.
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import 'bullmq';
import type * as library from 'bullmq';
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/index.js';
import { bullMQKeyOf } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { HOUR_MS, ScenarioApp, TOKEN } from '../../../support/client/bullmq/scenario.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBackend, loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { sleep } from '../large-jobs/interference.js';
import { startCluster } from '../scenario-helpers.js';

type Backend = library.IQueueBackend & {
  linkWorker(worker: { isRunning(): boolean }): void;
  findKeptJob(token: string): unknown;
  ownClientIf(isDuplicate: boolean): void;
};
type Method = Exclude<
  { [Name in keyof Backend]-?: Backend[Name] extends (...args: never[]) => unknown ? Name : never }[keyof Backend],
  keyof NodeJS.EventEmitter
>;
/** Gets a queue with the waiting job `a`, prepares it further, and returns the arguments. */
type Prepare<Name extends Method> = (app: ScenarioApp, a: library.Job) => Promise<Parameters<Backend[Name]>>;
type Calls = { readonly [Name in Method]?: Parameters<Backend[Name]> | Prepare<Name> };

const FUTURE = Date.UTC(2090, 0, 1);
const delay = async (app: ScenarioApp) => (await app.take()).moveToDelayed(FUTURE, TOKEN);
const addChild = (app: ScenarioApp) => app.add('b', { parent: { id: 'a', queue: app.queue.qualifiedName } });
const schedule = (app: ScenarioApp) => app.queue.upsertJobScheduler('s', { every: HOUR_MS });
const deduplicate = (app: ScenarioApp) =>
  app.add('b', { delay: HOUR_MS, deduplication: { id: 'd', ttl: HOUR_MS, replace: true } });

/** Each of these must be one command, without a read. */
const JOB_CHANGES: Calls = {
  addJob: async (app) => [(await deduplicate(app)).asJSON(), 'c'],
  addJobs: async (_, a) => [['b', 'c'].map((jobId) => ({ job: a.asJSON(), jobId }))],
  addFlow: async (app) => [
    [{ jobData: (await addChild(app)).asJSON(), jobId: 'c', parentKeyOpts: {}, prefix: 'bull', queueName: app.name }],
  ],
  addJobScheduler: (app) => schedule(app).then(() => ['s', FUTURE, '{}', {}, { name: 's', every: 2 * HOUR_MS }, {}]),
  updateJobSchedulerNextMillis: async (app) => ['s', FUTURE, '{}', {}, String((await schedule(app)).id)],
  removeJobScheduler: (app) => schedule(app).then(() => ['s']),
  moveToActive: [TOKEN],
  waitForJob: [1],
  moveToCompleted: async (app) => [await app.take(), 'result', 1, TOKEN, true],
  moveToFailed: async (app) => [await app.take(), 'reason', 1, TOKEN, true],
  moveToDelayed: (app) => app.take().then(() => ['a', FUTURE, 0, TOKEN]),
  moveToWaitingChildren: (app) => Promise.all([app.take(), addChild(app)]).then(() => ['a', TOKEN]),
  moveJobFromActiveToWait: (app) => app.take().then(() => ['a', TOKEN]),
  retryJob: (app) => app.take().then(() => ['a', false, TOKEN]),
  retryFinishedJob: async (app) => [await app.failNext(), 'failed'],
  extendLock: (app) => app.take().then(() => ['a', TOKEN, HOUR_MS]),
  extendLocks: (app) => app.take().then(() => [['a'], [TOKEN], HOUR_MS]),
  promote: (app) => delay(app).then(() => ['a']),
  changeDelay: (app) => delay(app).then(() => ['a', HOUR_MS]),
  changePriority: ['a', 100],
  updateData: async (_, a) => [a, 'data'],
  updateProgress: ['a', 50],
  addLog: ['a', 'line', 1],
  clearLogs: ['a'],
  remove: (app) => addChild(app).then(() => ['a', true]),
  removeUnprocessedChildren: (app) => addChild(app).then(() => ['a']),
  removeChildDependency: async (app) => ['b', String((await addChild(app)).parentKey)],
  removeDeduplicationKey: (app) => deduplicate(app).then(() => ['d', 'b']),
  deleteDeduplicationKey: (app) => deduplicate(app).then(() => ['d']),
};

const OTHER_CALLS_BY_COUNT: Readonly<Record<number, Calls>> = {
  0: {
    waitUntilReady: [],
    close: [],
    disconnect: [],
    disconnectBlocking: [],
    reconnectBlocking: [],
    forQueue: ['other'],
    toKey: ['a'],
    ownClientIf: [false],
    findKeptJob: [TOKEN],
    linkWorker: [{ isRunning: () => true }],
    parseNodeKey: ['bull:other:a'],
    clientName: [],
    removeOrphanedJobs: [],
    removeDeprecatedPriorityKey: [],
  },
  1: {
    retryFinishedJobs: (app) => app.failNext().then(() => []),
    promoteJobs: (app) => delay(app).then(() => []),
    cleanJobsByState: ['wait', FUTURE],
    moveStalledJobsToWait: [],
    pause: [true],
    setRateLimit: [HOUR_MS],
    removeRateLimitKey: [],
    trimEvents: [1],
    publishEvent: (app) => app.listen([]).then(() => [{ event: 'custom' }, 1]),
    getJobScheduler: ['s'],
    isJobScheduler: ['s'],
    getJobSchedulerData: ['s'],
    getJobSchedulersCount: [],
    getJobSchedulersRange: (app) => schedule(app).then(() => [0, -1, true]),
    getClientList: (app) => app.listen([]).then(() => []),
    getState: ['a'],
    isFinished: ['a'],
    isMaxed: [],
    isJobInState: ['wait', 'a'],
    getJobData: ['a'],
    getDeduplicationJobId: ['d'],
    getJobLogs: ['a', 0, -1, true],
    getRateLimitTtl: [],
    getCounts: [['waiting', 'failed']],
    getCountsPerPriority: [[0, 100]],
    getRanges: [['waiting']],
    getDependencyCounts: ['a', ['processed', 'failed']],
    getDependencies: ['a', {}],
    getProcessedChildrenValues: ['a'],
    getIgnoredChildrenFailures: ['a'],
    getMetrics: ['failed'],
    getQueueMetaField: ['max'],
    hasQueueMetaField: ['max'],
    paginate: async (app) => [app.queue.toKey('a:processed'), { start: 0, end: -1 }],
  },
  2: {
    setQueueMeta: [{ concurrency: 1 }],
    removeQueueMetaFields: [['concurrency']],
    getQueueMeta: [],
    getQueueMetaFields: [['max']],
  },
  3: { drain: [true] },
  4: { readEvents: (app) => app.listen([]).then(() => ['0-0', 0]) },
  5: { setName: ['listener'], obliterate: [{ force: true, count: 1000 }] },
};

/** Records each call of the client and of its queue and cache handles. */
function recordCalls<T extends object>(target: T, calls: string[]): T {
  return new Proxy(target, {
    get(_, name) {
      const member = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      return (...args: unknown[]) => {
        const result = member.apply(target, args);
        if (name === 'queue' || name === 'cache') return recordCalls(result, calls);
        if (name === 'request') calls.push(OPERATIONS[args[0] as OperationName].kind);
        else if (name !== 'findSendBlocker') calls.push(String(name));
        return result;
      };
    },
  });
}

describe('the requests of the BullMQ backend', () => {
  let nodes: SimulatedCluster;
  let cluster: Cluster;
  let bullmq: typeof library;

  before(async () => {
    nodes = await startCluster({ nodeIds: ['n1'], shards: 1 });
    cluster = await nodes.result(nodes.client('a'));
    bullmq = loadBullMQ(nodes, cluster);
  });

  const createBackend = (client: Cluster) => loadBackend({ cluster: nodes }, client, {});
  const createApp = (client: Cluster) =>
    new ScenarioApp({
      library: bullmq,
      factory: createBackend(client),
      connection: {},
      async until(_, condition) {
        while (!(await condition())) await sleep(nodes, 5);
      },
    });

  async function listRequests(method: string, call: Calls[Method]): Promise<string[]> {
    const requests: string[] = [];
    const app = createApp(cluster);
    const options = { connection: {}, name: 'worker', limiter: { max: 10, duration: HOUR_MS } };
    const backend = createBackend(recordCalls(cluster, requests))(app.name, options);
    try {
      const job = await app.add('a');
      await Reflect.get(backend, method)(...(typeof call === 'function' ? await call(app, job) : (call ?? [])));
      return [...requests];
    } finally {
      await Promise.all([backend.close(), app.close()]);
    }
  }

  it('are counted for every method', () => {
    const backend = createBackend(cluster)('mail', { connection: {} });
    const methods = Object.keys(backend).filter((name) => typeof Reflect.get(backend, name) === 'function');
    expect([JOB_CHANGES, ...Object.values(OTHER_CALLS_BY_COUNT)].flatMap(Object.keys)).to.have.members(methods);
  });

  async function withQueue(run: (queue: ScenarioApp['queue'], requests: string[]) => Promise<void>): Promise<void> {
    const requests: string[] = [];
    const app = createApp(recordCalls(cluster, requests));
    try {
      await nodes.result(app.add('a'));
      await nodes.result(app.queue.setGlobalConcurrency(7));
      requests.length = 0;
      await nodes.result(run(app.queue, requests));
    } finally {
      await nodes.result(app.close());
    }
  }

  it("are 3 for the calls of Bull Board's poll", () =>
    withQueue(async (queue, requests) => {
      const results = await Promise.all([
        queue.getJobCounts('active'),
        queue.isPaused(),
        queue.getGlobalConcurrency(),
        queue.getRateLimitTtl(),
        queue.getJobSchedulersCount(),
        queue.getWorkers(),
      ]);
      expect(results).to.eql([{ active: 0 }, false, 7, -2, 0, []]);
      expect(requests).to.have.length(3);
    }));

  it('return any range of schedulers, with escaped and hashed ids', () =>
    withQueue(async (queue) => {
      const ids = ['{a}%', 'x'.repeat(400), ...Array.from({ length: 1000 }, (_, i) => `s${i}`)];
      const name = `{bull}${queue.name}`;
      await cluster.cache().setMany(
        ids.map((id, i) => [bullMQKeyOf(name, 'scheduler', id), { id, name: 'job', next: i + 1 }]),
        { durability: 'quorum' },
      );
      const list = async (start: number, end: number, isAscending: boolean) =>
        (await queue.getJobSchedulers(start, end, isAscending)).map(({ key }) => key);
      expect(await list(0, 2, true)).to.eql(ids.slice(0, 3));
      expect(await list(-3, -2, false)).to.eql([ids[2], ids[1]]);
      expect(await list(0, -1, true)).to.eql(ids);
    }));

  for (const [method, call] of Object.entries(JOB_CHANGES))
    it(`are one command for ${method}()`, async () => {
      expect(await nodes.result(listRequests(method, call))).to.deep.equal(['command']);
    });

  for (const [count, calls] of Object.entries(OTHER_CALLS_BY_COUNT))
    for (const [method, call] of Object.entries(calls))
      it(`are ${count} for ${method}()`, async () => {
        expect(await nodes.result(listRequests(method, call))).to.have.length(Number(count));
      });
});
