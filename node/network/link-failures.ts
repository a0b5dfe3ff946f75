/** Records why this node cannot reach each member, for the node's status and its log. */
import type { Scheduler } from '../../protocol/platform/env.js';
import type { LinkFailure } from '../../protocol/schema/node-state.js';

/** Minimum interval between two log lines about the same unreachable member. */
const LOG_INTERVAL_MS_MIN = 5000;

export interface LinkFailureHandlers {
  onLinkFailureChanged(): void;
  /** Called when the cause of a link failure changes. A rate-limited change is reported on a later failed attempt. */
  onUnreachable(peer: string, failure: LinkFailure): void;
}

export class LinkFailures {
  readonly #scheduler: Scheduler;
  readonly #handlers: LinkFailureHandlers;
  readonly #failureByPeer = new Map<string, LinkFailure>();
  readonly #lastLoggedByPeer = new Map<string, { readonly failure: LinkFailure | null; readonly at: number }>();

  constructor(scheduler: Scheduler, handlers: LinkFailureHandlers) {
    this.#scheduler = scheduler;
    this.#handlers = handlers;
  }

  failureOf(peer: string): LinkFailure | undefined {
    return this.#failureByPeer.get(peer);
  }

  record(peer: string, failure: LinkFailure): void {
    const previous = this.#failureByPeer.get(peer);
    if (!isSameFailure(previous, failure) || previous?.message !== failure.message) {
      this.#failureByPeer.set(peer, failure);
      this.#handlers.onLinkFailureChanged();
    }
    const now = this.#scheduler.now();
    const logged = this.#lastLoggedByPeer.get(peer);
    if (logged !== undefined && (isSameFailure(logged.failure, failure) || now - logged.at < LOG_INTERVAL_MS_MIN))
      return;
    this.#lastLoggedByPeer.set(peer, { failure, at: now });
    this.#handlers.onUnreachable(peer, failure);
  }

  clear(peer: string): void {
    this.#failureByPeer.delete(peer);
    const logged = this.#lastLoggedByPeer.get(peer);
    if (logged !== undefined) this.#lastLoggedByPeer.set(peer, { failure: null, at: logged.at });
  }
}

function isSameFailure(a: LinkFailure | null | undefined, b: LinkFailure): boolean {
  return a?.cause === b.cause && a.address === b.address;
}
