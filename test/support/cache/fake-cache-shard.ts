/** A minimal fake shard that grants cache lines. It models the effect of log entries on each key's row. */
import type { LineGrant, TakeMode } from '../../../protocol/coherence/actions.js';

/** A versioned value that a cache sends to the shard or receives from it. */
export interface VersionedValue {
  readonly value: Buffer | null;
  readonly version: number;
  /** Remaining TTL in ms, or 0 if the value never expires. */
  readonly expire_left_ms: number;
}

interface GrantRequest {
  readonly session: number;
  readonly mode: TakeMode;
  readonly backup: number;
}

interface FakeKeyRow {
  value: Buffer | null;
  version: number;
  expires_at_ms: number;
  /** Grant IDs by session ID. */
  holders: Map<number, number>;
  isOwned: boolean;
  backup: number;
  /** True if the owner's session has ended and its backup replica has not recovered the cache line yet. */
  isOrphan: boolean;
  waiting: GrantRequest[];
}

/** A message from the shard to a session. Delivery order is not guaranteed. */
export type ShardMessage =
  | { readonly kind: 'grant'; readonly key: string; readonly grant: LineGrant }
  | { readonly kind: 'recall'; readonly key: string; readonly grant: number; readonly to: 'S' | 'I' }
  | {
      readonly kind: 'flushed';
      readonly key: string;
      readonly grant: number;
      readonly version: number;
      readonly backup: number;
    }
  /** The shard rejected the request, or the request timed out. */
  | { readonly kind: 'refused' | 'unanswered'; readonly key: string };

export class FakeCacheShard {
  readonly rows = new Map<string, FakeKeyRow>();
  /** Number of commands received, by kind. */
  readonly commandCounts = { take: 0, give: 0 };
  readonly #notify: (session: number, message: ShardMessage) => void;
  readonly #endedSessions = new Set<number>();
  /** Maximum number of caches that can share one cache line. */
  readonly #sharers_max: number;
  #lastGrantId = 0;
  now_ms = 0;

  constructor(notify: (session: number, message: ShardMessage) => void, sharers_max = Number.POSITIVE_INFINITY) {
    this.#notify = notify;
    this.#sharers_max = sharers_max;
  }

  row(key: string): FakeKeyRow {
    let row = this.rows.get(key);
    if (row === undefined) {
      row = {
        value: null,
        version: 0,
        expires_at_ms: Number.POSITIVE_INFINITY,
        holders: new Map(),
        isOwned: false,
        backup: 0,
        isOrphan: false,
        waiting: [],
      };
      this.rows.set(key, row);
    }
    if (!row.isOwned && this.now_ms >= row.expires_at_ms) {
      row.value = null;
      row.version++;
      row.expires_at_ms = Number.POSITIVE_INFINITY;
    }
    return row;
  }

  take(session: number, key: string, mode: TakeMode, backup: number): void {
    if (this.#endedSessions.has(session)) return;
    this.commandCounts.take++;
    this.row(key).waiting.push({ session, mode, backup });
    this.#serveWaiters(key);
  }

  give(
    session: number,
    key: string,
    grant: number,
    keep: 'I' | 'S' | 'E',
    backup: number,
    record: VersionedValue | null,
  ): void {
    if (this.#endedSessions.has(session)) return;
    this.commandCounts.give++;
    const row = this.row(key);
    if (row.holders.get(session) !== grant || row.isOrphan) return;
    if (record !== null) this.#writeValue(row, record);
    if (keep === 'E') {
      row.backup = backup;
      this.#notify(session, { kind: 'flushed', key, grant, version: row.version, backup });
      return;
    }
    if (keep === 'I') row.holders.delete(session);
    row.isOwned = false;
    row.backup = 0;
    this.#serveWaiters(key);
  }

  /** Sends the recalls for a request early, before the request is committed to the log. */
  recallEarly(session: number, key: string, mode: TakeMode): void {
    const row = this.row(key);
    if (row.waiting.length === 0 && !row.isOrphan) this.#recallConflicting(key, session, mode);
  }

  /**
   * A backup replica recovers the cache line of a failed owner. `record` is null if the backup replica has nothing
   * newer.
   */
  recover(backup: number, owner: number, key: string, record: VersionedValue | null): void {
    const row = this.row(key);
    if (row.backup !== backup || !row.holders.has(owner)) return;
    if (record !== null && record.version > row.version) this.#writeValue(row, record);
    this.#freeCacheLine(row);
    this.#serveWaiters(key);
  }

  /** Removes the state of an ended session. */
  sweep(session: number): void {
    this.#endedSessions.add(session);
    for (const [key, row] of this.rows) {
      row.waiting = row.waiting.filter((request) => request.session !== session);
      if (row.holders.has(session)) {
        if (!row.isOwned) row.holders.delete(session);
        else if (row.backup === 0) this.#freeCacheLine(row);
        else row.isOrphan = true;
      }
      // If both the owner and its backup replica have ended, the cache line is freed with its last flushed value.
      if (row.isOrphan && this.#endedSessions.has(row.backup)) this.#freeCacheLine(row);
      this.#serveWaiters(key);
    }
  }

  /** Returns the cache lines whose owners have ended, each with the backup replica that must recover it. */
  orphanedLines(): { key: string; owner: number; backup: number }[] {
    return [...this.rows].flatMap(([key, { isOrphan, backup, holders }]) =>
      isOrphan ? [...holders.keys()].map((owner) => ({ key, owner, backup })) : [],
    );
  }

  #serveWaiters(key: string): void {
    const row = this.row(key);
    for (let first = row.waiting[0]; first !== undefined && !row.isOrphan; first = row.waiting[0]) {
      const { session, mode, backup } = first;
      if (this.#recallConflicting(key, session, mode)) return;
      const others = row.holders.size - (row.holders.has(session) ? 1 : 0);
      row.waiting.shift();
      const ttl_ms = row.expires_at_ms === Number.POSITIVE_INFINITY ? 0 : Math.max(1, row.expires_at_ms - this.now_ms);
      const { value, version } = row;
      const isExclusive = mode === 'X' || (mode === 'E' && others === 0);
      if (!isExclusive && others >= this.#sharers_max) {
        const grant = { grant: 0, state: 'S', value, version, expire_left_ms: ttl_ms, backup: 0 } as const;
        this.#notify(session, { kind: 'grant', key, grant });
        continue;
      }
      const grant = ++this.#lastGrantId;
      row.holders.set(session, grant);
      row.isOwned = isExclusive;
      row.backup = row.isOwned ? backup : 0;
      const state = row.isOwned ? 'E' : 'S';
      this.#notify(session, {
        kind: 'grant',
        key,
        grant: { grant, state, value, version, expire_left_ms: ttl_ms, backup: row.backup },
      });
    }
  }

  /** Sends recalls to the holders that conflict with the request. Returns false if there are none. */
  #recallConflicting(key: string, session: number, mode: TakeMode): boolean {
    const { holders, isOwned } = this.row(key);
    const others = [...holders].filter(([holder]) => holder !== session);
    if (others.length === 0 || (mode !== 'X' && !isOwned)) return false;
    for (const [holder, grant] of others)
      this.#notify(holder, { kind: 'recall', key, grant, to: mode === 'X' ? 'I' : 'S' });
    return true;
  }

  #writeValue(row: FakeKeyRow, { value, version, expire_left_ms }: VersionedValue): void {
    row.value = value;
    row.version = version;
    row.expires_at_ms = expire_left_ms === 0 ? Number.POSITIVE_INFINITY : this.now_ms + expire_left_ms;
  }

  #freeCacheLine(row: FakeKeyRow): void {
    row.holders.clear();
    row.isOwned = false;
    row.backup = 0;
    row.isOrphan = false;
  }
}
