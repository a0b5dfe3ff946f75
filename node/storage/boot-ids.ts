/**
 * Detects a data directory that was rolled back to an older copy. Each start of a node has a unique boot ID, which is
 * durable before any peer learns it, and peers remember the newest one that they have seen. If a peer reports a boot ID
 * that the data directory lacks, the node has forgotten its votes and acknowledgements since the copy.
 */

import { NEWEST_ENTRY_VERSION } from '../raft/entry-batch.js';

export const BOOT_IDS_MAX = 32;

/** Every release that generates boot IDs supports log entries of this version. */
const BOOT_ID_ENTRY_VERSION_MIN = 2;

/** An upper bound on the number of times that a node can have started since its data directory was copied. */
const BOOTS_SINCE_COPY_MAX = 1_000_000;

/**
 * Returns the recent boot IDs plus a new one. An ID consists of a counter, a random part that distinguishes copies of
 * the directory, and the newest supported entry version, which peers thus know even while the node is offline.
 */
export function withNewBootId(bootIds: readonly string[], random: { uint32(): number }): string[] {
  const parts = [
    bootCounterOf(bootIds.at(-1) ?? '') + 1,
    random.uint32().toString(16).padStart(8, '0'),
    NEWEST_ENTRY_VERSION,
  ];
  return [...bootIds.slice(1 - BOOT_IDS_MAX), parts.join('-')];
}

/** Returns the newest log entry version that the node with this boot ID supports. The oldest boot IDs omit it. */
export function versionOfBootId(bootId: string): number {
  return Number(bootId.split('-')[2]) || BOOT_ID_ENTRY_VERSION_MIN;
}

/**
 * Returns the boot IDs for an older copy that is being resynced. The counter jumps far ahead, so that a peer that
 * reconnects later does not report a rollback again because of a forgotten boot ID.
 */
export function bootIdsAfterRollback(bootIds: readonly string[], random: { uint32(): number }): string[] {
  return withNewBootId([`${bootCounterOf(bootIds.at(-1) ?? '') + BOOTS_SINCE_COPY_MAX}-`], random).slice(1);
}

/**
 * True if a peer has seen a boot ID that proves a rollback: one that is later than all known IDs, or belongs to another
 * copy. `seenId` is '' if the peer has seen none. `hasSeenCurrent` means that it has seen the current ID too.
 */
export function isOlderCopy(bootIds: readonly string[], seenId: string, hasSeenCurrent = false): boolean {
  if (seenId === '' || bootIds.includes(seenId)) return false;
  // A directory with only the current boot ID is new, or was last used by a release without boot IDs. Peers can then
  // legitimately know an earlier ID.
  if (bootIds.length < 2 && !hasSeenCurrent) return false;
  return bootCounterOf(seenId) >= bootCounterOf(bootIds[0] ?? '');
}

function bootCounterOf(bootId: string): number {
  return Number.parseInt(bootId, 10) || 0;
}
