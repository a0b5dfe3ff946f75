/**
 * The keys and prefixes that are watched in a shard, each with a numbered list of its recent changes. A change names
 * only its key, because watchers read the key's current state.
 */
import { oneOf, text, tuple, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { addCount } from '../../../protocol/util/maps.js';
import { ChangeFeed } from '../../engine/change-feed.js';
import { hasBudget } from '../../engine/entry-budget.js';
import type { GroupResourceUsage, Instant } from '../../engine/service.js';
import type { PagedIndex } from '../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../engine/tables/paged-v5.js';
import { plainRow, type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { numberKey, pairKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { CacheLineLimits } from './limits.js';

export type ChangeKind = 'set' | 'deleted' | 'expired';
/** [1 for a prefix or 0 for a key, the prefix or key]. */
export type TargetKey = readonly [isPrefix: number, name: string];

export interface Target {
  /** The index of the log entry that created the target. A cursor of an earlier target with this name is invalid. */
  readonly id: number;
  readonly watchCount: number;
  /** The changes after number `droppedChange`, up to number `lastChange`, are retained. */
  readonly droppedChange: number;
  readonly lastChange: number;
}

/** A watcher of one key that has missed more changes loses nothing but the cause of a deletion. */
const KEY_CHANGES_MAX = 16;
/** Maximum number of changes of former targets that one log entry deletes. */
const DISCARDED_PER_ENTRY_MAX = 2000;

export const TARGET_KEY = tupleKey('number', 'string');
const TARGET_ROW: RowCodec<unknown, Target> = {
  ...recordRow({ id: u53, watchCount: u53, droppedChange: u53, lastChange: u53 }),
  since: 5,
};
const CHANGE_FIELDS = tuple(text(LIMITS.name_length_max), oneOf('set', 'deleted', 'expired'));

export class WatchTargets {
  readonly feed = new ChangeFeed();
  readonly #limits: CacheLineLimits;
  readonly #targets: Table<TargetKey, Target>;
  /** (target ID, change number) -> [key, kind of change]. */
  readonly #changes: PagedIndex<readonly [number, number], readonly [string, ChangeKind]>;
  /** The changes that wait for their deletion, by the ID of a target that was trimmed or has lost its last watch. */
  readonly #discarded: Table<number, Target>;
  readonly #prefixCountByLength = new Map<number, number>();
  /** The keys of `#prefixCountByLength` in ascending order, so that all replicas visit the targets in one order. */
  #prefixLengths: number[] = [];

  constructor(tables: Tables, limits: CacheLineLimits) {
    this.#limits = limits;
    this.#targets = tables.open('cache.targets', TARGET_KEY, TARGET_ROW);
    this.#targets.observe((targetKey, previous, target) => {
      if (previous === undefined || target === undefined) this.#countPrefix(targetKey, target === undefined ? -1 : 1);
    });
    this.#discarded = tables.open('cache.targets.discarded', numberKey, TARGET_ROW);
    this.#changes = openPagedV5(tables, 'cache.changes', pairKey, {
      ...plainRow(CHANGE_FIELDS),
      since: 5,
      bytesOf: (_, [key]) => 2 * key.length,
    });
  }

  resourceUsage(): GroupResourceUsage {
    return {
      cache_watch_changes: { held: this.#changes.size, limit: this.#limits.watch_changes_max },
      cache_watch_prefix_lengths: { held: this.#prefixLengths.length, limit: this.#limits.watch_prefix_lengths_max },
    };
  }

  find(targetKey: TargetKey): Target | undefined {
    return this.#targets.get(targetKey);
  }

  isWatched(key: string): boolean {
    return this.#targets.size > 0 && this.#targetsOf(key).length > 0;
  }

  /** Returns the reason if the prefix would exceed a limit. The limits bound the lookups and the rows of each write. */
  findPrefixProblem(prefix: string): string | undefined {
    const { watch_prefix_lengths_max, watch_prefix_depth_max } = this.#limits;
    const lengths = this.#prefixCountByLength;
    if (!lengths.has(prefix.length) && lengths.size >= watch_prefix_lengths_max)
      return `the watched prefixes of this shard already have ${watch_prefix_lengths_max} different lengths; close a watch, or use prefixes of equal length`;
    // Prefixes that match one key have different lengths.
    const isShallow = lengths.size < watch_prefix_depth_max || this.find([1, prefix]) !== undefined;
    if (isShallow || this.#depthAround(prefix) < watch_prefix_depth_max) return undefined;
    return `some of its keys already match ${watch_prefix_depth_max} other watched prefixes; close a watch, or watch one of those prefixes`;
  }

  /** Returns true if this is the target's first watch. */
  addWatch(targetKey: TargetKey, logIndex: number): boolean {
    const target = this.#targets.get(targetKey) ?? { id: logIndex, watchCount: 0, droppedChange: 0, lastChange: 0 };
    this.#targets.put(targetKey, { ...target, watchCount: target.watchCount + 1 });
    return target.watchCount === 0;
  }

  removeWatch(targetKey: TargetKey): void {
    const target = this.#targets.get(targetKey) as Target;
    if (target.watchCount > 1) {
      this.#targets.put(targetKey, { ...target, watchCount: target.watchCount - 1 });
      return;
    }
    this.#targets.delete(targetKey);
    this.#discardChanges(target);
    // This ends the subscriptions of clients whose sessions have ended, so that they register again.
    const [, name] = targetKey;
    this.feed.report(name);
  }

  /**
   * Drops the changes of the watched prefixes. Those of a watched key name only that key, as its watch does. Returns the
   * prefix at which a later log entry must continue, or null.
   */
  trimPrefixes(from: string, at: Instant): string | null {
    let steps = 0;
    for (const [targetKey, target] of this.#targets.scan([1, from])) {
      const [, prefix] = targetKey;
      if (!hasBudget(at, steps++)) return prefix;
      this.#discardChanges(target);
      this.#targets.put(targetKey, { ...target, droppedChange: target.lastChange });
    }
    return null;
  }

  #discardChanges(target: Target): void {
    // The deletion after an earlier trim may be unfinished.
    const { droppedChange } = this.#discarded.get(target.id) ?? target;
    if (target.lastChange > droppedChange) this.#discarded.put(target.id, { ...target, droppedChange });
  }

  recordChange(key: string, kind: ChangeKind): void {
    if (this.#targets.size === 0) return;
    const { prefix_changes_max, watch_changes_max } = this.#limits;
    for (const [targetKey, target] of this.#targetsOf(key)) {
      const [isPrefix] = targetKey;
      let { droppedChange } = target;
      const count = target.lastChange - droppedChange;
      const isFull =
        count >= (isPrefix ? prefix_changes_max : KEY_CHANGES_MAX) || this.#changes.size >= watch_changes_max;
      if (isFull && count > 0) this.#changes.delete([target.id, ++droppedChange]);
      const lastChange = target.lastChange + 1;
      this.#changes.put([target.id, lastChange], [key, kind], true);
      this.#targets.put(targetKey, { ...target, droppedChange, lastChange });
    }
    this.feed.report(key);
  }

  /** Returns a change that the target retains. */
  changeAt({ id }: Target, number: number): readonly [key: string, kind: ChangeKind] {
    return this.#changes.get([id, number]) as readonly [string, ChangeKind];
  }

  get hasDiscarded(): boolean {
    return this.#discarded.size > 0;
  }

  deleteDiscarded(at: Instant): void {
    let count = 0;
    const canContinue = () => count < DISCARDED_PER_ENTRY_MAX && hasBudget(at, count);
    while (canContinue() && this.hasDiscarded) {
      const [id, target] = this.#discarded.first() as [number, Target];
      let { droppedChange } = target;
      for (; canContinue() && droppedChange < target.lastChange; count++) this.#changes.delete([id, ++droppedChange]);
      if (droppedChange === target.lastChange) this.#discarded.delete(id);
      else this.#discarded.put(id, { ...target, droppedChange });
    }
  }

  #targetsOf(key: string): [TargetKey, Target][] {
    const candidates: TargetKey[] = [[0, key]];
    for (const length of this.#prefixLengths) if (length <= key.length) candidates.push([1, key.slice(0, length)]);
    const found: [TargetKey, Target][] = [];
    for (const targetKey of candidates) {
      const target = this.#targets.get(targetKey);
      if (target !== undefined) found.push([targetKey, target]);
    }
    return found;
  }

  /** Returns the highest number of watched prefixes that a key with the unwatched `prefix` can match. */
  #depthAround(prefix: string): number {
    const chain: string[] = [];
    let depthBelow = 0;
    for (const [[, name]] of this.#targets.scan([1, prefix])) {
      if (!name.startsWith(prefix)) break;
      while (!name.startsWith(chain.at(-1) ?? '')) chain.pop();
      depthBelow = Math.max(depthBelow, chain.push(name));
    }
    return this.#targetsOf(prefix).filter(([[isPrefix]]) => isPrefix).length + depthBelow;
  }

  #countPrefix([isPrefix, { length }]: TargetKey, delta: 1 | -1): void {
    if (isPrefix === 0) return;
    addCount(this.#prefixCountByLength, length, delta);
    if (this.#prefixCountByLength.size !== this.#prefixLengths.length)
      this.#prefixLengths = [...this.#prefixCountByLength.keys()].sort((a, b) => a - b);
  }
}

export function matchesTarget([isPrefix, name]: TargetKey, key: string): boolean {
  return isPrefix ? key.startsWith(name) : key === name;
}
