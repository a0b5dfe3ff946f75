/**
 * Merges the two sides' records of a parent's children. The side whose version of a child stays also decides how that
 * child counts for its parent, whichever version of the parent stays.
 */
import { getOrInsert } from '../../protocol/util/maps.js';
import { policyOf } from './concord-jobs.js';
import { isPending } from './contents.js';
import { indexPairs, pendingChildrenOf, renameJob } from './flows.js';
import { toTargetId } from './ledger.js';
import type { Pair } from './pairs.js';
import type { QueuePlan } from './plan.js';
import { type BySide, type Child, type Job, keyOf, type Side } from './queue-ends.js';
import type { TargetQueue } from './target-queue.js';

/** The changes of a parent that the copy does not replace. */
export interface Relinking {
  /** The target's parent, with only the children to attach. */
  readonly parent: Job;
  /** The keys of the children that the parent must stop waiting for. */
  readonly ended: readonly string[];
}

type Copy = QueuePlan & { readonly queue: Pick<TargetQueue, 'source' | 'issuedId'> };
type Records = ReadonlyMap<string, Child>;

const isAwaited = (child: Child | undefined) => child?.standing === 'unprocessed';
const outcomeOf = (child: Child | undefined) => (isAwaited(child) ? undefined : child);
/** True if an interrupted copy, in either direction, was writing the job on `side`, which can then lack its records. */
const isIncomplete = ({ entry }: Pair, side: Side) => entry?.isSettled === false && entry.origin !== side;
const awaitedLast = (children: Child[]) => children.sort((a, b) => Number(isAwaited(a)) - Number(isAwaited(b)));
const toRecords = (children: readonly Child[] = [], rename = (key: string) => key): Records =>
  new Map(children.map((child) => [rename(child.key), { ...child, key: rename(child.key) }]));

/** Returns how a job counts for its parent, or undefined if it does not. */
export function toRecord(job: Job, key = job.key): Child | undefined {
  const { state, hash, opts, omitted } = job;
  // `removeChildDependency()` leaves the option. Without either, only the other side has given the job a parent.
  if (hash['parentKey'] === undefined && opts.parent) return undefined;
  if (state === 'completed')
    return { key, standing: 'processed', result: hash['returnvalue'], omitted: omitted?.returnvalue };
  const policy = state === 'failed' ? policyOf(job) : 'wait';
  if (policy === 'remove') return undefined;
  if (policy === 'wait') return { key, standing: 'unprocessed' };
  return policy === 'fail' ? { key, standing: 'failed' } : { key, standing: 'ignored', result: hash['failedReason'] };
}

/** Unless noted otherwise, a key is the one that a job has on the target after the copy. */
export class FlowMerge {
  readonly #renamed: readonly Copy[];
  /** By the key that the job has now on that side. */
  readonly #index: BySide<Map<string, Pair>>;
  /** Also has the jobs that have left the target or both sides. */
  readonly #pairByKey = new Map<string, Pair>();
  /** Follows the children's own links, because an interrupted copy can have deleted the parent. */
  readonly #childKeys = new Map<string, string[]>();

  constructor(copies: readonly Copy[]) {
    this.#renamed = copies.filter(({ queue }) => queue.issuedId > 0);
    this.#index = { source: indexPairs(copies, 'source'), target: indexPairs(copies, 'target') };
    for (const { source, pairs } of copies)
      for (const pair of pairs) {
        if ((pair.source ?? pair.target ?? pair.entry)?.kind !== 'job') continue;
        const [key, job] = [keyOf(source, pair.targetId), finalJobOf(pair)];
        // A removed job and a later one can have the same id.
        if (job || !this.#pairByKey.has(key)) this.#pairByKey.set(key, pair);
        const link = job?.hash['parentKey'];
        if (link)
          getOrInsert(this.#childKeys, pair.winner === 'source' ? this.renameKey(link) : link, () => []).push(key);
      }
  }

  /** Converts a key of the source. */
  readonly renameKey = (key: string): string => {
    const { source, targetId } = this.#index.source.get(key) ?? {};
    if (source) return key.slice(0, key.length - source.id.length) + targetId;
    const { queue } = this.#renamed.find((copy) => key.startsWith(keyOf(copy.source, ''))) ?? {};
    return queue ? keyOf(queue.source, toTargetId(key.slice(keyOf(queue.source, '').length), queue.issuedId)) : key;
  };

  /** Returns the jobs of all queues, by key. */
  listJobs(): Map<string, Job> {
    const jobs = new Map<string, Job>();
    for (const [key, pair] of this.#pairByKey) {
      const job = finalJobOf(pair) ?? pair.source?.job;
      if (job) jobs.set(key, job);
    }
    return jobs;
  }

  /** Returns the outcomes of children that would be lost with the target's version of their parent. */
  findUniqueOutcomes(pair: Pair): Child[] {
    const stored = this.#readTargetRecords(pair);
    if (stored.size === 0 || !pair.source || pair.source.job?.state === 'completed') return [];
    return this.#mergeChildren(pair, stored).filter(
      (child) => outcomeOf(child) === stored.get(child.key) && !isAwaited(child),
    );
  }

  /** Returns the source's job as the target must have it. */
  toCopy(job: Job, pair: Pair): Job {
    const copy = renameJob(job, pair.targetId, this.renameKey);
    if (job.state === 'completed' && pendingChildrenOf(job).length === 0) return copy;
    const children = this.#mergeChildren(pair);
    if (!isPending(pair.source) || children.length + copy.children.length === 0) return { ...copy, children };
    const original = toRecords(copy.children);
    const findNew = (standing: Child['standing']) =>
      children.find((child) => child.standing === standing && original.get(child.key)?.standing !== standing);
    const failed = findNew('failed');
    const defa = copy.hash['defa'] ?? (failed && `child ${failed.key} failed`);
    const merged = { ...copy, children, hash: { ...copy.hash, defa } };
    const current = pair.target?.job;
    const isWaiting = !current || current.state === 'waiting-children';
    if (copy.state !== 'waiting-children')
      return findNew('unprocessed') && !defa && isWaiting
        ? { ...merged, state: 'waiting-children', due: undefined }
        : merged;
    // `continueParentOnFailure` releases a parent that still has unprocessed children.
    const isContinued = findNew('ignored') && !isWaiting && pendingChildrenOf(current).length > 0;
    const isDone = copy.children.some(isAwaited) && !children.some(isAwaited);
    if (!failed && !isContinued && !isDone) return merged;
    if (current?.state === 'delayed' && !failed) return { ...merged, state: 'delayed', due: current.due };
    return { ...merged, state: Number(job.hash['priority']) > 0 ? 'prioritized' : 'waiting' };
  }

  /** Returns undefined unless the target's job stays, has not completed, and has children that the copy changes. */
  planRelinking(pair: Pair): Relinking | undefined {
    const job = pair.winner === 'target' ? pair.target?.job : undefined;
    if (job === undefined || job.state === 'completed') return undefined;
    const isChanged = (key: string) => (this.#index.target.get(key) ?? this.#pairByKey.get(key))?.winner === 'source';
    const children = this.#mergeChildren(pair).filter(
      ({ key }) => isIncomplete(pair, 'target') || this.#pairByKey.get(key)?.winner === 'source',
    );
    const [merged, stored] = [toRecords(children), toRecords(job.children)];
    const ended = pendingChildrenOf(job).filter((key) => isChanged(key) && !isAwaited(merged.get(key)));
    // Deleting a job keeps its outcome, but can cut the link of an awaited child.
    const missing = children.filter((child) => isAwaited(child) || stored.get(child.key)?.standing !== child.standing);
    return missing.length + ended.length > 0 ? { parent: { ...job, children: missing }, ended } : undefined;
  }

  /** Returns what a parent that stays would have to do, if no change of its records can make it do so. */
  findConflict(pair: Pair): string | undefined {
    const isUnlinked = pair.winner === 'target' && isIncomplete(pair, 'target');
    if (isUnlinked && pair.target?.job?.state === 'waiting-children' && !this.#mergeChildren(pair).some(isAwaited))
      return 'is an incomplete copy whose children have ended, and would wait forever';
    const { parent, ended = [] } = (isPending(pair.target) && this.planRelinking(pair)) || {};
    if (parent === undefined) return undefined;
    const failed = parent.children.find(({ standing }) => standing === 'failed');
    if (failed && !parent.hash['defa']) return `would have to fail because of ${failed.key}`;
    const awaited = new Set(pendingChildrenOf(pair.target?.job));
    const late = parent.children.find((child) => isAwaited(child) && !awaited.has(child.key));
    const isWaiting = parent.state === 'waiting-children';
    const isReleased = isWaiting ? ended.length > 0 && ended.length === awaited.size : awaited.size === 0;
    const mustWait = isWaiting || pair.source?.job?.state === 'waiting-children';
    return late && isReleased && mustWait ? `would not wait for ${late.key}` : undefined;
  }

  /** Includes the outcomes that an interrupted copy has saved. */
  #readTargetRecords({ entry, target }: Pair): Records {
    const saved = toRecords(entry?.outcomes, entry?.origin === 'target' ? this.renameKey : undefined);
    const stored = toRecords(target?.job?.children, (key) => {
      const { winner, source } = this.#index.target.get(key) ?? {};
      return winner === 'source' && source?.job ? this.renameKey(source.job.key) : key;
    });
    return new Map([...saved, ...[...stored].filter(([key, child]) => !isAwaited(child) || !saved.has(key))]);
  }

  #mergeChildren(pair: Pair, stored = this.#readTargetRecords(pair)): Child[] {
    const { entry, source, target } = pair;
    const original = toRecords(source?.job?.children, this.renameKey);
    const parentKey = source?.job ? this.renameKey(source.job.key) : (target?.job?.key ?? '');
    const isIntact = (side: Side) => pair[side] && !isIncomplete(pair, side);
    const linked = new Set(entry || !source ? this.#childKeys.get(parentKey) : []);
    const merge = (key: string): Child | undefined => {
      const child = this.#pairByKey.get(key);
      const [onSource, onTarget] = [original.get(key), stored.get(key)];
      if (child?.winner === undefined) return outcomeOf(onSource) ?? outcomeOf(onTarget) ?? onSource;
      const job = finalJobOf(child);
      if (job === undefined) return outcomeOf(onSource) ?? outcomeOf(onTarget);
      const own = linked.has(key) || (onSource ?? onTarget) ? toRecord(job, key) : undefined;
      if (child.winner === 'source') return onSource ?? (isIntact('source') ? undefined : own);
      if (onTarget === undefined) return (isIntact('target') ? undefined : own) ?? outcomeOf(onSource);
      // A finished child has its own outcome, which outlasts the deletion of the parent.
      return isAwaited(onTarget) ? own : (outcomeOf(own) ?? onTarget);
    };
    const keys = new Set([...original.keys(), ...stored.keys(), ...linked]);
    return awaitedLast([...keys].flatMap((key) => merge(key) ?? []));
  }
}

/** Returns the version of the job that the target has after the copy. */
const finalJobOf = (pair: Pair) => pair[pair.winner === 'source' ? 'source' : 'target']?.job;
