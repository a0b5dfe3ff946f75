/** Why this node cannot reach each member, for its state and its log. */
import type { Scheduler } from '../../protocol/env.js';
import type { LinkFailure } from '../../protocol/node-state.js';

/** Minimum interval between two log lines about one member, ms. */
const LOG_MS_MIN = 5000;

export interface LinkFailureHandlers {
  /** The result of `LinkFailures.of` has changed. */
  linkFailureChanged(): void;
  /** Called once for each change of cause. A change that comes too soon is reported with a later failed attempt. */
  unreachable(peer: string, failure: LinkFailure): void;
}

export class LinkFailures {
  readonly #scheduler: Scheduler;
  readonly #handlers: LinkFailureHandlers;
  readonly #current = new Map<string, LinkFailure>();
  readonly #logged = new Map<string, { readonly failure: LinkFailure | null; readonly at: number }>();

  constructor(scheduler: Scheduler, handlers: LinkFailureHandlers) {
    this.#scheduler = scheduler;
    this.#handlers = handlers;
  }

  of(peer: string): LinkFailure | undefined {
    return this.#current.get(peer);
  }

  record(peer: string, failure: LinkFailure): void {
    const previous = this.#current.get(peer);
    if (!isAlike(previous, failure) || previous?.message !== failure.message) {
      this.#current.set(peer, failure);
      this.#handlers.linkFailureChanged();
    }
    const now = this.#scheduler.now();
    const logged = this.#logged.get(peer);
    if (logged !== undefined && (isAlike(logged.failure, failure) || now - logged.at < LOG_MS_MIN)) return;
    this.#logged.set(peer, { failure, at: now });
    this.#handlers.unreachable(peer, failure);
  }

  /** The member is connected, or is no longer a member. */
  clear(peer: string): void {
    this.#current.delete(peer);
    const logged = this.#logged.get(peer);
    if (logged !== undefined) this.#logged.set(peer, { failure: null, at: logged.at });
  }
}

function isAlike(one: LinkFailure | null | undefined, other: LinkFailure): boolean {
  return one?.cause === other.cause && one.address === other.address;
}
