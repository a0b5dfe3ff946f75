/**
 * Keeps the evictable keys of this node's shards within their budget. Disks and reads differ between nodes, so a node
 * decides, and sends its decision through the log as a `line.evict`. A repeated or late command evicts nothing more.
 */
import type { EvictableKeysState } from '../../protocol/schema/node-state.js';
import type { FieldsOf } from '../../protocol/schema/operations.js';
import { shardGroupName, shardOf } from '../../protocol/schema/shards.js';
import type { Replica } from '../replicas/replica.js';
import { CoherenceService } from '../services/cache/coherence-service.js';
import type { EvictionOrder } from '../services/cache/eviction-order.js';
import type { LineArbiter } from '../services/cache/line-arbiter.js';
import type { ServiceCounts } from '../state-machine/create-machines.js';
import { type EvictionBudget, planEviction } from './eviction-plan.js';

const CHECK_INTERVAL_MS = 50;
/** Evictable keys get this fraction of the disk space and of the key limit that other data leaves. */
const ROOM_FRACTION = 1 / 2;
/** A follower does not see the reads, so it evicts only to protect a disk that is smaller than the leader's. */
const FOLLOWER_ROOM_FRACTION = 3 / 4;
/** At this multiple of the budget, second chances no longer delay evictions. */
const URGENT_RATIO = 5 / 4;
/** The copies of idle near caches must not displace the keys in use, so they protect only this fraction of the keys. */
const COPY_PROTECTED_FRACTION = 1 / 4;

interface KeyEvictorGroups {
  readonly changeCount: number;
  readonly serviceCounts: ServiceCounts;
  shards(): Iterable<Replica>;
}

export interface KeyEvictorHost {
  readonly shardCount: number;
  /** The setting `evictable_bytes`. */
  readonly bytes_max: number;
  /** Returns the disk space by which keys can still grow. Negative if they are beyond their limit. */
  marginBytes(): number;
  /** Returns the session of this node's cache. */
  cacheSession(): number;
  evict(group: string, plan: FieldsOf<'line.evict'>, done: () => void): void;
}

interface Shard {
  readonly replica: Replica;
  readonly arbiter: LineArbiter;
  readonly order: EvictionOrder;
}

export class KeyEvictor {
  readonly #groups: KeyEvictorGroups;
  readonly #host: KeyEvictorHost;
  /** The shards that had evictable keys at the last check. */
  readonly #orderByGroup = new Map<string, EvictionOrder>();
  readonly #groupsInFlight = new Set<string>();
  /** For each shard that exceeds its budget, the number of keys that were spared since it has. */
  readonly #sparedByGroup = new Map<string, number>();
  /** How many more keys their copies can protect in the current pass over a shard's keys, which ends at `endRank`. */
  readonly #passByOrder = new WeakMap<EvictionOrder, { readonly endRank: number; protectable: number }>();
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  #checkedChangeCount = -1;
  #isOverBudget = false;

  constructor(groups: KeyEvictorGroups, host: KeyEvictorHost) {
    this.#groups = groups;
    this.#host = host;
  }

  get state(): EvictableKeysState {
    const shards = this.#shards();
    const bytes = sumOf(shards, ({ order }) => order.bytes);
    return {
      keys: sumOf(shards, ({ order }) => order.size),
      keys_max: sumOf(shards, keyBudgetOf),
      bytes,
      bytes_max: this.#byteBudget(bytes, true),
      evictions: this.#groups.serviceCounts.cacheLines.evictedKeys,
    };
  }

  /** Hot path. Counts a read at this node's cache as a use of the key. */
  onRead(key: string): void {
    if (this.#orderByGroup.size > 0)
      this.#orderByGroup.get(shardGroupName(shardOf(key, this.#host.shardCount)))?.recordRead(key);
  }

  /** Returns the monotonic time of the next check, or Infinity if none is needed, so that an idle node does not wake. */
  poll(now: number): number {
    const { changeCount } = this.#groups;
    if (now >= this.#nextCheckAt && (this.#orderByGroup.size > 0 || changeCount !== this.#checkedChangeCount)) {
      this.#nextCheckAt = now + CHECK_INTERVAL_MS;
      this.#checkedChangeCount = changeCount;
      this.#checkShards();
    }
    return this.#isOverBudget ? this.#nextCheckAt : Number.POSITIVE_INFINITY;
  }

  #checkShards(): void {
    const shards = this.#shards();
    const totalBytes = sumOf(shards, ({ order }) => order.bytes);
    this.#orderByGroup.clear();
    this.#isOverBudget = false;
    for (const shard of shards) {
      const { order, replica } = shard;
      const { id, isLeader } = replica.raft;
      if (order.size > 0) this.#orderByGroup.set(id, order);
      const nodeBytes_max = this.#byteBudget(totalBytes, isLeader);
      const budget = {
        keys_max: isLeader ? keyBudgetOf(shard) : Number.POSITIVE_INFINITY,
        // A shard can borrow what the others leave, because keys with one hash tag are all in one shard.
        bytes_max: Math.max(nodeBytes_max / shards.length, nodeBytes_max - (totalBytes - order.bytes)),
      };
      try {
        if (exceeds(order, budget)) this.#evict(shard, budget);
        else this.#sparedByGroup.delete(id);
      } catch (error) {
        replica.fail('state', error);
      }
    }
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
    this.#host.evict(id, plan, () => this.#groupsInFlight.delete(id));
  }

  #passOf(order: EvictionOrder) {
    const current = this.#passByOrder.get(order);
    if (current !== undefined && order.lastRank < current.endRank) return current;
    const pass = { endRank: order.lastRank + order.size, protectable: order.size * COPY_PROTECTED_FRACTION };
    this.#passByOrder.set(order, pass);
    return pass;
  }

  #byteBudget(usedBytes: number, isLeader: boolean): number {
    const roomBytes = Math.max(0, usedBytes + this.#host.marginBytes());
    return isLeader
      ? Math.min(this.#host.bytes_max, Math.floor(roomBytes * ROOM_FRACTION))
      : roomBytes * FOLLOWER_ROOM_FRACTION;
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
