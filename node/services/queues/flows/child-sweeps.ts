/** Removes the descendants of jobs. A large flow takes several log entries, which follow even if the caller has died. */
import { flag, u53 } from '../../../../protocol/encoding/fields.js';
import { EntryBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobKey } from '../core/job-feature.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ChildRecord } from './child-records.js';
import type { FlowTables } from './flow-tables.js';
import { isSameJob } from './open-flows.js';

interface Sweep {
  /** The positions of the next child, and after the last one. */
  readonly next: number;
  readonly end: number;
  readonly includesFinished: boolean;
  /** The number of child records to delete afterwards, once the parent is gone. */
  readonly orphanCount: number;
}

export class ChildSweeps {
  readonly #sweeps: PagedIndex<JobKey, Sweep>;
  readonly #lifecycle: MessageLifecycle;
  readonly #tables: FlowTables;
  readonly #remove: (job: JobKey, at: Instant) => void;
  readonly #budget = new EntryBudget();

  constructor(
    tables: Tables,
    lifecycle: MessageLifecycle,
    flowTables: FlowTables,
    remove: (job: JobKey, at: Instant) => void,
  ) {
    const row = { ...recordRow({ next: u53, end: u53, includesFinished: flag, orphanCount: u53 }), since: 7 };
    this.#sweeps = openPagedV5(tables, 'queues.flows.sweeps', tupleKey('string', 'number'), row);
    this.#lifecycle = lifecycle;
    this.#tables = flowTables;
    this.#remove = remove;
  }

  get isActive(): boolean {
    return this.#sweeps.size > 0;
  }

  /** Call before the parent's own removal. A child in flight always stays, with its descendants. */
  start(parent: JobKey, includesFinished: boolean): void {
    const end = this.#tables.parents.get(...parent)?.childCount ?? 0;
    if (end > 0) this.#sweeps.put(parent, { next: 0, end, includesFinished, orphanCount: 0 });
  }

  /** Returns true if a sweep still needs the records of a parent that is gone, and will delete them. */
  adoptRecords(parent: JobKey, orphanCount: number): boolean {
    const sweep = this.isActive ? this.#sweeps.get(parent) : undefined;
    if (sweep !== undefined) this.#sweeps.put(parent, { ...sweep, orphanCount });
    return sweep !== undefined;
  }

  advance(at: Instant): void {
    while (this.isActive && this.#budget.isAvailable(at)) {
      this.#budget.spend(1);
      const [parent, sweep] = this.#sweeps.first() as [JobKey, Sweep];
      if (sweep.next < sweep.end) {
        this.#sweeps.put(parent, { ...sweep, next: sweep.next + 1 });
        this.#removeChild(parent, sweep, at);
        continue;
      }
      this.#sweeps.delete(parent);
      if (sweep.orphanCount > 0) this.#tables.children.discard(parent, sweep.orphanCount, at);
    }
  }

  #removeChild(parent: JobKey, { next, includesFinished }: Sweep, at: Instant): void {
    const { queue, id, standing, result } = this.#tables.children.get(parent, next) as ChildRecord;
    at.work?.spend(0, result?.length);
    const link = this.#tables.links.get(queue, id);
    if (link === undefined || !isSameJob(link.parent, parent) || standing === 'none') return;
    const location = this.#lifecycle.locate(queue, id);
    const state = location && stateNameAt(location);
    if (state === 'taken' || (!includesFinished && (state === undefined || state === 'dead'))) return;
    this.start([queue, id], includesFinished);
    this.#remove([queue, id], at);
  }
}
