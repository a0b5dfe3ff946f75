/**
 * Serves `watch.changes`. A page has the changed keys first and then continues the listing, so that a long listing
 * keeps up with the changes. Every row has the current state of its key, so no row is older than an earlier one.
 */
import type { FieldsOf, ResultOf } from '../../../protocol/schema/operations.js';
import { WATCH_SERVICE, type WatchedKeyRow } from '../../../protocol/schema/services/watches.js';
import { ResponsePage } from '../../engine/paging.js';
import type { CoherenceDirectory } from './directory.js';
import { clampVersion } from './line-queries.js';
import { matchesTarget, type Target, type TargetKey } from './watch-targets.js';

const ROWS_MAX = WATCH_SERVICE.limits.watch_rows_max.value;
const PAGE_BYTES = 256 << 10;

type KeyPage = ResponsePage<WatchedKeyRow>;

export function readWatchPage(
  directory: CoherenceDirectory,
  { target: name, prefix, cursor }: FieldsOf<'watch.changes'>,
  date: number,
): ResultOf<'watch.changes'> {
  const targetKey: TargetKey = [Number(prefix), name];
  const target = directory.targets.find(targetKey);
  if (target === undefined) return null;
  const [targetId, change = 0, lastListed = null] = cursor ?? [];
  const startsListing = targetId !== target.id || change < target.droppedChange || change > target.lastChange;
  const listed = startsListing ? '' : lastListed;
  const page: KeyPage = new ResponsePage(ROWS_MAX, PAGE_BYTES);
  const lastChange = startsListing ? target.lastChange : addChanges(directory, target, change, listed, page);
  const nextListed = listed === null ? null : continueListing(directory, targetKey, listed, date, page);
  return [[target.id, lastChange, nextListed], startsListing, page.rows];
}

/** Adds the keys that have changed after the change `after`. Returns the number of the last change that was read. */
function addChanges(
  { targets, keys }: CoherenceDirectory,
  target: Target,
  after: number,
  lastListed: string | null,
  page: KeyPage,
): number {
  const added = new Set<string>();
  const end = Math.min(target.lastChange, after + ROWS_MAX);
  for (let number = after + 1; number <= end; number++) {
    const [key, kind] = targets.changeAt(target, number);
    // The listing has yet to reach this key, which a cache may still own.
    if (added.has(key) || (lastListed !== null && key > lastListed)) continue;
    const value = keys.valueOf(key);
    // A later change reports why the key is gone.
    if (value === null && kind === 'set') continue;
    if (!page.add([key, clampVersion(keys.versionOf(key)), value, value === null && kind === 'expired']))
      return number - 1;
    added.add(key);
  }
  return end;
}

/** Adds the keys after `after`. Returns the last key that was examined, or null if no key remains. */
function continueListing(
  { keys, lines }: CoherenceDirectory,
  targetKey: TargetKey,
  after: string,
  date: number,
  page: KeyPage,
): string | null {
  const [, name] = targetKey;
  let last = after;
  let scanned = 0;
  for (const [key, entry] of keys.scanAfter(after, name)) {
    if (!matchesTarget(targetKey, key)) break;
    // Only its owner knows the key's value. The end of the ownership makes the leader read the subscription again.
    if (scanned++ === ROWS_MAX || (lines.get(key)?.owner ?? 0) > 0) return last;
    const value = entry.expires > 0 && entry.expires <= date ? null : keys.valueOf(key, entry);
    if (value !== null && !page.add([key, clampVersion(entry.version), value, false])) return last;
    last = key;
  }
  return null;
}
