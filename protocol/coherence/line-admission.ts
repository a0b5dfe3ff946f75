/**
 * Decides when an existing key is worth a cache line. Taking and relinquishing the line cost a log entry each, and its
 * recall delays the next durable write, so a line pays off only if one version of the key is read several times.
 */
import type { CacheLine } from './cache-line.js';
import { type CacheLimits, type RecentRead, RecentReads } from './recent-reads.js';

/** A version that is replaced after fewer reads is *short-lived*: lookups would have cost less than a cache line. */
export const VERSION_READS_MIN = 8;
/** A key is *volatile* from this score on. The score stops one higher, so that one exception changes no decision. */
const VOLATILE_SCORE = 2;

interface KeyReads extends RecentRead {
  /** The version that the last lookup has found, and its lookups. Unlike `count`, they have no time window. */
  version?: number;
  lookupCount?: number;
  /** Rises with each short-lived version, and falls with each other version. */
  score?: number;
  recalledGrant?: number;
}

export class LineAdmission {
  readonly #reads: RecentReads<KeyReads>;

  constructor(limits: CacheLimits) {
    this.#reads = new RecentReads(limits);
  }

  /** Counts a lookup that has found a value. Returns true if the cache should take the key's cache line. */
  admit(key: string, version: number, valueBytes: number, now_ms: number): boolean {
    const earlier = this.#reads.get(key);
    if (earlier?.lookupCount && earlier.version !== version) endVersion(earlier, 0);
    const reads = this.#reads.add(key, valueBytes, now_ms);
    reads.version = version;
    reads.lookupCount = (reads.lookupCount ?? 0) + 1;
    return this.isVolatile(key) ? reads.lookupCount >= VERSION_READS_MIN : reads.count > 1;
  }

  /** Called before a write elsewhere invalidates `line`. `isClean` means that the shard has all of its writes. */
  onInvalidated(line: CacheLine, isClean: boolean): void {
    const reads = this.#reads.touch(line.key, line.safeRecord.value?.length ?? 0);
    endVersion(reads, line.readCount);
    reads.recalledGrant = isClean && line.isOwned ? line.grantId : 0;
  }

  isVolatile(key: string): boolean {
    return (this.#reads.get(key)?.score ?? 0) >= VOLATILE_SCORE;
  }

  /** The grant of the key's last invalidated cache line, if that line was owned and clean; otherwise 0. */
  recalledGrantOf(key: string): number {
    return this.#reads.get(key)?.recalledGrant ?? 0;
  }
}

function endVersion(reads: KeyReads, cachedReadCount: number): void {
  const step = (reads.lookupCount ?? 0) + cachedReadCount < VERSION_READS_MIN ? 1 : -1;
  reads.score = Math.max(0, Math.min((reads.score ?? 0) + step, VOLATILE_SCORE + 1));
  reads.count = 0;
  reads.lookupCount = 0;
}
