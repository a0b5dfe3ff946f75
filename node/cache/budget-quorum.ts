/**
 * Finds the budget for evictable keys that a majority of a shard's replicas can hold. As with `KEY_PRESSURE`, each node
 * reports its own value, and the best majority of the reachable replicas counts.
 */
import { bestMajorityOf } from '../../protocol/schema/primitives/replication.js';
import type { BudgetReport, Gossip } from '../network/gossip.js';

/** A replica still counts for this long after its link breaks, because a reconnection cannot undo evictions. */
const ABSENCE_GRACE_MS = 3000;
/** A budget moves with every write, so it is reported again only once it has changed by this fraction. */
const REPORT_TOLERANCE = 1 / 64;

export interface BudgetQuorumHost {
  readonly self: string;
  gossip(): Gossip;
  connectedPeers(): readonly string[];
  replicasOf(group: string): readonly string[];
}

export class BudgetQuorum {
  readonly #host: BudgetQuorumHost;
  #own: BudgetReport | undefined;
  #reported: BudgetReport | undefined;
  /** The monotonic time at which the grace period of each unreachable replica ends. */
  #graceEndByPeer = new Map<string, number>();
  #now = 0;

  constructor(host: BudgetQuorumHost) {
    this.#host = host;
  }

  /** The monotonic time at which the next grace period ends, or Infinity. */
  get deadline(): number {
    return Math.min(...[...this.#graceEndByPeer.values()].filter((end) => end > this.#now));
  }

  /** Records and reports this node's budgets. Must precede `budgetOf` in each check. */
  update(own: BudgetReport, now: number): void {
    const { self } = this.#host;
    const peers = this.#host.connectedPeers();
    const graceEndByPeer = new Map<string, number>();
    for (const [group] of own.shards) {
      const replicas = this.#host.replicasOf(group);
      const absent = replicas.filter((id) => id !== self && !peers.includes(id));
      // After an outage, the first replica to return must not decide alone what the next one would have overruled.
      if (absent.length >= replicas.length / 2) for (const id of absent) graceEndByPeer.set(id, now + ABSENCE_GRACE_MS);
      for (const id of absent)
        if (!graceEndByPeer.has(id)) graceEndByPeer.set(id, this.#graceEndByPeer.get(id) ?? now + ABSENCE_GRACE_MS);
    }
    this.#graceEndByPeer = graceEndByPeer;
    this.#own = own;
    this.#now = now;
    // A node without space reports even if it has no evictable keys, because it may have stopped following its shards.
    if (this.#reported ? isSimilar(own, this.#reported) : own.shards.length === 0 && own.bytes_max > 0) return;
    this.#reported = own;
    this.#host.gossip().setEvictionBudget(own);
  }

  /** Returns the lowest budget within the best majority of a shard's replicas, or Infinity if none is reachable. */
  budgetOf(group: string, bytesOf: (report: BudgetReport) => number): number {
    const gossip = this.#host.gossip();
    const replicas = this.#host.replicasOf(group);
    const budgets: number[] = [];
    for (const id of replicas) {
      const report = id === this.#host.self ? this.#own : gossip.evictionBudgetOf(id);
      const graceEnd = this.#graceEndByPeer.get(id);
      if (graceEnd !== undefined && graceEnd <= this.#now) continue;
      budgets.push(report === undefined ? Number.POSITIVE_INFINITY : bytesOf(report));
    }
    const majority = bestMajorityOf(budgets, replicas.length, (a, b) => b - a);
    return majority.length > replicas.length / 2 ? Math.min(...majority) : Number.POSITIVE_INFINITY;
  }
}

/** A shard that the report omits has no keys on that node yet, and so can use at most the node's budget. */
export function shardBudgetOf({ bytes_max, shards }: BudgetReport, group: string): number {
  return shards.find(([id]) => id === group)?.[1] ?? bytes_max;
}

function isSimilar(a: BudgetReport, b: BudgetReport): boolean {
  const isNear = (x: number, y: number) => Math.abs(x - y) <= y * REPORT_TOLERANCE;
  return (
    isNear(a.bytes_max, b.bytes_max) &&
    [...a.shards, ...b.shards].every(([group]) => isNear(shardBudgetOf(a, group), shardBudgetOf(b, group)))
  );
}
