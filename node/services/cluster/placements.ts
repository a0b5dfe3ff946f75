/** The target replicas of each shard. A placement is settled once the shard's Raft configuration has reached it. */
import { flag, list, text, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { shardGroupNames } from '../../../protocol/schema/shards.js';
import type { ShardMove } from '../../engine/log-entries.js';
import { type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { compareStrings, stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

export interface Placement {
  readonly group: string;
  /** Sorted IDs of the members that should have a replica. Never empty. */
  readonly replicas: readonly string[];
  /** ID of the shard's preferred leader, or '' if there is no preference. */
  readonly leader: string;
  /** Placement version, from 1. Rises when the replicas or leader change. Moves for an older epoch are ignored. */
  readonly epoch: number;
  /** True if the shard's Raft configuration matches `replicas`. */
  readonly settled: boolean;
}

const NODE_ID_FIELD = text(LIMITS.id_length_max);
export const PLACEMENT_ROW: RowCodec<string, Placement> = recordRow(
  { replicas: list(NODE_ID_FIELD, LIMITS.members_max), leader: NODE_ID_FIELD, epoch: u53, settled: flag },
  (group: string) => ({ group }),
);

export class PlacementTable {
  readonly #rows: Table<string, Placement>;
  readonly #onChange: (index: number) => void;

  constructor(tables: Tables, onChange: (index: number) => void) {
    this.#rows = tables.open('cluster.shards', stringKey, PLACEMENT_ROW);
    this.#onChange = onChange;
  }

  find(group: string): Placement | undefined {
    return this.#rows.get(group);
  }

  /** Yields all placements, ordered by shard name. */
  *all(): IterableIterator<Placement> {
    for (const [, placement] of this.#rows.scan()) yield placement;
  }

  hasReplicaOn(node: string): boolean {
    return [...this.all()].some(({ replicas }) => replicas.includes(node));
  }

  bootstrap(shards: number, replicas: readonly string[], index: number): void {
    for (const group of shardGroupNames(shards))
      this.#put({ group, replicas, leader: '', epoch: 1, settled: true }, index);
  }

  /** Applies a move if it was planned for the current epoch. `canHost` is true for nodes that can get a new replica. */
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

  /** Records that the shard has reached the target replicas of the given epoch. */
  settle(group: string, epoch: number, index: number): void {
    const current = this.#rows.get(group);
    if (current?.epoch === epoch && !current.settled) this.#put({ ...current, settled: true }, index);
  }

  #put(placement: Placement, index: number): void {
    this.#rows.put(placement.group, placement);
    this.#onChange(index);
  }
}
