/**
 * Open flows, which follow BullMQ's rules. A parent can get children at any time, waits for them only when it asks to,
 * and its child records follow the children for as long as it exists. The links and records are those of `Flows`.
 */
import { flag, list, orNull, u53 } from '../../../../protocol/encoding/fields.js';
import type { ChildStanding, OpenChildPolicy } from '../../../../protocol/schema/services/queues/flows.js';
import { CHILD_STANDINGS } from '../../../../protocol/schema/services/queues/flows.js';
import type { MessageState } from '../../../../protocol/schema/services/queues/queue-model.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { Instant } from '../../../engine/service.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import { BLOCKED_STATE } from '../../messages/state-bits.js';
import type { JobKey } from '../core/job-feature.js';
import type { JobRowCodec, JobTable } from '../core/job-table.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { dueTimeAfter } from '../lifecycle/message-lifecycle.js';
import type { ChildRecord } from './child-records.js';
import type { ChildLink, ChildStatus, FlowTables } from './flow-tables.js';

interface OpenParent {
  readonly isWaiting: boolean;
  /** The announced children that have not been attached yet. */
  readonly expectedCount: number;
  /** The delay that begins when the parent stops waiting. */
  readonly delay_ms: number;
  /** The position of the child whose failure the parent's next worker must report. */
  readonly failedChild: number | null;
  /** The number of children of each of `CHILD_STANDINGS`. */
  readonly counts: readonly number[];
}

/** Bounds each walk from a job to its ancestors or descendants. */
export const OPEN_FLOW_DEPTH_MAX = 1000;
const OPEN_ROW: JobRowCodec<OpenParent> = {
  ...recordRow({
    isWaiting: flag,
    expectedCount: u53,
    delay_ms: u53,
    failedChild: orNull(u53),
    counts: list(u53, CHILD_STANDINGS.length),
  }),
  sizeOf: () => 48,
};
const NEW_PARENT: OpenParent = {
  isWaiting: false,
  expectedCount: 0,
  delay_ms: 0,
  failedChild: null,
  counts: CHILD_STANDINGS.map(() => 0),
};
const STANDING_AFTER_DEATH = {
  wait: 'unprocessed',
  fail: 'failed',
  ignore: 'ignored',
  continue: 'ignored',
  remove: 'none',
} as const;

/** Returns how a child counts for its parent, if its flow is not open. */
export function standingOf(status: ChildRecord['status'], policy: OpenChildPolicy): ChildStanding {
  if (status === 'dead') return STANDING_AFTER_DEATH[policy];
  return status === 'live' ? 'unprocessed' : status === 'completed' ? 'processed' : 'none';
}

export class OpenFlows {
  /** True if the queue can have a worker that does not know the delivery property `failed_child`. */
  hasOldWorker: (queue: string, at: Instant) => boolean = () => false;
  readonly #lifecycle: MessageLifecycle;
  readonly #tables: FlowTables;
  readonly #rows: JobTable<OpenParent>;

  constructor(lifecycle: MessageLifecycle, tables: FlowTables) {
    this.#lifecycle = lifecycle;
    this.#tables = tables;
    this.#rows = lifecycle.jobTables.open('queues.flows.open', OPEN_ROW, { since: 7 });
  }

  get(queue: string, id: number): OpenParent | undefined {
    return this.#rows.get(queue, id);
  }

  countOf(parent: JobKey, standing: ChildStanding): number {
    return this.get(...parent)?.counts[CHILD_STANDINGS.indexOf(standing)] ?? 0;
  }

  failedChildOf(parent: JobKey): [queue: string, key: string] | undefined {
    const position = this.get(...parent)?.failedChild ?? null;
    const record = position === null ? undefined : this.#tables.children.get(parent, position);
    return record && [record.queue, record.key ?? ''];
  }

  /** Opens a job's flow. `records` are its present children, with their keys and standings. */
  open(parent: JobKey, records: readonly ChildRecord[]): void {
    const isWaiting =
      this.#stateOf(parent) === 'blocked' && this.#lifecycle.features.blockReasonOf(...parent) === 'children';
    const counts = CHILD_STANDINGS.map((name) => records.filter(({ standing }) => standing === name).length);
    this.#rows.put(...parent, { ...NEW_PARENT, isWaiting, counts }, true);
    const pendingCount = this.countOf(parent, 'unprocessed');
    this.#tables.parents.put(...parent, { childCount: records.length, pendingCount, resultBytes: 0 });
    for (const [position, record] of records.entries()) this.#tables.children.replace(parent, position, record);
  }

  /** Announces children, so that the parent keeps waiting until all of them are attached. Negative once they are. */
  expect(parent: JobKey, count: number): void {
    this.#change(parent, {
      expectedCount: Math.min(Math.max(0, (this.get(...parent)?.expectedCount ?? 0) + count), 2 ** 32),
    });
  }

  /** Blocks a ready job until no child is unprocessed. */
  wait(parent: JobKey, delay_ms: number): void {
    const location = this.#lifecycle.locate(...parent);
    if (location === undefined) return;
    this.#change(parent, { isWaiting: true, delay_ms });
    this.#lifecycle.block(parent[0], location);
  }

  /** False if the job has another parent, or would become its own ancestor. */
  canAttach(child: JobKey, parent: JobKey, at: Instant): boolean {
    const { links, parents } = this.#tables;
    const current = links.get(...child)?.parent;
    if (current !== undefined && parents.get(...current) !== undefined) return isSameJob(current, parent);
    if (parents.get(...child) === undefined) return !isSameJob(child, parent);
    let depth = 0;
    for (let job: JobKey | undefined = parent; job !== undefined; job = links.get(...job)?.parent) {
      at.work?.spend(1);
      if (isSameJob(job, child) || ++depth > OPEN_FLOW_DEPTH_MAX) return false;
    }
    return true;
  }

  /** Attaches a new or existing job. `result` is that of a completed job. `releaseIfDone` must follow. */
  attach([queue, id]: JobKey, key: string, parent: JobKey, onDead: OpenChildPolicy, result: Buffer | null): void {
    const { links, parents, children } = this.#tables;
    const link = links.get(queue, id);
    const isAttached = link !== undefined && isSameJob(link.parent, parent) && children.findLinked([queue, id], link);
    const position = isAttached ? link.position : (parents.get(...parent)?.childCount ?? 0);
    links.put(queue, id, { parent, position, onDead }, link === undefined);
    const state = this.#stateOf([queue, id]);
    const status = state === undefined ? 'completed' : state === 'dead' ? state : 'live';
    this.#putRecord(parent, position, {
      queue,
      id,
      key,
      status,
      result,
      error: '',
      standing: standingOf(status, 'wait'),
    });
  }

  /** Appends an imported child without applying its policy again. Without a policy, only its outcome remains. */
  restore(parent: JobKey, record: ChildRecord, onDead: OpenChildPolicy | undefined, failsParent: boolean): void {
    const position = this.#tables.parents.get(...parent)?.childCount ?? 0;
    if (onDead !== undefined) this.#tables.links.put(record.queue, record.id, { parent, position, onDead }, true);
    this.#putRecord(parent, position, record);
    if (failsParent) this.#change(parent, { failedChild: position });
  }

  /** Applies a child's new status. `result` is the result of a completed child, or the encoded failure of a dead one. */
  onChildChanged(child: JobKey, link: ChildLink, change: ChildStatus, at: Instant): void {
    const { parent, position, onDead } = link;
    const record = this.#tables.children.findLinked(child, link);
    if (record === undefined) return;
    const { status } = change;
    // The parent keeps the outcome of a child that is removed afterwards.
    if (status === 'removed' && record.standing !== 'unprocessed' && record.standing !== 'none') return;
    const standing = record.standing === 'none' ? 'none' : standingOf(status, onDead);
    const result = standing === 'processed' || standing === 'ignored' ? change.result : null;
    this.#putRecord(parent, position, { ...record, ...change, result, standing });
    if (record.standing !== 'unprocessed') return;
    if (standing === 'failed') this.#reportFailure(parent, position, record, at);
    else if (status === 'dead' && onDead === 'continue') this.#release(parent, at);
    else this.releaseIfDone(parent, at, status === 'removed');
  }

  onParentDead(parent: JobKey): void {
    this.#change(parent, { isWaiting: false, failedChild: null });
  }

  releaseIfDone(parent: JobKey, at: Instant, skipsDelay = false): void {
    if (this.get(...parent)?.expectedCount === 0 && this.countOf(parent, 'unprocessed') === 0)
      this.#release(parent, at, skipsDelay);
  }

  #reportFailure(parent: JobKey, position: number, { queue, id }: ChildRecord, at: Instant): void {
    const location = this.#lifecycle.locate(...parent);
    const state = this.#stateOf(parent);
    if (state === 'dead') return;
    this.#change(parent, { failedChild: position });
    if (state === 'blocked' && this.hasOldWorker(parent[0], at))
      this.#tables.failures.add(parent, `child ${id} of queue ${queue} is dead`, at);
    else if (state === 'delayed' && location?.page.recordAt(location.slot).holder === 0) {
      this.#lifecycle.requeue(parent[0], location, 'unstarted', 0, at);
      // BullMQ reports every parent that a child releases as coming from `waiting-children`.
      this.#lifecycle.lifecycleEvents.onWaiting(...parent, BLOCKED_STATE);
      this.#place(parent);
    } else this.#release(parent, at);
  }

  #release(parent: JobKey, at: Instant, skipsDelay = false): void {
    const { isWaiting, delay_ms } = this.get(...parent) ?? NEW_PARENT;
    if (!isWaiting) return;
    this.#change(parent, { isWaiting: false, delay_ms: 0 });
    this.#lifecycle.unblock(...parent, 'children', delay_ms > 0 && !skipsDelay ? dueTimeAfter(at, delay_ms) : 0);
    this.#place(parent);
  }

  #place([queue, id]: JobKey): void {
    const { messages, positions } = this.#lifecycle;
    positions.move(queue, id, messages.find(queue)?.backlogOf(PRIORITY.highest)?.find(id) ? 'front' : 'back');
    // A child of another queue can end outside a queue command, for example by a timeout.
    this.#lifecycle.wake(queue);
  }

  #putRecord(parent: JobKey, position: number, record: ChildRecord): void {
    const { children, parents } = this.#tables;
    const previous = children.replace(parent, position, record);
    const counts = CHILD_STANDINGS.map(
      (standing) =>
        this.countOf(parent, standing) + Number(record.standing === standing) - Number(previous?.standing === standing),
    );
    this.#change(parent, { counts });
    const childCount = Math.max(position + 1, parents.get(...parent)?.childCount ?? 0);
    parents.put(...parent, { childCount, pendingCount: this.countOf(parent, 'unprocessed'), resultBytes: 0 });
  }

  #change(parent: JobKey, change: Partial<OpenParent>): void {
    const row = this.get(...parent);
    if (row !== undefined) this.#rows.put(...parent, { ...row, ...change });
  }

  #stateOf(job: JobKey): MessageState | undefined {
    const location = this.#lifecycle.locate(...job);
    return location && stateNameAt(location);
  }
}

export function isSameJob(a: JobKey, b: JobKey): boolean {
  return a[0] === b[0] && a[1] === b[1];
}
