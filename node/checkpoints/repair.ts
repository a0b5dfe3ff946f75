/**
 * Repair of a node whose log or state store was damaged: its replicas have no vote until they hold again everything that they can have acknowledged
 * (raft/repair.ts says why that is enough). This file does the part outside of the cores: it asks all other members for their terms, and records for each group
 * when the repair is over. A replica that is no longer a member of its group is filled by nobody. It stays without a vote, over all restarts, until its node
 * joins the group again: with an empty log it could help to elect a node that never heard of its own removal.
 */
import type { Message } from '../../protocol/messages.js';
import type { RaftGroup } from '../raft/group.js';
import type { GroupId, NodeId } from '../raft/types.js';

/** What a repair needs from its node. */
export interface NodeRepairHost {
  now(): number;
  send(to: NodeId, message: Message): void;
  /** Makes sure that there is a link to a member. */
  ensureConnected(to: NodeId): void;
  /** True when this node should have a replica of the group, as far as it knows. */
  isMemberOf(group: GroupId): boolean;
  /** Records that the repair of the group is over. */
  persistRepaired(group: GroupId, done: () => void): void;
  /** Called when all replicas are whole that are members of their groups. */
  onComplete(): void;
}

/** Interval between questions to all members, ms. */
const QUERY_INTERVAL_MS = 500;

export class NodeRepair {
  readonly #host: NodeRepairHost;
  /** All other members, as far as they are known now. */
  readonly #peers: () => readonly NodeId[];
  /** Members that have answered, or that need not. */
  readonly #responded = new Set<NodeId>();
  /** True once all members were heard. */
  #hasAllTerms = false;
  /** The greatest term of each group that a member has told. */
  readonly #highestTerms = new Map<GroupId, number>();
  /** Replicas that are not whole yet. */
  readonly #unrepaired: Map<GroupId, RaftGroup>;
  #nextQueryAt = Number.NEGATIVE_INFINITY;

  /** `broken`: the replicas without a vote. `others`: all other members; some may come and go meanwhile. */
  constructor(unrepaired: Iterable<RaftGroup>, peers: () => readonly NodeId[], host: NodeRepairHost) {
    this.#unrepaired = new Map([...unrepaired].map((group) => [group.id, group]));
    this.#host = host;
    this.#peers = peers;
  }

  /** Members that have to answer before the repair can go on. */
  get awaitedMembers(): readonly NodeId[] {
    return this.#hasAllTerms
      ? []
      : this.#peers()
          .filter((id) => !this.#responded.has(id))
          .sort();
  }

  /** True when no broken replica is left that is a member of its group. */
  get isComplete(): boolean {
    return this.#hasAllTerms && ![...this.#unrepaired.keys()].some((group) => this.#host.isMemberOf(group));
  }

  /**
   * Asks all other members. Returns when to call it again, monotonic ms. All links came up after this node was started, so what was promised before went over
   * links that are gone. Members that have answered are still asked, until the repair is over: a node without a vote has nothing else to send, and would not
   * notice for long that a leader has lost its power.
   */
  poll(): number {
    const now = this.#host.now();
    if (now >= this.#nextQueryAt) {
      if (this.isComplete) return Number.POSITIVE_INFINITY;
      // The first time, leave the others time to connect.
      const isRetry = this.#nextQueryAt > Number.NEGATIVE_INFINITY;
      this.#nextQueryAt = now + QUERY_INTERVAL_MS;
      for (const peer of this.#peers()) {
        if (isRetry) this.#host.ensureConnected(peer);
        this.#host.send(peer, { kind: 'terms_ask' });
      }
    }
    return this.#nextQueryAt;
  }

  /**
   * A member has answered. Nobody has to wait for members that it knows to be removed: the majority that removed them has gone on to a term in which no promise
   * to them counts, and one of that majority is among the members that answer.
   */
  onTerms(peer: NodeId, terms: readonly (readonly [GroupId, number])[], removed: readonly NodeId[]): void {
    if (this.#hasAllTerms) return;
    for (const id of [peer, ...removed]) this.#responded.add(id);
    for (const [group, term] of terms)
      this.#highestTerms.set(group, Math.max(term, this.#highestTerms.get(group) ?? 0));
    if (this.awaitedMembers.length > 0) return;
    this.#hasAllTerms = true;
    for (const [id, group] of this.#unrepaired)
      group.enterRepairTerm(this.#highestTerms.get(id) ?? 0, this.#host.now());
  }

  /** A replica holds everything again that it can have acknowledged. */
  onReplicaRepaired(id: GroupId): void {
    const group = this.#unrepaired.get(id);
    if (group === undefined) return;
    this.#host.persistRepaired(id, () => {
      this.#unrepaired.delete(id);
      group.endRepair();
      if (this.isComplete) this.#host.onComplete();
    });
  }
}
