/** Implements `--match`. The CLI does the search, so that the text reaches no node, log or audit record. */
import { BullMQAdmin, type PurgeRequest, purgedStates } from '../../../../protocol/client/admin/bullmq-admin.js';
import { decodeBullMQJob } from '../../../../protocol/client/admin/bullmq-codec.js';
import { unlessCode } from '../../../../protocol/client/admin/bullmq-detection.js';
import { decodeJob } from '../../../../protocol/client/queues/job-admin.js';
import {
  cleanInPages,
  RemoteQueueAdmin,
  rethrowWithCount,
  undatedJobError,
} from '../../../../protocol/client/queues/queue-admin.js';
import type { JobRow } from '../../../../protocol/client/queues/queue-inspector.js';
import type { CallOptions, JobInfo } from '../../../../protocol/client/types.js';
import { decodeBody } from '../../../../protocol/encoding/body-value.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { BULLMQ_SERVICE } from '../../../../protocol/schema/services/queues/bullmq.js';
import { JOB_ROW, JOB_STATES, type JobState } from '../../../../protocol/schema/services/queues/job-admin.js';
import { EVENT_ROW } from '../../../../protocol/schema/services/queues/queue-events.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { findResultDecoder, openQueue } from './bullmq-queues.js';

/** The native commands take more. */
const IDS_PER_COMMAND = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;

/**
 * Returns what `--match` and the browser's filter search. It lacks the job's ID and the headers with their trace IDs,
 * which can contain a customer's number by chance.
 */
export function searchedTextOf({ name, key, group, body, error, result, attributes }: JobInfo): string {
  const { unique, partition } = attributes;
  return joinTexts(name, key, unique, group, partition, body, error?.reason, result);
}

function joinTexts(...values: unknown[]): string {
  return values.flatMap((value) => (value === undefined || value === null ? [] : toText(value, ''))).join('\n');
}

/** Like JSON, but without escapes and with bytes as UTF-8, so that a text is found as its author wrote it. */
function toText(value: unknown, quote = '"'): string {
  if (typeof value === 'string' || Buffer.isBuffer(value)) return `${quote}${value}${quote}`;
  if (value instanceof Date) return toText(value.toJSON(), quote);
  if (typeof value !== 'object' || value === null) return String(value);
  if (Array.isArray(value)) return `[${value.map((item) => toText(item))}]`;
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return `{${entries.map(([key, item]) => `${toText(key)}:${toText(item)}`)}}`;
}

/** @throws ConcordError USAGE */
function createTextMatcher(match: string): (text: string) => boolean {
  // An unset shell variable must not select every job.
  if (match.trim() === '') throw new ConcordError('USAGE', '--match is empty: give it a text, or omit it for all jobs');
  const fold = (text: string) => text.normalize().toLowerCase();
  const wanted = fold(match);
  return (text) => fold(text).includes(wanted);
}

/** Returns the `accepts` of a listing. It downloads the values that the listed row lacks, one job at a time. */
export async function createJobMatcher(queue: string, match: string, call: CommandCall) {
  const contains = createTextMatcher(match);
  const handle = await openQueue(queue, call);
  return async (row: JobRow): Promise<boolean> => {
    const listed = decodeJob(row);
    const isWhole = !(
      'body_bytes' in listed.attributes ||
      'result_bytes' in listed.attributes ||
      'resultError' in listed
    );
    const decoded = handle instanceof BullMQAdmin ? decodeBullMQJob(listed) : listed;
    const job = isWhole ? decoded : await handle.get(listed.id, call.callOptions(call.node));
    return job !== undefined && contains(searchedTextOf(job));
  };
}

/** Returns the IDs of the matching jobs in each state. Each of `listings` is a state, or undefined for all unfinished. */
async function findMatchingJobs(
  queue: string,
  match: string,
  listings: readonly (JobState | undefined)[],
  call: CommandCall,
) {
  const isMatch = await createJobMatcher(queue, match, call);
  const inspector = RemoteQueueAdmin.inspectorOf((await call.cluster()).queue(queue));
  const idsByState = new Map<JobState, number[]>();
  const parentById = new Map<number, { readonly queue: string; readonly id: number }>();
  let hasJobs = false;
  // Accepts no job, so that the listing holds no body.
  async function accepts(row: JobRow): Promise<false> {
    hasJobs = true;
    if (!(await isMatch(row))) return false;
    const { id, state, attributes } = JOB_ROW.toFields(row);
    idsByState.getOrInsert(state, []).push(id);
    const { parent } = Object.fromEntries(attributes);
    if (parent !== undefined) parentById.set(id, parent as { queue: string; id: number });
    return false;
  }
  for (const state of listings) {
    const listing = inspector.jobs({ n: 1, state, accepts }, call.callOptions(call.node));
    // A queue without retention rejects the listing of its completed jobs.
    await (state === 'completed' ? unlessCode(listing, 'INVALID') : listing);
  }
  // A mistyped name must not look like a queue from which the text is gone.
  if (!hasJobs) call.notes.add(`queue ${queue} has no jobs to search: check its name with \`queues\``);
  return { idsIn: (state: JobState) => idsByState.get(state) ?? [], parentById };
}

/** Returns the sum of the counts that `change` returns for each command's share of `ids`. */
async function changeInBatches(ids: readonly number[], change: (batch: number[]) => Promise<number>): Promise<number> {
  let count = 0;
  for (let from = 0; from < ids.length; from += IDS_PER_COMMAND)
    count += await change(ids.slice(from, from + IDS_PER_COMMAND)).catch((error) => rethrowWithCount(error, count));
  return count;
}

export async function redriveMatching(
  queue: string,
  match: string,
  { n, ...options }: CallOptions & { readonly n?: number },
  call: CommandCall,
): Promise<number> {
  if (n === 0) throw new ConcordError('INVALID', 'the number of jobs to retry must be at least 1');
  const ids = (await findMatchingJobs(queue, match, ['dead'], call)).idsIn('dead').slice(0, n);
  const [cluster, handle] = [await call.cluster(), await openQueue(queue, call)];
  // A flow's parent has a lower ID than its children, and can be retried only after them.
  return await changeInBatches(
    ids.sort((a, b) => b - a),
    async (batch) => {
      if (handle instanceof BullMQAdmin) return await handle.redriveListed(batch, options);
      const jobs = batch.map((id): [string, number] => [queue, id]);
      return (await cluster.command('queue.retry_many', [jobs], { ...options, queue })).value;
    },
  );
}

export async function purgeMatching(queue: string, match: string, request: PurgeRequest, call: CommandCall) {
  const { state, older_than_ms = 0, ...options } = request;
  const { idsIn, parentById } = await findMatchingJobs(queue, match, state ? [state] : [undefined, 'completed'], call);
  const states = purgedStates(state);
  // A parent, or an earlier job, has the lower ID.
  const ids = states.flatMap((each) => idsIn(each).sort((a, b) => a - b));
  const [cluster, handle] = [await call.cluster(), await openQueue(queue, call)];
  let undated: number | undefined;
  const continuePastUndated = (error: ConcordError) => {
    if (error.code !== 'WRONG_STATE' || !('id' in error.details && 'count' in error.details)) throw error;
    undated ??= Number(error.details['id']);
    return Number(error.details['count']);
  };
  const count = await changeInBatches(ids, (batch) =>
    handle instanceof BullMQAdmin
      ? handle.purgeListed(batch, request)
      : cleanInPages({ state, older_than_ms, ids: batch }, async (argument) => {
          return (await cluster.command('queue.clean', argument, { ...options, queue })).value;
        }).catch(continuePastUndated),
  );
  const selected = new Set(ids);
  const isErasure = state === undefined && older_than_ms === 0;
  await eraseEvents(queue, selected, isErasure ? createTextMatcher(match) : () => false, call).catch((error) =>
    rethrowWithCount(error, count),
  );
  if (undated !== undefined) throw undatedJobError(undated, count);
  if (count < ids.length && older_than_ms === 0)
    call.notes.add(
      `${ids.length - count} of the matching jobs had left their state, or belong to a BullMQ worker or scheduler: list the rest with \`peek --match\``,
    );
  const parents = ids.flatMap((id) => parentById.get(id) ?? []);
  const kept = parents.find((parent) => parent.queue !== queue || !selected.has(parent.id));
  if (kept !== undefined && count > 0)
    call.notes.add(
      `kept the parents that do not match, such as job ${kept.id} of queue ${kept.queue}: they can fail or run without their purged children, and keep the results of completed ones`,
    );
  for (const other of JOB_STATES)
    if (!states.includes(other) && idsIn(other).length > 0)
      call.notes.add(
        `kept ${pluralize(idsIn(other).length, 'matching job')} in the state ${other}: name that state to purge it too`,
      );
  return count;
}

/** Erases the events of the jobs `ids`, and those that contain the text. The shard keeps the events of its live jobs. */
async function eraseEvents(
  queue: string,
  ids: ReadonlySet<number>,
  contains: (text: string) => boolean,
  call: CommandCall,
): Promise<void> {
  const cluster = await call.cluster();
  const options = { ...call.callOptions(call.node), queue };
  const readAfter = async (after?: number) => {
    const argument = toPairs<ArgumentOf<'queue.follow'>[number]>({ after, lifecycle: true, continues: true });
    // The read fails if the queue has no events to return, and records none.
    return fromPairs((await unlessCode(cluster.read('queue.follow', argument, options), 'INVALID'))?.value ?? []);
  };
  const decodeResult = await findResultDecoder(queue, call);
  // Events that are recorded during the search would keep it from ending.
  const { last: end = 0 } = await readAfter();
  const numbers: number[] = [];
  for (let after = 0; after < end;) {
    const { events = [], last = end } = await readAfter(after);
    for (const { number, id, name, key, value } of events.map(EVENT_ROW.toFields))
      if (ids.has(id) || contains(joinTexts(name, key, value && decodeResult(decodeBody(value))))) numbers.push(number);
    after = last;
  }
  for (let from = 0; from < numbers.length;)
    from += (await cluster.command('queue.erase_events', [numbers.slice(from, from + IDS_PER_COMMAND)], options)).value;
}
