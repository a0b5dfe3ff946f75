/**
 * Finds members that do not support a log entry version. During a rolling upgrade, a replica on an older release stops
 * at the first entry that it does not support, and if a majority does so, the Raft group stops.
 */
import { ConcordError } from '../../protocol/errors.js';
import { ownValue } from '../../protocol/util/records.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../protocol/wire/version-floor.js';
import { versionOfBootId } from '../storage/boot-ids.js';

export interface VersionSources {
  /** The highest entry version that each member has announced to this process. */
  readonly announced: ReadonlyMap<string, number>;
  /** The latest boot ID of each member that this node has seen. It is persisted, and encodes an entry version. */
  readonly bootIds: Readonly<Record<string, string>>;
  /** Entry versions that peers have relayed, for members to which this node may never have connected. */
  readonly relayed: ReadonlyMap<string, number>;
}

export function outdatedMemberError(member: string, subject = 'this command'): ConcordError {
  const message = `${member} is not known to run a release that supports ${subject}: upgrade that node first`;
  return new ConcordError('UNKNOWN_COMMAND', message);
}

/** Returns the highest log entry version that a member supports, or undefined if it is unknown. */
export function entryVersionOf(id: string, { announced, bootIds, relayed }: VersionSources): number | undefined {
  const bootId = ownValue(bootIds, id);
  return announced.get(id) ?? (bootId === undefined ? relayed.get(id) : versionOfBootId(bootId));
}

/**
 * Returns a member that could not replicate entries of `version`, or ''. For a member that is down, its last
 * announcement counts, or its last boot ID if this node has restarted; otherwise no new feature would work while any
 * member is down. Versions of members that joined later are relayed by peers. An unknown version counts as outdated
 * only for a voter, because a stopped learner delays nothing. A member that is known to be older always counts, because
 * a Raft group can move to it at any time. Every member counts as supporting `OLDEST_PEER_ENTRY_VERSION`, whatever it
 * ran last, because it can return only with that version.
 */
export function findOutdatedMember(
  members: readonly string[],
  sources: VersionSources,
  version: number,
  isVoter: (id: string) => boolean,
): string {
  if (version <= OLDEST_PEER_ENTRY_VERSION) return '';
  const isOutdated = (id: string) => {
    const supported = entryVersionOf(id, sources);
    return supported === undefined ? isVoter(id) : supported < version;
  };
  return members.find(isOutdated) ?? '';
}
