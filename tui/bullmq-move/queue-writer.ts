/**
 * Carries out the plans on the paused target. The ledger announces each change before it is made, so after a kill at
 * any point, a copy in either direction can distinguish these changes from the application's.
 */
import { type Item, readJobItems } from './contents.js';
import { isInFlow } from './duplicates.js';
import { isSameVersion, type RecordedFingerprint } from './fingerprints.js';
import { FlowMerge } from './flow-merge.js';
import { batchByBytes, hasSameData, omittedBytesOf, restoreValues } from './job-values.js';
import type { Entry } from './ledger.js';
import { itemOf, type Pair } from './pairs.js';
import { type Findings, leaveBehind, type QueuePlan } from './plan.js';
import type { Job, OnProgress, QueueEnd } from './queue-ends.js';
import { keyOf, listJobs, mapInBatches, SIDES } from './queue-ends.js';
import type { TargetQueue } from './target-queue.js';
import { isUnchanged } from './versions.js';

export type Progress = (step: string, queue: QueueEnd) => OnProgress;

export interface Copy extends QueuePlan {
  readonly queue: TargetQueue;
}

/** Returns the target's job or scheduler if the copy deletes it, to replace it or for good. */
export function removedItemOf({ target, winner, position, isPartial }: Pair): Item | undefined {
  return (target?.job ? winner === 'source' && !isPartial : position === 'source') ? target : undefined;
}

/**
 * A flow can span queues, so each phase covers all queues before the next one starts. `confirm` throws if a copy
 * must not be recorded as complete.
 */
export async function writeCopies(
  copies: readonly Copy[],
  findings: Findings,
  progress: Progress,
  confirm: (copy: Copy) => Promise<void>,
): Promise<void> {
  const merge = new FlowMerge(copies);
  const writers = copies.map((copy) => new QueueWriter(copy, merge, findings, progress));
  for (const writer of writers) await writer.announceRemovals();
  for (const writer of writers) await writer.remove();
  for (const writer of writers) await writer.add(merge.renameKey);
  const jobs = merge.listJobs();
  for (const writer of writers) await writer.attachChildren(jobs);
  for (const writer of writers) await writer.settle(confirm);
}

class QueueWriter {
  readonly #copy: Copy;
  readonly #merge: FlowMerge;
  readonly #findings: Findings;
  readonly #progress: Progress;
  readonly #changed: readonly Pair[];
  /** The jobs to add, as the target must have them. */
  readonly #jobs = new Map<Pair, Job>();
  readonly #keys = new Map<Pair, string>();

  constructor(copy: Copy, merge: FlowMerge, findings: Findings, progress: Progress) {
    this.#copy = copy;
    this.#merge = merge;
    this.#findings = findings;
    this.#progress = progress;
    this.#changed = copy.pairs.filter(
      (pair) => itemOf(pair) && (pair.winner === 'source' || pair.position === 'source'),
    );
    for (const pair of this.#changed) if (pair.source?.job) this.#jobs.set(pair, merge.toCopy(pair.source.job, pair));
  }

  async announceRemovals(): Promise<void> {
    const { queue } = this.#copy;
    await queue.mark({ isCopying: true });
    const pairs = this.#changed.filter((pair) => removedItemOf(pair) && (pair.entry || pair.source));
    await queue.append(pairs.map((pair) => this.#announce(pair, (pair.target as Item).id, 'unmatched')));
  }

  async remove(): Promise<void> {
    const { queue, contents } = this.#copy;
    const removed = this.#changed.flatMap((pair) => removedItemOf(pair) ?? []);
    // A scheduler's next job cannot be removed before the scheduler.
    await mapInBatches(
      removed.filter(({ scheduler }) => scheduler),
      ({ id }) => queue.target.removeScheduler(id),
    );
    // A list can have the id of a deleted job, which would make a copy with that id run twice.
    const ids = new Set(Array.from(this.#jobs.values(), ({ id }) => id));
    for (const { id, job } of contents.target.items.values()) if (job) ids.delete(id);
    for (const { id, job } of removed) if (job) ids.add(id);
    const inOrder = contents.target.listed.flatMap(({ id }) => (ids.has(id) ? [id] : []));
    await queue.target.removeJobs(inOrder, this.#progress('deleting', queue.target));
  }

  async add(renameKey: (key: string) => string): Promise<void> {
    const { queue, pairs, source, ran } = this.#copy;
    const { target } = queue;
    const lastId = this.#jobs.size > 0 ? await target.readLastId() : 0;
    if (lastId > 0) await queue.mark({ idGap: lastId - (await listJobs(target)).length });
    await queue.append(
      this.#changed.flatMap((pair) =>
        pair.source ? this.#announce(pair, pair.targetId, pair.source.fingerprint) : [],
      ),
    );
    const settings = this.#changed.filter((pair) => !itemOf(pair)?.job);
    await mapInBatches(settings, async (pair) => {
      const { id, limit, dedup } = itemOf(pair) as Item;
      if (limit) await target.writeLimit(limit[0], pair.source?.limit?.[1]);
      if (dedup && pair.target) await target.removeDedupId(id);
      const [definition, position] = [pair.winner, pair.position].map((side) => side && pair[side]?.scheduler);
      if (!definition || !position) return;
      const { next, ic, offset } = position;
      await target.writeScheduler({ ...definition, next, ic, ...(offset !== undefined && { offset }) });
    });
    // Removing the earlier copy of a job can have freed its deduplication id.
    const copiedIds = new Set(Array.from(this.#jobs.keys(), (pair) => pair.source?.id));
    const dedupIds = pairs.flatMap(({ source: { dedup } = {}, winner }) =>
      dedup && (winner === 'source' || copiedIds.has(dedup.jobId)) ? [dedup] : [],
    );
    await mapInBatches(dedupIds, async ({ id, jobId, expires = 0 }) => {
      const holder = renameKey(keyOf(source, jobId)).slice(keyOf(source, '').length);
      const expire_ms = expires - Date.now();
      if (expire_ms > 0) await target.addDedupId(id, holder, expire_ms);
    });
    // A job that an interruption left without its deduplication id could get a duplicate.
    await this.#writeInBatches([...this.#jobs], 'copying', (jobs, onProgress) =>
      target.addJobs(jobs, this.#findings.problems, onProgress),
    );
    const { window } = await source.readStatus();
    const left_ms = window.expires - Date.now();
    if (window.count > 0 && left_ms > 0 && (ran.source || !ran.target)) await target.addWindow(window.count, left_ms);
  }

  /** `jobs` has the jobs of all queues, by their key on the target. */
  async attachChildren(jobs: ReadonlyMap<string, Job>): Promise<void> {
    const { problems } = this.#findings;
    const { queue, pairs } = this.#copy;
    const kept = pairs.flatMap((pair) => {
      const relinking = this.#merge.planRelinking(pair);
      return relinking ? { pair, ...relinking } : [];
    });
    const parents = [...this.#jobs, ...kept.map(({ pair, parent }) => [pair, parent] as const)].filter(
      ([, { key, children }]) => {
        const rejected = children.find((child) => problems.has(jobs.get(child.key)?.key ?? ''));
        if (rejected?.standing === 'unprocessed') problems.set(key, `its child ${rejected.key} is not copied`);
        return children.length > 0 && !problems.has(key);
      },
    );
    await this.#writeInBatches(parents, 'linking', (batch) => queue.target.attachChildren(batch, jobs, problems));
    await mapInBatches(kept, ({ parent, ended }) => queue.target.detachChildren(parent, ended));
  }

  /** Passes the jobs to `write` with their large values, which are in memory only during that call. */
  async #writeInBatches(
    planned: readonly (readonly [Pair, Job])[],
    step: string,
    write: (jobs: readonly Job[], onProgress: OnProgress) => Promise<void>,
  ): Promise<void> {
    const { source } = this.#copy;
    const onProgress = this.#progress(step, source);
    let doneCount = 0;
    for (const batch of batchByBytes(planned, ([, job]) => omittedBytesOf(job))) {
      if (doneCount > 0) onProgress(doneCount, planned.length);
      const jobs = await mapInBatches(batch, async ([pair, job]) => {
        const whole = await restoreValues(job);
        if (whole) return [whole];
        // The next step copies a single pending job. A flow would be incomplete until then.
        if (job.state !== 'completed' && !isInFlow(pair.source as Item)) pair.winner = undefined;
        else this.#findings.problems.set(job.key, `it was changed or removed on ${source.system} during the copy`);
        return [];
      });
      await write(jobs.flat(), (count) => onProgress(doneCount + count, planned.length));
      doneCount += batch.length;
    }
  }

  /** Reads the changed jobs back, and records what both sides now have. */
  async settle(confirm: (copy: Copy) => Promise<void>): Promise<void> {
    const { queue, pairs, ran } = this.#copy;
    const { target } = queue;
    const ids = new Set(this.#changed.flatMap((pair) => (itemOf(pair)?.job ? [pair.targetId, pair.target?.id] : [])));
    const listed = ids.size === 0 ? [] : (await listJobs(target)).filter(({ id }) => ids.has(id));
    const items = await readJobItems(target, listed, new Map(), this.#progress('comparing', target));
    const found = new Map(items.map((item) => [item.id, item]));
    const entries = pairs.flatMap((pair) => this.#settlePair(pair, found) ?? []);
    await confirm(this.#copy);
    await queue.commit(entries, {
      isCopying: false,
      idGap: undefined,
      ran: { source: false, target: ran.target && !ran.source },
    });
  }

  /** Returns the pair's new entry, or undefined to keep the one that it has. */
  #settlePair(pair: Pair, found: ReadonlyMap<string, Item>): Entry | undefined {
    const { entry, source, target, winner, position, targetId } = pair;
    if (winner === undefined) return undefined;
    if (source === undefined) {
      if (winner === 'source' && target?.job && found.get(target.id)?.timestamp === target.timestamp) {
        this.#findings.problems.set(target.job.key, 'its outdated copy could not be deleted: repeat the command');
        return undefined;
      }
      // The entry of an ended job stays, because a listing can miss a job while the application changes it.
      return entry && (target || entry.kind !== 'job') ? { ...entry, isDeleted: true, isSettled: true } : undefined;
    }
    const origin = position ?? 'source';
    let fingerprint: RecordedFingerprint | undefined = source.fingerprint;
    if (winner === 'target') {
      if (entry?.isSettled && entry.origin === origin && !position && isUnchanged(entry, pair, 'source'))
        return undefined;
      const isSame =
        isSameVersion(fingerprint, target?.fingerprint) || SIDES.every((side) => isUnchanged(entry, pair, side));
      fingerprint = isSame ? target?.fingerprint : 'unmatched';
    } else if (source.job) fingerprint = this.#compare(pair, source, found.get(targetId));
    if (fingerprint === undefined) return undefined;
    const id = winner === 'target' ? (target?.id ?? targetId) : targetId;
    const fingerprints = { source: source.fingerprint, target: fingerprint };
    return { ...this.#toIntent(pair, id, source.fingerprint), fingerprints, origin, isSettled: true };
  }

  /** Returns the fingerprint of the job's copy, `unmatched` if the job needs none, or undefined after a problem. */
  #compare(pair: Pair, original: Item, copy: Item | undefined): RecordedFingerprint | undefined {
    const { id, key, state } = this.#jobs.get(pair) as Job;
    const { problems } = this.#findings;
    const { source, target } = this.#copy.queue;
    const found = copy?.job?.state ?? 'missing';
    const isDue = state === 'delayed' && (found === 'waiting' || found === 'prioritized');
    let difference = problems.get(key);
    if (copy === undefined && state === 'completed') difference ??= `the limits of ${target.system} have dropped it`;
    if (copy && (copy.timestamp !== original.timestamp || !hasSameData(copy.job, original.job)))
      difference ??= `job ${id} was changed on ${target.system} during the copy: repeat the command`;
    if (found !== state && !isDue)
      difference ??= `it is ${state} on ${source.system}, but ${found} on ${target.system}: repeat the command`;
    if (difference === undefined) return copy?.fingerprint;
    // The application can have changed what an interrupted copy had added.
    if (pair.isPartial && pair.target && !problems.has(key)) return 'unmatched';
    problems.set(key, difference);
    if (state === 'completed') leaveBehind(key, this.#findings);
    // A job that has arrived and was changed since is the application's version.
    return state === 'completed' || (copy?.timestamp === original.timestamp && !original.job?.children.length)
      ? 'unmatched'
      : undefined;
  }

  /** The intent saves what only the target's job has, so that a kill after the job's deletion loses no result. */
  #announce(pair: Pair, targetId: string, fingerprint: RecordedFingerprint): Entry {
    return { ...this.#toIntent(pair, targetId, fingerprint), outcomes: this.#merge.findUniqueOutcomes(pair) };
  }

  #toIntent(pair: Pair, targetId: string, fingerprint: RecordedFingerprint): Entry {
    const { entry, source, target, winner } = pair;
    const key = entry?.key ?? this.#keys.get(pair) ?? this.#copy.queue.createEntryKey();
    this.#keys.set(pair, key);
    const { kind, timestamp, id } = itemOf(pair) as Item;
    return {
      key,
      kind,
      timestamp,
      ids: { source: source?.id ?? entry?.ids.source ?? id, target: targetId },
      // A scheduler that only gets the source's position keeps the target's definition.
      fingerprints: { source: fingerprint, target: (winner === 'target' && target?.fingerprint) || 'unmatched' },
      origin: 'source',
      isSettled: false,
    };
  }
}
