/** Serves the reads of the BullMQ backend. */

import { encode } from '../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { BullMQJobState } from '../../../../protocol/schema/services/queues/bullmq.js';
import { BULLMQ_STATES } from '../../../../protocol/schema/services/queues/bullmq.js';
import { CHILD_STANDINGS } from '../../../../protocol/schema/services/queues/flows.js';
import { queueOrDefault } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_DEFAULTS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { isChildFailure } from '../../../../protocol/wire/released-texts.js';
import type { ResultValue } from '../../../engine/encoded.js';
import { fillPage, ResponsePage } from '../../../engine/paging.js';
import { encodeResult, type Instant, type OutcomeOf } from '../../../engine/service.js';
import type { JobKey } from '../core/job-feature.js';
import type { ChildRecord } from '../flows/child-records.js';
import { saturatingAdd } from '../lifecycle/message-lifecycle.js';
import { findDedupHolder } from './dedup-ids.js';
import { seekOffset } from './list-offsets.js';
import { countDueBefore, countInState, listState } from './state-lists.js';
import type { StoredJobs } from './stored-jobs.js';

const PAGE_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** How many jobs one listing skips. Following the link of a finished job can read the state store. */
const SKIPPED_MAX = { queued: 20_000, finished: 2000 };
/** How many active jobs one `bullmq.expiring` examines. A busier queue can afford its stalled checks. */
const EXAMINED_LOCKS_MAX = 2000;

export function readJob(
  jobs: StoredJobs,
  queue: string,
  { job, parts: names }: FieldsOf<'bullmq.job'>,
  now: Instant,
): OutcomeOf<'bullmq.job'> {
  const id = jobs.find(queue, job);
  if (id === undefined) return encodeResult([]);
  const { records, flows } = jobs.queues;
  const readers = {
    body: () => jobs.rawBodyOf(queue, id),
    result: () => jobs.resultOf(queue, id),
    saved: () => encode(records.stateOf(queue, id)),
    log: () => encode(records.linesOf(queue, id)),
  };
  const parts = fillPage(
    names.map((name) => readers[name]()),
    names.length,
    LIMITS.body_bytes_max,
  ).rows;
  const { failures, deliveries, started, finished } = jobs.historyOf(queue, id);
  const state = jobs.stateOf(queue, id);
  const reason = state === 'failed' ? jobs.lifecycle.deadLetterReasons.reasonOf(queue, id) : undefined;
  const failed_child = flows.open.failedChildOf([queue, id]) ?? findFailedChild(jobs, [queue, id], reason ?? '', now);
  const name = jobs.lifecycle.identities.get(queue, id)?.name;
  return encodeResult(toPairs({ state, name, failures, deliveries, started, finished, reason, failed_child, parts }));
}

function findFailedChild(jobs: StoredJobs, parent: JobKey, reason: string, now: Instant): [string, string] | undefined {
  if (!isChildFailure(reason)) return undefined;
  for (const { queue, id, key } of childrenFrom(jobs, parent, 0, now))
    if (isChildFailure(reason, { queue, id })) return [queue, key];
  return undefined;
}

export function readList(
  jobs: StoredJobs,
  queue: string,
  { state, fields }: FieldsOf<'bullmq.list'>,
): OutcomeOf<'bullmq.list'> {
  const { offset = 0, most = PAGE_MAX, reverse = false, cursor = [] } = fromPairs(fields);
  const page = new ResponsePage<string>(Math.max(1, Math.min(most, PAGE_MAX)));
  let [last, skipped] =
    cursor.length > 0 ? [cursor as readonly number[], 0] : seekOffset(jobs.lifecycle, queue, state, offset, reverse);
  const skipped_max =
    skipped + (state === 'completed' || state === 'failed' ? SKIPPED_MAX.finished : SKIPPED_MAX.queued);
  for (const position of listState(jobs.lifecycle, queue, state, last, reverse)) {
    if (skipped < offset ? skipped === skipped_max : !page.add(jobs.jobIdOf(queue, position[3])))
      return encodeResult([page.rows, offset - skipped, last]);
    if (skipped < offset) skipped++;
    last = position;
  }
  return encodeResult([page.rows, 0, []]);
}

export function readStatus(
  jobs: StoredJobs,
  queue: string,
  fields: FieldsOf<'bullmq.status'>,
  now: Instant,
): OutcomeOf<'bullmq.status'> {
  const { priorities = [], due_in_ms, dedup } = fields;
  const { lifecycle } = jobs;
  const { paused, concurrency } = lifecycle.settings.get(queue);
  const countByLevel = new Map(
    [...new Set(priorities)].map((level) => [level, lifecycle.positions.countOf(queue, level)]),
  );
  const countOf = (state: BullMQJobState) =>
    state === 'delayed' && due_in_ms !== undefined
      ? countDueBefore(lifecycle, queue, saturatingAdd(now.date, due_in_ms))
      : countInState(lifecycle, queue, state);
  return encodeResult(
    toPairs({
      counts: BULLMQ_STATES.map(countOf),
      priorities: priorities.map((level) => countByLevel.get(level) ?? 0),
      paused,
      concurrency: concurrency >= QUEUE_DEFAULTS.concurrency ? undefined : concurrency,
      maxed: countOf('active') >= concurrency,
      window: [...jobs.queues.windows.get(queue, now), jobs.globalLimitOf(queue, now)?.[0] ?? 0],
      holder: dedup === undefined ? undefined : findDedupHolder(jobs, queue, dedup, now)?.jobId,
    }),
  );
}

export function readChildren(
  jobs: StoredJobs,
  queue: string,
  { job, standings, from, most }: FieldsOf<'bullmq.children'>,
  now: Instant,
): OutcomeOf<'bullmq.children'> {
  const { flows } = jobs.queues;
  const parent: JobKey = [queue, jobs.find(queue, job) ?? 0];
  const closed = flows.open.get(...parent) ? [] : [...childrenFrom(jobs, parent, 0, now)];
  const counts = CHILD_STANDINGS.map(
    (name) => flows.open.countOf(parent, name) + closed.filter(({ standing }) => standing === name).length,
  );
  const page = new ResponsePage<ResultValue<'bullmq.children'>[1][number]>(Math.max(1, Math.min(most, PAGE_MAX)));
  const total = standings.reduce((sum, name) => sum + (counts[CHILD_STANDINGS.indexOf(name)] ?? 0), 0);
  if (total === 0) return encodeResult([counts, [], 0]);
  let next = from;
  for (const { standing, queue, key, result, error } of childrenFrom(jobs, parent, from, now)) {
    if (
      standings.includes(standing) &&
      !page.add([standing, queue, key, result ?? (standing === 'ignored' ? encode(error) : null)])
    )
      break;
    if (page.rows.length === total) return encodeResult([counts, page.rows, 0]);
    next++;
  }
  return encodeResult([counts, page.rows, next < flows.childCountOf(...parent) ? next : 0]);
}

/** Yields at most as many children and results as a flow that is not open can have. */
function* childrenFrom(jobs: StoredJobs, parent: JobKey, from: number, now: Instant): Generator<Required<ChildRecord>> {
  const { flow_jobs_max, parent_result_bytes_max } = jobs.lifecycle.limits;
  const end = Math.min(jobs.queues.flows.childCountOf(...parent), from + flow_jobs_max);
  const readChild = jobs.childReaderOf(parent, now);
  for (let position = from, bytes = 0; position < end && bytes <= parent_result_bytes_max; position++) {
    const child = readChild(position);
    bytes += child.result?.length ?? 0;
    yield child;
  }
}

/** Returns for each queue whether a stalled check within `within_ms` could find a job. */
export function readExpiring(
  jobs: StoredJobs,
  { queues, within_ms }: FieldsOf<'bullmq.expiring'>,
  now: Instant,
): OutcomeOf<'bullmq.expiring'> {
  const later = { ...now, time: now.time + within_ms };
  let examinable = EXAMINED_LOCKS_MAX;
  const isExpiring = (queue: string) => {
    const count = countInState(jobs.lifecycle, queue, 'active');
    if (count === 0 || count > examinable) return count > 0;
    examinable -= count;
    for (const [, id] of listState(jobs.lifecycle, queue, 'active', [], false))
      if (!jobs.isLocked(queue, id, now) || !jobs.isLocked(queue, id, later)) return true;
    return false;
  };
  return encodeResult(queues.map((queue) => isExpiring(queueOrDefault(queue))));
}
