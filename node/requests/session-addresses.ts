/** The last known address and login of each session. Not replicated: a new leader learns them from the keepalives. */
import { decode } from '../../protocol/encoding/codec.js';
import { type Login, observeResponse, type Requester } from '../network/client.js';
import type { SessionsProvider } from '../services/sessions/sessions.js';

/** Number of ended sessions whose addresses can stay in memory, in addition to one per open session. */
const STALE_ADDRESSES_MAX = 64;

export class SessionAddresses {
  readonly #provider: SessionsProvider;
  readonly #addressBySession = new Map<number, { readonly address: string; readonly login: Login | null }>();

  constructor(provider: SessionsProvider) {
    this.#provider = provider;
  }

  addressOf(session: number): string | null {
    return this.#addressBySession.get(session)?.address ?? null;
  }

  loginOf(session: number): Login | null {
    return this.#addressBySession.get(session)?.login ?? null;
  }

  /** Wraps the client of a `session.open`. Responding through the wrapper records the new session's address. */
  watchSessionOpen(client: Requester): Requester {
    return observeResponse(client, (response) => {
      if (response.kind === 'reply' && response.ok) this.record(Number(decode(response.result)), client);
    });
  }

  record(session: number, { address, login = null }: Requester): void {
    const { sessions } = this.#provider;
    if (!address || !sessions.isOpen(session)) return;
    this.#addressBySession.set(session, { address, login });
    if (this.#addressBySession.size <= 2 * sessions.size + STALE_ADDRESSES_MAX) return;
    for (const id of this.#addressBySession.keys()) if (!sessions.isOpen(id)) this.#addressBySession.delete(id);
  }
}
