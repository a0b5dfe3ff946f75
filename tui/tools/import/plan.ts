/** Converts the contents of Redis queues to Concord's format, and finds what cannot be copied. */
import { clipText } from '../../../protocol/encoding/fields.js';
import { encodeValue } from '../../../protocol/encoding/user-value.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { BullMQJobFields } from '../../../protocol/schema/services/bullmq.js';
import type { BullMQState, JobBody, StoredScheduler } from '../../../protocol/schema/services/bullmq-format.js';
import type { OpenChildPolicy } from '../../../protocol/schema/services/flows.js';
import { JOB_UPDATE_SERVICE } from '../../../protocol/schema/services/job-updates.js';
import {
  JOB_KEY_BYTES_MAX,
  QUEUE_LIMIT_DECLARATIONS,
  QUEUE_NAMING,
} from '../../../protocol/schema/services/queue-model.js';
import type { Hash, ListedJob, RedisChild, RedisQueue } from './redis-queues.js';
import { mapInBatches } from './redis-queues.js';

export interface PlannedJob extends ListedJob {
  /** The job's key in Redis. */
  readonly key: string;
  /** Distinguishes the job from a later one with the same id. */
  readonly identity: string;
  readonly name: string;
  readonly body: Buffer;
  readonly fields: BullMQJobFields;
  readonly parentKey: string | undefined;
  readonly policy: OpenChildPolicy;
  readonly deferredFailure: string | undefined;
  readonly children: readonly RedisChild[];
}

export type QueuePlan = Awaited<ReturnType<typeof planQueue>>;
/** Why something is not copied, by its key in Redis. */
export type Problems = Map<string, string>;

const VALUE_BYTES_MAX = QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value - 3;
const DATA_BYTES_MAX = 980_000;
const REASON_LENGTH_MAX = 20_000;
const { job_log_lines_max, job_log_bytes_max, job_log_line_length_max } = JOB_UPDATE_SERVICE.limits;
const POLICIES = [
  ['fpof', 'fail'],
  ['cpof', 'continue'],
  ['idof', 'ignore'],
  ['rdof', 'remove'],
] as const;

/** Concord generates the numeric ids itself. As a custom id, the new one also makes a repeated add idempotent. */
export const toImportedId = (id: string) => (/^[1-9]\d{0,14}$/.test(id) ? `redis-${id}` : id);
const toCount = (text: string | undefined) => Math.max(0, Math.trunc(Number(text))) || undefined;
const omitUndefined = (fields: object) => Object.entries(fields).filter(([, value]) => value !== undefined);

export async function planQueue(
  source: RedisQueue,
  problems: Problems,
  onProgress: (count: number, total: number) => void,
) {
  const listed = await source.listJobs();
  const ids = new Set(listed.map(({ id }) => id));
  const dedupIds = await source.readDedupIds();
  const heldIds = new Map(dedupIds.flatMap(({ id, jobId, expires }) => (expires ? [] : [[jobId, id] as const])));
  const schedulers = await mapInBatches(await source.readScores('repeat'), async ([id, next]) => {
    const hash = await source.readHash(`repeat:${id}`);
    if (hash['ic'] !== undefined) return [toScheduler(source, id, next, hash)];
    problems.set(
      source.keyOf(`repeat:${id}`),
      'BullMQ 6 cannot run this repeatable job: remove it, and use upsertJobScheduler()',
    );
    return [];
  });
  for (const id of source.idsAfter('dn:'))
    problems.set(
      source.keyOf(`dn:${id}`),
      'this successor of keepLastIfActive is not a job yet: add it again on Concord',
    );
  const planJob = async (job: ListedJob) => {
    const stored = await source.readJob(job.id);
    // A list can have markers, and the ids of deleted jobs.
    if (stored.hash['timestamp'] === undefined) return [];
    try {
      const newId = toImportedId(job.id);
      if (newId !== job.id && ids.has(newId)) throw new Error(`another job has its new id ${newId}`);
      if (problems.has(source.keyOf(`repeat:${stored.hash['rjk']}`)))
        throw new Error('its repeatable job is not copied');
      return [toJob(source, job, stored, heldIds.get(job.id))];
    } catch (error) {
      problems.set(source.keyOf(job.id), (error as Error).message);
      return [];
    }
  };
  const jobs = (await mapInBatches(listed, planJob, onProgress)).flat();
  return { source, ids, jobs, dedupIds, schedulers: schedulers.flat(), meta: await source.readHash('meta') };
}

/** A part of a flow would wait forever or run too early, so a flow is copied completely or not at all. */
export async function excludeBrokenFlows(plans: readonly QueuePlan[], problems: Problems): Promise<void> {
  const jobs = new Map(plans.flatMap((plan) => plan.jobs.map((job) => [job.key, job] as const)));
  const pendingOf = (job: PlannedJob) =>
    job.children.flatMap(({ key, standing }) => (standing === 'unprocessed' ? [key] : []));
  const causes = new Map<string, string>();
  for (const { source, jobs: own } of plans)
    await mapInBatches(own, async (job) => {
      const missing = pendingOf(job).find((key) => !jobs.has(key));
      if (missing !== undefined) causes.set(job.key, missing);
      if (job.parentKey === undefined || jobs.has(job.parentKey)) return;
      const { timestamp, returnvalue } = await source.redis.read<Hash>('hgetall', job.parentKey);
      if (timestamp !== undefined && returnvalue === undefined) causes.set(job.key, job.parentKey);
    });
  // The loop also visits the entries that it adds.
  for (const [key, cause] of causes) {
    problems.set(
      key,
      `its flow needs ${cause}, which is not copied: import all queues of a flow together, within one prefix`,
    );
    const job = jobs.get(key) as PlannedJob;
    for (const other of [job.parentKey ?? '', ...job.children.map((child) => child.key)])
      if (jobs.has(other) && !causes.has(other)) causes.set(other, cause);
  }
  for (const plan of plans) plan.jobs = plan.jobs.filter(({ key }) => !causes.has(key));
}

function toScheduler(source: RedisQueue, id: string, next: number, hash: Hash): StoredScheduler {
  const { name = '', data = '{}', pattern, tz } = hash;
  const opts = JSON.stringify(source.redis.decodeOptions(hash['opts']));
  const numbers = ['ic', 'every', 'offset', 'limit', 'startDate', 'endDate'].filter((field) => hash[field]);
  return Object.fromEntries([
    ...omitUndefined({ id, next, name, data, opts, pattern, tz }),
    ...numbers.map((field) => [field, Number(hash[field])]),
  ]);
}

/** @throws Error if the job is corrupt, or beyond a limit */
function toJob(
  source: RedisQueue,
  { id, state, due }: ListedJob,
  { hash, log, children }: Awaited<ReturnType<RedisQueue['readJob']>>,
  dedup: string | undefined,
): PlannedJob {
  const { name = '', data = '{}', rjk, parentKey, defa } = hash;
  checkSize('its id', id, JOB_KEY_BYTES_MAX);
  checkSize('its data', data, DATA_BYTES_MAX);
  checkSize('its progress', hash['progress'], VALUE_BYTES_MAX);
  for (const { key, result } of children) {
    checkSize(`the result of its child ${key}`, result, DATA_BYTES_MAX);
    if (!key.startsWith(`${source.prefix}:`)) throw new Error(`its child ${key} has another prefix`);
  }
  const opts = source.redis.decodeOptions(hash['opts']);
  const parent = JSON.parse(hash['parent'] ?? 'null');
  for (const link of [parent, opts.parent]) if (link) link.id = toImportedId(String(link.id));
  const [timestamp = 0, started = 0, finished = 0, priority, delay] = [
    'timestamp',
    'processedOn',
    'finishedOn',
    'priority',
    'delay',
  ].map((field) => toCount(hash[field]));
  const saved = {
    ...toSavedAttempts(hash),
    ...((priority ?? 0) !== (opts.priority ?? 0) && { priority: priority ?? 0 }),
    ...((delay ?? 0) !== (opts.delay ?? 0) && { delay: delay ?? 0 }),
    ...((parent ?? opts.parent) && { parent: JSON.stringify(parent) }),
  };
  const lines = log.slice(-job_log_lines_max.value).map((line) => clipText(line, job_log_line_length_max.value));
  const body: JobBody = { name, data, opts: JSON.stringify(opts), timestamp, ...(rjk && { repeatJobKey: rjk }) };
  const isReady = state === 'waiting' || state === 'prioritized';
  return {
    id,
    due,
    state: isReady ? (priority ? 'prioritized' : 'waiting') : state,
    key: source.keyOf(id),
    identity: `${timestamp} ${id}`,
    name: name.length <= LIMITS.name_length_max && QUEUE_NAMING.isValid(name) ? name : '',
    body: encodeValue(body),
    fields: {
      priority,
      due,
      history: [
        omitUndefined(saved).map(([field, value]) => [field, encodeValue(value)]),
        keepNewest(lines, job_log_bytes_max.value),
        timestamp,
        started,
        finished,
      ],
      ...(state === 'failed' ? { failure: saved.failedReason ?? '' } : { dedup }),
      // The parent expects only its last child, which is attached after all others.
      ...(state === 'waiting-children' && { children: 1, delay_ms: delay }),
    },
    parentKey,
    policy: POLICIES.find(([flag]) => parent?.[flag])?.[1] ?? 'wait',
    deferredFailure: defa,
    children,
  };
}

function toSavedAttempts({ atm, attemptsMade, ats, stc, failedReason, stacktrace, progress, pb, processedOn }: Hash) {
  const stacks = (JSON.parse(stacktrace || '[]') as unknown[]).map((stack) =>
    JSON.stringify(clipText(String(stack), REASON_LENGTH_MAX / 2)),
  );
  return {
    attemptsMade: toCount(attemptsMade ?? atm),
    starts: toCount(ats),
    stalls: toCount(stc),
    // The last start precedes all of the job's deliveries on Concord.
    retriedAfter: processedOn ? -1 : undefined,
    failedReason: failedReason && clipText(failedReason, REASON_LENGTH_MAX),
    stacktrace: stacktrace && `[${keepNewest(stacks, VALUE_BYTES_MAX - 2).join()}]`,
    progress,
    processedBy: pb,
  } satisfies { [Name in keyof BullMQState]: BullMQState[Name] | undefined };
}

function keepNewest(texts: string[], bytes_max: number): string[] {
  let bytes = 0;
  const lastDropped = texts.findLastIndex((text) => {
    bytes += Buffer.byteLength(text) + 1;
    return bytes > bytes_max;
  });
  return texts.slice(lastDropped + 1);
}

function checkSize(subject: string, text: string | undefined, bytes_max: number): void {
  const bytes = Buffer.byteLength(text ?? '');
  if (bytes > bytes_max)
    throw new Error(`${subject} has ${bytes} bytes (maximum: ${bytes_max}): shrink or remove the job on Redis`);
}
