/**
 * Lets the Raft groups that a node leads take turns on a full link. Otherwise the groups that have entries in flight
 * would refill the link with each acknowledgement, and the others would never send.
 */
import type { NodeId, RaftSettings } from './types.js';

/** Hard limit on a link's bytes in flight, in flow control windows. It is far below what a connection can queue. */
const IN_FLIGHT_WINDOWS_MAX = 4;

interface Sender {
  resumeReplication(to: NodeId, now: number): void;
}

export class LinkTurns {
  readonly #bytes_max: number;
  readonly #bytesInFlightTo: (peer: NodeId) => number;
  /** The groups that wait for each link, in order of arrival. */
  readonly #waitingByPeer = new Map<NodeId, Set<Sender>>();
  #resumed: Sender | undefined;

  constructor(settings: RaftSettings, bytesInFlightTo: (peer: NodeId) => number) {
    this.#bytes_max = IN_FLIGHT_WINDOWS_MAX * settings.append_bytes_in_flight_max;
    this.#bytesInFlightTo = bytesInFlightTo;
  }

  /** Returns true if `sender` can send an append now. Otherwise `resume` calls it when its turn has come. */
  takeTurn(peer: NodeId, sender: Sender): boolean {
    const waiting = this.#waitingByPeer.get(peer);
    if ((waiting === undefined || sender === this.#resumed) && this.#hasSpace(peer)) return true;
    this.#waitingByPeer.set(peer, (waiting ?? new Set()).add(sender));
    return false;
  }

  /** Called after any reply of `peer`, because a group's entries also leave the link if it stops leading. */
  resume(peer: NodeId, now: number): void {
    const waiting = this.#waitingByPeer.get(peer);
    if (waiting === undefined) return;
    for (const sender of waiting) {
      if (!this.#hasSpace(peer)) return;
      waiting.delete(sender);
      this.#resumed = sender;
      sender.resumeReplication(peer, now);
      this.#resumed = undefined;
    }
    this.#waitingByPeer.delete(peer);
  }

  onDisconnected(peer: NodeId): void {
    this.#waitingByPeer.delete(peer);
  }

  #hasSpace(peer: NodeId): boolean {
    return this.#bytesInFlightTo(peer) < this.#bytes_max;
  }
}
