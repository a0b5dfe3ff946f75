/**
 * Keeps the evictable keys of this node's shards within the budget of a majority of their replicas. Disks and reads
 * differ between nodes, so the leader decides, and sends its decision through the log as a `line.evict`. A repeated or
 * late command evicts nothing more.
 */
import type { EvictableKeysState } from '../../protocol/schema/node-state.js';
import type { FieldsOf } from '../../protocol/schema/operations.js';
import { shardGroupName, shardOf } from '../../protocol/schema/shards.js';
import type { Replica } from '../replication/replicas/replica.js';
import { CoherenceService } from '../services/cache/coherence-service.js';
import type { EvictionOrder } from '../services/cache/eviction-order.js';
import type { LineArbiter } from '../services/cache/line-arbiter.js';
import type { ServiceCounts } from '../state-machine/create-machines.js';
import { BudgetQuorum, type BudgetQuorumHost, shardBudgetOf } from './budget-quorum.js';
import { type EvictionBudget, planEviction } from './eviction-plan.js';

const CHECK_INTERVAL_MS = 50;
/** Evictable keys get this fraction of the disk space and of the key limit that other data leaves. */
const ROOM_FRACTION = 1 / 2;
/** A node logs a warning if its keys and the budget of a majority both exceed this multiple of its own budget. */
const OVERRULED_RATIO = 5 / 4;
/** At this multiple of the budget, second chances no longer delay evictions. */
const URGENT_RATIO = 5 / 4;
/** The copies of idle near caches must not displace the keys in use, so they protect only this fraction of the keys. */
const COPY_PROTECTED_FRACTION = 1 / 4;

interface KeyEvictorGroups {
  readonly changeCount: number;
  readonly serviceCounts: ServiceCounts;
  shards(): Iterable<Replica>;
}

export interface KeyEvictorHost extends BudgetQuorumHost {
  readonly shardCount: number;
  /** The setting `evictable_bytes`. */
  readonly bytes_max: number;
  /** Returns the disk space by which keys can still grow. Negative if they are beyond their limit. */
  marginBytes(): number;
  /** Returns the session of this node's cache. */
  cacheSession(): number;
  evict(group: string, plan: FieldsOf<'line.evict'>, done: () => void): void;
  onOverruled(fields: { readonly bytes: number; readonly bytes_max: number }): void;
}

interface Shard {
  readonly replica: Replica;
  readonly arbiter: LineArbiter;
  readonly order: EvictionOrder;
}

export class KeyEvictor {
  readonly #groups: KeyEvictorGroups;
  readonly #host: KeyEvictorHost;
  readonly #quorum: BudgetQuorum;
  /** The shards that had evictable keys at the last check. */
  readonly #orderByGroup = new Map<string, EvictionOrder>();
  readonly #groupsInFlight = new Set<string>();
  /** For each shard that exceeds its budget, the number of keys that were spared since it has. */
  readonly #sparedByGroup = new Map<string, number>();
  /** How many more keys their copies can protect in the current pass over a shard's keys, which ends at `endRank`. */
  readonly #passByOrder = new WeakMap<EvictionOrder, { readonly endRank: number; protectable: number }>();
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  #checkedChangeCount = -1;
  #checkedMarginBytes = 0;
  #isOverBudget = false;
  #isOverruled = false;
  #hasHadKeys = false;
  #latest: EvictableKeysState['latest'];

  constructor(groups: KeyEvictorGroups, host: KeyEvictorHost) {
    this.#groups = groups;
    this.#host = host;
    this.#quorum = new BudgetQuorum(host);
  }

  get state(): EvictableKeysState {
    const shards = this.#shards();
    const bytes = sumOf(shards, ({ order }) => order.bytes);
    return {
      keys: sumOf(shards, ({ order }) => order.size),
      keys_max: sumOf(shards, keyBudgetOf),
      bytes,
      bytes_max: this.#byteBudget(bytes),
      evictions: this.#groups.serviceCounts.cacheLines.evictedKeys,
      ...(this.#latest && { latest: this.#latest }),
    };
  }

  /** Undefined only until the node has had an evictable key, so that subscribers see the last key disappear. */
  get reportedState(): EvictableKeysState | undefined {
    const { state } = this;
    this.#hasHadKeys ||= state.keys + state.evictions > 0;
    return this.#hasHadKeys ? state : undefined;
  }

  /** Removes the name of the latest evicted key from the node's status. */
  clearLatest(): void {
    this.#latest = undefined;
  }

  /** Hot path. Counts a read at this node's cache as a use of the key. */
  onRead(key: string): void {
    if (this.#orderByGroup.size > 0)
      this.#orderByGroup.get(shardGroupName(shardOf(key, this.#host.shardCount)))?.recordRead(key);
  }

  /** Returns the monotonic time of the next check, or Infinity if none is needed, so that an idle node does not wake. */
  poll(now: number): number {
    const { changeCount } = this.#groups;
    const marginBytes = this.#host.marginBytes();
    const hasChanged = changeCount !== this.#checkedChangeCount || marginBytes !== this.#checkedMarginBytes;
    if (now >= this.#nextCheckAt && (this.#orderByGroup.size > 0 || hasChanged)) {
      this.#nextCheckAt = now + CHECK_INTERVAL_MS;
      this.#checkedChangeCount = changeCount;
      this.#checkedMarginBytes = marginBytes;
      this.#checkShards(now);
    }
    return this.#isOverBudget ? this.#nextCheckAt : Math.max(this.#nextCheckAt, this.#quorum.deadline);
  }

  #checkShards(now: number): void {
    const shards = this.#shards();
    const totalBytes = sumOf(shards, ({ order }) => order.bytes);
    const bytes_max = this.#byteBudget(totalBytes);
    // A shard can borrow what the others leave, because keys with one hash tag are all in one shard.
    const shareOf = ({ bytes }: EvictionOrder) =>
      Math.max(Math.floor(bytes_max / shards.length), bytes_max - (totalBytes - bytes));
    this.#orderByGroup.clear();
    for (const { order, replica } of shards) if (order.size > 0) this.#orderByGroup.set(replica.raft.id, order);
    const shares = [...this.#orderByGroup].map(([id, order]): [string, number] => [id, shareOf(order)]);
    this.#quorum.update({ kind: 'eviction_budget', bytes_max, shards: shares }, now);
    this.#warnIfOverruled(totalBytes, bytes_max);
    this.#isOverBudget = false;
    for (const shard of shards) {
      const { order, replica } = shard;
      const { id, isLeader } = replica.raft;
      if (!isLeader || order.size === 0) {
        this.#sparedByGroup.delete(id);
        continue;
      }
      const budget = {
        keys_max: keyBudgetOf(shard),
        bytes_max: this.#quorum.budgetOf(id, (report) => shardBudgetOf(report, id)),
      };
      try {
        if (exceeds(order, budget)) this.#evict(shard, budget);
        else this.#sparedByGroup.delete(id);
      } catch (error) {
        replica.fail('state', error);
      }
    }
  }

  /** Logs one warning each time that a majority with larger budgets takes this node beyond its own. */
  #warnIfOverruled(bytes: number, bytes_max: number): void {
    if (bytes <= bytes_max) this.#isOverruled = false;
    const toleratedBytes = bytes_max * OVERRULED_RATIO;
    if (this.#isOverruled || bytes <= toleratedBytes) return;
    this.#isOverruled = [...this.#orderByGroup.keys()].some((id) => {
      const majorityBytes = this.#quorum.budgetOf(id, (report) => report.bytes_max);
      return majorityBytes > toleratedBytes && Number.isFinite(majorityBytes);
    });
    if (this.#isOverruled) this.#host.onOverruled({ bytes, bytes_max });
  }

  #evict({ replica, arbiter, order }: Shard, budget: EvictionBudget): void {
    const { id } = replica.raft;
    this.#isOverBudget = true;
    if (this.#groupsInFlight.has(id) || order.firstDue() !== undefined) return;
    const ownSession = this.#host.cacheSession();
    const pass = this.#passOf(order);
    const readAgeOf = (key: string) => {
      const line = arbiter.directory.lines.get(key);
      // This node cannot see the hits of other caches, so a shared copy there counts as a read of medium age.
      const isShared = line?.owner === 0 && line.holds.some(({ session }) => session !== ownSession);
      return Math.min(
        order.readAgeOf(key),
        isShared && pass.protectable-- > 0 ? order.size / 4 : Number.POSITIVE_INFINITY,
      );
    };
    const sparedCount = this.#sparedByGroup.get(id) ?? 0;
    // If all keys are in use, further second chances would only reach the newest ones.
    const isUrgent = sparedCount >= order.size / 2 || exceeds(order, budget, URGENT_RATIO);
    const plan = planEviction(order, budget, readAgeOf, isUrgent);
    this.#sparedByGroup.set(id, sparedCount + plan.spared.length);
    this.#groupsInFlight.add(id);
    // Every replica applies an eviction, also when it replays its log, but only one node must report it.
    arbiter.onEvicted = (key) => {
      if (replica.raft.isLeader) this.#latest = { key, count: (this.#latest?.count ?? 0) + 1 };
    };
    this.#host.evict(id, plan, () => this.#groupsInFlight.delete(id));
  }

  #passOf(order: EvictionOrder) {
    const current = this.#passByOrder.get(order);
    if (current !== undefined && order.lastRank < current.endRank) return current;
    const pass = { endRank: order.lastRank + order.size, protectable: order.size * COPY_PROTECTED_FRACTION };
    this.#passByOrder.set(order, pass);
    return pass;
  }

  #byteBudget(usedBytes: number): number {
    const roomBytes = Math.max(0, usedBytes + this.#host.marginBytes());
    return Math.floor(Math.min(this.#host.bytes_max, roomBytes * ROOM_FRACTION));
  }

  #shards(): Shard[] {
    return [...this.#groups.shards()].flatMap((replica) => {
      const arbiter = replica.machine.service(CoherenceService)?.arbiter;
      if (arbiter === undefined || replica.suspended || replica.stopped !== null) return [];
      return { replica, arbiter, order: arbiter.directory.keys.evictionOrder };
    });
  }
}

function keyBudgetOf({ arbiter: { limits, directory }, order }: Shard): number {
  return Math.max(0, Math.floor((limits.cache_keys_max - directory.keys.size + order.size) * ROOM_FRACTION));
}

function exceeds({ size, bytes }: EvictionOrder, { keys_max, bytes_max }: EvictionBudget, ratio = 1): boolean {
  return size > keys_max * ratio || bytes > bytes_max * ratio;
}

function sumOf(shards: readonly Shard[], amountOf: (shard: Shard) => number): number {
  return shards.reduce((sum, shard) => sum + amountOf(shard), 0);
}
