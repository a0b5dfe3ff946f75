/** Limits the memory of rows that no checkpoint has written yet: a replica over the limit stops applying entries. */
import type { Replica } from '../replicas/replica.js';

/** The fraction of the memory budget for dirty rows, which no checkpoint has written yet. */
const DIRTY_FRACTION_MAX = 1 / 2;
/** Lower bound on the dirty byte limit of all groups together. A checkpoint writes one group; small ones are slow. */
const TOTAL_LIMIT_BYTES_MIN = 16 << 20;
/**
 * Counting dirty bytes costs more than applying a small entry. So a replica recounts only after applying this fraction
 * of the limit, or `RECOUNT_AFTER_ENTRIES` entries, since a small entry can change many rows.
 */
const RECOUNT_AFTER_FRACTION = 1 / 1024;
const RECOUNT_AFTER_ENTRIES = 16;

class DirtyCount {
  /** Bytes of dirty rows as of the applied index `index`. */
  bytes = 0;
  countedAtIndex = 0;
  /** The replica counts as within the limit until its `applied` or `appliedBytes` reaches these values. */
  recountAtIndex = RECOUNT_AFTER_ENTRIES;
  recountBytes = 0;
}

export class DirtyLimit {
  readonly #counts: ReadonlyMap<Replica, DirtyCount>;
  readonly #bytes_max: number;

  constructor(replicas: Iterable<Replica>, memory_budget: number) {
    this.#counts = new Map([...replicas].map((replica) => [replica, new DirtyCount()]));
    this.#bytes_max = memory_budget * DIRTY_FRACTION_MAX;
  }

  isExceededBy(replica: Replica): boolean {
    const { applied, appliedBytes, machine } = replica;
    const count = this.#counts.get(replica) as DirtyCount;
    if (appliedBytes < count.recountBytes && applied < count.recountAtIndex) return false;
    const { dirtyBytes } = machine;
    if (dirtyBytes > this.#bytes_max) return true;
    const total_max = Math.max(this.#bytes_max, TOTAL_LIMIT_BYTES_MIN);
    // A group within its equal share never waits, so busy shards cannot stall the coordination group or idle shards.
    const isAboveEqualShare = dirtyBytes > total_max / this.#counts.size;
    count.bytes = dirtyBytes;
    count.countedAtIndex = applied;
    // A cached count is too high if its group has written a checkpoint since, so confirm with an exact count.
    if (isAboveEqualShare && this.#totalDirtyBytes(false) > total_max && this.#totalDirtyBytes(true) > total_max)
      return true;
    count.recountAtIndex = applied + RECOUNT_AFTER_ENTRIES;
    count.recountBytes = appliedBytes + this.#bytes_max * RECOUNT_AFTER_FRACTION;
    return false;
  }

  /** Counting is slow, so a replica that has applied nothing new keeps its cached count, unless `isExact` is set. */
  #totalDirtyBytes(isExact: boolean): number {
    let total = 0;
    for (const [{ applied, machine }, count] of this.#counts) {
      if (isExact || count.countedAtIndex !== applied) count.bytes = machine.dirtyBytes;
      count.countedAtIndex = applied;
      total += count.bytes;
    }
    return total;
  }
}
