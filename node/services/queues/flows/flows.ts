/**
 * Flows: a parent job is blocked while it has pending children. Only its failure, redrive or diagnosis reads all of
 * its children. Once no child is pending, its child records no longer change, unless it adds further children.
 * `OpenFlows` has the rules of the parents that BullMQ adds.
 */

import { encode } from '../../../../protocol/encoding/codec.js';
import { clipText } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { parseReference } from '../../../../protocol/schema/chunked-values.js';
import type { OpenChildPolicy } from '../../../../protocol/schema/services/queues/flows.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { type EntryBudget, hasBudget } from '../../../engine/entry-budget.js';
import { RULES_V5, RULES_V10 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type {
  AddOptions,
  BlockReason,
  FinishedJob,
  JobFeature,
  JobKey,
  JobProperty,
  NewJob,
} from '../core/job-feature.js';
import { JOB_NUMBER_ROW, type JobTable, jobRowBytes } from '../core/job-table.js';
import { historyShareOf, type QueueLimits } from '../core/limits.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { DropCause } from '../retention/early-drops.js';
import { type ChildRecord, ChildRecords } from './child-records.js';
import { ChildSweeps } from './child-sweeps.js';
import { checkFlow } from './flow-check.js';
import type { ChildLink, ChildStatus, FlowTables, ParentRow } from './flow-tables.js';
import { LINK_ROW, PARENT_ROW, ROW_NUMBERS_BYTES } from './flow-tables.js';
import { isSameJob, OPEN_FLOW_DEPTH_MAX, OpenFlows } from './open-flows.js';
import { ParentFailures, UNEXAMINED } from './parent-failures.js';

/** Values of `Flows.awaitedChildren` that are no position. The second stands for the first dead child. */
const NO_CHILD = 2 ** 32;
const UNRECORDED_CHILD = NO_CHILD + 1;
/** What examining a child record costs, as a fraction of moving a parent to the dead-letter queue. */
const RECORD_COST = 1 / 8;
const RESULT_BYTE_COST = 1 / 4096;

const LIVE: ChildStatus = { status: 'live', result: null, error: '' };
const REASON_LENGTH_MAX = QUEUE_SERVICE.limits.reason_length_max.value;

export class Flows implements JobFeature, FlowTables {
  readonly open: OpenFlows;
  readonly sweeps: ChildSweeps;
  readonly children: ChildRecords;
  readonly failures: ParentFailures;
  readonly #lifecycle: MessageLifecycle;
  readonly #limits: QueueLimits;
  readonly parents: JobTable<ParentRow>;
  readonly links: JobTable<ChildLink>;
  /**
   * For a parent that has failed: the position of the dead child that failed it, until that child is redriven. If the
   * parent is redriven first, it waits for that child.
   */
  readonly awaitedChildren: JobTable<number>;

  constructor(tables: Tables, lifecycle: MessageLifecycle, limits: QueueLimits) {
    this.#lifecycle = lifecycle;
    this.#limits = limits;
    this.parents = lifecycle.jobTables.open('queues.flows.parents', PARENT_ROW, { since: 5 });
    this.links = lifecycle.jobTables.open('queues.flows.links', LINK_ROW, { since: 5 });
    this.awaitedChildren = lifecycle.jobTables.open('queues.flows.awaited', JOB_NUMBER_ROW, { since: 6 });
    this.children = new ChildRecords(tables, lifecycle.chunks);
    this.failures = new ParentFailures(tables, lifecycle, (...call) => this.#examineChildren(...call));
    this.open = new OpenFlows(lifecycle, this);
    this.sweeps = new ChildSweeps(tables, lifecycle, this, (job, at) => this.remove(job, 'removed', at));
    this.#shareLimit(
      'queue_flow_children',
      (queue) => this.children.totals.of(queue).rows,
      () => this.children.size,
      () => limits.flow_children_max,
    );
    this.#shareLimit(
      'queue_flow_result_bytes',
      (queue) => this.children.totals.of(queue).amount + lifecycle.chunks.usage.of(queue).children,
      () => this.children.resultBytes,
      () => limits.flow_result_bytes_max,
    );
  }

  childCountOf(queue: string, id: number): number {
    return this.parents.get(queue, id)?.childCount ?? 0;
  }

  /** Finds the child that most needs attention among those that a parent waits for: dead, else waiting, else running. */
  findPendingChild(queue: string, id: number): { child: ChildRecord | undefined; hasRemovedChild: boolean } {
    const { childCount, pendingCount } = this.parents.get(queue, id) as ParentRow;
    const pending: ChildRecord[] = [];
    const { flow_jobs_max, parent_result_bytes_max } = this.#limits;
    // An open flow can be too large to read whole, and its last children are the most likely to be pending.
    const isOpen = this.open.get(queue, id) !== undefined;
    const count = Math.min(childCount, flow_jobs_max);
    for (let i = 0, bytes = 0; i < count && pending.length < pendingCount && bytes <= parent_result_bytes_max; i++) {
      const child = this.children.get([queue, id], isOpen ? childCount - 1 - i : i) as ChildRecord;
      bytes += child.result?.length ?? 0;
      const isAwaitedDead = child.status === 'dead' && this.policyOf([queue, id], child) !== 'ignore';
      if (child.standing ? child.standing === 'unprocessed' : child.status === 'live' || isAwaitedDead)
        pending.push(child);
    }
    const isWaiting = (child: ChildRecord) =>
      stateNameAt(this.#lifecycle.locate(child.queue, child.id) as MessageLocation) !== 'taken';
    return {
      child: pending.find(({ status }) => status === 'dead') ?? pending.find(isWaiting) ?? pending[0],
      hasRemovedChild: !isOpen && pending.length < pendingCount,
    };
  }

  /** Returns the policy of a dead child. Only an ignored child can have left the flow without a change of its record. */
  policyOf(parent: JobKey, { queue, id }: ChildRecord): OpenChildPolicy {
    const link = this.links.get(queue, id);
    return link !== undefined && isSameJob(link.parent, parent) ? link.onDead : 'ignore';
  }

  /** Returns the blocked parent that the removal of a child would release. */
  findParentWaitingOnlyFor(child: JobKey): JobKey | undefined {
    const link = this.links.get(...child);
    if (link === undefined) return undefined;
    const { parent, onDead } = link;
    if (this.parents.get(...parent)?.pendingCount !== 1 || this.open.get(...parent)?.expectedCount) return undefined;
    const location = this.blockReasonOf(...parent) && this.#lifecycle.locate(...parent);
    // A completed child is not pending, and its record can have a large result.
    if (!location || stateNameAt(location) !== 'blocked' || !this.#lifecycle.locate(...child)) return undefined;
    const record = this.children.findLinked(child, link);
    if (record === undefined) return undefined;
    const { standing, status } = record;
    return (standing ? standing === 'unprocessed' : countPending(status, onDead) > 0) ? parent : undefined;
  }

  check(jobs: readonly NewJob[]): Rejection | undefined {
    return checkFlow(jobs, this.children.size, this.#limits);
  }

  /** An upper bound: the child's link, and a row for its parent, whose queue can have the longest name. */
  rowBytesOf({ queue, options }: NewJob): number {
    return options.parent === undefined ? 0 : 2 * jobRowBytes(queue, ROW_NUMBERS_BYTES + LIMITS.name_length_max);
  }

  onAdded(queue: string, id: number, options: AddOptions, _at: Instant, earlierJobs: readonly JobKey[]): void {
    if (options.parent === undefined) return;
    const [index, onDead] = options.parent;
    const parent = earlierJobs[index] as JobKey;
    const { childCount: position = 0, pendingCount = 0, resultBytes = 0 } = this.parents.get(...parent) ?? {};
    this.links.put(queue, id, { parent, position, onDead }, true);
    this.children.put(parent, position, { queue, id, ...LIVE }, true);
    this.parents.put(
      ...parent,
      { childCount: position + 1, pendingCount: pendingCount + 1, resultBytes },
      position === 0,
    );
    if (pendingCount === 0) this.#block(...parent);
  }

  onCompleted(queue: string, id: number, result: Buffer | null, at: Instant, isRetained: boolean): void {
    if (!isRetained) this.onDiscarded(queue, id, at);
    this.#updateChild(queue, id, { status: 'completed', result, error: '' }, at);
  }

  onDeleted(queue: string, id: number, at: Instant): void {
    this.onDiscarded(queue, id, at);
    this.#updateChild(queue, id, { status: 'removed', result: null, error: '' }, at);
  }

  /** The other hooks call this one early, because the freed result bytes can decide whether a result is stored. */
  onDiscarded(queue: string, id: number, at: Instant): void {
    const childCount = this.childCountOf(queue, id);
    if (childCount === 0) return;
    this.parents.delete(queue, id);
    if (!this.sweeps.adoptRecords([queue, id], childCount)) this.children.discard([queue, id], childCount, at);
  }

  /** A completed parent keeps the records of its children. */
  #shareLimit(cause: DropCause, usageOf: (queue: string) => number, held: () => number, max: () => number): void {
    const { totals } = this.children;
    this.#lifecycle.retention.historyLimits.addShared({
      cause,
      max,
      // Records that only wait for their deletion must not cause further jobs to be dropped.
      isNear: () => !this.children.hasDiscarded && held() / max() > historyShareOf(this.#lifecycle.rules.version),
      isCounted: () => totals.isComplete,
      usageOf,
      observe: (listener) => totals.observe(listener),
    });
  }

  onDead(queue: string, id: number, at: Instant, reason: string): void {
    this.open.onParentDead([queue, id]);
    if (!this.links.hasRowsOf(queue)) return;
    const error = clipText(this.#lifecycle.deadLetterReasons.reasonOf(queue, id), REASON_LENGTH_MAX);
    this.#updateChild(queue, id, { status: 'dead', result: null, error }, at, reason);
  }

  onRedriven(queue: string, ids: readonly number[], at: Instant, isPartial: boolean): void {
    for (const id of ids) {
      if (this.blockReasonOf(queue, id) !== undefined) this.#block(queue, id);
      this.#updateChild(queue, id, LIVE, at);
    }
    if (at.rulesVersion < RULES_V5) return;
    // Examine the parents only now, because the same command can have redriven their children.
    for (const id of ids) {
      if (this.blockReasonOf(queue, id) === undefined) continue;
      if (this.awaitedChildren.get(queue, id) === undefined)
        this.awaitedChildren.put(queue, id, UNRECORDED_CHILD, true);
      if (isPartial) this.failures.postpone([queue, id]);
      else this.failures.add([queue, id], UNEXAMINED, at);
    }
    if (isPartial) this.failures.onPartialRedrive(queue, at);
  }

  /** Takes a child out of its flow. For its parent, that is like the removal of a child with the policy `ignore`. */
  detach(queue: string, id: number, at: Instant): void {
    const link = this.links.get(queue, id);
    if (link === undefined) return;
    this.links.delete(queue, id);
    const { parent, position, onDead } = link;
    const row = this.parents.get(...parent);
    if (row !== undefined && this.open.get(...parent) !== undefined) {
      this.open.onChildChanged([queue, id], link, { status: 'removed', result: null, error: '' }, at);
      return;
    }
    if (row === undefined || row.pendingCount === 0) return;
    const { status } = this.children.findLinked([queue, id], link) ?? {};
    if (status === undefined || status === 'completed') return;
    this.children.put(parent, position, { queue, id, status: 'removed', result: null, error: '' });
    const pendingCount = row.pendingCount - countPending(status, onDead);
    this.parents.put(...parent, { ...row, pendingCount });
    if (this.awaitedChildren.get(...parent) === position) this.awaitedChildren.put(...parent, NO_CHILD);
    if (pendingCount === 0) this.#release(...parent);
  }

  /** Removes a job in any state, including a retained one. Its parent stops waiting for it instead of failing. */
  remove([queue, id]: JobKey, event: 'removed' | 'purged', at: Instant): void {
    const lifecycle = this.#lifecycle;
    this.detach(queue, id, at);
    lifecycle.uniqueJobs.freeKey(queue, id);
    const location = lifecycle.locate(queue, id);
    const state = location === undefined ? 'completed' : stateNameAt(location);
    const isPrioritized =
      state === 'ready' && location?.backlog !== lifecycle.messages.find(queue)?.backlogOf(PRIORITY.highest);
    if (event === 'purged') lifecycle.lifecycleEvents.forget(queue, id);
    lifecycle.events.record(
      queue,
      id,
      event,
      event === 'purged' ? null : encode(isPrioritized ? 'prioritized' : state),
      at,
    );
    if (location === undefined) lifecycle.retention.dropCompleted(queue, id, at);
    else lifecycle.cancel(queue, location, at);
    // A sweep removes jobs outside a queue command.
    lifecycle.wake(queue);
  }

  /**
   * Deletes the links to the former jobs of an empty queue, because a restored job with the same ID has other children.
   * Returns the job at which a later log entry must continue, or null.
   */
  unlinkOrphansOf(queue: string, from: JobKey, at: Instant): JobKey | null {
    let steps = 0;
    for (const [child, { parent }] of this.links.scan(from)) {
      if (!hasBudget(at, steps++)) return child;
      at.work?.spend(1);
      if (parent[0] === queue) this.links.delete(...child);
    }
    return null;
  }

  lowestDependentId(queue: string, id: number): number {
    let lowest = id;
    let link = this.links.get(queue, id);
    for (let depth = 0; link && !this.open.get(...link.parent) && depth < OPEN_FLOW_DEPTH_MAX; depth++) {
      if (link.parent[0] === queue) lowest = link.parent[1];
      link = this.links.get(...link.parent);
    }
    return lowest;
  }

  blockReasonOf(queue: string, id: number): BlockReason | undefined {
    const isWaiting = this.open.get(queue, id)?.isWaiting ?? (this.parents.get(queue, id)?.pendingCount ?? 0) > 0;
    return isWaiting ? 'children' : undefined;
  }

  /** The work that earlier log entries had to defer is due immediately. */
  deadline(): number {
    return this.children.hasDiscarded || this.sweeps.isActive ? 0 : this.failures.deadline();
  }

  advance(at: Instant): void {
    this.failures.advance(at);
    this.sweeps.advance(at);
    this.children.deleteDiscarded(at);
  }

  describe(queue: string, id: number): JobProperty[] {
    const properties: JobProperty[] = [];
    const link = this.links.get(queue, id);
    if (link !== undefined) {
      const [parentQueue, parentId] = link.parent;
      properties.push(['parent', { queue: parentQueue, id: parentId, onDead: link.onDead }]);
    }
    const parent = this.parents.get(queue, id);
    if (parent !== undefined) properties.push(['children', { total: parent.childCount, pending: parent.pendingCount }]);
    return properties;
  }

  /** Refuses the results of children that do not fit, because their parents would run without them. */
  checkResults(jobs: readonly FinishedJob[]): Rejection | undefined {
    if (this.#lifecycle.rules.version < RULES_V10) return undefined;
    let bytesByParent: Map<string, number> | undefined;
    let shardBytes = 0;
    for (const { queue, id, result } of jobs) {
      const parent = result && this.#findWaitingParent(queue, id);
      if (!parent) continue;
      bytesByParent ??= new Map();
      const parentBytes =
        (bytesByParent.get(parent.join()) ?? this.parents.get(...parent)?.resultBytes ?? 0) + result.length;
      bytesByParent.set(parent.join(), parentBytes);
      shardBytes += result.length;
      const exceeded = this.#findExceededLimit(parentBytes, this.children.resultBytes + shardBytes);
      if (exceeded)
        return rejection(exceeded.code, `cannot store the result of job ${id}: ${exceeded.text}`, { queue, id });
      shardBytes += parseReference(result)?.size ?? 0;
    }
    return undefined;
  }

  /** Returns the parent that will get the job's result. */
  #findWaitingParent(queue: string, id: number): JobKey | undefined {
    const link = this.links.get(queue, id);
    if (link === undefined || !this.parents.get(...link.parent)?.pendingCount || this.open.get(...link.parent))
      return undefined;
    // The record of a job that has left its queue can have a large result.
    if (!this.#lifecycle.locate(queue, id)) return undefined;
    const record = this.children.findLinked([queue, id], link);
    return record === undefined || record.status === 'completed' ? undefined : link.parent;
  }

  deliveryPropertiesOf(queue: string, id: number): JobProperty[] {
    const properties: JobProperty[] = this.links.get(queue, id) === undefined ? [] : [['needs_result', true]];
    if (properties.length > 0 && this.#lifecycle.rules.version >= RULES_V10 && this.#findWaitingParent(queue, id))
      properties.push(['has_parent', true]);
    const failedChild = this.open.failedChildOf([queue, id]);
    return failedChild === undefined ? properties : [...properties, ['failed_child', failedChild]];
  }

  #updateChild(queue: string, id: number, change: ChildStatus, at: Instant, reason?: string): void {
    const link = this.links.get(queue, id);
    const row = link && this.parents.get(...link.parent);
    if (link !== undefined && row !== undefined && this.open.get(...link.parent) !== undefined) {
      this.open.onChildChanged(
        [queue, id],
        link,
        reason === undefined ? change : { ...change, result: encode(reason) },
        at,
      );
      return;
    }
    if (link === undefined || row === undefined || row.pendingCount === 0) return;
    const { parent, position, onDead } = link;
    const { status: previous } = this.children.findLinked([queue, id], link) ?? {};
    // A completed child that runs again no longer affects its parent.
    if (previous === undefined || previous === 'completed') return;
    const record = { queue, id, ...this.#limitResult(change, row) };
    this.children.put(parent, position, record);
    const pendingCount = row.pendingCount - countPending(previous, onDead) + countPending(record.status, onDead);
    this.parents.put(...parent, { ...row, pendingCount, resultBytes: row.resultBytes + (record.result?.length ?? 0) });
    if (previous === 'dead' && this.awaitedChildren.get(...parent) === position)
      this.awaitedChildren.put(...parent, NO_CHILD);
    if (pendingCount === 0) this.#release(...parent);
    else if (record.status === 'removed' && onDead !== 'ignore') this.failures.add(parent, describeRemoved(record), at);
    else if (record.status === 'dead' && onDead === 'fail')
      this.failures.add(parent, at.rulesVersion < RULES_V5 ? describeDead(record) : UNEXAMINED, at);
  }

  /** Returns why a child other than the awaited one cannot run. If that child is dead, it becomes the awaited one. */
  #examineChildren(parent: JobKey, budget: EntryBudget, at: Instant): string | undefined {
    const { childCount, pendingCount } = this.parents.get(...parent) as ParentRow;
    if (this.open.get(...parent) !== undefined) return undefined;
    const removed: ChildRecord[] = [];
    const failed: (readonly [position: number, record: ChildRecord])[] = [];
    // The policy of a removed child is gone with its link, so count those that the parent still waits for.
    let pendingRemovedCount = pendingCount;
    for (let position = 0; position < childCount; position++) {
      const record = this.children.get(parent, position) as ChildRecord;
      budget.spend(RECORD_COST + (record.result?.length ?? 0) * RESULT_BYTE_COST);
      at.work?.spend(1, record.result?.length);
      const onDead = record.status === 'dead' ? this.policyOf(parent, record) : undefined;
      if (record.status === 'removed') removed.push(record);
      else pendingRemovedCount -= countPending(record.status, onDead ?? 'wait');
      if (onDead === 'fail') failed.push([position, record]);
    }
    if (pendingRemovedCount > 0)
      return describeRemoved(pendingRemovedCount === removed.length ? removed[0] : undefined);
    const recorded = this.awaitedChildren.get(...parent) ?? NO_CHILD;
    const awaited = recorded === UNRECORDED_CHILD ? (failed[0]?.[0] ?? NO_CHILD) : recorded;
    const [position = awaited, record] = failed.find(([other]) => other !== awaited) ?? [];
    this.awaitedChildren.put(...parent, position);
    return record && describeDead(record);
  }

  /** Replaces the result with an error text if `checkResults` has let it exceed a limit. */
  #limitResult(change: ChildStatus, { resultBytes }: ParentRow): ChildStatus {
    const { result } = change;
    if (result === null) return change;
    const exceeded = this.#findExceededLimit(resultBytes + result.length, this.children.resultBytes + result.length);
    if (exceeded) return { ...change, result: null, error: `the result was not stored: ${exceeded.text}` };
    return change;
  }

  #findExceededLimit(parentBytes: number, shardBytes: number) {
    const { parent_result_bytes_max, flow_result_bytes_max } = this.#limits;
    if (parentBytes > parent_result_bytes_max)
      return {
        code: 'TOO_BIG',
        text: `the children of one job can have up to ${parent_result_bytes_max} bytes of results`,
      } as const;
    if (shardBytes > flow_result_bytes_max)
      return {
        code: 'QUEUE_FULL',
        text: `the flows of one shard can have up to ${flow_result_bytes_max} bytes of results`,
      } as const;
    return undefined;
  }

  #block(queue: string, id: number): void {
    this.#lifecycle.block(queue, this.#lifecycle.locate(queue, id) as MessageLocation);
  }

  /** A parent that has failed stays a dead letter. It becomes ready when it is redriven. */
  #release(queue: string, id: number): void {
    const location = this.#lifecycle.messages.find(queue)?.find(id);
    if (location === undefined || stateNameAt(location) !== 'blocked') return;
    this.#lifecycle.unblock(queue, id, 'children');
  }
}

/** Returns 1 if a parent must wait for a child with this status, and otherwise 0. */
function countPending(status: ChildRecord['status'], onDead: OpenChildPolicy): number {
  return status === 'live' || (status !== 'completed' && onDead !== 'ignore') ? 1 : 0;
}

function describeDead({ queue, id, error }: ChildRecord): string {
  return `child ${id} of queue ${queue} is dead${error && `: ${error}`}`;
}

function describeRemoved(child: ChildRecord | undefined): string {
  return `${child ? `child ${child.id} of queue ${child.queue}` : 'a child'} was removed, was purged or expired`;
}
