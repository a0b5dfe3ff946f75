/** The last known client address of each session. Not replicated: a new leader learns them from the keepalives. */
import { decode } from '../../protocol/encoding/codec.js';
import { observeResponse, type Requester } from '../network/client.js';
import type { SessionsProvider } from '../services/sessions/sessions.js';

/** Number of ended sessions whose addresses can stay in memory, in addition to one per open session. */
const STALE_ADDRESSES_MAX = 64;

export class SessionAddresses {
  readonly #provider: SessionsProvider;
  readonly #addressBySession = new Map<number, string>();

  constructor(provider: SessionsProvider) {
    this.#provider = provider;
  }

  addressOf(session: number): string | null {
    return this.#addressBySession.get(session) ?? null;
  }

  /** Wraps the client of a `session.open`. Responding through the wrapper records the new session's address. */
  watchSessionOpen(client: Requester): Requester {
    return observeResponse(client, (response) => {
      if (response.kind === 'reply' && response.ok) this.record(Number(decode(response.result)), client);
    });
  }

  record(session: number, { address }: Requester): void {
    const { sessions } = this.#provider;
    if (!address || !sessions.isOpen(session)) return;
    this.#addressBySession.set(session, address);
    if (this.#addressBySession.size <= 2 * sessions.size + STALE_ADDRESSES_MAX) return;
    for (const id of this.#addressBySession.keys()) if (!sessions.isOpen(id)) this.#addressBySession.delete(id);
  }
}
