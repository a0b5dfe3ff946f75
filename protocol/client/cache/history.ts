/** What has happened to the lines of a cache, for people who watch it. */
import { deleteOldest } from '../../maps.js';
import type { LineChangeCause, LineEvent, LineState } from '../../services/cache.js';
import type { CacheLine } from './line.js';
import { TRANSITIONS } from './transitions.js';

/** Keys that are remembered of lines which another cache has taken away: they are shown as I. */
const INVALIDATED_KEYS_MAX = 1000;
/** Changes that are remembered. */
const RECENT_CHANGES_MAX = 30;

/** Every possible change of state: from, to, and why. */
export const STATE_CHANGES: readonly (readonly [from: LineState, to: LineState, cause: LineChangeCause])[] = [
  ...(Object.keys(TRANSITIONS) as LineState[]).flatMap((from) =>
    (Object.keys(TRANSITIONS[from]) as LineEvent[]).flatMap((event) =>
      TRANSITIONS[from][event].to.filter((to) => to !== from).map((to) => [from, to, event] as const),
    ),
  ),
  ['S', 'E', 'expire'],
  ...(['M', 'E', 'S'] as const).map((from) => [from, 'I', 'end'] as const),
];

/** The last change of a line. */
export interface LineChange {
  readonly key: string;
  readonly state: LineState;
  readonly version: number;
  readonly cause: LineChangeCause;
  /** Monotonic ms. */
  readonly at_ms: number;
}

/** Counts since the start. */
export interface CacheCounts {
  hits: number;
  misses: number;
  writes: number;
  /** Lines that went because another cache wrote. */
  invalidations: number;
  /** Records that were written to their rows. */
  write_backs: number;
  evictions: number;
}

export class CacheHistory {
  readonly counts: CacheCounts = { hits: 0, misses: 0, writes: 0, invalidations: 0, write_backs: 0, evictions: 0 };
  /** How many lines are in which state. */
  readonly linesByState = { M: 0, E: 0, S: 0 };
  /** How often lines changed, by from, to and cause: `S I invalidate`. */
  readonly transitions = new Map<string, number>();
  /** Keys of lines that were taken away, longest ago first. */
  readonly invalidatedKeys = new Set<string>();
  readonly #recentChanges = new Map<string, LineChange>();

  /** `line` is in another state from now on. */
  recordTransition(
    { key, state, newest: { version } }: CacheLine,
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
    this.#recentChanges.set(key, { key, state, version, cause, at_ms });
    if (this.#recentChanges.size > RECENT_CHANGES_MAX) deleteOldest(this.#recentChanges);
  }

  /** What changed last, newest first. */
  get recentChanges(): LineChange[] {
    return [...this.#recentChanges.values()].reverse();
  }
}
