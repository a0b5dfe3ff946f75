/**
 * Injected faults of the links to other members: messages pass at once, late or never. Connections stay open and nobody is notified, as when a cable is cut.
 * Only nodes that allow fault injection have this.
 */
import type { Random, Scheduler, Timer } from '../../protocol/env.js';
import type { Message } from '../../protocol/messages.js';

/** Most delayed messages on one link. Further ones are lost, as in a router that is full. */
export const DELAYED_MESSAGES_MAX = 65_536;

/** The faults of one link. */
export interface LinkFaults {
  /** Messages of this node to the peer are dropped. */
  readonly dropsOutgoing: boolean;
  /** Messages of the peer to this node are dropped. */
  readonly dropsIncoming: boolean;
  /** Delay of messages from this node, ms. They stay in order. */
  readonly delay_ms: number;
  /** Share of this node's messages that are lost, 0 to 100. */
  readonly loss_percent: number;
}

const NO_FAULTS: LinkFaults = { dropsOutgoing: false, dropsIncoming: false, delay_ms: 0, loss_percent: 0 };

interface DelayedMessage {
  readonly sendAt: number;
  readonly send: () => void;
}

interface FaultyLink {
  faults: LinkFaults;
  /** Delayed messages, oldest first. */
  delayed: DelayedMessage[];
  timer: Timer | null;
}

/** The links of a node to the other members, with their faults. */
export class LinkFaultInjector {
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #links = new Map<string, FaultyLink>();

  constructor(scheduler: Scheduler, random: Random, peers: readonly string[]) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.update(peers);
  }

  /** Takes over the present members: a link to a new one has no faults, and the faults of a removed one are forgotten. */
  update(peers: readonly string[]): void {
    for (const [peer, { timer }] of this.#links) {
      if (peers.includes(peer)) continue;
      timer?.cancel();
      this.#links.delete(peer);
    }
    for (const peer of peers)
      if (!this.#links.has(peer)) this.#links.set(peer, { faults: NO_FAULTS, delayed: [], timer: null });
  }

  peers(): string[] {
    return [...this.#links.keys()];
  }

  /** The faults of the link to `peer`. */
  faultsOf(peer: string): LinkFaults {
    return this.#links.get(peer)?.faults ?? NO_FAULTS;
  }

  /** Changes the faults of a link. Delayed messages are lost when the link is cut, and arrive when its delay becomes shorter. */
  set(peer: string, change: Partial<LinkFaults>): void {
    const link = this.#links.get(peer);
    if (link === undefined) return;
    const previous = link.faults;
    link.faults = { ...previous, ...change };
    link.timer?.cancel();
    link.timer = null;
    if (link.faults.dropsOutgoing) link.delayed = [];
    else if (link.faults.delay_ms < previous.delay_ms) sendDueMessages(link, Number.POSITIVE_INFINITY);
    this.#armTimer(link);
  }

  /** Removes all faults of a link. */
  heal(peer: string): void {
    this.set(peer, NO_FAULTS);
  }

  /** True when messages are dropped in at least one direction: then no connection can come up. */
  isCut(peer: string): boolean {
    const { dropsOutgoing, dropsIncoming } = this.faultsOf(peer);
    return dropsOutgoing || dropsIncoming;
  }

  /** True when messages from `peer` arrive. */
  canReceiveFrom(peer: string): boolean {
    return !this.faultsOf(peer).dropsIncoming;
  }

  /** Passes a message to `peer`: calls `send` now, later or never. */
  sendWithFaults(peer: string, message: Message, send: () => void): void {
    const link = this.#links.get(peer);
    if (link === undefined) {
      send();
      return;
    }
    const { dropsOutgoing, delay_ms, loss_percent } = link.faults;
    if (
      dropsOutgoing ||
      (loss_percent > 0 && isDroppable(message) && this.#random.uint32() / 2 ** 32 < loss_percent / 100)
    )
      return;
    if (delay_ms === 0) {
      send();
      return;
    }
    if (link.delayed.length >= DELAYED_MESSAGES_MAX) return;
    link.delayed.push({ sendAt: this.#scheduler.now() + delay_ms, send });
    this.#armTimer(link);
  }

  #armTimer(link: FaultyLink): void {
    const [first] = link.delayed;
    if (first === undefined || link.timer !== null) return;
    link.timer = this.#scheduler.after(Math.max(0, first.sendAt - this.#scheduler.now()), () => {
      link.timer = null;
      sendDueMessages(link, this.#scheduler.now());
      this.#armTimer(link);
    });
  }
}

// An introduction is sent only once on each connection. A bad cable could not lose it without breaking the connection.
function isDroppable(message: Message): boolean {
  return message.kind !== 'introduction';
}

function sendDueMessages(link: FaultyLink, now: number): void {
  const count = link.delayed.findIndex(({ sendAt }) => sendAt > now);
  for (const { send } of link.delayed.splice(0, count < 0 ? link.delayed.length : count)) send();
}
