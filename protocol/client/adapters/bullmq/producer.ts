/** Adds jobs and flows. The jobs that are added while a command is in flight share the next one. */
import { randomInt } from 'node:crypto';
import type { IQueueBackend, JobJson, JobsOptions } from 'bullmq';
import { clipText } from '../../../encoding/fields.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import { toPairs } from '../../../schema/primitives/named-values.js';
import { BULLMQ_SERVICE, type BullMQJob, type BullMQJobFields } from '../../../schema/services/queues/bullmq.js';
import type { OpenChildPolicy } from '../../../schema/services/queues/flows.js';
import { JOB_KEY_BYTES_MAX } from '../../../schema/services/queues/queue-model.js';
import { bytesOf, sendAlone, type Verdict } from './add-batcher.js';
import type { Connection } from './connection.js';
import { hasCode, isUnavailable, toRefusalError, unsupported } from './failures.js';
import { checkSize, DATA_BYTES_MAX, toMs, toNativeName, toPlacement, toReference } from './job-format.js';
import { NativeQueue, nextChunk } from './native-queue.js';
import type { Batcher } from './pipeline.js';
import { toOptionsJson, toWellFormed } from './well-formed.js';

type FlowEntry = Parameters<IQueueBackend['addFlow']>[0][number];

interface Addition {
  readonly job: BullMQJob;
  /** True if the job can end a command for another reason than a lack of room. */
  readonly isSpecial: boolean;
  resolve(verdict: Verdict): void;
  reject(error: unknown): void;
}

const TEXT_BYTES_MAX = BULLMQ_SERVICE.limits.bullmq_text_length_max.value;
/** With more of these jobs, one command and a wait for its response cost less than a command for each. */
const SPECIAL_JOBS_MAX = 32;

export function createProducer(queue: NativeQueue): Pick<IQueueBackend, 'addJob' | 'addJobs' | 'addFlow'> {
  const batcher: Batcher<Addition> = {
    order: 'exclusive',
    bytesOf: ({ job }) => bytesOf(job),
    untilDue: () => queue.shared.adds.untilIterationEnd(),
    canOverlap: (additions) => additions.filter(({ isSpecial }) => isSpecial).length <= SPECIAL_JOBS_MAX,
    send: (additions, overlaps) => (overlaps ? sendOnce : sendAll)(queue, additions),
  };
  function add(job: BullMQJob, { id, parent, opts }: JobJson): Promise<Verdict> {
    // The job can be sent in the command of another queue.
    queue.checkServer();
    const isSpecial = Boolean(parent || opts.deduplication);
    queue.pipeline.awaitRemovalOf(toWellFormed(id));
    if (parent) queue.pipeline.awaitRemovalOf(toWellFormed(parent.id));
    return new Promise((resolve, reject) => queue.pipeline.join(batcher, { job, isSpecial, resolve, reject }));
  }

  function toJobId(verdict: Verdict, { parentKey }: JobJson): string {
    if (typeof verdict === 'number') throw toRefusalError(verdict, { parentKey, command: 'addJob' });
    return verdict;
  }

  return {
    addJob: async (job, jobId) => toJobId(await add(toWire(queue, job, jobId), job), job),
    async addJobs(entries, onJobAdded) {
      // A job beyond a limit rejects all of the jobs, before any of them is added.
      const jobs = entries.map(({ job, jobId }) => toWire(queue, job, jobId));
      const adding = jobs.map(async (job, index) => {
        const json = entries[index]?.job as JobJson;
        const jobId = toJobId(await add(job, json), json);
        onJobAdded?.(index, jobId);
        return jobId;
      });
      await Promise.allSettled(adding);
      return await Promise.all(adding);
    },
    async addFlow(entries) {
      if (entries[0] === undefined) return [];
      const flows = toFlows(queue.connection, entries);
      const { pipeline } = flows.queue;
      const order = flows.first.length === entries.length ? 'keyed' : 'exclusive';
      const bytes = flows.first.reduce((sum, job) => sum + bytesOf(job), 0);
      for (const { jobId } of entries) pipeline.awaitRemovalOf(toWellFormed(jobId));
      const verdicts = await pipeline.run(order, () => addFlows(entries, flows), bytes);
      return verdicts.map((verdict) => [null, typeof verdict === 'number' ? -verdict : verdict]);
    },
  };
}

async function sendAll(queue: NativeQueue, additions: readonly Addition[]): Promise<void> {
  for (let start = 0; start < additions.length;) {
    const jobs = additions.slice(start).map(({ job }) => job);
    try {
      for (const verdict of await queue.shared.adds.send(queue, jobs)) additions[start++]?.resolve(verdict);
    } catch (error) {
      if (isUnavailable(error)) throw error;
      // A command ends before a job that it cannot add, so an error is that of its first job.
      const count = hasCode(error, 'NO_SPACE', 'QUEUE_FULL') ? jobs.length : 1;
      for (const { reject } of additions.slice(start, start + count)) reject(error);
      start += count;
    }
  }
}

/** Sends all jobs concurrently and resends none, because later commands are already in flight by then. */
async function sendOnce(queue: NativeQueue, additions: readonly Addition[]): Promise<void> {
  const parts: Addition[][] = [];
  for (const [i, addition] of additions.entries()) {
    if (i === 0 || addition.isSpecial || additions[i - 1]?.isSpecial) parts.push([]);
    parts.at(-1)?.push(addition);
  }
  const sendPart = async (part: readonly Addition[]) => {
    try {
      const jobs = part.map(({ job }) => job);
      const verdicts = await sendAlone(queue, jobs);
      for (const [i, verdict] of verdicts.entries()) part[i]?.resolve(verdict);
      if (verdicts.length < part.length) throw createFullError(queue.name);
    } catch (error) {
      for (const { reject } of part) reject(error);
      return error;
    }
    return undefined;
  };
  const outage = (await Promise.all(parts.map(sendPart))).find(isUnavailable);
  if (outage !== undefined) throw outage;
}

function createFullError(queue: string): ConcordError {
  const message = `queue ${queue} or its shard is full: process or remove jobs first, or raise the queue's limits`;
  return new ConcordError('QUEUE_FULL', message, { definite: true, details: { queue } });
}

/** Returns the entries' jobs, and those that fit into the first command. Each entry follows that of its parent. */
function toFlows(connection: Connection, entries: readonly FlowEntry[]) {
  const { prefix, queueName } = entries[0] as FlowEntry;
  const queue = new NativeQueue(connection, prefix, queueName);
  const nodeByKey = new Map<string | undefined, { children: number }>();
  const nodes = entries.map(({ jobData: job, jobId, prefix, queueName }) => {
    const parent = nodeByKey.get(job.parentKey);
    if (parent) parent.children++;
    const fields = { expected: parent && true, queue: queue.nativeNameOf(`${prefix}:${queueName}`) };
    const node = { job, jobId, fields, children: 0 };
    nodeByKey.set(`${prefix}:${queueName}:${jobId}`, node);
    return node;
  });
  const jobs = nodes.map(({ job, jobId, fields, children }) =>
    toWire(queue, job, jobId, { ...fields, children: children || undefined }),
  );
  return { queue, jobs, first: nextChunk(jobs, 0, bytesOf) };
}

/** Adds all flows or none. */
async function addFlows(
  entries: readonly FlowEntry[],
  { queue, jobs, first }: ReturnType<typeof toFlows>,
): Promise<Verdict[]> {
  // A staged job has no result, so a later job that can be deduplicated starts another command. It has no parent.
  const end = [...entries, undefined].findIndex(
    (entry, i) => i >= first.length && (entry?.jobData.opts.deduplication ?? !entry),
  );
  const verdicts = await commitFlows(queue, first, jobs.slice(first.length, end));
  const others = entries.slice(end);
  const rest = others.length > 0 ? await addFlows(others, toFlows(queue.connection, others)) : [];
  return entries.map(({ jobId }, i) => verdicts[i] ?? rest[i - end] ?? toWellFormed(jobId));
}

async function commitFlows(queue: NativeQueue, first: BullMQJob[], staged: readonly BullMQJob[]): Promise<Verdict[]> {
  if (staged.length === 0) return await queue.command('bullmq.add', [Date.now(), first, [['atomic', true]]]);
  const upload = randomInt(2 ** 47);
  let verdicts: Verdict[];
  try {
    for (let start = 0; start < staged.length;) {
      const chunk = nextChunk(staged, start, bytesOf);
      await queue.command('bullmq.stage', [upload, chunk]);
      start += chunk.length;
    }
    verdicts = await queue.command('bullmq.add', [Date.now(), first, [['staged', [upload, staged.length]]]]);
  } catch (error) {
    queue.command('bullmq.stage', [upload, null]).catch(() => {});
    throw error;
  }
  // The cluster adds the committed jobs by itself, so an error here is no failure of the call.
  while ((await queue.command('bullmq.stage', [upload, []]).catch(() => 0)) > 0);
  return verdicts;
}

/** @throws ConcordError INVALID or TOO_BIG for a job beyond a limit */
function toWire(queue: NativeQueue, job: JobJson, jobId: string | undefined, flow?: BullMQJobFields): BullMQJob {
  const { opts, timestamp, repeatJobKey, parent } = job;
  const name = toWellFormed(job.name);
  const { delay, deduplication: mode } = opts;
  const body = {
    name,
    data: checkSize(job.data ?? '{}', DATA_BYTES_MAX, `data of the job ${name}`),
    opts: toOptionsJson(opts),
    timestamp,
  };
  if (repeatJobKey !== undefined) Object.assign(body, { repeatJobKey: toWellFormed(repeatJobKey) });
  // The options of a scheduler's job have a count. An application can copy them to add that job once more.
  else if (Reflect.get(opts, 'repeat') && Reflect.get(opts, 'repeat').count === undefined)
    unsupported('the job option repeat, with which BullMQ 6 runs a job only once', 'use upsertJobScheduler()');
  const fields: BullMQJobFields = Object.assign(
    toPlacement(opts),
    flow,
    delay && delay > 0 && { due: toMs(timestamp + Number(delay)), delay_ms: toMs(delay) },
    parent && {
      parent: [...locateParent(queue, parent), policyOf(opts), toOptionsJson(parent)],
    },
    mode && {
      dedup: checkId(mode.id, TEXT_BYTES_MAX, 'a deduplication id'),
      ttl_ms: toMs(mode.ttl ?? 0) || undefined,
      extend: Boolean(mode.extend) || undefined,
      replace: Boolean(mode.replace) || undefined,
      reschedule: Boolean(mode.reschedule) || undefined,
      keep_last: Boolean(mode.keepLastIfActive) || undefined,
    },
  );
  return [
    encodeValue(body),
    toNativeName(name),
    checkId(jobId || '', JOB_KEY_BYTES_MAX, 'a jobId'),
    toPairs<BullMQJob[3][number]>(fields),
  ];
}

/** An unpaired surrogate would fail the whole command. It becomes a replacement character, as on Redis. */
function checkId(id: unknown, bytes_max: number, subject: string): string {
  return clipText(checkSize(String(id), bytes_max, subject), bytes_max);
}

/** A key without a prefix names no queue, and so a missing parent. */
function locateParent(
  queue: NativeQueue,
  { queueKey, id }: NonNullable<JobJson['parent']>,
): [queue: string, jobId: string] {
  return String(queueKey).includes(':') ? [queue.nativeNameOf(queueKey), toReference(id)] : [queue.name, ''];
}

function policyOf(opts: JobsOptions): OpenChildPolicy {
  if (opts.failParentOnFailure) return 'fail';
  if (opts.continueParentOnFailure) return 'continue';
  return opts.ignoreDependencyOnFailure ? 'ignore' : opts.removeDependencyOnFailure ? 'remove' : 'wait';
}
