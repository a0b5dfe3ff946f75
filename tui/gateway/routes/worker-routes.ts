/** The routes of workers. The gateway keeps no record of a delivery, so any gateway can settle any receipt. */

import * as z from 'zod';
import { isBullMQQueue } from '../../../protocol/client/admin/bullmq-detection.js';
import { decodeHeaders } from '../../../protocol/client/queues/job-headers.js';
import { isLateAck, toAckError } from '../../../protocol/client/queues/workers/ack-batcher.js';
import type { DeliveryKey } from '../../../protocol/client/queues/workers/in-flight-messages.js';
import { ack, extend, nack, reject, type Settlement } from '../../../protocol/client/queues/workers/settlements.js';
import { cancelledError } from '../../../protocol/client/session/abort.js';
import { problemOf } from '../../../protocol/client/session/calls/call-errors.js';
import { decodeBody } from '../../../protocol/encoding/body-value.js';
import { encodeValue } from '../../../protocol/encoding/user-value.js';
import { ConcordError } from '../../../protocol/errors.js';
import { checkJobValueSize } from '../../../protocol/schema/job-results.js';
import { deliveryCountOf, formatReceipt, parseReceipt } from '../../../protocol/schema/receipt.js';
import {
  CONFIRMATION_MS_MAX,
  NACK_PARAMS,
  REJECT_PARAMS,
  VISIBILITY,
} from '../../../protocol/schema/services/queues/queue-delivery.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import { fromJson } from '../bodies.js';
import { confirmDeliveries } from '../job-confirmation.js';
import { fitResponse, loadBodies, runDownload, startRenewals } from '../job-downloads.js';
import { type Jobs, receiptOf } from '../job-waits.js';
import { GATEWAY_LIMITS } from '../limits.js';
import { badRequest, HttpError } from '../problems.js';
import {
  defineRoute,
  FENCE_HEADER,
  integer,
  JOB_VALUE,
  type RouteCall,
  runWait,
  schemaOf,
  VALUE,
  WAIT_MS,
} from '../route.js';
import { bulkList, JOB_FIELDS, JOB_STATE } from './job-routes.js';

const { messages_per_command_max, reason_length_max } = QUEUE_SERVICE.limits;
const RECEIPT = z.string().describe('Identifies one delivery of a job.');
const REASON = z
  .string()
  .default('')
  .describe(
    `Why the job failed. Above ${reason_length_max.value} characters, the stored reason ends in "... [truncated]".`,
  );
const EXTEND_HELP = 'the new visibility timeout (default: 0, the timeout of consume or of the last extend)';
const example = { receipt: 's1.mail.1.1' };
const ACKED = z.object({ late: z.boolean().describe('True if the job had already ended or returned to its queue.') });

type ReceiptCall = Pick<RouteCall<unknown, { receipt: string }>, 'name' | 'body'>;

function parseDelivery({ name, body }: ReceiptCall, field = 'receipt'): DeliveryKey {
  const receipt = parseReceipt(body.receipt);
  if (receipt?.queue !== name)
    throw badRequest(`\`${field}\` is not a receipt of queue ${name}: pass the one that consume returned`);
  return [receipt.id, receipt.delivery];
}

async function send<T>(call: RouteCall<unknown, unknown>, { name, argument, toResult }: Settlement<T>) {
  return toResult(await call.cluster.request(name, argument, { ...call.options, queue: call.name }));
}

type ConsumeCall = RouteCall<unknown, { n: number; wait_ms: number; visibility_ms: number }>;

async function takeJobs(call: ConsumeCall): Promise<Jobs> {
  const { client, name: queue, body } = call;
  const end_ms = performance.now() + body.wait_ms;
  for (let { wait_ms } = body; ;) {
    const fetched = await runWait(call, wait_ms, (options) => client.jobWaits.take(queue, body.n, wait_ms, options));
    const jobs = await deliverJobs(call, fetched);
    wait_ms = Math.floor(end_ms - performance.now());
    if (jobs.length > 0 || fetched.length === 0 || wait_ms <= 0) return jobs;
  }
}

/** The download precedes the confirmation, so that it uses none of the worker's visibility timeout. */
async function deliverJobs(call: ConsumeCall, fetched: Jobs): Promise<Jobs> {
  const { count, bytes } = fitResponse(fetched);
  const jobs = fetched.slice(0, count);
  if (count < fetched.length) call.client.jobWaits.giveBack(call.name, fetched.slice(count));
  const stopRenewals = bytes > 0 ? startRenewals(call, jobs) : undefined;
  try {
    return await runDownload(call, bytes, async () => {
      const loaded = await loadBodies(call, jobs);
      let { visibility_ms } = call.body;
      // After a renewal, 0 would keep the rest of the renewal's time if the queue's timeout is shorter.
      if (await stopRenewals?.())
        visibility_ms ||= (await call.cluster.queue(call.name).settings({}, call.options)).visibility_ms;
      return await confirmJobs(call, loaded, visibility_ms);
    });
  } catch (error) {
    await stopRenewals?.();
    call.client.jobWaits.giveBack(call.name, jobs);
    throw error;
  }
}

/**
 * Hands the jobs over to their receipts. The response waits for this, so that a worker never gets a job that the end of
 * the gateway could requeue. Omits the jobs that were removed or redelivered in the meantime.
 */
async function confirmJobs(call: ConsumeCall, jobs: Jobs, visibility_ms: number): Promise<Jobs> {
  if (jobs.length === 0) return jobs;
  const { cluster, name: queue } = call;
  const deliveries = jobs.map(receiptOf);
  // Giving up at the request's timeout would return the jobs, and the next request would repeat all this work.
  const lost = await runWait(call, CONFIRMATION_MS_MAX, (options) =>
    confirmDeliveries(cluster, deliveries, visibility_ms, { ...options, queue }),
  );
  if (call.signal.aborted) throw cancelledError('the request for jobs was cancelled');
  return jobs.filter((_, index) => !lost.has(index));
}

export const WORKER_ROUTES = [
  defineRoute({
    id: 'consumeJobs',
    method: 'POST',
    path: '/queues/{name}/consume',
    summary: 'Take jobs, with long polling',
    headers: FENCE_HEADER,
    body: {
      n: integer('The maximum number of jobs.', 1, messages_per_command_max.value).default(1),
      wait_ms: WAIT_MS.default(0),
      ...schemaOf([VISIBILITY]),
    },
    example: { n: 1 },
    result: z.object({
      jobs: z.array(z.object({ ...JOB_FIELDS, receipt: RECEIPT, headers: z.record(z.string(), z.string()) })),
    }),
    async run(call) {
      const { cluster, name: queue } = call;

      if (await isBullMQQueue(cluster, queue, call.options)) {
        const message = `${queue} is a BullMQ queue, and only a BullMQ worker counts its attempts and continues its schedulers`;
        throw new HttpError(400, 'INVALID', message, 'Use a native queue for HTTP workers.');
      }
      const delivered = await takeJobs(call);
      const group = cluster.groupOf(queue);
      const jobs = delivered.map(([id, body, delivery, failures, properties = []]) => {
        const { name = null, key = null }: { name?: string | null; key?: string | null } =
          Object.fromEntries(properties);
        const receipt = formatReceipt({ group, queue, id, delivery });
        return {
          id,
          receipt,
          body: decodeBody(body),
          name,
          key,
          deliveries: deliveryCountOf(delivery),
          failures,
          headers: decodeHeaders(properties),
        };
      });
      return { jobs };
    },
  }),
  defineRoute({
    id: 'ackJob',
    method: 'POST',
    path: '/queues/{name}/ack',
    summary: 'Complete a job',
    headers: FENCE_HEADER,
    body: { receipt: RECEIPT, result: JOB_VALUE.exactOptional() },
    body_bytes_max: GATEWAY_LIMITS.job_body_bytes_max,
    example: { ...example, result: { sent: true } },
    result: ACKED,
    async run(call) {
      const { name, body } = call;
      const key = parseDelivery(call);
      const result = body.result === undefined ? null : encodeValue(fromJson(body.result));
      const [status] = (await send(call, ack([key], result))).statuses;
      const error = toAckError(name, key, status);
      if (error !== undefined) throw error;
      return { late: isLateAck(status) };
    },
  }),
  defineRoute({
    id: 'ackJobs',
    method: 'POST',
    path: '/queues/{name}/ack/bulk',
    summary: 'Complete several jobs; if a receipt is stale, the others still complete',
    headers: FENCE_HEADER,
    body: { receipts: bulkList(z.array(RECEIPT)) },
    example: { receipts: [example.receipt] },
    result: z.object({ jobs: z.array(ACKED).describe('One item for each receipt, in the order of the request.') }),
    async run(call) {
      const { name, body } = call;
      const keys = body.receipts.map((receipt, i) => parseDelivery({ name, body: { receipt } }, `receipts.${i}`));
      if (keys.length === 0) return { jobs: [] };
      const { statuses } = await send(call, ack(keys));
      const errors = keys.map((key, i) => toAckError(name, key, statuses[i]));
      const first = errors.find((error) => error !== undefined);
      if (first === undefined) return { jobs: statuses.map((status) => ({ late: isLateAck(status) })) };
      const failed = errors.flatMap((error, i) => (error ? { receipt: body.receipts[i], code: error.code } : []));
      const message = `${failed.length} of ${keys.length} receipts failed, and any others were acknowledged. The first failure: ${problemOf(first)}`;
      throw new ConcordError(first.code, message, { definite: failed.length === keys.length, details: { failed } });
    },
  }),
  defineRoute({
    id: 'nackJob',
    method: 'POST',
    path: '/queues/{name}/nack',
    summary: 'Fail an attempt, so that the job is retried',
    headers: FENCE_HEADER,
    body: { receipt: RECEIPT, reason: REASON, ...schemaOf(NACK_PARAMS.options) },
    example: { ...example, reason: 'the mail server is down' },
    result: z.object({ state: JOB_STATE, again_ms: integer('The time until the job can be redelivered.') }),
    run(call) {
      const { reason, release } = call.body;
      return send(call, nack(parseDelivery(call), call.body, release && reason === '' ? undefined : reason));
    },
  }),
  defineRoute({
    id: 'rejectJob',
    method: 'POST',
    path: '/queues/{name}/reject',
    summary: 'Move a job to the dead-letter queue without a retry',
    headers: FENCE_HEADER,
    body: { receipt: RECEIPT, reason: REASON, ...schemaOf(REJECT_PARAMS.options) },
    example: { ...example, reason: 'the address is invalid' },
    result: z.object({ state: JOB_STATE }),
    async run(call) {
      return { state: (await send(call, reject(parseDelivery(call), call.body.reason, call.body))).state };
    },
  }),
  defineRoute({
    id: 'extendJob',
    method: 'POST',
    path: '/queues/{name}/extend',
    summary: "Restart a job's visibility timeout",
    headers: FENCE_HEADER,
    body: { receipt: RECEIPT, ...schemaOf([{ ...VISIBILITY, help: EXTEND_HELP }]) },
    example,
    result: z.object({ visibility_ms: integer('The time until the job is redelivered.') }),
    async run(call) {
      return { visibility_ms: await send(call, extend(parseDelivery(call), { ...call.body, sessionless: true })) };
    },
  }),
  defineRoute({
    id: 'reportProgress',
    method: 'POST',
    path: '/queues/{name}/progress',
    summary: "Report a job's progress, which the lookup of the job returns",
    headers: FENCE_HEADER,
    body: { receipt: RECEIPT, progress: VALUE },
    example: { ...example, progress: 40 },
    result: z.object({ stored: z.boolean().describe('False if the value was discarded, as on a full disk.') }),
    async run(call) {
      const { cluster, name: queue, body, options } = call;
      const progress = checkJobValueSize('progress', encodeValue(fromJson(body.progress)));
      return {
        stored: await cluster.request('queue.progress', [...parseDelivery(call), progress], { ...options, queue }),
      };
    },
  }),
];
