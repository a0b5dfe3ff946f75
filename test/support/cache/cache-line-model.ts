/**
 * A reference model of a shard for one key, with the transitions of the model-checked cache protocol: a row, its
 * holders and its waiters. The real shard must return the same responses. Values are numbers.
 */

/**
 * A cache's right to hold the key. `recalled` is null if no recall is pending, 1 if the recall lets the cache keep a
 * copy, and 0 if it must invalidate its copy.
 */
interface CacheGrant {
  readonly session: number;
  readonly grantIndex: number;
  recalled: 0 | 1 | null;
}

export type LineRequest =
  | { readonly kind: 'S' | 'E' | 'X'; readonly backup: number }
  | {
      readonly kind: 'write';
      readonly value: number | null;
      readonly ifVersion: number | null;
      readonly expire: number;
    }
  | { readonly kind: 'read' };

/** An internal request: the value has expired, and the shard must recall all copies before deleting it. */
type ExpiryRequest = { readonly kind: 'expiry' };

type WaitingRequest = (LineRequest | ExpiryRequest) & { readonly session: number; readonly lane: number };

export type ValueAndVersion = readonly [number | null, number];

export class CacheLineModel {
  value: number | null = null;
  version = 0;
  expires = 0;
  holds: CacheGrant[] = [];
  isExclusive = false;
  backup = 0;
  isOrphan = false;
  /** The highest version of the current owner's writes that its backup replica has persisted. */
  savedVersion = 0;
  waiting: WaitingRequest[] = [];
  /** Effects of the current log entry: the outcomes of waiting requests, and the notifications to caches. */
  settledWaiters: [session: number, lane: number, outcome: unknown][] = [];
  notifications: unknown[] = [];
  /** The highest version that the key had when its row was removed. New versions continue from here. */
  #highestVersion = 0;
  #index = 0;
  #time = 0;
  #staleTtlBeforeIndex = 0;

  /**
   * Starts applying the log entry at `index`, and first expires the value if it is due. A copy that was granted before
   * log index `moved` may have too long a TTL, so expiry must recall it.
   */
  beginEntry(index: number, time: number, moved = 0): void {
    this.#index = index;
    this.#time = time;
    this.#staleTtlBeforeIndex = moved;
    this.settledWaiters = [];
    this.notifications = [];
    this.#expireIfDue();
    this.#retireIfUnused();
  }

  submit(session: number, lane: number, request: LineRequest): unknown {
    this.#expireIfDue();
    this.waiting.push({ ...request, session, lane });
    this.#serveWaiters();
    const position = this.settledWaiters.findIndex(([owner, number]) => owner === session && number === lane);
    return position < 0 ? 'PENDING' : this.settledWaiters.splice(position, 1)[0]?.[2];
  }

  relinquish(session: number, grant: number, keep: 0 | 1 | 2, backup: number, record: ValueAndVersion | null): boolean {
    const hold = this.holds.find((item) => item.session === session && item.grantIndex === grant);
    const owns = hold !== undefined && this.isExclusive;
    if (hold === undefined || this.isOrphan || (keep === 2 && !owns)) return false;
    if (owns && record !== null && record[1] > this.savedVersion) this.#setValue(record);
    if (keep === 2) {
      this.backup = backup;
      return true;
    }
    if (owns && hold.recalled === 1) hold.recalled = null;
    if (owns) Object.assign(this, { isExclusive: false, backup: 0, savedVersion: 0 });
    if (keep === 0) this.holds = this.holds.filter((item) => item !== hold);
    this.#serveWaiters();
    return true;
  }

  /**
   * Stores a write that the backup replica sends for an owner that may still be alive. Returns 1 if it was stored, else 0.
   */
  save(session: number, owner: number, record: ValueAndVersion): number {
    if (!this.isExclusive || this.backup !== session || this.holds[0]?.session !== owner) return 0;
    if (record[1] <= this.version) return 0;
    this.#setValue(record);
    this.savedVersion = record[1];
    return 1;
  }

  /**
   * Frees the cache line of a failed owner on behalf of its backup replica, even before the shard knows of the failure.
   * Returns 1 if `record` was newer, else 0.
   */
  recover(session: number, owner: number, record: ValueAndVersion | null): number {
    if (!this.isExclusive || this.backup !== session || this.holds[0]?.session !== owner) return 0;
    const isNewer = record !== null && record[1] > this.version;
    if (isNewer) this.#setValue(record);
    this.#freeCacheLine();
    return isNewer ? 1 : 0;
  }

  /** Removes the state of ended sessions. */
  removeSessions(sessions: readonly number[]): void {
    this.waiting = this.waiting.filter(({ session }) => !sessions.includes(session));
    const [owner] = this.holds;
    if (!this.isExclusive) this.holds = this.holds.filter(({ session }) => !sessions.includes(session));
    else if (owner !== undefined && sessions.includes(owner.session) && !this.isOrphan) {
      if (this.backup === 0) this.#freeCacheLine();
      else {
        this.isOrphan = true;
        if (!sessions.includes(this.backup)) this.notifications.push(['orphan', this.backup, owner.session]);
      }
    }
    if (this.isOrphan && sessions.includes(this.backup)) {
      // With both the owner and its backup replica gone, writes acknowledged since the last flush may be lost. Skip
      // their versions so that none is reused.
      this.version += 2 ** 32;
      this.#freeCacheLine();
    }
    this.#serveWaiters();
  }

  abandon(session: number, lane: number): void {
    this.waiting = this.waiting.filter((item) => item.session !== session || item.lane !== lane);
    this.#serveWaiters();
  }

  /** Returns [hold state, owner, backup replica, sharers, number of waiting requests]. */
  get state(): unknown[] {
    const [first] = this.holds;
    const owner = this.isExclusive ? (first?.session ?? 0) : 0;
    const held = first === undefined ? 0 : !this.isExclusive ? 1 : this.isOrphan ? 3 : 2;
    return [held, owner, this.backup, owner > 0 ? [] : this.holds.map(({ session }) => session), this.waiting.length];
  }

  /** If the key has no value, holders or waiters, only its version is retained. */
  #retireIfUnused(): void {
    if (this.value !== null || this.holds.length > 0 || this.waiting.length > 0) return;
    this.#highestVersion = Math.max(this.#highestVersion, this.version);
    this.version = this.#highestVersion;
  }

  #setValue([value, version]: ValueAndVersion): void {
    Object.assign(this, { value, version, expires: 0 });
  }

  /** Expires the value unless the cache line is owned, in which case the owner writes the expiry. */
  #expireIfDue(): void {
    if (this.expires === 0 || this.expires > this.#time || this.isExclusive) return;
    if (this.waiting.some(({ kind }) => kind === 'expiry')) return;
    if (this.holds.some(({ grantIndex }) => grantIndex < this.#staleTtlBeforeIndex)) {
      this.waiting.push({ kind: 'expiry', session: 0, lane: 0 });
      if (this.waiting.length === 1) for (const hold of this.holds) this.#recallGrant(hold, 0);
      return;
    }
    Object.assign(this, { value: null, version: this.version + 1, expires: 0 });
  }

  #freeCacheLine(): void {
    Object.assign(this, { holds: [], isExclusive: false, backup: 0, isOrphan: false, savedVersion: 0 });
    this.#serveWaiters();
  }

  /** Serves waiting requests in order, until a request needs a recall. */
  #serveWaiters(): void {
    for (;;) {
      const [next] = this.waiting;
      if (next === undefined || this.isOrphan) {
        this.#retireIfUnused();
        return;
      }
      const isTake = next.kind === 'S' || next.kind === 'E' || next.kind === 'X';
      const others = this.holds.filter(({ session }) => !isTake || session !== next.session);
      const needsExclusive = next.kind === 'X' || next.kind === 'write' || next.kind === 'expiry';
      if (others.length > 0 && (needsExclusive || this.isExclusive)) {
        for (const hold of others) this.#recallGrant(hold, needsExclusive ? 0 : 1);
        return;
      }
      this.waiting.shift();
      if (next.kind === 'expiry') {
        this.#expireIfDue();
        continue;
      }
      this.settledWaiters.push([next.session, next.lane, this.#executeRequest(next, others)]);
    }
  }

  #recallGrant(hold: CacheGrant, keep: 0 | 1): void {
    if (hold.recalled !== null && hold.recalled <= keep) return;
    hold.recalled = keep;
    this.notifications.push(['recall', hold.session, hold.grantIndex, keep]);
  }

  #executeRequest(request: Exclude<WaitingRequest, ExpiryRequest>, others: readonly CacheGrant[]): unknown {
    this.#expireIfDue();
    if (request.kind === 'read') return [this.value, this.version];
    if (request.kind === 'write') {
      const currentVersion = this.value === null ? 0 : this.version;
      if (request.ifVersion !== null && request.ifVersion !== currentVersion) return 'CONFLICT';
      if (request.value === null && this.value === null) return [this.version];
      this.#setValue([request.value, this.version + 1]);
      this.expires = request.value === null || request.expire === 0 ? 0 : this.#time + request.expire;
      return [this.version];
    }
    this.isExclusive = request.kind === 'X' || (request.kind === 'E' && others.length === 0);
    this.backup = this.isExclusive ? request.backup : 0;
    this.holds = [...others, { session: request.session, grantIndex: this.#index, recalled: null }];
    const ttl_ms = this.expires === 0 ? 0 : Math.max(1, this.expires - this.#time);
    return [this.#index, this.isExclusive ? 2 : 1, [this.value, this.version, ttl_ms, []], this.backup];
  }
}
