/** The kinds of write to a key, and their effect. The cache that owns a key and the key's shard apply the same rules. */

import { decodeBody } from '../encoding/body-value.js';
import { toOwned } from '../encoding/owned-bytes.js';
import { encodeValue } from '../encoding/user-value.js';

/** A write's precondition: the key has this version (0: the key does not exist) or this value. */
export type WriteCondition = readonly ['version', number] | readonly ['value', Buffer | null];

export interface KeyChange {
  /** The new value, or null to delete the key. */
  readonly value: Buffer | null;
  /** Time until the key expires. 0 means never, and null keeps the key's current expiry. */
  readonly expire_ms: number | null;
  /** True if the shard can delete the key to make room. null keeps the mark of the current value. Default: false. */
  readonly evictable?: boolean | null;
}

export interface ValueWrite extends KeyChange {
  readonly condition: WriteCondition | null;
}

export interface Increment {
  readonly by: number;
  /** Time until the key expires if this write creates it. 0 means never. */
  readonly expire_ms: number;
  /** True if the key is evictable, if this write creates it. */
  readonly evictable?: boolean;
}

export interface ExpiryWrite {
  readonly keepsValue: true;
  readonly expire_ms: number;
}

export type CacheWrite = ValueWrite | Increment | ExpiryWrite;

interface KeyState {
  readonly value: Buffer | null;
  readonly version: number;
}

/** The longest MessagePack number. */
const NUMBER_BYTES_MAX = 9;

/** Returns how a write changes a key. `unchanged`: the write succeeds, but needs no new version. */
export function resolveWrite(write: CacheWrite, current: KeyState): KeyChange | 'unchanged' | 'conflict' {
  const { value } = current;
  if ('condition' in write) {
    if (!isConditionMet(write.condition, current)) return 'conflict';
    return write.value === null && value === null ? 'unchanged' : write;
  }
  if ('keepsValue' in write)
    return value === null ? 'unchanged' : { value, expire_ms: write.expire_ms, evictable: null };
  const sum = counterOf(value) + write.by;
  if (!Number.isSafeInteger(sum)) return 'conflict';
  const counter = toOwned(encodeValue(sum));
  if (value !== null) return { value: counter, expire_ms: null, evictable: null };
  return { value: counter, expire_ms: write.expire_ms, evictable: write.evictable ?? false };
}

export function isEvictableAfter({ value, evictable = false }: KeyChange, wasEvictable = false): boolean {
  return value !== null && (evictable ?? wasEvictable);
}

/** True if the effect of the write depends on the key's current value. */
export function readsValue(write: CacheWrite): boolean {
  return !('condition' in write) || write.condition !== null;
}

export function isConditionMet(condition: WriteCondition | null, { value, version }: KeyState): boolean {
  if (condition === null) return true;
  const [kind, expected] = condition;
  if (kind === 'version') return expected === (value === null ? 0 : version);
  return expected === null || value === null ? expected === value : expected.equals(value);
}

/** Returns the integer in a stored value, 0 if the key does not exist, or NaN for any other value. */
function counterOf(value: Buffer | null): number {
  if (value === null) return 0;
  const decoded = value.length <= NUMBER_BYTES_MAX ? decodeBody(value) : undefined;
  return Number.isSafeInteger(decoded) ? (decoded as number) : Number.NaN;
}

/** Explains why `resolveWrite` has rejected an increment of a key that has this value. */
export function describeFailedIncrement(key: string, value: Buffer | null): string {
  return Number.isNaN(counterOf(value))
    ? `cannot increment key ${key}: its value is not an integer; set or delete the key first`
    : `cannot increment key ${key}: the result would exceed ±(2^53 - 1)`;
}

/** Returns the result of a write that has succeeded, as its operation declares it. `ttl_ms` is 0 for no expiry. */
export function toWriteResult(
  write: CacheWrite,
  { value, version }: KeyState,
  ttl_ms: number,
): [version: number] | [version: number, counter: number, ttl_ms: number] {
  if ('by' in write) return [version, counterOf(value), ttl_ms];
  return ['keepsValue' in write && value === null ? 0 : version];
}
