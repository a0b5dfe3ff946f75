/** Transfers all leaderships of an avoided node to other members, except those that no other member can take. */
import { addCount, getOrInsert } from '../../../protocol/util/maps.js';
import { encodeTickEntry } from '../../engine/log-entries.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import { type Replica, toProposal } from '../replicas/replica.js';

/** No event signals that a voter can take over, so the node polls. */
const POLL_MS = 250;
/** On a lossy link, a voter is often unresponsive for a moment. It gets this many tries before the next voter does. */
const TRIES_PER_TARGET = 4;
/** Each transfer blocks the group's commands, so the delay before a further one doubles from this to the maximum. */
const BACKOFF_MS_MIN = 2000;
const BACKOFF_MS_MAX = 30_000;

interface Handover {
  /** The term to which `tries` applies. */
  term: number;
  tries: number;
  backoff_ms: number;
  nextTryAt: number;
  /** The term in which this node first began a transfer to each member. */
  readonly termByTarget: Map<NodeId, number>;
}

export interface HandoverPlan {
  /** The members that can take a leadership, in tiers. The first tier that has a voter of the group is used. */
  readonly tiers: readonly (readonly NodeId[])[];
  readonly preferredLeaders: ReadonlyMap<GroupId, NodeId>;
}

export class LeadershipHandover {
  readonly #handovers = new Map<GroupId, Handover>();

  /** Called while this node is avoided. Returns the monotonic time at which it must be called again. */
  poll(replicas: readonly Replica[], plan: HandoverPlan, now: number): number {
    const ledCounts = new Map<NodeId, number>();
    for (const { raft } of replicas) addCount(ledCounts, raft.leader, 1);
    let dueAt = Number.POSITIVE_INFINITY;
    for (const replica of replicas) {
      if (!replica.raft.isLeader) continue;
      const handover = this.#handoverOf(replica, now);
      if (now >= handover.nextTryAt) {
        const targets = rankTargets(replica, plan, ledCounts);
        addCount(ledCounts, tryTransfer(replica, handover, targets, now), 1);
      }
      dueAt = Math.min(dueAt, handover.nextTryAt);
    }
    return dueAt;
  }

  /** Called while this node is not avoided. */
  reset(): void {
    this.#handovers.clear();
  }

  #handoverOf({ raft: { id, term } }: Replica, now: number): Handover {
    if (now > (this.#handovers.get(id)?.nextTryAt ?? now) + BACKOFF_MS_MAX) this.#handovers.delete(id);
    const handover = getOrInsert(this.#handovers, id, () => ({
      term,
      tries: 0,
      backoff_ms: BACKOFF_MS_MIN,
      nextTryAt: now,
      termByTarget: new Map(),
    }));
    if (handover.term !== term) Object.assign(handover, { term, tries: 0 });
    return handover;
  }
}

/** The preferred leader comes first, so that leader balancing does not move the shard again. */
function rankTargets({ raft }: Replica, plan: HandoverPlan, ledCounts: ReadonlyMap<NodeId, number>): NodeId[] {
  const costOf = (id: NodeId) => (id === plan.preferredLeaders.get(raft.id) ? -1 : (ledCounts.get(id) ?? 0));
  const tiers = plan.tiers.map((tier) => tier.filter((id) => raft.configuration.voters.includes(id)));
  return (tiers.find((voters) => voters.length > 0) ?? []).sort((a, b) => costOf(a) - costOf(b));
}

/** Returns the member to which a transfer has begun, or ''. */
function tryTransfer(replica: Replica, handover: Handover, ranked: readonly NodeId[], now: number): NodeId {
  const { raft } = replica;
  handover.nextTryAt = now + POLL_MS;
  if (!raft.isEstablishedLeader || ranked.length === 0) return '';
  // A member whose slow disk has made it return the leadership would return it again.
  const hasLed = (id: NodeId) => (handover.termByTarget.get(id) ?? raft.term) < raft.term;
  const targets = ranked.filter((id) => !hasLed(id) || !raft.mayHaveSlowDisk(id, now));
  const target = targets[Math.floor(handover.tries++ / TRIES_PER_TARGET) % targets.length];
  if (target === undefined) {
    // Only a write shows that a disk has recovered, and the group may be idle.
    replica.propose(toProposal(encodeTickEntry()), null);
    handover.nextTryAt = now + BACKOFF_MS_MIN;
    return '';
  }
  if (!raft.transferLeadership(target, now)) return '';
  if (!hasLed(target)) handover.termByTarget.set(target, raft.term);
  handover.tries = Math.ceil(handover.tries / TRIES_PER_TARGET) * TRIES_PER_TARGET;
  handover.nextTryAt = now + handover.backoff_ms;
  handover.backoff_ms = Math.min(2 * handover.backoff_ms, BACKOFF_MS_MAX);
  return target;
}
