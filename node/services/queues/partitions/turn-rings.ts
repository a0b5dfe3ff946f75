/**
 * The order in which partitions take turns. A queue has one ring per priority: a circular, doubly linked list of the
 * partitions that can deliver a job of that priority. Each change takes constant time and needs no range scan.
 *
 * The jobs without a partition have a permanent place in each ring, so that adding such a job changes no row.
 */
import { list, text, tuple, u32 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { type RowCodec, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

/** The member of a ring that stands for the jobs without a partition. */
export const NO_PARTITION = '';

/** The member of a ring that delivers next. */
export interface Turn {
  readonly priority: number;
  readonly partition: string;
}

interface Link {
  readonly previous: string;
  readonly next: string;
}

/** (queue, priority, partition) */
type LinkKey = TupleKey<readonly ['string', 'number', 'string']>;

const NAME = text(LIMITS.name_length_max);
const LINK_ROW: PagedRowCodec<LinkKey, Link> = {
  since: 6,
  ...recordRow({ previous: NAME, next: NAME }),
  bytesOf: ([queue, , partition], { previous, next }) =>
    80 + queue.length + partition.length + previous.length + next.length,
};
const TURN_LIST = list(tuple(u32, NAME), PRIORITY.highest + 1);
const TURNS_ROW: RowCodec<unknown, readonly Turn[]> = {
  since: 6,
  pack: (turns) => turns.map(({ priority, partition }) => [priority, partition]),
  unpack: (packed) => TURN_LIST.check(packed).map(([priority, partition]) => ({ priority, partition })),
};
/** The link of `NO_PARTITION` in a ring without partitions. Such a ring has no rows. */
const ONLY_LINK: Link = { previous: NO_PARTITION, next: NO_PARTITION };

export class TurnRings {
  readonly #links: PagedIndex<LinkKey, Link>;
  /** The turn of each ring, highest priority first. Only a queue with ready jobs has a row. */
  readonly #turnsByQueue: Table<string, readonly Turn[]>;

  constructor(tables: Tables) {
    this.#links = openPagedV5(tables, 'queues.partitions.links', tupleKey('string', 'number', 'string'), LINK_ROW);
    this.#turnsByQueue = tables.open('queues.partitions.turns', stringKey, TURNS_ROW);
  }

  /** Returns the turn in the queue's ring with the highest priority, or undefined if no partition can deliver. */
  firstTurn(queue: string): Turn | undefined {
    return this.#turnsByQueue.size === 0 ? undefined : this.#turnsByQueue.get(queue)?.[0];
  }

  /** Returns the partition that has the turn, or that gets it if no job without a partition takes it. */
  partitionAt(queue: string, { priority, partition }: Turn): string {
    return partition === NO_PARTITION ? this.#linkOf(queue, priority, partition).next : partition;
  }

  /** Gives the turn to the member after `partition`. */
  passTurn(queue: string, priority: number, partition: string): void {
    this.#setTurn(queue, priority, this.#linkOf(queue, priority, partition).next);
  }

  /** Adds a partition, whose turn comes after that of all other members. */
  join(queue: string, priority: number, partition: string): void {
    const next = this.#turnIn(queue, priority);
    if (next === undefined) {
      this.#links.put([queue, priority, NO_PARTITION], { previous: partition, next: partition }, true);
      this.#links.put([queue, priority, partition], ONLY_LINK, true);
      this.#setTurn(queue, priority, NO_PARTITION);
      return;
    }
    const { previous } = this.#linkOf(queue, priority, next);
    this.#links.put([queue, priority, partition], { previous, next }, true);
    this.#relink(queue, priority, previous, { next: partition });
    this.#relink(queue, priority, next, { previous: partition });
  }

  leave(queue: string, priority: number, partition: string): void {
    const { previous, next } = this.#linkOf(queue, priority, partition);
    this.#links.delete([queue, priority, partition]);
    if (previous === next) {
      this.#links.delete([queue, priority, NO_PARTITION]);
      this.#setTurn(queue, priority, undefined);
      return;
    }
    this.#relink(queue, priority, previous, { next });
    this.#relink(queue, priority, next, { previous });
    if (this.#turnIn(queue, priority) === partition) this.#setTurn(queue, priority, next);
  }

  *turnsOf(queue: string): Iterable<Turn> {
    for (const { priority, partition: first } of this.#turnsByQueue.get(queue) ?? []) {
      let partition = first;
      do {
        yield { priority, partition };
        partition = this.#linkOf(queue, priority, partition).next;
      } while (partition !== first);
    }
  }

  /** Gives a member the last turn. Does nothing if the ring lacks the member. */
  moveToBack(queue: string, priority: number, partition: string): void {
    const link = this.#links.get([queue, priority, partition]);
    const turn = this.#turnIn(queue, priority);
    if (link === undefined || link.next === turn) return;
    if (turn === partition) this.#setTurn(queue, priority, link.next);
    else {
      this.leave(queue, priority, partition);
      this.join(queue, priority, partition);
    }
  }

  #turnIn(queue: string, priority: number): string | undefined {
    return this.#turnsByQueue.get(queue)?.find((turn) => turn.priority === priority)?.partition;
  }

  #setTurn(queue: string, priority: number, partition: string | undefined): void {
    const turns = this.#turnsByQueue.get(queue)?.filter((turn) => turn.priority !== priority) ?? [];
    if (partition !== undefined) turns.push({ priority, partition });
    turns.sort((a, b) => b.priority - a.priority);
    if (turns.length === 0) this.#turnsByQueue.delete(queue);
    else this.#turnsByQueue.put(queue, turns);
  }

  #linkOf(queue: string, priority: number, partition: string): Link {
    return this.#links.get([queue, priority, partition]) as Link;
  }

  #relink(queue: string, priority: number, partition: string, change: Partial<Link>): void {
    this.#links.put([queue, priority, partition], { ...this.#linkOf(queue, priority, partition), ...change });
  }
}
