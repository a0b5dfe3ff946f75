/** Limits the bytes of logs in memory: all groups of a node share one limit. */
import type { RaftGroup } from '../raft/group.js';

export class LogCache {
  readonly #bytes_max: number;
  /** Bytes of each log in memory when it was last looked at. */
  readonly #bytesByGroup = new Map<RaftGroup, number>();
  /** Their sum. */
  #totalBytes = 0;

  constructor(bytes_max: number) {
    this.#bytes_max = bytes_max;
  }

  /** A group has had an event, so more of its log may be in memory. */
  update(group: RaftGroup): void {
    const { cachedBytes } = group.log;
    this.#totalBytes += cachedBytes - (this.#bytesByGroup.get(group) ?? 0);
    this.#bytesByGroup.set(group, cachedBytes);
  }

  /** Drops runs from memory until all logs together keep to the limit. The first groups lose theirs first. */
  trim(groups: () => Iterable<RaftGroup>): void {
    if (this.#totalBytes <= this.#bytes_max) return;
    for (const group of groups()) {
      group.trimCache(Math.max(0, group.log.cachedBytes - (this.#totalBytes - this.#bytes_max)));
      this.update(group);
      if (this.#totalBytes <= this.#bytes_max) return;
    }
  }
}
