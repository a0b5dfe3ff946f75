/** Locates the job bodies and results in the arguments of the commands that accept a reference in their place. */
import { encodeValue } from '../../../encoding/user-value.js';
import type { ArgumentOf, OperationName } from '../../../schema/operations.js';
import { fromPairs, toPairs } from '../../../schema/primitives/named-values.js';
import type { BullMQJob, BullMQSettlement } from '../../../schema/services/queues/bullmq.js';
import type { JobUpdateField } from '../../../schema/services/queues/job-updates.js';
import { QUEUE_LIMIT_DECLARATIONS } from '../../../schema/services/queues/queue-model.js';

/** BullMQ's JSON text is stored without chunks up to this size, which leaves room for the job's options in its body. */
export const INLINE_JSON_BYTES_MAX = 980_000;
const STRING_HEADER_BYTES = 5;

export interface ValuePosition {
  readonly kind: 'body' | 'result';
  /** The queue of the value's job. Default: the queue of the command. */
  readonly queue?: string | undefined;
  /** The job that gets the value, unless the command adds it. */
  readonly job?: number | string | undefined;
  /** A larger value needs chunks even if its command has room for it. Default: no limit. */
  readonly inline_bytes_max?: number;
}

/** Returns `value` itself, or its reference. */
type Replace = (value: Buffer, position: ValuePosition) => Buffer;
export type ValueMapper<N extends OperationName> = (argument: ArgumentOf<N>, replace: Replace) => unknown;

const BODY = { kind: 'body' } as const;
const RESULT = { kind: 'result', inline_bytes_max: QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value } as const;
const JSON_RESULT = { kind: 'result', inline_bytes_max: INLINE_JSON_BYTES_MAX + STRING_HEADER_BYTES } as const;

const mapJobs = (jobs: readonly (readonly [Buffer, ...unknown[]])[], replace: Replace) =>
  jobs.map(([body, ...rest]) => [replace(body, BODY), ...rest]);

const mapAddressedJobs = (jobs: readonly (readonly [string, Buffer, ...unknown[]])[], replace: Replace) =>
  jobs.map(([queue, body, ...rest]) => [queue, replace(body, { ...BODY, queue }), ...rest]);

function mapAck([job, delivery, result]: ArgumentOf<'queue.finish'>, replace: Replace, queue?: string) {
  return [job, delivery, result && replace(result, { ...RESULT, job, queue })];
}

function mapBullMQJob([body, name, id, pairs]: BullMQJob, replace: Replace) {
  const fields = fromPairs(pairs);
  const { queue, record } = fields;
  const result = fields.result && replace(fields.result, { ...JSON_RESULT, queue });
  const position = { ...(record ? JSON_RESULT : BODY), queue };
  return [replace(body, position), name, id, toPairs<(typeof pairs)[number]>({ ...fields, result })];
}

function mapSettlement([job, action, pairs]: BullMQSettlement, replace: Replace) {
  const fields = fromPairs(pairs);
  const result = fields.result && replace(fields.result, { ...JSON_RESULT, job });
  return [job, action, toPairs<(typeof pairs)[number]>({ ...fields, result })];
}

/** Each function returns a copy of the argument in which every value has passed through `replace`. */
export const VALUE_MAPPERS: { readonly [N in OperationName]?: ValueMapper<N> } = {
  'queue.enqueue': ([body], replace) => [replace(body, BODY)],
  // A recurring message cannot have chunks.
  'queue.produce': ([jobs, every_ms], replace) => [every_ms > 0 ? jobs : mapJobs(jobs, replace), every_ms],
  'queue.line': ([group, jobs], replace) => [group, mapJobs(jobs, replace)],
  'queue.add': ([jobs], replace) => [mapJobs(jobs, replace)],
  'queue.ack': ([receipts, jobs], replace) => [receipts, mapAddressedJobs(jobs, replace)],
  'queue.finish': mapAck,
  'queue.commit': ([acks, jobs], replace) => [acks.map((ack) => mapAck(ack, replace)), mapAddressedJobs(jobs, replace)],
  'queue.spawn': ([id, delivery, calls, jobs], replace) => [id, delivery, calls, mapAddressedJobs(jobs, replace)],
  'queue.update'(pairs, replace) {
    const { body, ...fields } = fromPairs(pairs);
    return toPairs<JobUpdateField>({ ...fields, body: body && replace(body, { ...BODY, job: fields.id }) });
  },
  'transaction.commit': ([checks, writes, acks, jobs], replace) => [
    checks,
    writes,
    acks.map(([queue, ...ack]) => [queue, ...mapAck(ack, replace, queue)]),
    mapAddressedJobs(jobs, replace),
  ],
  'bullmq.add': ([now, jobs, options], replace) => [now, jobs.map((job) => mapBullMQJob(job, replace)), options],
  'bullmq.stage': ([upload, jobs], replace) => [upload, jobs?.map((job) => mapBullMQJob(job, replace)) ?? null],
  'bullmq.work': ([now, ended, fetch], replace) => [now, ended.map((each) => mapSettlement(each, replace)), fetch],
  'bullmq.change'([job, action, pairs], replace) {
    const { text, ...fields } = fromPairs(pairs);
    if (action !== 'data' || text === undefined || Buffer.byteLength(text) <= INLINE_JSON_BYTES_MAX)
      return [job, action, pairs];
    const reference = replace(encodeValue(text), { ...BODY, job, inline_bytes_max: 0 });
    return [job, action, toPairs<(typeof pairs)[number]>({ ...fields, reference })];
  },
};
