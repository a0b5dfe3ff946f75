/**
 * The network of a client that has only a secret. The secret contains a hash of the key of the cluster's authority. So the client first connects to a node just
 * to read its certificates, and looks for the authority with that key. From then on it trusts that authority, and only then sends the secret.
 *
 * While the certificate of a cluster is renewed, a client has a secret for the old authority and one for the new. Each is shown only where its own authority
 * vouches for the node: whoever has stolen the old key must not be shown the new secret.
 */
import tls from 'node:tls';
import { isAddress, parseAddress } from '../address.js';
import type { Identity, Network, Socket, SocketHandlers, Trust } from '../env.js';
import type { Secret } from '../secret.js';
import { type SecretSource, SecretStore } from '../secret-store.js';
import { rootOf } from './credentials.js';
import { LateSocket } from './late-socket.js';
import { networkKnowing, readable } from './network.js';
import { sentBy } from './sent-chain.js';

export type { SecretSource };

export class SecretNetwork implements Network {
  readonly identity: Identity;
  readonly #store: SecretStore;
  /** The authority: passed to the constructor, or read from a node. */
  #trust: Trust | null;
  #network: Network | null;
  /** The root of that authority, by which the secret is chosen. */
  #root: Buffer | null = null;
  readonly #isGiven: boolean;

  /** `ca`: authorities to trust instead of the one in the secret, PEM. @throws ConcordError INVALID */
  constructor(source: SecretSource | SecretStore, ca?: string) {
    this.#store = SecretStore.from(source);
    const { user, tls_name } = this.#secret();
    this.#isGiven = ca !== undefined;
    this.#trust = ca === undefined ? null : { name: tls_name, ca };
    this.#network = this.#trust && networkKnowing(this.#trust);
    const trust = () => this.#trust;
    this.identity = {
      user,
      secret: () => Buffer.from(this.#secret().text),
      source: this.#store,
      get trust() {
        return trust();
      },
    };
  }

  connect(address: string, handlers: SocketHandlers): Socket {
    if (this.#network !== null || !isAddress(address)) return this.#call(address, handlers);
    const late = new LateSocket(address, () => look.destroy());
    let failure: Error | null = null;
    let found: { readonly trust: Trust; readonly root: Buffer } | null = null;
    const { tls_name, root: asked } = this.#secret();
    const roots = this.#secrets().map(({ root }) => root);
    // This connection only reads certificates, which are checked below. Nothing is sent.
    const options = { servername: tls_name, rejectUnauthorized: false, minVersion: 'TLSv1.3' } as const;
    const look = tls.connect({ ...parseAddress(address), ...options }, () => {
      const certificate = sentBy(look).find((one) => roots.some((root) => rootOf(one).equals(root)));
      if (certificate === undefined) failure = new Error(`it is not a node of the cluster of this secret, ${tls_name}`);
      else found = { trust: { name: tls_name, ca: certificate.toString() }, root: rootOf(certificate) };
      look.end();
      look.destroySoon();
    });
    look.on('error', (error) => {
      failure ??= error;
    });
    look.once('close', () => {
      if (found === null) {
        handlers.close(readable(failure));
        return;
      }
      // All at once: a secret must never be chosen for one authority and sent over a connection that rests on another.
      this.#root = found.root;
      this.#trust = found.trust;
      this.#network = networkKnowing(found.trust);
      if (found.root.equals(asked)) late.become(this.#call(address, handlers));
      // What this connection is going to say has the other secret in it. The next attempt will have this one.
      else handlers.close(new Error('its certificate was renewed'));
    });
    return late;
  }

  listen(...asked: Parameters<Network['listen']>): void {
    networkKnowing({ name: '', ca: '' }).listen(...asked);
  }

  /** Connects. When the certificate is refused, the next attempt reads the authority again, because the cluster may have a new one. */
  #call(address: string, handlers: SocketHandlers): Socket {
    let isOpen = false;
    const network = this.#network ?? networkKnowing({ name: '', ca: '' });
    return network.connect(address, {
      open() {
        isOpen = true;
        handlers.open();
      },
      data: (chunk) => handlers.data(chunk),
      drain: () => handlers.drain(),
      close: (error) => {
        const isOfSystem = (error as NodeJS.ErrnoException | null)?.errno !== undefined;
        if (!isOpen && error !== null && !isOfSystem && !this.#isGiven) this.#network = null;
        handlers.close(error);
      },
    });
  }

  /** The one for the authority that was found; before that the first. */
  #secret(): Secret {
    const secrets = this.#secrets();
    return secrets.find(({ root }) => this.#root?.equals(root)) ?? secrets[0];
  }

  #secrets(): readonly [Secret, ...Secret[]] {
    return this.#store.current;
  }
}
