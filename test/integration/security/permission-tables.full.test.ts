/** Tries every BullMQ call and gateway route with each verb. UPDATE=1 regenerates the manual's tables. */
import type { EventEmitter } from 'node:events';
import { type BackendFactory, type IQueueBackend, Job, Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { METHOD_RULES, type MethodName } from '../../../protocol/client/adapters/bullmq/method-table.js';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { PermissionVerb } from '../../../protocol/schema/primitives/permissions.js';
import type { Route } from '../../../tui/gateway/route.js';
import { ROUTES_BY_TAG } from '../../../tui/gateway/routes/routes.js';
import {
  expectPermissionTable,
  type Outcome,
  VERBS,
  widestPermissionOf,
} from '../../support/docs/permission-tables.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';

type AnyQueue = Queue<unknown, unknown, string, unknown, unknown, string, IQueueBackend>;

interface Subjects {
  readonly queue: AnyQueue;
  readonly backend: IQueueBackend;
  /** A job in flight, which was fetched with `TOKEN`. */
  readonly job: Job;
  /** The same queue, with the operator's permissions. */
  readonly operator: AnyQueue;
  openWorker(): Pick<Worker, 'getNextJob'>;
}

const TOKEN = 'token';
const JOB_ID = 'running';
const SCHEDULER = ['daily', { every: 86_400_000 }] as const;

/** The public call that uses each method of the backend, or null if the method sends nothing of its own. */
const CALLS: Record<MethodName, readonly [label: string, call: (subjects: Subjects) => Promise<unknown>] | null> = {
  addJob: ['queue.add()', ({ queue }) => queue.add('a', {}, { deduplication: { id: 'a', ttl: 1000 } })],
  addJobs: ['queue.addBulk()', ({ queue }) => queue.addBulk([{ name: 'a', data: {} }])],
  addFlow: [
    'flowProducer.add()',
    ({ queue, backend }) => {
      const jobData = new Job(queue, 'a', {}).asJSON();
      return backend.addFlow([{ jobData, jobId: 'root', prefix: 'bull', queueName: queue.name }] as never);
    },
  ],
  moveToActive: ['worker.getNextJob()', ({ openWorker }) => openWorker().getNextJob('other', { block: false })],
  // A worker waits only after a fetch, with the same command.
  waitForJob: null,
  moveStalledJobsToWait: ['worker.startStalledCheckTimer()', ({ backend }) => backend.moveStalledJobsToWait()],
  moveToCompleted: ['job.moveToCompleted()', ({ job }) => job.moveToCompleted(1, TOKEN, false)],
  moveToFailed: ['job.moveToFailed()', ({ job }) => job.moveToFailed(new Error('failed'), TOKEN, false)],
  retryJob: ['job.moveToFailed()', ({ backend }) => backend.retryJob(JOB_ID, false, TOKEN)],
  moveToDelayed: ['job.moveToDelayed()', ({ job }) => job.moveToDelayed(Date.now() + 1000, TOKEN)],
  moveToWaitingChildren: ['job.moveToWaitingChildren()', ({ job }) => job.moveToWaitingChildren(TOKEN)],
  moveJobFromActiveToWait: ['job.moveToWait()', ({ job }) => job.moveToWait(TOKEN)],
  extendLock: ['job.extendLock()', ({ job }) => job.extendLock(TOKEN, 1000)],
  extendLocks: ['job.extendLock()', ({ backend }) => backend.extendLocks([JOB_ID], [TOKEN], 1000)],
  updateData: ['job.updateData()', ({ job }) => job.updateData({})],
  updateProgress: ['job.updateProgress()', ({ job }) => job.updateProgress(1)],
  addLog: ['job.log()', ({ job }) => job.log('line')],
  clearLogs: ['job.clearLogs()', ({ job }) => job.clearLogs()],
  changeDelay: ['job.changeDelay()', ({ job }) => job.changeDelay(1)],
  changePriority: ['job.changePriority()', ({ job }) => job.changePriority({ priority: 1 })],
  promote: ['job.promote()', ({ job }) => job.promote()],
  retryFinishedJob: ['job.retry()', ({ job }) => job.retry()],
  remove: ['job.remove()', ({ job }) => job.remove()],
  removeUnprocessedChildren: ['job.removeUnprocessedChildren()', ({ job }) => job.removeUnprocessedChildren()],
  removeChildDependency: [
    'job.removeChildDependency()',
    ({ backend }) => backend.removeChildDependency(JOB_ID, 'bull:a:1'),
  ],
  removeDeduplicationKey: [
    'job.removeDeduplicationKey()',
    ({ backend }) => backend.removeDeduplicationKey('a', JOB_ID),
  ],
  deleteDeduplicationKey: ['queue.removeDeduplicationKey()', ({ queue }) => queue.removeDeduplicationKey('a')],
  addJobScheduler: ['queue.upsertJobScheduler()', ({ queue }) => queue.upsertJobScheduler(...SCHEDULER)],
  updateJobSchedulerNextMillis: [
    'new Worker()',
    ({ backend }) => backend.updateJobSchedulerNextMillis('daily', 1, '{}', {}, JOB_ID),
  ],
  removeJobScheduler: ['queue.removeJobScheduler()', ({ queue }) => queue.removeJobScheduler('daily')],
  retryFinishedJobs: ['queue.retryJobs()', ({ queue }) => queue.retryJobs()],
  promoteJobs: ['queue.promoteJobs()', ({ queue }) => queue.promoteJobs()],
  cleanJobsByState: ['queue.clean()', ({ queue }) => queue.clean(0, 1)],
  obliterate: ['queue.obliterate()', ({ backend }) => backend.obliterate({ force: true, count: 1 })],
  trimEvents: ['queue.trimEvents()', ({ queue }) => queue.trimEvents(1)],
  drain: ['queue.drain()', ({ queue }) => queue.drain()],
  pause: ['queue.pause()', ({ queue }) => queue.pause()],
  setQueueMeta: ['queue.setGlobalRateLimit()', ({ queue }) => queue.setGlobalRateLimit(9, 1000)],
  removeQueueMetaFields: [
    'queue.removeGlobalRateLimit()',
    ({ queue, operator }) => operator.setGlobalRateLimit(1, 1000).then(() => queue.removeGlobalRateLimit()),
  ],
  setRateLimit: ['queue.rateLimit()', ({ queue }) => queue.rateLimit(1)],
  removeRateLimitKey: ['queue.removeRateLimitKey()', ({ queue }) => queue.removeRateLimitKey()],
  publishEvent: ['queueEventsProducer.publishEvent()', ({ backend }) => backend.publishEvent({ event: 'a' }, 1)],
  getJobData: ['queue.getJob()', ({ queue }) => queue.getJob(JOB_ID)],
  getState: ['job.getState()', ({ job }) => job.getState()],
  isJobInState: ['job.isActive()', ({ job }) => job.isActive()],
  isFinished: [
    'job.waitUntilFinished()',
    async ({ backend }) => {
      const [code, message] = (await backend.isFinished('missing', true)) as [number, string];
      if (code < 0) throw new Error(message);
    },
  ],
  getJobLogs: ['queue.getJobLogs()', ({ queue }) => queue.getJobLogs(JOB_ID)],
  getDeduplicationJobId: ['queue.getDeduplicationJobId()', ({ queue }) => queue.getDeduplicationJobId('a')],
  getCounts: ['queue.getJobCounts()', ({ queue }) => queue.getJobCounts()],
  getCountsPerPriority: ['queue.getCountsPerPriority()', ({ queue }) => queue.getCountsPerPriority([1])],
  getRanges: ['queue.getJobs()', ({ queue }) => queue.getRanges(['active'])],
  getDependencyCounts: ['job.getDependenciesCount()', ({ job }) => job.getDependenciesCount()],
  getDependencies: ['job.getDependencies()', ({ job }) => job.getDependencies()],
  getProcessedChildrenValues: ['job.getChildrenValues()', ({ job }) => job.getChildrenValues()],
  getIgnoredChildrenFailures: ['job.getIgnoredChildrenFailures()', ({ job }) => job.getIgnoredChildrenFailures()],
  paginate: ['queue.getDependencies()', ({ queue }) => queue.getDependencies(JOB_ID, 'processed', 0, 1)],
  getJobScheduler: ['queue.getJobScheduler()', ({ queue }) => queue.getJobScheduler('daily')],
  getJobSchedulerData: ['queue.getJobScheduler()', ({ backend }) => backend.getJobSchedulerData('daily')],
  isJobScheduler: ['queue.getJobScheduler()', ({ backend }) => backend.isJobScheduler('daily')],
  getJobSchedulersRange: ['queue.getJobSchedulers()', ({ queue }) => queue.getJobSchedulers()],
  getJobSchedulersCount: ['queue.getJobSchedulersCount()', ({ queue }) => queue.getJobSchedulersCount()],
  getQueueMeta: ['queue.getMeta()', ({ queue }) => queue.getMeta()],
  getQueueMetaField: ['queue.getVersion()', ({ queue }) => queue.getVersion()],
  getQueueMetaFields: ['queue.getGlobalRateLimit()', ({ queue }) => queue.getGlobalRateLimit()],
  hasQueueMetaField: ['queue.isPaused()', ({ queue }) => queue.isPaused()],
  isMaxed: ['queue.isMaxed()', ({ queue }) => queue.isMaxed()],
  getRateLimitTtl: ['queue.getRateLimitTtl()', ({ queue }) => queue.getRateLimitTtl()],
  getMetrics: ['queue.getMetrics()', ({ queue }) => queue.getMetrics('completed')],
  getClientList: ['queue.getWorkers()', ({ queue }) => queue.getWorkers()],
  readEvents: [
    'new QueueEvents()',
    async ({ backend, operator }) => {
      // The read ends with the queue's first event.
      await operator.getBackend().publishEvent({ event: 'a' }, 1);
      await backend.readEvents('0', 1);
    },
  ],
  setName: null,
  waitUntilReady: null,
  disconnect: null,
  disconnectBlocking: null,
  reconnectBlocking: null,
  removeOrphanedJobs: null,
  removeDeprecatedPriorityKey: null,
};

describe('the permissions in the manual', function () {
  this.timeout(300_000);
  const secrets = new Map<PermissionVerb, string>();
  let certified: CertifiedCluster;

  before(async () => {
    certified = await CertifiedCluster.make({ nodes: 1 });
    for (const verb of VERBS) secrets.set(verb, await certified.createUser(`may-${verb}`, widestPermissionOf(verb)));
  });
  after(() => certified?.[Symbol.asyncDispose]());

  /** Returns the verbs for which `isAllowed` resolves with true. */
  async function tryVerbs(isAllowed: (verb: PermissionVerb) => Promise<boolean>): Promise<PermissionVerb[]> {
    const allowed = await Promise.all(VERBS.map(isAllowed));
    return VERBS.filter((_, i) => allowed[i]);
  }

  it("are those that each method of BullMQ's backend needs", async () => {
    expect(Object.keys(CALLS)).to.have.members(Object.keys(METHOD_RULES));
    const factories = new Map<PermissionVerb, BackendFactory>();
    for (const [verb, secret] of secrets)
      factories.set(verb, createBullMQBackend(await certified.cluster.client({ secret })));
    const options = { connection: {}, skipMetasUpdate: true, autorun: false };

    async function isAllowed(name: string, verb: PermissionVerb, call: (subjects: Subjects) => Promise<unknown>) {
      await using opened = new AsyncDisposableStack();
      const open = <T extends EventEmitter & { close(): Promise<void> }>(subject: T) =>
        opened.adopt(
          subject.on('error', () => {}),
          () => subject.close(),
        );
      const [factory, operatorFactory] = [verb, 'operate' as const].map((user) => factories.get(user)) as [
        BackendFactory,
        BackendFactory,
      ];
      const operator = open(new Queue(name, options, operatorFactory));
      await operator.add('a', {}, { jobId: JOB_ID });
      await open(new Worker(name, null, options, operatorFactory)).getNextJob(TOKEN);
      const queue = open(new Queue(name, options, factory));
      const job = new Job(queue, 'a', {}, {}, JOB_ID);
      const openWorker = () => open(new Worker(name, null, options, factory));
      return await call({ queue, backend: queue.getBackend(), job, operator, openWorker }).then(
        () => true,
        ({ code, message }) => {
          if (/lacks the permission/.test(message)) return false;
          // Only BullMQ's own rules can refuse a permitted call.
          if (typeof code !== 'number') expect(message, name).to.match(/^Missing key|locked by another worker/);
          return true;
        },
      );
    }

    const outcomes: Outcome[] = [];
    for (const [method, entry] of Object.entries(CALLS))
      if (entry !== null)
        outcomes.push([entry[0], await tryVerbs((verb) => isAllowed(`${method}-${verb}`, verb, entry[1]))]);
    expectPermissionTable('bullmq', 'Calls', outcomes);
  });

  it('are those that each route of the gateway needs', async () => {
    await using stack = new AsyncDisposableStack();
    const http = stack.adopt(new GatewayProcess(certified.cluster.addresses), (gateway) => void gateway.stop());
    await http.ready();
    const as = (verb: PermissionVerb) => ({ authorization: `Bearer ${secrets.get(verb)}` });

    async function isAllowed({ id, method, path, example, body, takes, result }: Route, verb: PermissionVerb) {
      const name = `${id}-${verb}`;
      // A route can look up its queue before it changes anything.
      await certified.operator.queue(name).produce(1);
      const receipt = `${certified.operator.groupOf(name)}.${name}.1.1`;
      // A lease belongs to its user, so a user who cannot acquire the lock has none.
      const lease =
        body?.['lease'] &&
        ((await http.json(`POST /locks/${name}/acquire`, {}, as(verb))).lease ?? example?.['lease' as never]);
      const own = { lease, receipt: body?.['receipt'] && receipt, receipts: body?.['receipts'] && [receipt] };
      const line = `${method} ${path.replace('{id}', '1').replace(/\{\w+\}/g, name)}${result === 'events' ? `?key=${name}` : ''}`;
      const { statusCode } = (await http.open(line, takes ? 1 : example && { ...example, ...own }, as(verb))).destroy();
      expect(statusCode, `${line} as ${verb}`).to.be.oneOf([200, 400, 403, 404, 409]);
      return statusCode !== 403;
    }

    const outcomes: Outcome[] = [];
    for (const route of Object.values(ROUTES_BY_TAG).flat())
      outcomes.push([`${route.method} ${route.path}`, await tryVerbs((verb) => isAllowed(route, verb))]);
    expectPermissionTable('routes', 'Routes under `/v1`', outcomes);
  });
});
