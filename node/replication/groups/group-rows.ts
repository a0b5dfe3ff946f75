/** Reads the rows of one table of a Raft group from the state store, for tables that load rows on demand. */

import type { ReadBudget } from '../../engine/tables/read-cache.js';
import type { StoredRows } from '../../engine/tables/stored-rows.js';
import type { StoredRow } from '../../environment/state-store.js';
import type { GroupId } from '../../raft/types.js';

/** Reads the stored rows of Raft groups by their full keys, including the table prefix. */
export interface GroupRowSource {
  readRow(group: GroupId, key: Buffer): Buffer | undefined;
  rowsAfter(group: GroupId, key: Buffer): IterableIterator<StoredRow>;
}

export class GroupRows implements StoredRows {
  readonly budget: ReadBudget | undefined;
  readonly #source: GroupRowSource;
  readonly #group: GroupId;
  readonly #prefix: Buffer;

  constructor(source: GroupRowSource, group: GroupId, prefix: Buffer, budget?: ReadBudget) {
    this.budget = budget;
    this.#source = source;
    this.#group = group;
    this.#prefix = prefix;
  }

  get(key: Buffer): Buffer | undefined {
    return this.#source.readRow(this.#group, Buffer.concat([this.#prefix, key]));
  }

  *scanAfter(after: Buffer): IterableIterator<readonly [Buffer, Buffer]> {
    const { length } = this.#prefix;
    for (const { key, value } of this.#source.rowsAfter(this.#group, Buffer.concat([this.#prefix, after]))) {
      if (key.length < length || this.#prefix.compare(key, 0, length) !== 0) return;
      yield [key.subarray(length), value];
    }
  }
}
