/** The room of a cache: how many lines it holds, how many bytes they take, and which line has to go when there are too many. */
import type { EvictionPolicyName } from './actions.js';
import type { CacheLine } from './line.js';
import { type EvictionPolicy, LruPolicy, SievePolicy } from './policy.js';

/** Bytes that a line takes besides its key and value, roughly. */
const LINE_OVERHEAD_BYTES = 300;

export class CacheCapacity<R> {
  lines_max: number;
  bytes_max: number;
  /** Chooses the line that has to go. */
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

  /** Bytes of all keys and values, roughly. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Changes the policy. The lines keep their order. */
  set policy(name: EvictionPolicyName) {
    this.#policyName = name;
    const previous = this.#policy;
    this.#policy = createPolicy(name);
    for (let line = previous.victim(); line !== undefined; line = previous.victim()) {
      previous.remove(line);
      this.#policy.add(line);
    }
  }

  add(line: CacheLine<R>): void {
    this.#policy.add(line);
    this.#bytes += sizeOf(line);
  }

  /** A line takes no room any more. */
  remove(line: CacheLine<R>): void {
    if (!line.isListed) return;
    this.#policy.remove(line);
    this.#bytes -= sizeOf(line);
  }

  /** A line was used. */
  touch(line: CacheLine<R>): void {
    if (line.isListed) this.#policy.touch(line);
  }

  /** A line is about to get another value. */
  accountForValue(line: CacheLine<R>, value: Buffer | null): void {
    if (line.isListed) this.#bytes += bytesOf(value) - bytesOf(line.newest.value);
  }

  /** The line that has to go; undefined while there is room for all. */
  nextToEvict(): CacheLine<R> | undefined {
    const isOverLimit = this.#policy.size > this.lines_max || this.#bytes > this.bytes_max;
    return isOverLimit ? this.#policy.victim() : undefined;
  }
}

function createPolicy<R>(name: EvictionPolicyName): EvictionPolicy<R> {
  return name === 'sieve' ? new SievePolicy() : new LruPolicy();
}

function sizeOf({ key, newest }: CacheLine): number {
  return LINE_OVERHEAD_BYTES + key.length + bytesOf(newest.value);
}

function bytesOf(value: Buffer | null): number {
  return value?.length ?? 0;
}
