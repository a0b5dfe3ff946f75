/** Statistics and recent state changes of a cache's lines, for status output and metrics. */

import type { CacheEviction, CacheInvalidation, RecentItems } from '../schema/node-state.js';
import { RECENT_ITEMS_MAX } from '../schema/recent-items.js';
import type { LineChangeCause, LineEvent, LineState } from '../schema/services/cache.js';
import { deleteOldest } from '../util/maps.js';
import type { CacheLine } from './cache-line.js';
import { TRANSITIONS } from './transitions.js';

/** How many keys are remembered after another cache's write invalidated them. They are displayed in state I. */
const INVALIDATED_KEYS_MAX = 1000;
const RECENT_CHANGES_MAX = 30;

/** Every possible MESI state change of a cache line, with its cause. */
export const STATE_CHANGES: readonly (readonly [from: LineState, to: LineState, cause: LineChangeCause])[] = [
  ...(Object.keys(TRANSITIONS) as LineState[]).flatMap((from) =>
    (Object.keys(TRANSITIONS[from]) as LineEvent[]).flatMap((event) =>
      TRANSITIONS[from][event].to.filter((to) => to !== from).map((to) => [from, to, event] as const),
    ),
  ),
  ['S', 'E', 'expire'],
  // A read that is part of a write can get a shared copy.
  ['I', 'S', 'write'],
  ...(['M', 'E', 'S'] as const).map((from) => [from, 'I', 'end'] as const),
];

export interface LineChange {
  readonly key: string;
  readonly state: LineState;
  readonly previous: LineState;
  readonly version: number;
  readonly cause: LineChangeCause;
  /** The monotonic time of the state change. */
  readonly at_ms: number;
}

export interface CacheCounts {
  hits: number;
  misses: number;
  writes: number;
  /** Cache lines that were dropped because another cache wrote the key. */
  invalidations: number;
  write_backs: number;
  evictions: number;
}

export class CacheHistory {
  readonly counts: CacheCounts = { hits: 0, misses: 0, writes: 0, invalidations: 0, write_backs: 0, evictions: 0 };
  readonly linesByState = { M: 0, E: 0, S: 0 };
  /** The number of state changes by old state, new state and cause, with keys such as `S I invalidate`. */
  readonly transitions = new Map<string, number>();
  /** Keys that another cache's write has invalidated, oldest first. */
  readonly invalidatedKeys = new Set<string>();
  /** The latest eviction with a write-back and the latest without, oldest first. */
  latestEvictions: readonly CacheEviction[] = [];
  readonly #recentChanges = new Map<string, LineChange>();
  /** A ring buffer, indexed by `counts.invalidations`. `#recentChanges` forgets an invalidation at the next read. */
  readonly #invalidations: LineChange[] = [];

  recordTransition(
    { key, state, evictionReason, newestRecord: { version } }: CacheLine,
    from: LineState,
    cause: LineChangeCause,
    at_ms: number,
  ): void {
    if (from !== 'I') this.linesByState[from]--;
    if (state !== 'I') this.linesByState[state]++;
    if (from === state) return;
    const name = `${from} ${state} ${cause}`;
    this.transitions.set(name, (this.transitions.get(name) ?? 0) + 1);
    this.invalidatedKeys.delete(key);
    if (cause === 'invalidate') this.invalidatedKeys.add(key);
    if (this.invalidatedKeys.size > INVALIDATED_KEYS_MAX) deleteOldest(this.invalidatedKeys);
    this.#recentChanges.delete(key);
    const change = { key, state, previous: from, version, cause, at_ms };
    this.#recentChanges.set(key, change);
    if (cause === 'invalidate') this.#invalidations[this.counts.invalidations++ % RECENT_ITEMS_MAX] = change;
    if (this.#recentChanges.size > RECENT_CHANGES_MAX) deleteOldest(this.#recentChanges);
    if (cause === 'evict' && evictionReason !== undefined) this.#recordEviction(key, from, evictionReason);
  }

  #recordEviction(key: string, state: LineState, reason: CacheEviction['reason']): void {
    const replaced = this.latestEvictions.find((other) => (other.state === 'M') === (state === 'M'));
    const others = this.latestEvictions.filter((other) => other !== replaced);
    this.latestEvictions = [...others, { key, state, reason, count: (replaced?.count ?? 0) + 1 }];
  }

  /** Clears the statistics that name keys. */
  clearKeys(): void {
    this.invalidatedKeys.clear();
    this.#recentChanges.clear();
    this.latestEvictions = [];
    this.#invalidations.length = 0;
  }

  get invalidations(): RecentItems<CacheInvalidation> {
    const count = this.counts.invalidations;
    const oldest = count % RECENT_ITEMS_MAX;
    // `flat` skips the holes that `clearKeys` leaves.
    const changes = [this.#invalidations.slice(oldest), this.#invalidations.slice(0, oldest)].flat();
    return { count, latest: changes.map(({ key, previous }) => ({ key, previous })) };
  }

  /** The latest state changes, at most one per key, newest first. */
  get recentChanges(): LineChange[] {
    return [...this.#recentChanges.values()].reverse();
  }
}
