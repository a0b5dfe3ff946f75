/**
 * The rows of a job table that earlier rules stored one by one, and that `RULES_V11` stores in blocks. An earlier row
 * stays where it is until it is deleted, so the switch of the rules moves no row.
 */
import { RULES_V11, type StateMachineRules } from '../../../engine/rules.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import type { RowObserver } from '../../../engine/tables/table.js';
import type { JobRowBlocks } from './job-row-blocks.js';

type JobKey = readonly [queue: string, id: number];

export class MigratingJobRows<V> {
  readonly #singles: PagedIndex<JobKey, V>;
  readonly #blocks: JobRowBlocks<V>;
  readonly #rules: StateMachineRules;

  constructor(singles: PagedIndex<JobKey, V>, blocks: JobRowBlocks<V>, rules: StateMachineRules) {
    this.#singles = singles;
    this.#blocks = blocks;
    this.#rules = rules;
  }

  get(key: JobKey): V | undefined {
    return this.#getSingle(key) ?? this.#blocks.get(key);
  }

  put(key: JobKey, row: V, isNew: boolean): void {
    if (this.#rules.version < RULES_V11 || (!isNew && this.#getSingle(key) !== undefined))
      this.#singles.put(key, row, isNew);
    else this.#blocks.put(key, row);
  }

  delete(key: JobKey): void {
    if (this.#getSingle(key) === undefined) this.#blocks.delete(key);
    else this.#singles.delete(key);
  }

  observe(observer: RowObserver<JobKey, V>): void {
    this.#singles.observe(observer);
    this.#blocks.observe(observer);
  }

  #getSingle(key: JobKey): V | undefined {
    return this.#singles.size === 0 ? undefined : this.#singles.get(key);
  }
}
