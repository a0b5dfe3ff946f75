/** The route that lists the jobs of a queue. */
import * as z from 'zod';
import { administerQueue } from '../../../protocol/client/admin/bullmq-admin.js';
import { decodeBullMQJob } from '../../../protocol/client/admin/bullmq-codec.js';
import { isBullMQQueue } from '../../../protocol/client/admin/bullmq-detection.js';
import { DEFAULT_LISTING_COUNT } from '../../../protocol/client/queues/arguments.js';
import { cursorAfter, decodeJob } from '../../../protocol/client/queues/job-admin.js';
import { RemoteQueueAdmin } from '../../../protocol/client/queues/queue-admin.js';
import type { JobInfo } from '../../../protocol/client/types.js';
import { JOB_STATES } from '../../../protocol/schema/services/queues/job-admin.js';
import { priority } from '../../../protocol/schema/services/queues/queue-fields.js';
import { AFTER, type Listing, NEXT, pageLength, readPage } from '../pages.js';
import { defineRoute, FENCE_HEADER, integer, type RouteCall, toSchema } from '../route.js';
import { describeJob, JOB } from './job-routes.js';

const QUERY = z.object({
  state: z.enum(JOB_STATES).exactOptional().describe('Lists only jobs in this state. Default: all except `completed`.'),
  priority: (toSchema({ ...priority, help: 'Lists only jobs with this priority.' }) as z.ZodInt).exactOptional(),
  reverse: z.boolean().default(false).describe('Reverses the order.'),
  after: AFTER.regex(/^(\d{1,15}(\.\d{1,15}){0,2})?$/, 'it must be the `next` of the previous page').default(''),
  n: pageLength('jobs', DEFAULT_LISTING_COUNT),
});

const omittedSize = (field: string) =>
  integer(
    `The size of a ${field} that is stored in chunks. \`${field}\` is then null: look up the job.`,
  ).exactOptional();
const SIZES = z.object({ body_bytes: omittedSize('body'), result_bytes: omittedSize('result') });
const LISTED_JOB = JOB.extend(SIZES.shape);

/** The cursor is a position, so the listing also continues if that job has ended or was removed. */
const cursorOf = (job: JobInfo) => (job.state === 'completed' ? cursorAfter(job) : [job.priority, job.id]);

async function* listJobs(call: RouteCall<z.infer<typeof QUERY>, unknown>): Listing<z.infer<typeof LISTED_JOB>> {
  const { cluster, name, options } = call;
  const { after, n, reverse, ...filters } = call.query;
  const inspector = RemoteQueueAdmin.inspectorOf(cluster.queue(name));
  const isBullMQ = await isBullMQQueue(cluster, name, options);
  let cursor = after === '' ? undefined : after.split('.').map(Number);
  for (let count = 0; ;) {
    const selection = { ...filters, reverse: reverse || undefined, cursor, n: n + 1 - count };
    const rows = await inspector.jobs(selection, options, true);
    if (rows.length === 0) return;
    count += rows.length;
    for (const row of rows) {
      const job = decodeJob(row);
      cursor = cursorOf(job);
      const listed = isBullMQ ? await toBullMQJob(job, call) : job;
      yield [cursor.join('.'), { ...describeJob(listed), ...SIZES.parse(listed.attributes) }];
    }
  }
}

/** A listing omits a large result of BullMQ, which only a lookup returns. */
async function toBullMQJob(job: JobInfo, { cluster, name, options }: RouteCall<unknown, unknown>): Promise<JobInfo> {
  if (job.state !== 'completed' || job.resultError === undefined) return decodeBullMQJob(job);
  const whole = await (await administerQueue(cluster, name, options)).readJob(job.id, options, []);
  return whole?.state === job.state ? whole : decodeBullMQJob(job);
}

export const JOB_LISTING_ROUTE = defineRoute({
  id: 'listJobs',
  method: 'GET',
  path: '/queues/{name}/jobs',
  summary: 'List jobs in delivery order, or completed jobs newest first',
  headers: FENCE_HEADER,
  query: QUERY.shape,
  result: z.object({ jobs: z.array(LISTED_JOB), next: NEXT }),
  async run(call) {
    const [jobs, next] = await readPage(listJobs(call), call.query.n);
    return { jobs, next };
  },
});
