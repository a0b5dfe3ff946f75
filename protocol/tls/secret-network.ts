/** The network of a client that authenticates with a secret. `createDialer` verifies the nodes. */
import { createHash, X509Certificate } from 'node:crypto';
import timers from 'node:timers';
import tls from 'node:tls';
import { ConcordError } from '../errors.js';
import { isAddress } from '../platform/address.js';
import { DeferredSocket } from '../platform/deferred-socket.js';
import type { ClientIdentity, Network, Socket, SocketHandlers, TrustSettings } from '../platform/env.js';
import {
  connectOptionsFor,
  flattenAggregateError,
  forwardSocketEvents,
  realNetwork,
  wrapSocket,
} from '../platform/real-env.js';
import { type SecretSource, SecretStore } from '../secrets/secret-store.js';
import { buildTrustOptions, type TrustOptions } from './chain.js';
import { createDialPacer } from './dial-pacer.js';
import { createDialer } from './dialer.js';
import { clarifyTlsError } from './network.js';

/** All clients share one pacer. It captures `setImmediate` now, before an application's tests can fake it. */
const PACER = createDialPacer(timers.setImmediate);

export class SecretNetwork implements Network {
  readonly identity: ClientIdentity;
  readonly #store: SecretStore;
  readonly #explicitTrust: TrustOptions | null;
  /** The discovered CA certificates by key ID, which spare the keepalive thread its own discovery. */
  readonly #anchors = new Map<string, string>();
  readonly #dial = createDialer({ tls, X509Certificate, createHash }, PACER);

  /** `ca`: PEM certificates to trust instead of the CA that the secret identifies. @throws ConcordError INVALID */
  constructor(source: SecretSource | SecretStore, ca?: string) {
    this.#store = SecretStore.from(source);
    this.#explicitTrust = ca === undefined ? null : parseCa(String(ca));
    const trust = () => this.#currentTrust();
    this.identity = {
      user: this.#store.current[0].user,
      secret: () => Buffer.from(this.#store.current[0].text),
      source: this.#store,
      get trust() {
        return trust();
      },
    };
  }

  connect(address: string, handlers: SocketHandlers): Socket {
    // The plain network reports an invalid address through the handlers.
    if (!isAddress(address)) return realNetwork().connect(address, handlers);
    const close = (error: Error | null) => handlers.close(clarifyTlsError(flattenAggregateError(error)));
    const cancel = this.#dial(connectOptionsFor(address, handlers), this.#currentTrust(), {
      open(socket, secret) {
        socket.on('data', (chunk: Buffer) => handlers.data(chunk));
        forwardSocketEvents(socket, { drain: () => handlers.drain(), close });
        deferred.attach(wrapSocket(socket, address));
        handlers.open(secret === undefined ? undefined : Buffer.from(secret));
      },
      queued: (isQueued) => handlers.queued?.(isQueued),
      established: () => handlers.established?.(),
      discovered: (authority, anchor) => this.#anchors.set(authority, anchor),
      failed: close,
    });
    const deferred = new DeferredSocket(address, cancel);
    return deferred;
  }

  listen(...args: Parameters<Network['listen']>): void {
    realNetwork().listen(...args);
  }

  #currentTrust(): TrustSettings {
    const { current } = this.#store;
    const secrets = current.map(({ authorityId, text }) => {
      const authority = authorityId.toString('hex');
      return { authority, text, anchor: this.#anchors.get(authority) };
    });
    return { name: current[0].tls_name, ca: '', ...this.#explicitTrust, secrets };
  }
}

function parseCa(pem: string): TrustOptions {
  try {
    return buildTrustOptions(pem);
  } catch (error) {
    throw new ConcordError('INVALID', `\`ca\` has a corrupt certificate: ${(error as Error).message}`);
  }
}
