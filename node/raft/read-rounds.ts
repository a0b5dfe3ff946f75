/**
 * Thrifty heartbeat rounds for reads. A round that only confirms reads goes to the fastest voters that form a majority,
 * which saves a group of three two socket writes and one process wake-up. If a read is still unconfirmed after
 * `thrift_ms`, a regular round asks all members. Reads are confirmed as in any other round (`confirmReads`).
 */
import { configurationOf, type RaftState } from './state.js';
import { FAST_LATENCY_FRACTION } from './thrift.js';
import type { NodeId } from './types.js';

interface PeerTiming {
  roundTrip_ms: number;
  /** The oldest heartbeat round that the peer has not answered, or 0. */
  openRound: number;
  sentAt: number;
}

/** Measures how soon each peer answers heartbeats. */
export class HeartbeatLatencies {
  readonly #peers = new Map<NodeId, PeerTiming>();

  onSent(id: NodeId, round: number, now: number): void {
    const peer = this.#peers.get(id);
    if (peer === undefined)
      this.#peers.set(id, { roundTrip_ms: Number.POSITIVE_INFINITY, openRound: round, sentAt: now });
    else if (peer.openRound === 0) {
      peer.openRound = round;
      peer.sentAt = now;
    }
  }

  /** A peer that does not follow in every group counts as slow, because its reply may confirm nothing. */
  onReply(id: NodeId, round: number, isFollowing: boolean, now: number): void {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.openRound === 0 || round < peer.openRound) return;
    peer.roundTrip_ms = isFollowing ? now - peer.sentAt : Number.POSITIVE_INFINITY;
    peer.openRound = 0;
  }

  forget(id: NodeId): void {
    this.#peers.delete(id);
  }

  /** Returns the expected time of a reply in ms, or Infinity if it is unknown. */
  estimate(id: NodeId, now: number): number {
    const peer = this.#peers.get(id);
    if (peer === undefined) return Number.POSITIVE_INFINITY;
    return Math.max(peer.roundTrip_ms, peer.openRound === 0 ? 0 : now - peer.sentAt);
  }
}

/**
 * Adds to `asked` the members that must get `round` for this group's reads. Returns false if all members must get it,
 * because too few voters are fast or the membership is changing.
 */
export function chooseReadQuorum(
  s: RaftState,
  round: number,
  latencies: HeartbeatLatencies,
  asked: Set<NodeId>,
): boolean {
  const { voters, outgoing } = configurationOf(s);
  if (outgoing.length > 0 || s.membership?.target != null || !voters.includes(s.self)) return false;
  // A follower serves its read only once it has applied the read index, and learns of the commit from a heartbeat.
  for (let i = s.reads.length - 1; s.reads[i]?.round === round; i--) {
    const { from } = s.reads[i] as RaftState['reads'][number];
    if (from !== '') asked.add(from);
  }
  const latencyOf = (id: NodeId) => latencies.estimate(id, s.now);
  const fast = voters
    .filter((id) => id !== s.self && !s.isAvoided(id) && latencyOf(id) < s.settings.thrift_ms * FAST_LATENCY_FRACTION)
    .sort((a, b) => Number(asked.has(b)) - Number(asked.has(a)) || latencyOf(a) - latencyOf(b));
  const neededCount = voters.length >> 1;
  for (const id of fast.slice(0, neededCount)) asked.add(id);
  return fast.length >= neededCount;
}
