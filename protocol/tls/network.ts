/** The network of a node with a certificate: the usual protocol over TLS 1.3, with mutual TLS between nodes. */

import { X509Certificate } from 'node:crypto';
import type net from 'node:net';
import tls from 'node:tls';
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';
import { isAddress, remoteAddressOf } from '../platform/address.js';
import type { Network, Socket, SocketHandlers, TlsConnectOptions } from '../platform/env.js';
import { connectOptionsFor, forwardSocketEvents, listenAt, realNetwork, wrapSocket } from '../platform/real-env.js';
import { FrameWriter } from '../wire/frame.js';
import { addMessage } from '../wire/message-codec.js';
import { AcceptedSocket } from './accepted-socket.js';
import { buildTrustOptions, keyIdOf, readPeerChain } from './chain.js';
import { type Credentials, extractCertificates, isIssuedFor, type PemFiles } from './credentials.js';
import { HandshakeQueue } from './handshake-queue.js';

const TLS_FIRST_BYTE = 0x16;
const PLAINTEXT_FIRST_BYTE = 0x00;
/** The size of a TLS record. A queued socket that has sent more is not read until its handshake starts. */
const HELD_BYTES_MAX = 16_384;
const TLS_VERSION = { minVersion: 'TLSv1.3' } as const;

/** A node's TLS network. Open connections are unaffected if its certificate is replaced. */
export class TlsNetwork implements Network {
  #credentials: Credentials;
  #nodeContext: tls.SecureContext;
  #anonymousContext: tls.SecureContext;
  readonly #servers = new Set<tls.Server>();
  /** The incoming connections that authenticated as nodes, with the IDs of the keys in their certificate chains. */
  readonly #keyIdsByPeer = new Map<tls.TLSSocket, readonly string[]>();

  constructor(credentials: Credentials) {
    this.#credentials = credentials;
    this.#nodeContext = createTlsContext(credentials);
    this.#anonymousContext = createTlsContext({ ca: credentials.ca });
  }

  get credentials(): Credentials {
    return this.#credentials;
  }

  /** The cluster's DNS name in the certificate. */
  get name(): string {
    return this.#credentials.name;
  }

  /** When the certificate expires, in Unix ms. */
  get expires_at(): number {
    return this.#credentials.expires_at;
  }

  /** The PEM files that a new node needs to join the cluster. */
  get files(): PemFiles {
    const { cert, key, ca } = this.#credentials;
    return { cert, key, ca };
  }

  setCredentials(credentials: Credentials): void {
    this.#nodeContext = createTlsContext(credentials);
    this.#anonymousContext = createTlsContext({ ca: credentials.ca });
    this.#credentials = credentials;
    for (const server of this.#servers) server.setSecureContext(contextOptions(credentials));
  }

  /** Closes connections from nodes whose CA is no longer trusted. A real member reconnects with a trusted chain. */
  disconnectUntrustedPeers(): void {
    const trusted = new Set(extractCertificates(this.#credentials.ca).map(hexKeyIdOf));
    for (const [socket, keyIds] of this.#keyIdsByPeer) if (!keyIds.some((id) => trusted.has(id))) socket.destroy();
  }

  connect(address: string, handlers: SocketHandlers, { asNobody = false }: TlsConnectOptions = {}): Socket {
    const context = asNobody ? this.#anonymousContext : this.#nodeContext;
    return connectTls(address, this.#credentials.name, context, handlers);
  }

  listen(
    ...[address, accept, done, hasPriority = () => false, publicFeatures = () => []]: Parameters<Network['listen']>
  ): void {
    const acceptedByRemote = new Map<string, AcceptedSocket>();
    const queue = new HandshakeQueue(() => performance.now());
    const server = tls.createServer(tlsServerOptions(this.#credentials));
    server.on('secureConnection', (socket) => {
      const remote = remoteAddressOf(socket);
      const peerChain = socket.authorized ? readPeerChain(socket) : [];
      const isNode = peerChain[0] !== undefined && isIssuedFor(peerChain[0], this.#credentials.name);
      if (isNode) {
        this.#keyIdsByPeer.set(socket, peerChain.map(hexKeyIdOf));
        socket.once('close', () => this.#keyIdsByPeer.delete(socket));
      }
      const accepted = acceptedByRemote.get(remote);
      if (accepted === undefined) socket.destroy();
      else accepted.onHandshakeComplete(socket, isNode);
    });
    // The socket's handlers are notified by the resulting close event.
    server.on('tlsClientError', (_, socket) => socket.destroy());
    this.#servers.add(server);

    const onAccept = (tcpSocket: net.Socket) => {
      const remote = remoteAddressOf(tcpSocket);
      const socket = new AcceptedSocket(tcpSocket, remote);
      acceptedByRemote.set(remote, socket);
      tcpSocket.once('close', () => {
        if (acceptedByRemote.get(remote) === socket) acceptedByRemote.delete(remote);
      });
      const handlers = accept(socket);
      socket.setHandlers(handlers);
      // The handshake starts when data arrives. A non-TLS client instead gets a readable, unencrypted error.
      tcpSocket.once('readable', () => {
        const firstBytes: Buffer | null = tcpSocket.read();
        if (firstBytes === null) return;
        if (firstBytes[0] === TLS_FIRST_BYTE) {
          handlers.queued?.(true);
          queueHandshake(tcpSocket, firstBytes, queue, hasPriority(remote), () => {
            handlers.queued?.(false);
            server.emit('connection', tcpSocket);
          });
        } else if (firstBytes[0] === PLAINTEXT_FIRST_BYTE) tcpSocket.end(encodeTlsNeeded(publicFeatures()));
        else tcpSocket.destroy();
      });
    };
    listenAt(address, onAccept, (error, listener) => {
      if (listener === null) this.#servers.delete(server);
      const close = (onClosed: () => void) => {
        this.#servers.delete(server);
        listener?.close(onClosed);
      };
      done(error, listener && { ...listener, close });
    });
  }
}

/**
 * Calls `start` in the socket's turn, unless its client has closed it by then. A stream reports its end only after all
 * data has been read, so the bytes are held outside the socket meanwhile.
 */
function queueHandshake(
  tcpSocket: net.Socket,
  firstBytes: Buffer,
  queue: HandshakeQueue,
  hasPriority: boolean,
  start: () => void,
): void {
  let held = firstBytes;
  const hold = () => {
    const bytes: Buffer | null = held.length < HELD_BYTES_MAX ? tcpSocket.read() : null;
    if (bytes !== null) held = Buffer.concat([held, bytes]);
  };
  const withdraw = queue.add(() => {
    tcpSocket.off('readable', hold).off('end', skip).off('close', skip);
    if (tcpSocket.destroyed) return;
    tcpSocket.unshift(held);
    start();
  }, hasPriority);
  const skip = () => {
    withdraw();
    tcpSocket.destroy();
  };
  tcpSocket.on('readable', hold).once('end', skip).once('close', skip);
}

function hexKeyIdOf(certificate: X509Certificate): string {
  return keyIdOf(certificate).toString('hex');
}

type ContextCredentials = Pick<Credentials, 'ca'> & Partial<Credentials>;

export function createTlsContext(credentials: ContextCredentials): tls.SecureContext {
  return tls.createSecureContext(contextOptions(credentials));
}

function contextOptions({ chain, privateKey: key, ca }: ContextCredentials): tls.SecureContextOptions {
  return { ...TLS_VERSION, ...buildTrustOptions(ca), ...(chain !== undefined && { cert: chain, key }) };
}

export function tlsServerOptions(credentials: Credentials): tls.TlsOptions {
  return {
    ...contextOptions(credentials),
    requestCert: true,
    // Clients have no certificate. They authenticate with a secret.
    rejectUnauthorized: false,
    handshakeTimeout: LIMITS.hello_ms_max,
  };
}

export function tlsClientOptions(name: string, secureContext: tls.SecureContext): tls.ConnectionOptions {
  return {
    servername: name,
    secureContext,
    // Set explicitly, so that NODE_TLS_REJECT_UNAUTHORIZED=0 cannot disable verification.
    rejectUnauthorized: true,
    checkServerIdentity: (_, { raw: der }) =>
      isIssuedFor(new X509Certificate(der), name)
        ? undefined
        : Object.assign(new Error(`the server's certificate is not valid for cluster ${name}`), {
            code: 'ERR_FOREIGN_NAME',
          }),
  };
}

export function connectTls(
  address: string,
  name: string,
  secureContext: tls.SecureContext,
  handlers: SocketHandlers,
): Socket {
  // The plain network reports an invalid address through the handlers.
  if (!isAddress(address)) return realNetwork().connect(address, handlers);
  const socket = tls.connect({ ...connectOptionsFor(address, handlers), ...tlsClientOptions(name, secureContext) });
  socket.once('connect', () => handlers.established?.());
  socket.once('secureConnect', () => handlers.open());
  socket.on('data', (chunk: Buffer) => handlers.data(chunk));
  forwardSocketEvents(socket, {
    ...handlers,
    drain: () => handlers.drain(),
    close: (error) => handlers.close(clarifyTlsError(error)),
  });
  return wrapSocket(socket, address);
}

/** Replaces OpenSSL's obscure error for a server without TLS with a clear message. */
export function clarifyTlsError(error: Error | null): Error | null {
  const { code = '' } = (error ?? {}) as NodeJS.ErrnoException;
  const isUnencrypted = code === 'ERR_SSL_WRONG_VERSION_NUMBER' || code === 'ERR_SSL_PACKET_LENGTH_TOO_LONG';
  return isUnencrypted ? new Error('the node does not use TLS: it was started without cert, key and ca') : error;
}

const TLS_NEEDED = new ConcordError('TLS_NEEDED');

function encodeTlsNeeded(features: readonly string[]): Buffer {
  const { code, message } = TLS_NEEDED;
  const writer = new FrameWriter();
  addMessage(writer, { kind: 'refused', code, message, details: { features } });
  return writer.take() ?? Buffer.alloc(0);
}
