/** Limits the memory for cached log entries. All Raft groups of a node share one limit. */
import type { RaftGroup } from '../../raft/group.js';

/** Trimming visits all groups, so it leaves room for the entries of many loop iterations. */
const TRIM_TO_FRACTION = 63 / 64;

export class LogCache {
  readonly #bytes_max: number;
  readonly #cachedBytesByGroup = new Map<RaftGroup, number>();
  #totalBytes = 0;

  constructor(bytes_max: number) {
    this.#bytes_max = bytes_max;
  }

  /** Recounts a group's cached log bytes. Called after each event that may have increased them. */
  update(group: RaftGroup): void {
    const { cachedBytes } = group.log;
    this.#totalBytes += cachedBytes - (this.#cachedBytesByGroup.get(group) ?? 0);
    this.#cachedBytesByGroup.set(group, cachedBytes);
  }

  /** Evicts entry batches until the total is within the limit, starting with the first of `groups`. */
  trim(groups: () => Iterable<RaftGroup>): void {
    if (this.#totalBytes <= this.#bytes_max) return;
    const target = this.#bytes_max * TRIM_TO_FRACTION;
    for (const group of groups()) {
      group.trimCache(Math.max(0, group.log.cachedBytes - (this.#totalBytes - target)));
      this.update(group);
      if (this.#totalBytes <= target) return;
    }
  }
}
