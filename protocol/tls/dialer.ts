/**
 * Opens the TLS connections of a client that has secrets, and chooses the secret for each connection.
 *
 * A secret identifies the key of a CA. The client reads a node's certificates over a connection that sends nothing,
 * finds the certificate with that key, and reconnects with that certificate as its only trust anchor. During a CA
 * rotation, nodes present different certificates. Each secret is sent only to a node that its own CA has certified, so
 * an attacker with the old key never receives the new secret.
 *
 * Nodes usually share one certificate, so a client that dials several at once reconnects to only one of them. Even an
 * unverified TLS handshake proves that the server has its certificate's key. The other connections therefore stay
 * silent until that same certificate has been verified, and are then used.
 *
 * The keepalive thread receives these functions as source text, so they must use only their arguments.
 */
import type { X509Certificate as Certificate, createHash as createHashFunction } from 'node:crypto';
import type tlsModule from 'node:tls';
import type { TrustSettings } from '../platform/env.js';
import type { DialPacer } from './dial-pacer.js';

export interface DialerModules {
  readonly tls: typeof tlsModule;
  readonly X509Certificate: typeof Certificate;
  readonly createHash: typeof createHashFunction;
}

export interface DialHandlers {
  /** Called when the dial waits for its turn in this thread (true), and when it starts (false). */
  queued?(isQueued: boolean): void;
  /** Called when a TCP handshake is complete. One dial can open several connections. */
  established?(): void;
  /** Called with the certificate, as PEM, that has the key of a secret's CA. */
  discovered?(authority: string, anchor: string): void;
  /** Called when the node is verified, so that `secret` can be sent to it. */
  open(socket: tlsModule.TLSSocket, secret: string | undefined): void;
  failed(error: Error | null): void;
}

/** Connects, and calls exactly one of the handlers asynchronously. Returns a function that cancels the attempt. */
export type Dial = (
  endpoint: { host: string; port: number },
  trust: TrustSettings,
  handlers: DialHandlers,
) => () => void;

export function createDialer({ tls, X509Certificate, createHash }: DialerModules, pace: DialPacer): Dial {
  const CHAIN_LENGTH_MAX = 10;
  const CACHE_ENTRIES_MAX = 256;
  /** How long a connection waits for the verification at another node, which can have failed in the meantime. */
  const VERIFICATION_WAIT_MS_MAX = 500;
  const minVersion = 'TLSv1.3';
  /** TLS contexts by the key ID of their trust anchor. `lastKeyIds` has each address's most recent anchor. */
  const contextsByKeyId = new Map<string, tlsModule.SecureContext>();
  const lastKeyIds = new Map<string, string>();
  const contextsByCa = new Map<string, tlsModule.SecureContext>();
  /** The most recent reconnect that verifies a certificate. `claim` has the name, the anchor and the fingerprint. */
  let lastVerification: { readonly claim: string; readonly isVerified: Promise<boolean> } | undefined;

  function addToCache<V>(cache: Map<string, V>, key: string, value: V): V {
    if (cache.size >= CACHE_ENTRIES_MAX) cache.clear();
    cache.set(key, value);
    return value;
  }

  /** Duplicates the exported `keyIdOf`, in hexadecimal, because `createDialer` cannot use imports. */
  function keyIdOf({ publicKey }: Certificate): string {
    const key = publicKey.export({ type: 'spki', format: 'der' });
    return createHash('sha256').update(key).digest('hex').slice(0, 32);
  }

  function addAnchor(anchor: Certificate): tlsModule.SecureContext {
    const isPartial = anchor.issuer !== anchor.subject || !anchor.verify(anchor.publicKey);
    const context = tls.createSecureContext({ minVersion, ca: anchor.toString(), allowPartialTrustChain: isPartial });
    return addToCache(contextsByKeyId, keyIdOf(anchor), context);
  }

  /** A copy of `readPeerChain`, because `createDialer` cannot use imports. */
  function readPeerChain(socket: tlsModule.TLSSocket): Certificate[] {
    const chain: Certificate[] = [];
    for (
      let peerCert = socket.getPeerCertificate(true);
      peerCert?.raw !== undefined;
      peerCert = peerCert.issuerCertificate
    ) {
      const certificate = new X509Certificate(peerCert.raw);
      if (chain.at(-1)?.verify(certificate.publicKey) === false) break;
      chain.push(certificate);
      if (peerCert.issuerCertificate === peerCert || chain.length === CHAIN_LENGTH_MAX) break;
    }
    return chain;
  }

  return (endpoint, { name, ca, allowPartialTrustChain = false, secrets = [] }, handlers) => {
    const address = `${endpoint.host} ${endpoint.port}`;
    const secretFor = (id: string | undefined) => secrets.find(({ authority }) => authority === id)?.text;
    let activeSocket: tlsModule.TLSSocket | undefined;
    let withdraw: () => boolean;
    let isCancelled = false;

    /** A reconnect has priority, because other connections can be waiting for its verification. */
    function connect(...args: Parameters<typeof connectNow>): void {
      const isReconnect = activeSocket !== undefined;
      if (!isReconnect) handlers.queued?.(true);
      withdraw = pace(() => {
        if (!isReconnect) handlers.queued?.(false);
        try {
          connectNow(...args);
        } catch (error) {
          // The caller has returned, so an exception would end the application.
          handlers.failed(error as Error);
        }
      }, isReconnect);
    }

    /** `decide` keeps or closes the connection, and returns true if it is kept. Only its first call has an effect. */
    function connectNow(
      options: tlsModule.ConnectionOptions,
      onOpen: (socket: tlsModule.TLSSocket, decide: (isKept: boolean) => boolean) => void,
      onClose: (error: Error | null) => void,
    ): void {
      const socket = tls.connect({ ...endpoint, ...options, servername: name, minVersion });
      activeSocket = socket;
      let failure: Error | null = null;
      let isKept = false;
      socket.on('error', (error) => {
        failure = error;
      });
      socket.once('close', () => {
        if (!isKept) (isCancelled ? handlers.failed : onClose)(failure);
      });
      socket.once('connect', () => handlers.established?.());
      socket.once('secureConnect', () =>
        onOpen(socket, (shouldKeep) => {
          if (isKept || !socket.writable) return false;
          isKept = shouldKeep;
          if (!isKept) socket.destroySoon();
          return isKept;
        }),
      );
    }

    function connectVerified(
      secureContext: tlsModule.SecureContext,
      chooseSecret: (socket: tlsModule.TLSSocket) => string | undefined,
      onClose: (error: Error | null) => void,
    ): void {
      // The same check as `isIssuedFor`: the name must match exactly, without wildcards.
      const checkServerIdentity = (_: string, { raw }: tlsModule.PeerCertificate) =>
        new X509Certificate(raw).checkHost(name, { wildcards: false, subject: 'never' }) === undefined
          ? Object.assign(new Error(`the server's certificate is not valid for cluster ${name}`), {
              code: 'ERR_FOREIGN_NAME',
            })
          : undefined;
      const onOpen = (socket: tlsModule.TLSSocket, decide: (isKept: boolean) => boolean) => {
        if (decide(true)) handlers.open(socket, chooseSecret(socket));
      };
      connect({ secureContext, checkServerIdentity, rejectUnauthorized: true }, onOpen, onClose);
    }

    function discoverAnchor(): void {
      const earlierVerification = lastVerification;
      let anchor: Certificate | undefined;
      let issuer: string | undefined;
      let reportVerified = (_fingerprint: string | undefined) => {};
      const onOpen = (socket: tlsModule.TLSSocket, decide: (isKept: boolean) => boolean) => {
        const chain = readPeerChain(socket);
        anchor = chain.find((cert) => secretFor(keyIdOf(cert)) !== undefined);
        issuer = chain.at(-1)?.subject?.replaceAll('\n', ', ') ?? 'no name';
        if (anchor === undefined) return void decide(false);
        const id = keyIdOf(anchor);
        const fingerprint = chain[0]?.fingerprint256;
        const claim = `${name} ${id} ${fingerprint}`;
        // A verification from before this connection does not count, because the certificate can have expired since.
        if (lastVerification === earlierVerification || lastVerification?.claim !== claim) {
          const isVerified = new Promise<boolean>((resolve) => {
            reportVerified = (verified) => resolve(verified !== undefined && verified === fingerprint);
          });
          lastVerification = { claim, isVerified };
          return void decide(false);
        }
        socket.setTimeout(VERIFICATION_WAIT_MS_MAX, () => decide(false));
        void lastVerification.isVerified.then((isVerified) => {
          socket.setTimeout(0);
          if (!decide(isVerified)) return;
          addToCache(lastKeyIds, address, id);
          handlers.open(socket, secretFor(id));
        });
      };
      connect({ rejectUnauthorized: false }, onOpen, (error) => {
        if (anchor === undefined) {
          const cause = `the server's CA is "${issuer}"; if the cluster's CA has changed, ask an operator for a new secret`;
          const wrongClusterError = new Error(
            `the server is not a node of ${name}, the cluster that this secret is for: ${cause}`,
          );
          handlers.failed(issuer === undefined ? error : Object.assign(wrongClusterError, { code: 'ERR_FOREIGN_CA' }));
          return;
        }
        const id = keyIdOf(anchor);
        addToCache(lastKeyIds, address, id);
        handlers.discovered?.(id, anchor.toString());
        const chooseSecret = (socket: tlsModule.TLSSocket) => {
          reportVerified(socket.getPeerCertificate().fingerprint256);
          return secretFor(id);
        };
        connectVerified(addAnchor(anchor), chooseSecret, (failure) => {
          reportVerified(undefined);
          handlers.failed(failure);
        });
      });
    }

    if (ca !== '' || secrets.length === 0) {
      const context =
        contextsByCa.get(ca) ??
        addToCache(contextsByCa, ca, tls.createSecureContext({ minVersion, ca, allowPartialTrustChain }));
      const chooseSecret = (socket: tlsModule.TLSSocket) =>
        secretFor(readPeerChain(socket).map(keyIdOf).find(secretFor)) ?? secrets[0]?.text;
      connectVerified(context, chooseSecret, handlers.failed);
    } else {
      for (const { authority, anchor } of secrets)
        if (anchor !== undefined && !contextsByKeyId.has(authority)) addAnchor(new X509Certificate(anchor));
      const candidates = [lastKeyIds.get(address), ...secrets.map(({ authority }) => authority)];
      const id = candidates.find(
        (candidate) => contextsByKeyId.has(candidate ?? '') && secretFor(candidate) !== undefined,
      );
      const context = contextsByKeyId.get(id ?? '');
      // An operating system error has an errno. Any other error can mean that the node has a new certificate.
      const retry = (error: NodeJS.ErrnoException | null) =>
        error === null || error.errno !== undefined || error instanceof AggregateError || error.code === 'ECONNRESET'
          ? handlers.failed(error)
          : discoverAnchor();
      if (context === undefined) discoverAnchor();
      else connectVerified(context, () => secretFor(id), retry);
    }
    return () => {
      isCancelled = true;
      if (withdraw()) void Promise.resolve(null).then(handlers.failed);
      else activeSocket?.destroy();
    };
  };
}
