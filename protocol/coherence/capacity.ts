/** Tracks the number and size of a cache's lines, and selects the cache line to evict when a limit is exceeded. */
import type { EvictionPolicyName } from './actions.js';
import type { CacheLine } from './cache-line.js';
import { type EvictionPolicy, LruPolicy, SievePolicy } from './eviction-policy.js';

/** Approximate memory that a cache line uses in addition to its key and value. */
export const LINE_OVERHEAD_BYTES = 300;

export class CacheCapacity<R> {
  lines_max: number;
  bytes_max: number;
  #policyName: EvictionPolicyName;
  #policy: EvictionPolicy<R>;
  #bytes = 0;

  constructor(lines_max: number, bytes_max: number, policy: EvictionPolicyName) {
    this.lines_max = lines_max;
    this.bytes_max = bytes_max;
    this.#policyName = policy;
    this.#policy = createPolicy(policy);
  }

  get policy(): EvictionPolicyName {
    return this.#policyName;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get lineCount(): number {
    return this.#policy.size;
  }

  /** Switches the eviction policy, and preserves the eviction order of the cache lines. */
  set policy(name: EvictionPolicyName) {
    this.#policyName = name;
    const previous = this.#policy;
    this.#policy = createPolicy(name);
    for (let line = previous.nextToEvict(); line !== undefined; line = previous.nextToEvict()) {
      previous.remove(line);
      this.#policy.add(line);
    }
  }

  add(line: CacheLine<R>): void {
    this.#policy.add(line);
    this.#bytes += sizeOf(line);
  }

  remove(line: CacheLine<R>): void {
    if (!line.isInEvictionList) return;
    this.#policy.remove(line);
    this.#bytes -= sizeOf(line);
  }

  touch(line: CacheLine<R>): void {
    if (line.isInEvictionList) this.#policy.touch(line);
  }

  /** Updates the byte count. Must be called before `value` replaces the cache line's current value. */
  accountForValue(line: CacheLine<R>, value: Buffer | null): void {
    if (line.isInEvictionList) this.#bytes += bytesOf(value) - bytesOf(line.newestRecord.value);
  }

  /** Returns the cache lines that were used last, or with SIEVE those that were added last. */
  newestLines(count_max: number): CacheLine<R>[] {
    const lines: CacheLine<R>[] = [];
    for (let line = this.#policy.newest; line !== undefined && lines.length < count_max; line = line.older)
      lines.push(line);
    return lines;
  }

  nextToEvict(): CacheLine<R> | undefined {
    const isOverLimit = this.#policy.size > this.lines_max || this.#bytes > this.bytes_max;
    return isOverLimit ? this.#policy.nextToEvict() : undefined;
  }
}

function createPolicy<R>(name: EvictionPolicyName): EvictionPolicy<R> {
  return name === 'sieve' ? new SievePolicy() : new LruPolicy();
}

function sizeOf({ key, newestRecord }: CacheLine): number {
  return LINE_OVERHEAD_BYTES + key.length + bytesOf(newestRecord.value);
}

function bytesOf(value: Buffer | null): number {
  return value?.length ?? 0;
}
