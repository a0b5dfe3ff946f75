/**
 * The address from which each session was opened or last renewed. Not replicated: a new leader of `c` learns an address
 * from the session's next keepalive.
 */
import { decode } from '../../protocol/codec.js';
import { type Client, observeResponse } from '../network/client.js';
import type { SessionsProvider } from '../services/sessions.js';

/** Entries of ended sessions that are tolerated in addition to one per open session. */
const STALE_ADDRESSES_MAX = 64;

export class SessionAddresses {
  readonly #provider: SessionsProvider;
  readonly #addresses = new Map<number, string>();

  constructor(provider: SessionsProvider) {
    this.#provider = provider;
  }

  addressOf(session: number): string | null {
    return this.#addresses.get(session) ?? null;
  }

  /** Returns the client through which a `session.open` must be answered, so that its address is recorded. */
  watchOpen(client: Client): Client {
    return observeResponse(client, (response) => {
      if (response.kind === 'reply' && response.ok) this.record(Number(decode(response.result)), client);
    });
  }

  record(session: number, { address }: Client): void {
    const { sessions } = this.#provider;
    if (!address || !sessions.isOpen(session)) return;
    this.#addresses.set(session, address);
    if (this.#addresses.size <= 2 * sessions.size + STALE_ADDRESSES_MAX) return;
    for (const id of this.#addresses.keys()) if (!sessions.isOpen(id)) this.#addresses.delete(id);
  }
}
