/**
 * Where the replicas of each shard should be. Which members vote in a shard now is told by its own Raft configuration. That is changed step by step until it
 * matches; then the placement is settled.
 */
import { flag, list, text, tuple, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { shardGroupNames } from '../../../protocol/shards.js';
import type { ShardMove } from '../entry.js';
import { compareStrings, stringKey } from '../keys.js';
import type { RowCodec } from '../stored-table.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';

/** Where a shard should be. */
export interface Placement {
  readonly group: string;
  /** Ids of the members that should have a replica, sorted; at least one. */
  readonly replicas: readonly string[];
  /** The replica that should lead when it can, or ''. */
  readonly leader: string;
  /** Counts from 1, and rises whenever replicas or leader change: a move that was planned for an older epoch has no effect. */
  readonly epoch: number;
  /** True when the group's configuration consists of these replicas. */
  readonly settled: boolean;
}

const id = text(LIMITS.id_length_max);
const PLACEMENT = tuple(list(id, LIMITS.members_max), id, u53, flag);
export const PLACEMENT_ROW: RowCodec<string, Placement> = {
  pack: ({ replicas, leader, epoch, settled }) => [replicas, leader, epoch, settled],
  unpack(packed, group) {
    const [replicas, leader, epoch, settled] = PLACEMENT.check(packed);
    return { group, replicas, leader, epoch, settled };
  },
};

export class PlacementTable {
  readonly #rows: Table<string, Placement>;
  readonly #onChange: (index: number) => void;

  /** `changed` is called with the index of each entry that changes a placement. */
  constructor(tables: Tables, onChange: (index: number) => void) {
    this.#rows = tables.open('cluster.shards', stringKey, PLACEMENT_ROW);
    this.#onChange = onChange;
  }

  /** The placement of a shard; undefined when there is no such shard. */
  find(group: string): Placement | undefined {
    return this.#rows.get(group);
  }

  /** All placements, by the names of the shards. */
  *all(): IterableIterator<Placement> {
    for (const [, placement] of this.#rows.scan()) yield placement;
  }

  /** True while some shard should have a replica on that node. */
  hasReplicaOn(node: string): boolean {
    return [...this.all()].some(({ replicas }) => replicas.includes(node));
  }

  /** Places all shards on the first members. */
  bootstrap(shards: number, replicas: readonly string[], index: number): void {
    for (const group of shardGroupNames(shards))
      this.#put({ group, replicas, leader: '', epoch: 1, settled: true }, index);
  }

  /** Changes where a shard should be, if the move was planned for the present epoch. `mayTake`: true for nodes that may get a new replica. */
  place([group, epoch, nodes, leader]: ShardMove, canHost: (node: string) => boolean, index: number): void {
    const current = this.#rows.get(group);
    if (current?.epoch !== epoch) return;
    const replicas = [...new Set(nodes)].sort(compareStrings);
    const isCurrent = (node: string): boolean => current.replicas.includes(node);
    if (replicas.length === 0 || !replicas.every((node) => isCurrent(node) || canHost(node))) return;
    if (leader !== '' && !replicas.includes(leader)) return;
    const hasSameReplicas = replicas.length === current.replicas.length && replicas.every(isCurrent);
    if (hasSameReplicas && leader === current.leader) return;
    this.#put({ group, replicas, leader, epoch: epoch + 1, settled: hasSameReplicas && current.settled }, index);
  }

  /** The shard has the replicas that were wanted at that epoch. */
  settle(group: string, epoch: number, index: number): void {
    const current = this.#rows.get(group);
    if (current?.epoch === epoch && !current.settled) this.#put({ ...current, settled: true }, index);
  }

  #put(placement: Placement, index: number): void {
    this.#rows.put(placement.group, placement);
    this.#onChange(index);
  }
}
