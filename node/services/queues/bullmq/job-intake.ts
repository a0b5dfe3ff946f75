/** Decides what adding a BullMQ job does: it is added, is a duplicate, replaces a job or becomes a successor. */

import type { BullMQJobState } from '../../../../protocol/schema/services/queues/bullmq.js';
import { PARENT, REFUSALS } from '../../../../protocol/schema/services/queues/bullmq.js';
import { queueOrDefault } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V7, RULES_V8 } from '../../../engine/rules.js';
import type { Instant, Position, Rejection } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { MessageVolume } from '../../messages/counts.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import { jobDataFullError, queueFullError, ZERO_VOLUME } from '../core/capacity.js';
import type { JobKey } from '../core/job-feature.js';
import type { Flows } from '../flows/flows.js';
import { isSameJob } from '../flows/open-flows.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { dueTimeAfter } from '../lifecycle/message-lifecycle.js';
import type { IncomingJob } from '../successors/new-jobs.js';
import { adoptQueue, dedupTtlOf, insertJob, toUniqueKey } from '../successors/new-jobs.js';
import type { DedupHolder } from './dedup-ids.js';
import { dedupKeyOf, findDedupHolder, holdDedupId } from './dedup-ids.js';
import { restoreChild, restoreCompleted, restoreHistory } from './imported-jobs.js';
import type { StoredJobs } from './stored-jobs.js';

/** The job id that the call returns, or the number of a refusal. */
export type AddVerdict = string | number;

/** A job of a committed flow cannot wait for the cache key of its deduplication id, so it holds the id until it ends. */
const WITHOUT_CACHE_KEY = { ttl_ms: 0, extend: false, replace: false, keep_last: false };

export class JobIntake {
  readonly #jobs: StoredJobs;
  readonly #lifecycle: MessageLifecycle;
  readonly #flows: Flows;

  constructor(jobs: StoredJobs) {
    this.#jobs = jobs;
    this.#lifecycle = jobs.lifecycle;
    this.#flows = jobs.queues.flows;
  }

  /** Returns an error response unless the shard has room for the jobs, and for `childCount` children of flows. */
  checkCapacity(volumes: ReadonlyMap<string, MessageVolume>, childCount: number, at: Instant): Rejection | undefined {
    const { capacity, jobTables, limits } = this.#lifecycle;
    const { size, resultBytes } = this.#flows.children;
    const [queue = ''] = volumes.keys();
    if (!jobTables.hasCapacity(1)) return jobDataFullError(queue, jobTables.bytes_max);
    if (childCount > 0 && (size + childCount > limits.flow_children_max || resultBytes > limits.flow_result_bytes_max))
      return queueFullError(
        queue,
        `the shard of queue ${queue} has reached its limit of children of flows (${limits.flow_children_max}), or of their results: process or remove parent jobs first`,
      );
    let full = capacity.checkAddAll(volumes, at);
    for (const name of volumes.keys()) full ??= adoptQueue(this.#lifecycle, name, at);
    return full;
  }

  /** Returns why the job's deduplication id cannot be written now. */
  checkDedupKey({ queue, fields }: IncomingJob): Rejection | BlockedKey | undefined {
    if (fields.dedup === undefined) return undefined;
    const key = dedupKeyOf(queue, fields.dedup);
    return (
      (dedupTtlOf(fields) > 0 ? this.#jobs.keys.checkCreation(queue, key, this.#lifecycle.rules.version) : undefined) ??
      this.#jobs.keys.findBlock(key)
    );
  }

  /** Adds one job, or changes nothing and returns why. `isAdmitted`: its flow is committed, so no limit applies. */
  add(job: IncomingJob, isAdmitted: boolean, at: Position): AddVerdict | Rejection | BlockedKey {
    const { parent, expected } = job.fields;
    const parentId = parent && this.#jobs.find(queueOrDefault(parent[0]), parent[1]);
    if (parent !== undefined && parentId === undefined) return REFUSALS.missingParent;
    const parentKey = parent && ([queueOrDefault(parent[0]), parentId as number] as const);
    const { key = '' } = job.options;
    // The id of an imported job can be one that this queue has generated.
    const existingId =
      this.#lifecycle.identities.findId(job.queue, key) ??
      (job.fields.history && at.rulesVersion >= RULES_V7 ? this.#jobs.find(job.queue, key) : undefined);
    if (job.fields.record !== undefined) {
      const full = isAdmitted ? undefined : this.checkCapacity(new Map([[job.queue, ZERO_VOLUME]]), 1, at);
      return full ?? restoreChild(this.#jobs, job, existingId, parentKey, at);
    }
    // A repeated import must not announce a job's children twice.
    if (job.fields.history && existingId !== undefined && parent === undefined) return key;
    if (job.fields.history && job.fields.result && parent === undefined && at.rulesVersion >= RULES_V7) {
      const full = isAdmitted ? undefined : this.checkCapacity(new Map([[job.queue, ZERO_VOLUME]]), 0, at);
      return full ?? restoreCompleted(this.#jobs, job, at);
    }
    const verdict =
      existingId === undefined
        ? this.#addNew(job, parentKey, isAdmitted, at)
        : this.#addDuplicate(job, existingId, parentKey, at);
    if (parentKey === undefined || typeof verdict === 'object') return verdict;
    if (expected) this.#flows.open.expect(parentKey, -1);
    // As on Redis, a parent whose only children were refused keeps waiting.
    if (typeof verdict === 'string' || this.#flows.childCountOf(...parentKey) > 0)
      this.#flows.open.releaseIfDone(parentKey, at);
    return verdict;
  }

  #addDuplicate(
    { queue, options: { key = '' }, fields }: IncomingJob,
    id: number,
    parent: JobKey | undefined,
    at: Position,
  ): AddVerdict {
    const { open } = this.#flows;
    if (parent !== undefined && fields.parent !== undefined) {
      const linked = fields.restricted ? this.#flows.links.get(queue, id)?.parent : parent;
      if (linked === undefined || !isSameJob(linked, parent) || !open.canAttach([queue, id], parent, at))
        return REFUSALS.otherParent;
      const { policy, json: parentText } = PARENT.toFields(fields.parent);
      this.#jobs.openFlow(parent, at);
      open.attach([queue, id], key, parent, policy, this.#jobs.resultOf(queue, id));
      this.#jobs.save(queue, id, { parent: parentText }, at);
    }
    if (fields.children) open.expect([queue, id], fields.children);
    this.#lifecycle.counts.duplicates++;
    this.#jobs.announce(queue, { event: 'duplicated', jobId: key }, at);
    return key;
  }

  #addNew(
    incoming: IncomingJob,
    parent: JobKey | undefined,
    isAdmitted: boolean,
    at: Position,
  ): AddVerdict | Rejection | BlockedKey {
    const unavailable = this.checkDedupKey(incoming);
    if (unavailable !== undefined && !isAdmitted) return unavailable;
    const job = unavailable ? { ...incoming, fields: { ...incoming.fields, ...WITHOUT_CACHE_KEY } } : incoming;
    const { queue, body, fields } = job;
    const { dedup } = fields;
    const holder = dedup === undefined ? undefined : findDedupHolder(this.#jobs, queue, dedup, at);
    const state = holder?.id === undefined ? undefined : this.#jobs.stateOf(queue, holder.id);
    const replaces = fields.replace && state === 'delayed' && !fields.children && parent === undefined;
    if (holder !== undefined && !replaces) {
      const needsRoom = fields.keep_last && state === 'active' && !isAdmitted;
      return (needsRoom ? this.#checkSuccessor(job, at) : undefined) ?? this.#yieldTo(holder, state, job, at);
    }
    const replacedBytes = holder?.id === undefined ? 0 : (this.#jobs.rawBodyOf(queue, holder.id)?.length ?? 0);
    const volume = { messages: Number(!replaces), bytes: body.length - replacedBytes };
    const full = isAdmitted
      ? undefined
      : this.checkCapacity(new Map([[queue, volume]]), Number(parent !== undefined), at);
    if (full !== undefined) return full;
    if (holder?.id !== undefined) {
      this.#flows.remove([queue, holder.id], 'removed', at);
      this.#announceDuplicate(job, job.options.key ?? String(this.#lifecycle.ids.last(queue) + 1), holder.jobId, at);
    }
    return this.#insert(job, parent, holder, at);
  }

  #insert(job: IncomingJob, parent: JobKey | undefined, replaced: DedupHolder | undefined, at: Position): string {
    const { queue, fields } = job;
    const { open } = this.#flows;
    const id = insertJob(this.#lifecycle, job, at);
    const jobId = job.options.key ?? String(id);
    if (fields.dedup !== undefined && replaced === undefined && dedupTtlOf(fields) === 0)
      this.#lifecycle.uniqueJobs.takeKey(queue, id, toUniqueKey(fields.dedup));
    else if (fields.dedup !== undefined) {
      const { expires = false } = replaced ?? {};
      const keepsTtl = replaced !== undefined && dedupTtlOf(fields) > 0 && !fields.extend;
      holdDedupId(
        this.#jobs,
        queue,
        fields.dedup,
        { jobId, id, expires },
        keepsTtl ? (expires ? null : 0) : dedupTtlOf(fields),
        at,
      );
    }
    if (fields.children) {
      open.open([queue, id], []);
      open.expect([queue, id], fields.children);
      open.wait([queue, id], fields.delay_ms ?? 0);
      this.#jobs.announce(queue, { event: 'waiting-children', jobId }, at);
    }
    if (parent !== undefined) {
      this.#jobs.openFlow(parent, at);
      open.attach([queue, id], jobId, parent, fields.parent?.[2] ?? 'wait', null);
    }
    this.#lifecycle.lifecycleEvents.flush(queue, id, at);
    restoreHistory(this.#jobs, job, id, at);
    return jobId;
  }

  /** A holder that fails stays as a dead letter, so its successor needs room next to it. */
  #checkSuccessor({ queue, body }: IncomingJob, at: Instant): Rejection | undefined {
    const { capacity, jobTables } = this.#lifecycle;
    return jobTables.hasCapacity(body.length)
      ? capacity.checkAdd(queue, { messages: 1, bytes: body.length }, at, 'handover')
      : jobDataFullError(queue, jobTables.bytes_max);
  }

  /** Handles a job whose deduplication id stays with its holder. */
  #yieldTo(holder: DedupHolder, state: BullMQJobState | undefined, job: IncomingJob, at: Position): string {
    const { queue, fields, options } = job;
    const { dedup = '', keep_last, replace, delay_ms = 0 } = fields;
    const id = holder.id as number;
    const succeeds = keep_last && state === 'active';
    if (succeeds) this.#jobs.queues.successors.set(id, job);
    else if (replace) return holder.jobId;
    // A finished job cannot hold an id until its end, so the id then keeps its TTL.
    const isUnfinished = state !== undefined && state !== 'completed' && state !== 'failed';
    const isRenewed = succeeds || (fields.extend && fields.ttl_ms && (isUnfinished || dedupTtlOf(fields) > 0));
    // An id with a TTL would outlast its holder, instead of passing to the holder's successor.
    const hasSuccessor =
      at.rulesVersion >= RULES_V8 && isUnfinished && this.#jobs.queues.successors.jobs.has(queue, id);
    if (isRenewed && (holder.expires || (dedupTtlOf(fields) > 0 && !hasSuccessor)))
      holdDedupId(this.#jobs, queue, dedup, holder, dedupTtlOf(fields), at);
    this.#announceDuplicate(job, holder.jobId, options.key ?? String(this.#lifecycle.ids.next(queue)), at);
    if (fields.reschedule && state === 'delayed') {
      this.#jobs.save(queue, id, { delay: delay_ms }, at);
      this.#lifecycle.reschedule(
        queue,
        this.#lifecycle.locate(queue, id) as MessageLocation,
        dueTimeAfter(at, options.delay_ms ?? 1),
      );
      this.#lifecycle.lifecycleEvents.flush(queue, id, at);
    }
    return holder.jobId;
  }

  #announceDuplicate({ queue, fields }: IncomingJob, jobId: string, deduplicatedJobId: string, at: Instant): void {
    this.#lifecycle.counts.duplicates++;
    this.#jobs.announce(
      queue,
      { event: 'deduplicated', jobId, deduplicationId: fields.dedup ?? '', deduplicatedJobId },
      at,
    );
  }
}
