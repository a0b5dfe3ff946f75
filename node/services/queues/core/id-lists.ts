/** Sorted lists of job IDs of any length, whose lowest ID can be read without a range scan of the state store. */
import type { PagedIndex } from '../../../engine/tables/paged-table.js';

/** The start of a list, which its owner stores in a row. */
export interface IdList {
  /** The lowest IDs, ascending. Empty only if the list is empty. */
  readonly nextIds: readonly number[];
  /** Number of further IDs, which are in the overflow table. */
  readonly overflowCount: number;
}

/** Maximum length of `nextIds`. A range scan of the state store is slow, so one scan fetches this many IDs. */
export const NEXT_IDS_MAX = 32;
export const EMPTY_ID_LIST: IdList = { nextIds: [], overflowCount: 0 };

/** `Owner` is the key that identifies one list. */
export class IdLists<Owner extends readonly unknown[]> {
  readonly #overflow: PagedIndex<readonly [...Owner, number], number>;

  constructor(overflow: PagedIndex<readonly [...Owner, number], number>) {
    this.#overflow = overflow;
  }

  /** Returns the list with `id`, which it must not have yet. */
  add(owner: Owner, { nextIds, overflowCount }: IdList, id: number): IdList {
    const isLast = id > (nextIds.at(-1) ?? 0);
    if (isLast && (overflowCount > 0 || nextIds.length === NEXT_IDS_MAX)) {
      this.#overflow.put([...owner, id], 0, true);
      return { nextIds, overflowCount: overflowCount + 1 };
    }
    const ids = [...nextIds, id];
    if (!isLast) ids.sort((a, b) => a - b);
    if (ids.length <= NEXT_IDS_MAX) return { nextIds: ids, overflowCount };
    this.#overflow.put([...owner, ids.pop() as number], 0, true);
    return { nextIds: ids, overflowCount: overflowCount + 1 };
  }

  /** Returns the list without `id`, which it must have. */
  remove(owner: Owner, { nextIds, overflowCount }: IdList, id: number): IdList {
    if (!nextIds.includes(id)) {
      this.#overflow.delete([...owner, id]);
      return { nextIds, overflowCount: overflowCount - 1 };
    }
    const ids = nextIds.filter((otherId) => otherId !== id);
    if (ids.length > 0 || overflowCount === 0) return { nextIds: ids, overflowCount };
    // Starting the scan at `id` skips the deleted rows of earlier jobs.
    for (const [key] of this.#overflow.scan([...owner, id]))
      if (ids.push(key.at(-1) as number) === Math.min(overflowCount, NEXT_IDS_MAX)) break;
    for (const otherId of ids) this.#overflow.delete([...owner, otherId]);
    return { nextIds: ids, overflowCount: overflowCount - ids.length };
  }
}
