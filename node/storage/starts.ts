/**
 * Detects a data folder that is an older copy of what the node had. Each start of a node has a name of its own, which is durable in its folder before any other
 * member learns it; the others remember the newest start that they have met. A node that is told of a start which its folder does not know has forgotten what
 * it promised since that copy was made.
 */

import { ENTRIES_VERSION } from '../raft/run.js';

/** Names of starts that a folder keeps. */
export const BOOT_IDS_MAX = 32;

/** Every node that names its starts understands entries of this version. */
const FIRST_BOOT_ID_VERSION = 2;

/** More starts than a folder can have seen since a copy of it was made. */
const LOST_BOOTS_MAX = 1_000_000;

/**
 * The names of the last starts, and a new one. A name has the number of the start, a random part that another copy of the folder would not draw, and the newest
 * version of entries that the node understands: so the others know that version even while the node is away.
 */
export function withNewBootId(bootIds: readonly string[], random: { uint32(): number }): string[] {
  const parts = [counterOf(bootIds.at(-1) ?? '') + 1, random.uint32().toString(16).padStart(8, '0'), ENTRIES_VERSION];
  return [...bootIds.slice(1 - BOOT_IDS_MAX), parts.join('-')];
}

/** The newest version of entries that a node with that start understands. Names of the first release that had them lack it. */
export function versionOfBootId(bootId: string): number {
  return Number(bootId.split('-')[2]) || FIRST_BOOT_ID_VERSION;
}

/**
 * The starts of an older copy after the node has refilled: what it had forgotten no longer matters. The number is far higher, so that a member who meets the
 * node only now does not take it for an older copy once more because of an earlier start.
 */
export function bootIdsAfterRollback(bootIds: readonly string[], random: { uint32(): number }): string[] {
  return withNewBootId([`${counterOf(bootIds.at(-1) ?? '') + LOST_BOOTS_MAX}-`], random).slice(1);
}

/**
 * Whether another member has met a start that proves this folder to be an older copy: one later than all starts that the folder knows, or one of another copy.
 * `met`: that start, '' when the member has met none. `metBefore`: the member has met the current start too.
 */
export function isOlderCopy(bootIds: readonly string[], seenId: string, hasSeenCurrent = false): boolean {
  if (seenId === '' || bootIds.includes(seenId)) return false;
  // A folder that knows only the current start is new, or was last used by a release that named none: then the others may have met the node earlier.
  if (bootIds.length < 2 && !hasSeenCurrent) return false;
  return counterOf(seenId) >= counterOf(bootIds[0] ?? '');
}

function counterOf(bootId: string): number {
  return Number.parseInt(bootId, 10) || 0;
}
