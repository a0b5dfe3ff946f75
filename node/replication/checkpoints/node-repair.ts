/**
 * Repairs a node whose log or state store was corrupt. Its replicas cannot vote until they again hold every entry that
 * they may have acknowledged (the Raft core's repair module explains why that suffices). This module queries all other
 * members for their terms, and records when each group's repair is complete.
 *
 * A replica that has left its group receives no entries, so it cannot vote, even across restarts, until it rejoins.
 * With an empty log, it could help elect a node that never learned of its own removal.
 */
import type { WireMessage } from '../../../protocol/wire/messages.js';
import type { RaftGroup } from '../../raft/group.js';
import type { GroupId, NodeId } from '../../raft/types.js';

export interface NodeRepairHost {
  now(): number;
  send(to: NodeId, message: WireMessage): void;
  ensureConnected(to: NodeId): void;
  /** True if this node should have a replica of the group, according to its local state. */
  isMemberOf(group: GroupId): boolean;
  persistRepaired(group: GroupId, done: () => void): void;
  /** Called once every replica that is still a member of its group is repaired. */
  onComplete(): void;
}

const TERM_QUERY_INTERVAL_MS = 500;

export class NodeRepair {
  readonly #host: NodeRepairHost;
  readonly #peers: () => readonly NodeId[];
  /** Members that have reported their terms, or that were removed and need not report. */
  readonly #respondedMembers = new Set<NodeId>();
  #hasAllPeerTerms = false;
  readonly #highestTermByGroup = new Map<GroupId, number>();
  readonly #unrepairedGroups: Map<GroupId, RaftGroup>;
  #nextQueryAt = Number.NEGATIVE_INFINITY;

  /** `unrepaired` are the replicas that cannot vote. `peers` returns all other members, which can change. */
  constructor(unrepaired: Iterable<RaftGroup>, peers: () => readonly NodeId[], host: NodeRepairHost) {
    this.#unrepairedGroups = new Map([...unrepaired].map((group) => [group.id, group]));
    this.#host = host;
    this.#peers = peers;
  }

  get membersYetToReport(): readonly NodeId[] {
    return this.#hasAllPeerTerms
      ? []
      : this.#peers()
          .filter((id) => !this.#respondedMembers.has(id))
          .sort();
  }

  get isComplete(): boolean {
    return this.#hasAllPeerTerms && ![...this.#unrepairedGroups.keys()].some((group) => this.#host.isMemberOf(group));
  }

  /**
   * Queries all other members for their terms, and returns the monotonic time of the next query. All connections are
   * newer than this process, so its earlier votes and acknowledgements went over connections that no longer exist.
   * Queries continue until the repair ends, because a non-voting node sends nothing else and would be slow to notice a
   * lost leader.
   */
  poll(): number {
    const now = this.#host.now();
    if (now >= this.#nextQueryAt) {
      if (this.isComplete) return Number.POSITIVE_INFINITY;
      // On the first query, give the peers time to connect to this node.
      const isRetry = this.#nextQueryAt > Number.NEGATIVE_INFINITY;
      this.#nextQueryAt = now + TERM_QUERY_INTERVAL_MS;
      for (const peer of this.#peers()) {
        if (isRetry) this.#host.ensureConnected(peer);
        this.#host.send(peer, { kind: 'terms_ask' });
      }
    }
    return this.#nextQueryAt;
  }

  /**
   * Handles a member's terms. The repair need not wait for members that it reports as removed: the majority that
   * removed them is in a later term, where no vote or acknowledgement sent to them counts, and one of that majority
   * responds.
   */
  onTerms(peer: NodeId, terms: readonly (readonly [GroupId, number])[], removed: readonly NodeId[]): void {
    if (this.#hasAllPeerTerms) return;
    for (const id of [peer, ...removed]) this.#respondedMembers.add(id);
    for (const [group, term] of terms)
      this.#highestTermByGroup.set(group, Math.max(term, this.#highestTermByGroup.get(group) ?? 0));
    if (this.membersYetToReport.length > 0) return;
    this.#hasAllPeerTerms = true;
    for (const [id, group] of this.#unrepairedGroups)
      group.enterRepairTerm(this.#highestTermByGroup.get(id) ?? 0, this.#host.now());
  }

  /** Called when a replica again holds every entry that it may have acknowledged. */
  onReplicaRepaired(id: GroupId): void {
    const group = this.#unrepairedGroups.get(id);
    if (group === undefined) return;
    this.#host.persistRepaired(id, () => {
      this.#unrepairedGroups.delete(id);
      group.endRepair();
      if (this.isComplete) this.#host.onComplete();
    });
  }
}
