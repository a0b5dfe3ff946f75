/** The routes of producers. On a BullMQ queue, they convert jobs as the CLI does. */

import * as z from 'zod';
import { administerQueue } from '../../../protocol/client/admin/bullmq-admin.js';
import { decodeJson, encodeBullMQJob } from '../../../protocol/client/admin/bullmq-codec.js';
import { isBullMQQueue } from '../../../protocol/client/admin/bullmq-detection.js';
import type { SingleJobOptions } from '../../../protocol/client/queues/job-options.js';
import { missingJobError } from '../../../protocol/client/queues/job-references.js';
import { gateDownloads } from '../../../protocol/client/session/chunked/download-gate.js';
import type { JobInfo } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { PUBLIC_JOB_OPTIONS } from '../../../protocol/schema/services/queues/job-options.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import { delay } from '../../platform/control-flow.js';
import { fromJson } from '../bodies.js';
import { runDownload } from '../job-downloads.js';
import { GATEWAY_LIMITS } from '../limits.js';
import { badRequest, HttpError } from '../problems.js';
import {
  defineRoute,
  FENCE_HEADER,
  integer,
  JOB_VALUE,
  lifetime,
  type RouteCall,
  runWait,
  toSchema,
  VALUE,
  WAIT_MS,
} from '../route.js';
import { parseIdempotencyKey } from '../validation.js';

const RETENTION_POLL_MS = 500;

const NEW_JOB = {
  body: JOB_VALUE,
  ...Object.fromEntries(PUBLIC_JOB_OPTIONS.map(({ key, declared }) => [key, toSchema(declared).exactOptional()])),
  expire_ms: lifetime('How long after its delay the undelivered job expires, or `never`, which is the default.'),
};
const JOBS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** Limits a list to one command's jobs. Zod checks the length last, and a body can have a million invalid items. */
export const bulkList = <Item extends z.ZodType>(list: z.ZodArray<Item>) =>
  z
    .preprocess((items) => (Array.isArray(items) ? items.slice(0, JOBS_MAX + 1) : items), list.max(JOBS_MAX))
    .nonoptional();
const NEW_JOBS = bulkList(z.array(z.strictObject(NEW_JOB)));
const ADDED = z.object({
  id: integer("The job's id, or for a duplicate, that of the original job."),
  duplicate: z.boolean().describe('True if nothing was added.'),
  replaced: integer('The job with the same `unique` key that this job has replaced.').exactOptional(),
  blockedBy: integer('The job with the same `unique` key that must end first.').exactOptional(),
});
export const JOB_STATE = z
  .string()
  .describe('`ready`, `delayed`, `blocked`, `taken` (in flight), `dead` or `completed`.');
export const JOB_FIELDS = {
  id: z.int(),
  name: z.string().nullable().describe("The job's `jobName`."),
  key: z.string().nullable().describe("The job's `jobKey`."),
  body: VALUE,
  deliveries: integer('The number of deliveries so far.'),
  failures: integer('The number of failed attempts so far.'),
};
const TIME = z.string().nullable().describe('A time in ISO 8601 format, or null if it is not recorded.');
export const JOB = z.object({
  ...JOB_FIELDS,
  state: JOB_STATE,
  priority: z.int(),
  group: z.string().nullable().describe("The job's message group."),
  until_ms: integer("The time until the job's delay or visibility timeout ends."),
  result: VALUE,
  progress: VALUE,
  error: z.string().nullable().describe('Why the last attempt failed, or why the result was not stored.'),
  stack: z.string().nullable().describe('The stack trace of the last failed attempt.'),
  created_at: TIME,
  started_at: TIME,
  finished_at: TIME,
  running_ms: z.int().nullable().describe('How long the current attempt of a job in flight has been running, or null.'),
});
export const JOB_COUNTS = z.object({
  ready: z.int(),
  delayed: z.int(),
  blocked: z.int(),
  taken: integer('The number of jobs in flight.'),
  dead: z.int(),
  completed: integer('The number of retained completed jobs.'),
  oldest_ms: integer('How long the oldest ready job has waited.'),
  workers: integer(
    'The clients that have or await jobs. A gateway has one client per secret, and a job in flight makes the count at least 1.',
  ),
});

type NewJob = SingleJobOptions & { readonly body: unknown };

export function describeJob(job: JobInfo): z.infer<typeof JOB> {
  const { id, state, name, key, body = null, result = null, progress = null } = job;
  const { priority, group, deliveries, failures, until_ms } = job;
  return {
    ...{ id, state, name, key, body, result, progress, priority, group, deliveries, failures, until_ms },
    error: (job.state === 'completed' ? job.resultError : job.error?.reason) ?? null,
    stack: job.error?.stack || null,
    created_at: job.created_at?.toISOString() ?? null,
    started_at: job.started_at?.toISOString() ?? null,
    finished_at: job.finished_at?.toISOString() ?? null,
    running_ms: job.running_ms,
  };
}

async function encodeJobs(jobs: readonly NewJob[], { cluster, name, request, options }: RouteCall<unknown, unknown>) {
  const key = parseIdempotencyKey(request.headers);
  if (key && jobs.some(({ dedup, unique }) => dedup || unique))
    throw badRequest('Idempotency-Key cannot be combined with `dedup` or `unique`, which also prevent duplicates');
  const isBullMQ = await isBullMQQueue(cluster, name, options);
  return jobs.map(({ body, ...fields }, index): readonly [body: unknown, options: SingleJobOptions] => {
    const job = key ? { ...fields, dedup: `${key}#${index}` } : fields;
    return isBullMQ ? encodeBullMQJob(body, job, Date.now()) : [fromJson(body), job];
  });
}

async function awaitResult(call: RouteCall<{ wait_ms: number }, unknown>): Promise<unknown> {
  const { cluster, name, id, query, options, signal } = call;
  const isBullMQ = await isBullMQQueue(cluster, name, options);
  const end_ms = performance.now() + query.wait_ms;
  const inTurn = gateDownloads(({ size }, download) => runDownload(call, size, () => download(call.downloadOptions)));
  for (;;) {
    const wait_ms = Math.max(0, Math.floor(end_ms - performance.now()));
    try {
      const result = await runWait(call, wait_ms, (waitOptions) =>
        cluster.queue(name).awaitResult(id, { ...waitOptions, ...inTurn, timeout_ms: options.timeout_ms, wait_ms }),
      );
      return isBullMQ ? decodeJson(result) : result;
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'INVALID') throw error;
      if (!isBullMQ || wait_ms === 0)
        throw new HttpError(
          400,
          'INVALID',
          `queue ${name} does not retain the result of job ${id}`,
          'Add jobs with `keep_completed_ms`.',
        );
      // A BullMQ queue gets its retention when BullMQ first uses it.
      await delay(Math.min(wait_ms, RETENTION_POLL_MS), signal);
    }
  }
}

export const JOB_ROUTES = [
  defineRoute({
    id: 'addJob',
    method: 'POST',
    path: '/queues/{name}/jobs',
    summary: 'Add a job',
    headers: [...FENCE_HEADER, 'idempotency-key'],
    body: NEW_JOB,
    body_bytes_max: GATEWAY_LIMITS.job_body_bytes_max,
    example: { body: { to: 'ada@example.com' }, keep_completed_ms: 3_600_000 },
    result: ADDED,
    async run(call) {
      const [body, job] = (await encodeJobs([call.body], call))[0] ?? [];
      return await call.cluster.queue(call.name).produce(body, { ...job, ...call.options });
    },
  }),
  defineRoute({
    id: 'addJobs',
    method: 'POST',
    path: '/queues/{name}/jobs/bulk',
    summary: 'Add several jobs atomically',
    headers: [...FENCE_HEADER, 'idempotency-key'],
    body: { jobs: NEW_JOBS },
    body_bytes_max: GATEWAY_LIMITS.job_body_bytes_max,
    example: { jobs: [{ body: 1 }, { body: 2, priority: 9 }] },
    result: z.object({ jobs: z.array(ADDED) }),
    async run(call) {
      const jobs = await encodeJobs(call.body.jobs, call);
      const used = PUBLIC_JOB_OPTIONS.filter(({ key }) => jobs.some(([, job]) => key in job));
      const perJob = Object.fromEntries(
        used.map(({ key }) => [
          key,
          (_: unknown, index: number) => jobs[index]?.[1][key] ?? (key === 'dedup' ? '' : undefined),
        ]),
      );
      const bodies = jobs.map(([body]) => body);
      return { jobs: await call.cluster.queue(call.name).produceMany(bodies, { ...perJob, ...call.options }) };
    },
  }),
  defineRoute({
    id: 'getJob',
    method: 'GET',
    path: '/queues/{name}/jobs/{id}',
    summary: 'Look up a job that is unfinished, dead or retained',
    headers: FENCE_HEADER,
    result: JOB,
    async run(call) {
      const { cluster, name, id, options, downloadOptions } = call;
      const queue = await administerQueue(cluster, name, options);
      const found = await queue.readJob(id, options, []);
      const { body_bytes = 0, result_bytes = 0 } = found?.attributes ?? {};
      const bytes = Number(body_bytes) + Number(result_bytes);
      const job = bytes === 0 ? found : await runDownload(call, bytes, () => queue.get(id, downloadOptions));
      if (job === undefined) throw missingJobError(name, id);
      return describeJob(job);
    },
  }),
  defineRoute({
    id: 'awaitJob',
    method: 'GET',
    path: '/queues/{name}/jobs/{id}/result',
    summary: 'Wait for the result of a job that is retained, for example by keep_completed_ms',
    query: { wait_ms: WAIT_MS.default(30_000) },
    result: z.object({ result: VALUE }),
    run: async (call) => ({ result: (await awaitResult(call)) ?? null }),
  }),
  defineRoute({
    id: 'cancelJob',
    method: 'DELETE',
    path: '/queues/{name}/jobs/{id}',
    summary: 'Cancel a job, and return the state that it had',
    headers: FENCE_HEADER,
    query: { completed: z.boolean().default(false).describe('Also removes a retained completed job.') },
    result: z.object({ state: JOB_STATE }),
    run: async ({ cluster, name, id, query, options }) => ({
      state: await (await administerQueue(cluster, name, options)).cancel(id, { ...options, ...query }),
    }),
  }),
  defineRoute({
    id: 'countJobs',
    method: 'GET',
    path: '/queues/{name}/counts',
    summary: 'Count the jobs in each state',
    headers: FENCE_HEADER,
    result: JOB_COUNTS,
    run: ({ cluster, name, options }) => cluster.queue(name).counts(options),
  }),
];
