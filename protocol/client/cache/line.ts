/** One key in a cache. */
import type { LineState } from '../../services/cache.js';

/** A value as a cache holds it. */
export interface LineRecord {
  /** A MessagePack value; null: there is no such key. */
  readonly value: Buffer | null;
  /** Grows with every write of the key, also over its deletion. */
  readonly version: number;
  /** Until this time it may be told, monotonic ms; Infinity: for ever. */
  readonly until_ms: number;
  /**
   * Set if the expiry came with the grant. The shard has the exact date, and this cache knows only that the value
   * expires between `until_ms` and this time, monotonic ms.
   */
  readonly latest_ms?: number;
}

/** A write that was done here and is not safe yet; or a refusal because of such a write. `request` undefined: nobody waits for it. */
export interface UnconfirmedWrite<R> {
  readonly record: LineRecord;
  readonly request: R | undefined;
  readonly isConflict: boolean;
}

const ABSENT_RECORD: LineRecord = { value: null, version: 0, until_ms: Number.POSITIVE_INFINITY };

/** A line. Only the controller and the policy change its fields. */
export class CacheLine<R = unknown> {
  readonly key: string;
  state: LineState = 'I';
  /** Names the grant in messages from and to the shard. */
  grant = 0;
  /** The record that reads get: the newest that would survive the loss of this process. */
  safe = ABSENT_RECORD;
  newest = ABSENT_RECORD;
  /** The newest versions that the row and the backup are known to have. */
  flushedVersion = 0;
  backupVersion = 0;
  /** The session of the cache that the row names as backup: only its confirmations count. 0 for none. */
  backup = 0;
  /** Until this time, monotonic ms, a copy of the value in the row may be told when this cache does not own the line any more. Infinity after a write here. */
  copyUntil_ms = Number.POSITIVE_INFINITY;
  /** The version that is on its way to the row; 0 for none. */
  flushingVersion = 0;
  /** Since when the row is out of date, monotonic ms. */
  dirtySince_ms = 0;
  /** What the shard was asked for and has not granted yet; when; and how many reads waited then. */
  takeMode: '' | 'S' | 'X' = '';
  takeSent_ms = 0;
  readsBeforeTake = 0;
  /** How many writes were waiting when the shard was asked. */
  writesBeforeTake = 0;
  /** The greatest grant that was recalled. */
  recalledGrant = 0;
  recalledTo: 'S' | 'I' = 'S';
  /** The line has to make room, and goes as soon as its writes are safe. */
  isEvicting = false;
  reads: R[] = [];
  writes: { readonly change: CacheWrite; readonly request: R }[] = [];
  unconfirmed: UnconfirmedWrite<R>[] = [];
  /** The value as programs read it, and the record from which it was decoded: that happens at most once for each record. */
  decoded: unknown;
  decodedFrom: LineRecord | undefined;
  /** The encoded answer to a hit, and the record from which it was made. */
  response: Buffer | undefined;
  responseRecord: LineRecord | undefined;
  responseState: LineState | undefined;

  /** For the policy: the neighbours in its list, and whether the line was used lately. */
  isListed = false;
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

/** The condition of a write: the key has this version (0: there is no such key), or this value. */
export type WriteCondition = readonly ['version', number] | readonly ['value', Buffer | null];

/** A write. */
export interface CacheWrite {
  /** null deletes. */
  readonly value: Buffer | null;
  /** 0: never. null: the key keeps its expiry. */
  readonly expire_ms: number | null;
  readonly condition: WriteCondition | null;
}
