/** Injects link faults, if the node allows it. Messages are delayed or dropped silently, and connections stay open. */
import type { Random, Scheduler, Timer } from '../../protocol/platform/env.js';
import type { WireMessage } from '../../protocol/wire/messages.js';

/** Maximum number of delayed messages per link. Further messages are dropped, as by a congested router. */
export const DELAYED_MESSAGES_MAX = 65_536;

export interface LinkFaults {
  readonly dropsOutgoing: boolean;
  readonly dropsIncoming: boolean;
  /** Delay of outgoing messages. Their order is preserved. */
  readonly delay_ms: number;
  readonly loss_percent: number;
}

const NO_FAULTS: LinkFaults = { dropsOutgoing: false, dropsIncoming: false, delay_ms: 0, loss_percent: 0 };

interface DelayedMessage {
  readonly sendAt: number;
  readonly send: () => void;
}

interface FaultyLink {
  faults: LinkFaults;
  delayed: DelayedMessage[];
  timer: Timer | null;
}

export class LinkFaultInjector {
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #links = new Map<string, FaultyLink>();

  constructor(scheduler: Scheduler, random: Random, peers: readonly string[]) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.update(peers);
  }

  /** Sets the current members. A new member's link has no faults, and a removed member's faults are discarded. */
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

  faultsOf(peer: string): LinkFaults {
    return this.#links.get(peer)?.faults ?? NO_FAULTS;
  }

  /** Changes a link's faults. Delayed messages are dropped if the link is cut, and sent now if its delay shrinks. */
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

  heal(peer: string): void {
    this.set(peer, NO_FAULTS);
  }

  /** Returns true if the link drops messages in at least one direction, so that no connection can be established. */
  isCut(peer: string): boolean {
    const { dropsOutgoing, dropsIncoming } = this.faultsOf(peer);
    return dropsOutgoing || dropsIncoming;
  }

  canReceiveFrom(peer: string): boolean {
    return !this.faultsOf(peer).dropsIncoming;
  }

  /** Applies the link's faults to an outgoing message: calls `send` immediately, after a delay or never. */
  sendWithFaults(peer: string, message: WireMessage, send: () => void): void {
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

// An introduction is sent once per connection, and a real network could not lose it without breaking the connection.
function isDroppable(message: WireMessage): boolean {
  return message.kind !== 'introduction';
}

function sendDueMessages(link: FaultyLink, now: number): void {
  const count = link.delayed.findIndex(({ sendAt }) => sendAt > now);
  for (const { send } of link.delayed.splice(0, count < 0 ? link.delayed.length : count)) send();
}
