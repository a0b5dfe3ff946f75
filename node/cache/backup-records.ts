/**
 * The records that this node holds in memory as backup replica for other caches: each key's newest value that its owner
 * has not yet flushed to the shard. If the owner fails, this node sends the records to the shard.
 */

export interface UnflushedRecord {
  readonly value: Buffer | null;
  readonly version: number;
  /** Expiry time of the value in monotonic ms; Infinity if it never expires. */
  readonly expiresAt_ms: number;
}

const RECORD_OVERHEAD_BYTES = 200;

export class BackupRecords {
  readonly #bytes_max: number;
  readonly #recordsByOwnerSession = new Map<number, Map<string, UnflushedRecord>>();
  /** Caches whose records were sent to the shards for recovery. Later records would be lost, so they are rejected. */
  readonly #sealedOwners = new Set<number>();
  #bytes = 0;

  constructor(bytes_max: number) {
    this.#bytes_max = bytes_max;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Stores a record unless the same or a newer version of the key is stored. Returns false if it is rejected. */
  store(owner: number, key: string, record: UnflushedRecord): boolean {
    if (this.#sealedOwners.has(owner) || this.#bytes + sizeOf(record) > this.#bytes_max) return false;
    const records = this.#recordsByOwnerSession.get(owner) ?? new Map<string, UnflushedRecord>();
    this.#recordsByOwnerSession.set(owner, records);
    const existing = records.get(key);
    if (existing !== undefined && existing.version >= record.version) return true;
    this.#bytes += sizeOf(record) - (existing === undefined ? 0 : sizeOf(existing));
    records.set(key, record);
    return true;
  }

  /** The sessions of the caches for which this node holds backup records. */
  get owners(): readonly number[] {
    return [...this.#recordsByOwnerSession.keys()];
  }

  recordsOf(owner: number): ReadonlyMap<string, UnflushedRecord> {
    return this.#recordsByOwnerSession.get(owner) ?? new Map();
  }

  /** Drops a key's record if it is no newer than `version`, which the shard has stored. */
  dropFlushed(owner: number, key: string, version: number): void {
    const records = this.#recordsByOwnerSession.get(owner);
    const existing = records?.get(key);
    if (records === undefined || existing === undefined || existing.version > version) return;
    this.#bytes -= sizeOf(existing);
    records.delete(key);
    if (records.size === 0) this.#recordsByOwnerSession.delete(owner);
  }

  /** Returns the records of an owner whose session has ended, and rejects all further records from that owner. */
  seal(owner: number): ReadonlyMap<string, UnflushedRecord> {
    this.#sealedOwners.add(owner);
    return this.recordsOf(owner);
  }

  /** Drops all records. Called when this cache's session ends, because the shards then no longer rely on them. */
  clear(): void {
    this.#recordsByOwnerSession.clear();
    this.#sealedOwners.clear();
    this.#bytes = 0;
  }
}

function sizeOf({ value }: UnflushedRecord): number {
  return RECORD_OVERHEAD_BYTES + (value?.length ?? 0);
}
