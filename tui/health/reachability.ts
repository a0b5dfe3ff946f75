/** Derives from the nodes' status reports which of the running nodes reach each other. Pure. */
import type { Fault } from '../../protocol/schema/node-state.js';
import { majorityOf } from '../../protocol/schema/primitives/replication.js';
import { isCuttingFault } from '../../protocol/schema/quorum.js';

/** A node can take this long after its start to connect to all members and learn all leaders. */
export const NODE_CONNECT_GRACE_MS = 5000;

/** What is known about the links of one running node. */
export interface LinkReport {
  readonly id: string;
  /** The members to which the node has no connection; null if only its peers report that the node runs. */
  readonly disconnected: readonly string[] | null;
  /** True while a missing connection is normal, because the node has only just started. */
  readonly isStarting: boolean;
  readonly faults: readonly Fault[];
}

/** Stores only the cut links, so the cost for a healthy cluster is linear. All lists keep the order of the reports. */
export class Reachability {
  /** The sets of nodes that are connected, directly or through other nodes. There are several during a partition. */
  readonly sides: readonly (readonly string[])[];
  readonly #ids: readonly string[];
  readonly #cutsByNode = new Map<string, Set<string>>();

  constructor(reports: readonly LinkReport[]) {
    this.#ids = reports.map(({ id }) => id);
    const running = new Set(this.#ids);
    const started = reports.filter(({ isStarting }) => !isStarting);
    const missingByNode = new Map(started.map(({ id, disconnected }) => [id, disconnected && new Set(disconnected)]));
    for (const [id, missing] of missingByNode)
      for (const peer of missing ?? []) {
        const ofPeer = missingByNode.get(peer);
        // If the peer's last report disagrees, the peer may have crashed or hung since, which is not a partition.
        if (ofPeer === null || ofPeer?.has(id)) this.#cut(id, peer);
      }
    // A connection outlasts the start of an injected fault. Up to release 0.7.0, it stays open throughout.
    for (const { id, faults } of reports)
      for (const { peer } of faults.filter(isCuttingFault)) if (peer !== null && running.has(peer)) this.#cut(id, peer);
    this.sides = this.#findSides();
  }

  get hasCuts(): boolean {
    return this.#cutsByNode.size > 0;
  }

  /** True if both nodes run, but cannot exchange messages. */
  isCut(a: string, b: string): boolean {
    return this.#cutsByNode.get(a)?.has(b) === true;
  }

  /** True unless cut links leave the node with less than a majority of `voters`. */
  reachesMajority(id: string, voters: readonly string[]): boolean {
    return voters.filter((voter) => !this.isCut(id, voter)).length >= majorityOf(voters.length);
  }

  /** True if other nodes run, and the node reaches none of them. */
  isAlone(id: string): boolean {
    return this.#cutsByNode.get(id)?.size === this.#ids.length - 1;
  }

  /** Lists the running nodes that the node does not reach. */
  listCutPeers(id: string): string[] {
    return this.#cutsByNode.has(id) ? this.#ids.filter((peer) => this.isCut(id, peer)) : [];
  }

  /** Lists the cut links that `sides` does not show, because both of their ends are on the same side. */
  listInnerCuts(): [string, string][] {
    return this.sides.flatMap((side) => {
      const ends = side.filter((id) => (this.#cutsByNode.get(id)?.size ?? 0) > this.#ids.length - side.length);
      return ends.flatMap((a, i) =>
        ends.slice(i + 1).flatMap((b): [string, string][] => (this.isCut(a, b) ? [[a, b]] : [])),
      );
    });
  }

  #cut(a: string, b: string): void {
    this.#cutsByNode.set(a, (this.#cutsByNode.get(a) ?? new Set<string>()).add(b));
    this.#cutsByNode.set(b, (this.#cutsByNode.get(b) ?? new Set<string>()).add(a));
  }

  #findSides(): string[][] {
    const sides: string[][] = [];
    const unassigned = new Set(this.#ids);
    for (const first of unassigned) {
      const side = new Set([first]);
      for (const id of side)
        for (const peer of unassigned) {
          if (this.isCut(id, peer)) continue;
          unassigned.delete(peer);
          side.add(peer);
        }
      sides.push(this.#ids.filter((id) => side.has(id)));
    }
    return sides;
  }
}
