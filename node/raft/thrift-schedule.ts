/**
 * The state of thrifty replication that all Raft groups of a node share. The groups also share the node's links and
 * each peer's disk syncs, so deferring entries saves a write and a sync only if all groups defer the same peers, and
 * send their deferred entries together.
 */
import type { NodeId } from './types.js';

/** A node defers replication only after this many proposals in close succession, to spare interactive commands. */
const DEFERRAL_STREAK_MIN = 8;
/** A voter replaces a chosen voter only if it is this many times as fast, so that the choice does not flap. */
const VOTER_SWITCH_SPEED_FACTOR = 4;
/** The weight of one sample in a peer's average latency. Single samples differ by more than the switch factor. */
const LATENCY_SAMPLE_WEIGHT = 1 / 8;

interface PeerRecord {
  /** True if the peer is sent entries without delay. */
  isChosen: boolean;
  averageLatency_ms: number;
}

export class ThriftSchedule {
  /** At most one record per node that has been a member. */
  readonly #peers = new Map<NodeId, PeerRecord>();
  readonly #thrift_ms: number;
  #proposedAt = Number.NEGATIVE_INFINITY;
  /** Counts consecutive loop iterations with proposals that were less than `thrift_ms` apart. */
  #streak = 0;
  /** When the current deferral period began. All entries that were proposed up to then have been released. */
  #releasedAt = Number.NEGATIVE_INFINITY;
  /** When the oldest deferred entries are due, or Infinity if there are none. */
  #dueAt = Number.POSITIVE_INFINITY;

  constructor(thrift_ms: number) {
    this.#thrift_ms = thrift_ms;
  }

  /** Records a proposal of any group. Returns true if the node is under steady load. */
  onProposal(now: number): boolean {
    if (now > this.#proposedAt) this.#streak = now - this.#proposedAt < this.#thrift_ms ? this.#streak + 1 : 0;
    this.#proposedAt = now;
    const isSteady = this.#streak >= DEFERRAL_STREAK_MIN;
    if (!isSteady || now >= this.#releasedAt + this.#thrift_ms) this.#releasedAt = now;
    return isSteady;
  }

  /** Records a group's estimate of a peer's latency (0: unknown), and returns the cost of relying on that peer. */
  rate(id: NodeId, latency_ms: number): number {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = { isChosen: false, averageLatency_ms: latency_ms };
      this.#peers.set(id, peer);
    }
    if (latency_ms > 0) peer.averageLatency_ms += (latency_ms - peer.averageLatency_ms) * LATENCY_SAMPLE_WEIGHT;
    return peer.averageLatency_ms * (peer.isChosen ? 1 : VOTER_SWITCH_SPEED_FACTOR);
  }

  setChosen(id: NodeId, isChosen: boolean): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) peer.isChosen = isChosen;
  }

  /** Returns until when the entries of a proposal at `now` are deferred, or null if a release is taking place. */
  defer(now: number): number | null {
    if (now <= this.#releasedAt) return null;
    const until = this.#releasedAt + this.#thrift_ms;
    this.#dueAt = Math.min(this.#dueAt, until);
    return until;
  }

  /** Returns true if all groups must now send their deferred entries, and then begins the next deferral period. */
  releaseIfDue(now: number): boolean {
    if (now < this.#dueAt) return false;
    this.#dueAt = Number.POSITIVE_INFINITY;
    this.#releasedAt = now;
    return true;
  }
}
