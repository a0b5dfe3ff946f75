/** Stores each partition's ready jobs in delivery order, and how many of its jobs are in flight. */
import { flag, list, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { EMPTY_ID_LIST, type IdList, IdLists, NEXT_IDS_MAX } from '../core/id-lists.js';

/** (queue, partition) */
export type PartitionKey = TupleKey<readonly ['string', 'string']>;
type OverflowKey = TupleKey<readonly ['string', 'string', 'number', 'number']>;

interface ReadyList extends IdList {
  readonly priority: number;
}

export interface Partition {
  /** One list for each priority that has ready jobs, highest priority first. */
  readonly readyLists: readonly ReadyList[];
  readonly inFlightCount: number;
  /** True if the partition is in the ring of its highest priority (see `TurnRings`). */
  readonly isInRing: boolean;
}

const IDLE_PARTITION: Partition = { readyLists: [], inFlightCount: 0, isInRing: false };

const PARTITION_FIELDS = tuple(list(tuple(u32, list(u53, NEXT_IDS_MAX), u53), PRIORITY.highest + 1), u53, flag);
const PARTITION_ROW: PagedRowCodec<PartitionKey, Partition> = {
  since: 6,
  pack: ({ readyLists, inFlightCount, isInRing }) => [
    readyLists.map(({ priority, nextIds, overflowCount }) => [priority, nextIds, overflowCount]),
    inFlightCount,
    isInRing,
  ],
  unpack(packed) {
    const [lists, inFlightCount, isInRing] = PARTITION_FIELDS.check(packed);
    const readyLists = lists.map(([priority, nextIds, overflowCount]) => ({ priority, nextIds, overflowCount }));
    return { readyLists, inFlightCount, isInRing };
  },
  bytesOf: ([queue, partition], { readyLists }) =>
    readyLists.reduce((bytes, { nextIds }) => bytes + 100 + 8 * nextIds.length, 120 + queue.length + partition.length),
};
const OVERFLOW_ROW: PagedRowCodec<OverflowKey, number> = {
  since: 6,
  ...numberRow,
  bytesOf: ([queue, partition]) => 48 + queue.length + partition.length,
};

export class PartitionTable {
  readonly #rows: PagedIndex<PartitionKey, Partition>;
  readonly #readyIds: IdLists<readonly [queue: string, partition: string, priority: number]>;

  constructor(tables: Tables) {
    this.#rows = openPagedV5(tables, 'queues.partitions', tupleKey('string', 'string'), PARTITION_ROW);
    const overflowKey = tupleKey('string', 'string', 'number', 'number');
    this.#readyIds = new IdLists(openPagedV5(tables, 'queues.partitions.overflow', overflowKey, OVERFLOW_ROW));
  }

  get size(): number {
    return this.#rows.size;
  }

  get(key: PartitionKey): Partition {
    return this.#rows.get(key) ?? IDLE_PARTITION;
  }

  put(key: PartitionKey, partition: Partition): void {
    this.#rows.put(key, partition);
  }

  delete(key: PartitionKey): void {
    this.#rows.delete(key);
  }

  /** Returns the names of up to `limit` partitions of a queue in ascending order, starting at `from`. */
  namesFrom(queue: string, from: string, limit: number): string[] {
    const names: string[] = [];
    for (const [[rowQueue, name]] of this.#rows.scan([queue, from]))
      if (rowQueue !== queue || names.push(name) === limit) break;
    return names;
  }

  /** Returns `partition` with a ready job added or removed. The caller must `put` the result. */
  changeReady(
    [queue, name]: PartitionKey,
    partition: Partition,
    change: 'add' | 'remove',
    priority: number,
    id: number,
  ): Partition {
    const previous = partition.readyLists.find((other) => other.priority === priority);
    const { nextIds, overflowCount } = this.#readyIds[change]([queue, name, priority], previous ?? EMPTY_ID_LIST, id);
    const readyLists = partition.readyLists.filter((other) => other !== previous);
    if (nextIds.length > 0) readyLists.push({ priority, nextIds, overflowCount });
    return { ...partition, readyLists: readyLists.sort((a, b) => b.priority - a.priority) };
  }
}

export function countReady({ readyLists }: Partition): number {
  return readyLists.reduce((count, { nextIds, overflowCount }) => count + nextIds.length + overflowCount, 0);
}
