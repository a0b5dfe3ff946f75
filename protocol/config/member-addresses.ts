/**
 * The file in which a node that `concord-node setup` installed lists the addresses of all members, one per line. With
 * it, the CLI on that machine finds the cluster while the node is down. It is outside the data directory, so that it
 * survives the loss of that directory and users other than root can read it.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { LIMITS } from '../limits.js';
import { isAddress } from '../platform/address.js';
import { NODE_CONFIG_FILE } from './settings.js';

/** The file is in `certificates`, the only directory besides the data directory that the system service can write. */
export const MEMBER_ADDRESSES_FILE = join(dirname(NODE_CONFIG_FILE), 'certificates', 'members.txt');

/** Returns no addresses if the file is missing or unreadable. */
export function readMemberAddresses(file = MEMBER_ADDRESSES_FILE): string[] {
  try {
    return filterValidAddresses(readFileSync(file, 'utf8').split('\n'));
  } catch {
    return [];
  }
}

/** The valid addresses among `candidates`, without duplicates, and at most as many as `connect` accepts. */
export function filterValidAddresses(candidates: readonly unknown[]): string[] {
  const valid = candidates.filter(
    (candidate): candidate is string =>
      typeof candidate === 'string' && candidate.length <= LIMITS.address_length_max && isAddress(candidate),
  );
  return [...new Set(valid)].slice(0, LIMITS.members_max);
}
