/** The injected faults of this node's links to other members. `createFaultyNetwork` applies them to every socket. */

export interface LinkFaults {
  readonly dropsOutgoing: boolean;
  readonly dropsIncoming: boolean;
  /** Delay of outgoing data. */
  readonly delay_ms: number;
  /** The percentage of outgoing transmissions that are lost, and must be repeated. */
  readonly loss_percent: number;
}

export const NO_FAULTS: LinkFaults = { dropsOutgoing: false, dropsIncoming: false, delay_ms: 0, loss_percent: 0 };

export class LinkFaultInjector {
  /** Returns the other member that listens at an address, if any. */
  memberAt: (address: string) => string | undefined = () => undefined;
  /** Called after each change of a link's faults. */
  readonly observers = new Set<() => void>();
  readonly #faultsByPeer = new Map<string, LinkFaults>();
  #peers: readonly string[];

  constructor(peers: readonly string[]) {
    this.#peers = peers;
  }

  get hasFaults(): boolean {
    return this.#faultsByPeer.size > 0;
  }

  /** Sets the current members. A new member's link has no faults, and a removed member's faults are discarded. */
  update(peers: readonly string[]): void {
    this.#peers = peers;
    for (const peer of this.#faultsByPeer.keys()) if (!peers.includes(peer)) this.heal(peer);
  }

  peers(): string[] {
    return [...this.#peers];
  }

  faultsOf(peer: string): LinkFaults {
    return this.#faultsByPeer.get(peer) ?? NO_FAULTS;
  }

  set(peer: string, change: Partial<LinkFaults>): void {
    this.#faultsByPeer.set(peer, { ...this.faultsOf(peer), ...change });
    for (const notify of this.observers) notify();
  }

  heal(peer: string): void {
    if (this.#faultsByPeer.delete(peer)) for (const notify of this.observers) notify();
  }
}
