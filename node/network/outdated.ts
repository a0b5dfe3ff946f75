/**
 * Finds members that cannot follow new kinds of entries. While a cluster is updated node by node, nodes of the older release refuse entries (raft/run.ts) that
 * they do not know: their replicas stop at the first one, and with a majority of them the group stops.
 */
import { ownValue } from '../../protocol/records.js';
import { versionOfBootId } from '../storage/starts.js';

/** What is known about the other members. */
export interface VersionSources {
  /** The newest version of entries that each member has told this process to understand. */
  readonly announced: ReadonlyMap<string, number>;
  /** The newest start of each member that this node has met. This is on its disk. */
  readonly bootIds: Readonly<Record<string, string>>;
  /** What others have told about members that this node may never have met. */
  readonly relayed: ReadonlyMap<string, number>;
}

/** The newest version of entries that a member understands; undefined when it is not known. */
export function entryVersionOf(id: string, { announced, bootIds, relayed }: VersionSources): number | undefined {
  const bootId = ownValue(bootIds, id);
  return announced.get(id) ?? (bootId === undefined ? relayed.get(id) : versionOfBootId(bootId));
}

/**
 * A member that could not follow a log with entries of `version`, or ''. For a member that is away, its last answer counts; after a restart of this node, the
 * name of the member's last start does: otherwise nothing new would be possible while any member is down. Members that joined later are known from others. A
 * member that nobody has met counts as outdated only where it has a vote, because a learner that stops delays nobody. A member that is known to be older counts
 * everywhere, because a group can move to it at any time.
 */
export function findOutdatedMember(
  members: readonly string[],
  sources: VersionSources,
  version: number,
  isVoter: (id: string) => boolean,
): string {
  const isOutdated = (id: string) => {
    const supported = entryVersionOf(id, sources);
    return supported === undefined ? isVoter(id) : supported < version;
  };
  return members.find(isOutdated) ?? '';
}
