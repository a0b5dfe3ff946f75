/** The injected faults of this node's links to members and clients. `createFaultyNetwork` applies them to every socket. */
import { ClientPartitions } from './client-partitions.js';

/** The other end of a link: a member's ID, or a client with the ID in its `hello`. */
export type LinkEnd = string | { readonly client: string };

export interface LinkFaults {
  readonly dropsOutgoing: boolean;
  readonly dropsIncoming: boolean;
  /** Delay of outgoing data. */
  readonly delay_ms: number;
  /** The percentage of outgoing transmissions that are lost, and must be repeated. */
  readonly loss_percent: number;
}

export const NO_FAULTS: LinkFaults = { dropsOutgoing: false, dropsIncoming: false, delay_ms: 0, loss_percent: 0 };
const PARTITION: LinkFaults = { ...NO_FAULTS, dropsOutgoing: true, dropsIncoming: true };

export class LinkFaultInjector {
  /** Returns the other member that listens at an address, if any. */
  memberAt: (address: string) => string | undefined = () => undefined;
  /** Called after each change of a link's faults. */
  readonly observers = new Set<() => void>();
  readonly clients = new ClientPartitions(() => this.#notify());
  readonly #faultsByPeer = new Map<string, LinkFaults>();
  #peers: readonly string[];

  constructor(peers: readonly string[]) {
    this.#peers = peers;
  }

  get hasFaults(): boolean {
    return this.#faultsByPeer.size > 0 || !this.clients.isEmpty;
  }

  /** Sets the current members. A new member's link has no faults, and a removed member's faults are discarded. */
  update(peers: readonly string[]): void {
    this.#peers = peers;
    for (const peer of this.#faultsByPeer.keys()) if (!peers.includes(peer)) this.heal(peer);
  }

  peers(): string[] {
    return [...this.#peers];
  }

  faultsOf(end: LinkEnd): LinkFaults {
    if (typeof end === 'string') return this.#faultsByPeer.get(end) ?? NO_FAULTS;
    return this.clients.isCut(end.client) ? PARTITION : NO_FAULTS;
  }

  set(peer: string, change: Partial<LinkFaults>): void {
    this.#faultsByPeer.set(peer, { ...this.faultsOf(peer), ...change });
    this.#notify();
  }

  heal(peer: string): void {
    if (this.#faultsByPeer.delete(peer)) this.#notify();
  }

  #notify(): void {
    for (const notify of this.observers) notify();
  }
}
