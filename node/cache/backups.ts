/**
 * The records that this node keeps in memory for caches of other nodes: for each key, the newest value that the owner has written and the shard does not have
 * yet. When the owner is gone, this node gives them to the shard.
 */

/** A record as a backup keeps it. */
export interface BackupRecord {
  readonly value: Buffer | null;
  readonly version: number;
  /** When the value expires, monotonic ms; Infinity: never. */
  readonly until_ms: number;
}

/** Memory of a record besides its value, roughly. */
const RECORD_OVERHEAD_BYTES = 200;

export class BackupRecords {
  readonly #bytes_max: number;
  /** By the session of the owner. */
  readonly #byOwner = new Map<number, Map<string, BackupRecord>>();
  /** Owners whose records were given to the shards. Later records of theirs are refused: otherwise they would be acknowledged and lost. */
  readonly #sealedOwners = new Set<number>();
  #bytes = 0;

  constructor(bytes_max: number) {
    this.#bytes_max = bytes_max;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Keeps a record unless a higher version of the key is there. False when the record is refused. */
  store(owner: number, key: string, record: BackupRecord): boolean {
    if (this.#sealedOwners.has(owner) || this.#bytes + sizeOf(record) > this.#bytes_max) return false;
    const records = this.#byOwner.get(owner) ?? new Map<string, BackupRecord>();
    this.#byOwner.set(owner, records);
    const existing = records.get(key);
    if (existing !== undefined && existing.version >= record.version) return true;
    this.#bytes += sizeOf(record) - (existing === undefined ? 0 : sizeOf(existing));
    records.set(key, record);
    return true;
  }

  /** Sessions of the owners for which this cache keeps records. */
  get owners(): readonly number[] {
    return [...this.#byOwner.keys()];
  }

  recordsOf(owner: number): ReadonlyMap<string, BackupRecord> {
    return this.#byOwner.get(owner) ?? new Map();
  }

  /** Forgets the record of a key, because the shard has all versions up to this one. */
  dropFlushed(owner: number, key: string, version: number): void {
    const records = this.#byOwner.get(owner);
    const existing = records?.get(key);
    if (records === undefined || existing === undefined || existing.version > version) return;
    this.#bytes -= sizeOf(existing);
    records.delete(key);
    if (records.size === 0) this.#byOwner.delete(owner);
  }

  /** The owner's session has ended, as this node knows. Takes no more records of it, and returns those that are kept. */
  seal(owner: number): ReadonlyMap<string, BackupRecord> {
    this.#sealedOwners.add(owner);
    return this.recordsOf(owner);
  }

  /** Forgets everything: the session under which the records were kept has ended, so the shards no longer rely on them. */
  clear(): void {
    this.#byOwner.clear();
    this.#sealedOwners.clear();
    this.#bytes = 0;
  }
}

function sizeOf({ value }: BackupRecord): number {
  return RECORD_OVERHEAD_BYTES + (value?.length ?? 0);
}
