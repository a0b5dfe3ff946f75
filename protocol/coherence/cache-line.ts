/** A cache line: one cache's copy of one key, with its MESI state and its waiting requests. */
import type { CacheEviction } from '../schema/node-state.js';
import type { LineState } from '../schema/services/cache.js';
import type { CacheWrite } from './cache-write.js';

/** One version of a key's value, with its expiry. */
export interface LineRecord {
  /** The value as MessagePack, or null if the key does not exist. */
  readonly value: Buffer | null;
  /** Increases with every write of the key, even if the key was deleted in between. */
  readonly version: number;
  /** The monotonic time until which the value can be served, or Infinity if it never expires. */
  readonly expiresAt_ms: number;
  /** Set if the shard supplied the expiry: the value then expires between `until_ms` and this monotonic time. */
  readonly latest_ms?: number;
  /** True if the shard can delete the key to make room. */
  readonly isEvictable?: boolean;
}

/** Returns the record with that mark. Most records are not evictable, and need neither the field nor a copy. */
export function withEvictable(record: LineRecord, isEvictable = false): LineRecord {
  return isEvictable === (record.isEvictable ?? false) ? record : { ...record, isEvictable };
}

/** A write not yet in the shard or backup replica, or a conflict with one. `request` is unset if no caller waits. */
export interface UnconfirmedWrite<R> {
  readonly record: LineRecord;
  readonly request: R | undefined;
  readonly isConflict: boolean;
}

const ABSENT_RECORD: LineRecord = { value: null, version: 0, expiresAt_ms: Number.POSITIVE_INFINITY };

/** Only the cache controller and the eviction policy change a cache line's fields. */
export class CacheLine<R = unknown> {
  readonly key: string;
  state: LineState = 'I';
  /** The ID of the shard's grant, which identifies this copy of the key in messages to and from the shard. */
  grantId = 0;
  /** The record that reads return: the newest one that would survive the loss of this process. */
  safeRecord = ABSENT_RECORD;
  newestRecord = ABSENT_RECORD;
  /** The newest versions that the shard and the backup replica are known to have. */
  flushedVersion = 0;
  backedUpVersion = 0;
  /** The session of the backup replica that the shard has recorded for this key, or 0. Only its acks are valid. */
  backupSession = 0;
  /** The monotonic time until which a shared copy stays valid once ownership ends. Infinity after a local write. */
  sharedUntil_ms = Number.POSITIVE_INFINITY;
  /** True while a flush to the shard is in flight. The flush of a clean cache line only names a backup replica. */
  isFlushing = false;
  /** The monotonic time since which the shard's value has been out of date. */
  dirtySince_ms = 0;
  /** The pending request to the shard: its mode ('' for none), its time, and how many reads were waiting then. */
  takeMode: '' | 'S' | 'X' = '';
  takeSent_ms = 0;
  readsBeforeTake = 0;
  writesBeforeTake = 0;
  highestRecalledGrant = 0;
  recalledTo: 'S' | 'I' = 'S';
  /** True if the cache line will be evicted as soon as the shard or the backup replica has all its writes. */
  isEvicting = false;
  /** Why the cache line is being evicted. Undefined if it is dropped for an expiry or a shutdown, which is routine. */
  evictionReason: CacheEviction['reason'] | undefined;
  /** The number of reads that the current grant has served. */
  readCount = 0;
  reads: R[] = [];
  /** True if every waiting read is part of a write. */
  isReadForWrite = false;
  writes: { readonly change: CacheWrite; readonly request: R }[] = [];
  unconfirmedWrites: UnconfirmedWrite<R>[] = [];
  /** Memoizes the decoded value, so that each record is decoded at most once. */
  decodedValue: unknown;
  decodedFrom: LineRecord | undefined;
  /** Memoizes the encoded response to a cache hit, with the record and state from which it was built. */
  hitResponse: Buffer | undefined;
  hitResponseRecord: LineRecord | undefined;
  hitResponseState: LineState | undefined;

  /** State of the eviction policy: list membership, the SIEVE visited flag, and the links of the list. */
  isInEvictionList = false;
  isVisited = false;
  newer: CacheLine<R> | undefined;
  older: CacheLine<R> | undefined;

  constructor(key: string) {
    this.key = key;
  }

  get isOwned(): boolean {
    return this.state === 'E' || this.state === 'M';
  }
}
