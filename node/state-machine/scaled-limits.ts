/** Raises the limits of each shard in a cluster with few shards, so that it can store as much as one with 32. */
import type { LimitDeclaration } from '../../protocol/schema/services/service.js';
import { mergeDeclarations } from '../../protocol/schema/services/services.js';
import { RULES_V5 } from '../engine/rules.js';
import { CACHE_LINE_LIMITS } from '../services/cache/limits.js';
import { QUEUE_LIMITS } from '../services/queues/core/limits.js';

/** The number of shards from which the limits apply as declared. */
export const UNSCALED_SHARD_COUNT = 32;

const SCALED_NAMES: ReadonlySet<string> = new Set([
  'full_queues_max',
  ...Object.entries<LimitDeclaration>(mergeDeclarations('limits')).flatMap(([name, { isScaled }]) =>
    isScaled ? name : [],
  ),
]);

/** The limits of one shard. They change in place at the rules switch, so a service must not keep a copy of a value. */
export class ScaledLimits {
  readonly queue = { ...QUEUE_LIMITS };
  readonly cacheLines = { ...CACHE_LINE_LIMITS };
  readonly #capacityFactor: number;

  /** All replicas have the same `shardCount`, because it is part of the cluster's identity. */
  constructor(shardCount: number) {
    this.#capacityFactor = Math.ceil(UNSCALED_SHARD_COUNT / shardCount);
  }

  setRulesVersion(version: number): void {
    const factor = version >= RULES_V5 ? this.#capacityFactor : 1;
    scale(this.queue, QUEUE_LIMITS, factor);
    scale(this.cacheLines, CACHE_LINE_LIMITS, factor);
  }
}

function scale(limits: Record<string, number>, declared: object, factor: number): void {
  for (const [name, value] of Object.entries(declared)) if (SCALED_NAMES.has(name)) limits[name] = value * factor;
}
