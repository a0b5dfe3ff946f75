/**
 * Tests regularly that this node is in contact with a quorum, by confirming a read in each of its Raft groups. A read
 * needs a round trip to a leader that a majority follows, and a replica that has applied the leader's commit index.
 * The test therefore also fails after a one-way partition, and while the replica is catching up.
 */
import type { Scheduler, Timer } from '../../../protocol/platform/env.js';
import type { Replica } from '../../replication/replicas/replica.js';
import { activeReplicas, describeGroups, type StatusSources } from './node-status.js';

const PROBE_INTERVAL_MS = 1000;
/** A confirmation younger than this is not renewed, which halves the cost on an idle node. */
const FRESH_MS = 1000;
/** A confirmation is valid for this many election timeouts, so that it outlasts an election with a split vote. */
const VALID_ELECTION_TIMEOUTS = 7;
const VALID_MS_MIN = 7000;
/** A starting node waits this long for its links. It outlasts a DNS cache, and a broken link must not block for ever. */
const LINK_WAIT_MS = 60_000;

type QuorumSources = Pick<StatusSources, 'options' | 'groups' | 'network' | 'returningClients'>;

export class QuorumProbe {
  readonly #scheduler: Scheduler;
  readonly #sources: QuorumSources;
  readonly #valid_ms: number;
  /** When each replica last confirmed a read, in monotonic ms. */
  readonly #confirmedAt = new Map<Replica, number>();
  readonly #confirming = new Set<Replica>();
  #timer: Timer | null = null;
  /** When this node stops waiting for missing links, in monotonic ms. */
  #linkWaitEndsAt: number;

  constructor(scheduler: Scheduler, sources: QuorumSources) {
    this.#scheduler = scheduler;
    this.#sources = sources;
    this.#valid_ms = Math.max(VALID_MS_MIN, VALID_ELECTION_TIMEOUTS * sources.options.raft.election_ms);
    this.#linkWaitEndsAt = scheduler.now() + LINK_WAIT_MS;
  }

  start(): void {
    this.#timer = this.#scheduler.after(PROBE_INTERVAL_MS, () => this.start());
    // The wait for clients must also run out if no readiness request arrives.
    this.#sources.returningClients.countAwaited();
    for (const replica of this.#requiredReplicas())
      if (!this.#confirming.has(replica) && this.#confirmationAge_ms(replica) >= FRESH_MS) this.#confirm(replica);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Describes the Raft groups in which this node has lost its quorum or is catching up, or returns null. */
  describeProblem(): string | null {
    const { options, groups, network } = this.#sources;
    const isConnected = (id: string) => id === options.id || network.peers.isUp(id);
    // Ignore a shard whose other voters are down. Otherwise, two failures could leave a large cluster no ready node.
    const unconfirmed = this.#requiredReplicas()
      .filter((replica) => this.#confirmationAge_ms(replica) > this.#valid_ms)
      .filter((replica) => replica === groups.coordination || replica.raft.isQuorum(isConnected));
    if (unconfirmed.length === 0) return null;
    return `the node is not in sync with a quorum of ${describeGroups(unconfirmed.map(({ raft }) => raft.id))}`;
  }

  /**
   * Describes the running members that this node would need for a quorum if one more node stopped, but has no link to.
   * Call it only if the node is otherwise ready: after it has returned null once, it always does, so that a link that
   * breaks later takes no serving node out of a load balancer.
   */
  describeMissingLinks(): string | null {
    const missing = this.#scheduler.now() < this.#linkWaitEndsAt ? this.#findNeededMembers() : [];
    if (missing.length > 0)
      return `the node has no link to ${missing.join(', ')} yet, so stopping another node would lose the quorum`;
    this.#linkWaitEndsAt = Number.NEGATIVE_INFINITY;
    return null;
  }

  #findNeededMembers(): string[] {
    const { options, network } = this.#sources;
    const connected = network.peers.connected();
    const missing = network.members.directAddresses.findMissingLinks();
    const survives = ({ raft }: Replica, peers: readonly string[], stopped: string) =>
      raft.isQuorum((id) => id === options.id || (id !== stopped && peers.includes(id)));
    const atRisk = this.#requiredReplicas().filter((replica) =>
      connected.some((id) => !survives(replica, connected, id) && survives(replica, [...connected, ...missing], id)),
    );
    return missing.filter((id) => atRisk.some(({ raft }) => raft.hasVoter(id)));
  }

  #confirmationAge_ms(replica: Replica): number {
    return this.#scheduler.now() - (this.#confirmedAt.get(replica) ?? Number.NEGATIVE_INFINITY);
  }

  /** Returns the coordination group's replica, and the replicas of the shards in which this node votes. */
  #requiredReplicas(): Replica[] {
    const { options, groups } = this.#sources;
    const isVotingShard = (replica: Replica) => replica !== groups.coordination && replica.raft.hasVoter(options.id);
    return [groups.coordination, ...activeReplicas(this.#sources).filter(isVotingShard)];
  }

  #confirm(replica: Replica): void {
    const { groups } = this.#sources;
    this.#confirming.add(replica);
    const onResult = (error: Error | null) => {
      this.#confirming.delete(replica);
      if (error !== null) return;
      const now = this.#scheduler.now();
      this.#confirmedAt.set(replica, now);
      if (replica !== groups.coordination) return;
      // A shard that moves here must not make the node unready until the shard's first confirmation.
      const required = new Set(this.#requiredReplicas());
      for (const shard of groups.shards()) if (!required.has(shard)) this.#confirmedAt.set(shard, now);
    };
    replica.confirmRead(this.#scheduler.now() + this.#valid_ms, onResult, false);
  }
}
