/** Lets a command of another service read and write cache keys of its shard, as a transaction does. */

import { decode } from '../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../protocol/limits.js';
import { KEY_NAMING } from '../../../protocol/schema/services/cache.js';
import { hashedPart } from '../../../protocol/schema/shards.js';
import type { Instant, Position, Rejection } from '../../engine/service.js';
import { rejection } from '../../engine/service.js';
import { queueKeyLimitOf } from '../cache/limits.js';
import type { LineArbiter } from '../cache/line-arbiter.js';
import { TOO_MANY_KEYS } from '../cache/line-arbiter.js';

/** Returns undefined for bytes that are not plain MessagePack. */
export function tryDecode(bytes: Buffer | null | undefined): unknown {
  try {
    return bytes ? decode(bytes) : undefined;
  } catch {
    return undefined;
  }
}

/** The result of a command that has changed nothing, because caches must first relinquish this key. */
export interface BlockedKey {
  readonly form: 'blocked';
  readonly key: string;
}

export class DirectKeys {
  /** The key for which the current command has waited. */
  heldKey: string | undefined;
  readonly #arbiter: LineArbiter;

  constructor(arbiter: LineArbiter) {
    this.#arbiter = arbiter;
  }

  /** Yields the keys that start with `prefix` and follow `after`, with their encoded values in the log. */
  *scan(prefix: string, after: string): Generator<[key: string, value: Buffer | null]> {
    const { keys } = this.#arbiter.directory;
    for (const [key, row] of keys.scanAfter(after, prefix)) {
      if (!key.startsWith(prefix)) return;
      yield [key, keys.valueOf(key, row)];
    }
  }

  /** Sets the only listener for all writes and deletions. It must not change replicated state. */
  onWritten(listener: (key: string) => void): void {
    this.#arbiter.directory.keys.onWritten = listener;
  }

  identifyQueueKeys(isQueueKey: LineArbiter['isQueueKey']): void {
    this.#arbiter.isQueueKey = isQueueKey;
  }

  encodedValueOf(key: string): Buffer | null {
    return this.#arbiter.directory.keys.valueOf(key);
  }

  /** Returns the decoded value in the log, which lacks the writes that a cache has kept in memory. */
  read(key: string, at: Instant, bytes_max = Number.POSITIVE_INFINITY): unknown {
    const { keys } = this.#arbiter.directory;
    const entry = keys.find(key);
    if (entry === undefined || (entry.expires > 0 && entry.expires <= at.date)) return undefined;
    const { value } = keys.stateOf(key, entry);
    if (value === null || value.length > bytes_max) return undefined;
    at.work?.spend(0, value.length);
    return tryDecode(value);
  }

  isBoundTo(key: string, session: number): boolean {
    return this.#arbiter.directory.bindings.isBoundTo(key, session);
  }

  findBlock(key: string): BlockedKey | undefined {
    const line = key === this.heldKey ? undefined : this.#arbiter.directory.lines.get(key);
    const isBlocked =
      line !== undefined && (line.waiting.length > 0 || this.#arbiter.isBlocked(line, 0, { transaction: 'write' }));
    return isBlocked ? { form: 'blocked', key } : undefined;
  }

  /** Returns an error response unless the key can get a value in the shard of `queue`. */
  checkCreation(queue: string, key: string, rulesVersion: number): Rejection | undefined {
    const {
      directory: { keys },
      limits,
    } = this.#arbiter;
    if (!KEY_NAMING.isValid(key) || key.length > LIMITS.name_length_max || hashedPart(key) !== hashedPart(queue))
      return rejection('INVALID', `queue ${queue} needs a {tag} and a shorter name in order to have cache keys`);
    return keys.find(key) === undefined && keys.size >= queueKeyLimitOf(limits, rulesVersion)
      ? TOO_MANY_KEYS
      : undefined;
  }

  /** False if the key certainly has no expiry. Unlike a lookup, this needs no read of the state store. */
  mayExpire(key: string): boolean {
    const { keys, lines } = this.#arbiter.directory;
    return keys.nextExpiry < Number.POSITIVE_INFINITY || lines.get(key) !== undefined;
  }

  /** Writes or deletes a key that is not blocked. With an `expire_ms` of null, the key keeps its expiry. */
  write(key: string, value: Buffer | null, expire_ms: number | null, at: Position): void {
    const { directory } = this.#arbiter;
    directory.keys.renumberHugeVersion(key);
    this.#arbiter.applyChange(key, { value, expire_ms }, at);
    if (key !== this.heldKey) directory.deleteIfUnused(key);
  }
}
