/**
 * Offers snapshots to followers that stopped accepting entries for lack of disk space. Such a follower cannot reach the
 * entries that deleted data, because the entries before them do not fit. A snapshot without that data does fit.
 */
import type { RaftGroup } from '../../raft/group.js';
import type { GroupId, NodeId } from '../../raft/types.js';

/** A lagging follower is offered a snapshot each time that it has accepted no entry for this long. */
const STALL_MS = 5000;
const CHECK_INTERVAL_MS = 250;

export interface StalledFollowersHost {
  /** Returns the Raft groups that this node leads. Can return none while all peers have space. */
  ledGroups(): readonly Pick<RaftGroup, 'id' | 'commit' | 'matchIndexes'>[];
  isLowOnSpace(peer: NodeId): boolean;
  isSendingSnapshot(): boolean;
  /** Sends a snapshot that includes all applied entries. */
  sendSnapshot(group: GroupId, to: NodeId): void;
  /** Resends entries now, because the leader's backoff grows with each append that the follower ignores. */
  resumeReplication(group: GroupId, to: NodeId): void;
}

interface Stall {
  readonly group: GroupId;
  readonly peer: NodeId;
  readonly matchIndex: number;
  /** The monotonic time of the follower's last progress or of the last offer, whichever is later. */
  since: number;
}

export class StalledFollowers {
  readonly #host: StalledFollowersHost;
  #stalls: Stall[] = [];
  #checkedAt = Number.NEGATIVE_INFINITY;

  constructor(host: StalledFollowersHost) {
    this.#host = host;
  }

  /** Offers one snapshot at a time, to the follower that has waited longest. */
  poll(now: number): void {
    if (now < this.#checkedAt + CHECK_INTERVAL_MS) return;
    this.#checkedAt = now;
    for (const { group, peer } of this.#stalls)
      if (!this.#host.isLowOnSpace(peer)) this.#host.resumeReplication(group, peer);
    this.#stalls = this.#host.ledGroups().flatMap((raft) =>
      Object.entries(raft.matchIndexes())
        .filter(([peer, matchIndex]) => matchIndex < raft.commit && this.#host.isLowOnSpace(peer))
        .map(([peer, matchIndex]) => this.#stallOf(raft.id, peer, matchIndex, now)),
    );
    const [longest] = this.#stalls.sort((a, b) => a.since - b.since);
    if (longest === undefined || now < longest.since + STALL_MS || this.#host.isSendingSnapshot()) return;
    longest.since = now;
    this.#host.sendSnapshot(longest.group, longest.peer);
  }

  #stallOf(group: GroupId, peer: NodeId, matchIndex: number, now: number): Stall {
    const known = this.#stalls.find((stall) => stall.group === group && stall.peer === peer);
    return known?.matchIndex === matchIndex ? known : { group, peer, matchIndex, since: now };
  }
}
