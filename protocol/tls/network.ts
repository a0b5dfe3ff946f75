/**
 * The network of a node that has a certificate. All connections use TLS 1.3, and between nodes both ends show a certificate. Within TLS the protocol is the same
 * as without it.
 */

import { X509Certificate } from 'node:crypto';
import type net from 'node:net';
import tls from 'node:tls';
import { formatAddress, isAddress } from '../address.js';
import type { Network, Socket, SocketHandlers, TlsConnectOptions } from '../env.js';
import { ConcordError } from '../errors.js';
import { FrameWriter } from '../frame.js';
import { LIMITS } from '../limits.js';
import { connectOptionsFor, forwardSocketEvents, listenAt, realNetwork, wrapSocket } from '../tcp.js';
import { addMessage } from '../wire.js';
import { Accepted } from './accepted.js';
import { rootOf, sentBy, trustOptions } from './chain.js';
import { type Credentials, certificatesIn, isFor, type PemFiles } from './credentials.js';
import { FirstCome } from './first-come.js';

/** The first byte of a TLS connection, and that of an unencrypted frame. */
const BEGINS_TLS = 0x16;
const BEGINS_FRAME = 0x00;
const VERSION = { minVersion: 'TLSv1.3' } as const;

/** A network with a certificate. When that is replaced, open connections stay. */
export class TlsNetwork implements Network {
  #credentials: Credentials;
  #shown: tls.SecureContext;
  #unseen: tls.SecureContext;
  readonly #servers = new Set<tls.Server>();
  /** Connections of those who are taken for nodes, and the IDs of the keys in their chains. */
  readonly #nodes = new Map<tls.TLSSocket, readonly string[]>();

  constructor(credentials: Credentials) {
    this.#credentials = credentials;
    this.#shown = contextOf(credentials);
    this.#unseen = contextOf({ ca: credentials.ca });
  }

  get credentials(): Credentials {
    return this.#credentials;
  }

  /** The name in the certificate. */
  get name(): string {
    return this.#credentials.name;
  }

  /** When the certificate expires, ms since 1970. */
  get ends_at(): number {
    return this.#credentials.ends_at;
  }

  /** The files that a new node needs to join the cluster. */
  get files(): PemFiles {
    const { cert, key, ca } = this.#credentials;
    return { cert, key, ca };
  }

  /** Uses another certificate and other authorities from now on. */
  use(credentials: Credentials): void {
    this.#shown = contextOf(credentials);
    this.#unseen = contextOf({ ca: credentials.ca });
    this.#credentials = credentials;
    for (const server of this.#servers) server.setSecureContext(optionsOf(credentials));
  }

  /** Closes connections of nodes for which no authority vouches any more. A node of this cluster comes back with a certificate that is trusted. */
  leaveStrangers(): void {
    const trusted = new Set(certificatesIn(this.#credentials.ca).map(idOf));
    for (const [socket, sent] of this.#nodes) if (!sent.some((one) => trusted.has(one))) socket.destroy();
  }

  connect(address: string, handlers: SocketHandlers, { asNobody = false }: TlsConnectOptions = {}): Socket {
    const context = asNobody ? this.#unseen : this.#shown;
    return connectTo(address, this.#credentials.name, context, handlers);
  }

  listen(...[address, accept, done, isFirst = () => false]: Parameters<Network['listen']>): void {
    const waiting = new Map<string, Accepted>();
    const queue = new FirstCome();
    const server = tls.createServer(serverOptions(this.#credentials));
    server.on('secureConnection', (socket) => {
      const remote = formatAddress(socket.remoteAddress ?? '', socket.remotePort ?? 0);
      const sent = socket.authorized ? sentBy(socket) : [];
      const isNode = sent[0] !== undefined && isFor(sent[0], this.#credentials.name);
      if (isNode) {
        this.#nodes.set(socket, sent.map(idOf));
        socket.once('close', () => this.#nodes.delete(socket));
      }
      const accepted = waiting.get(remote);
      if (accepted === undefined) socket.destroy();
      else accepted.secured(socket, isNode);
    });
    // The receiver of events is told when the connection closes.
    server.on('tlsClientError', (_, socket) => socket.destroy());
    this.#servers.add(server);

    const taken = (raw: net.Socket) => {
      const remote = formatAddress(raw.remoteAddress ?? '', raw.remotePort ?? 0);
      const socket = new Accepted(raw, remote);
      waiting.set(remote, socket);
      raw.once('close', () => {
        if (waiting.get(remote) === socket) waiting.delete(remote);
      });
      socket.belongsTo(accept(socket));
      // The handshake begins when data arrives. The first byte tells whether the other end uses TLS; if not, it gets an unencrypted answer that it can read.
      raw.once('readable', () => {
        const beginning: Buffer | null = raw.read();
        if (beginning === null) return;
        if (beginning[0] === BEGINS_TLS) {
          raw.unshift(beginning);
          socket.waits = true;
          const begin = () => {
            socket.waits = false;
            if (!raw.destroyed) server.emit('connection', raw);
          };
          queue.add(begin, isFirst(remote));
        } else if (beginning[0] === BEGINS_FRAME) raw.end(TLS_NEEDED);
        else raw.destroy();
      });
    };
    listenAt(address, taken, (error, listener) => {
      if (listener === null) this.#servers.delete(server);
      const close = (closed: () => void) => {
        this.#servers.delete(server);
        listener?.close(closed);
      };
      done(error, listener && { ...listener, close });
    });
  }
}

function idOf(certificate: X509Certificate): string {
  return rootOf(certificate).toString('hex');
}

type Shown = Pick<Credentials, 'ca'> & Partial<Credentials>;

export function contextOf(credentials: Shown): tls.SecureContext {
  return tls.createSecureContext(optionsOf(credentials));
}

function optionsOf({ chain, own_key: key, ca }: Shown): tls.SecureContextOptions {
  return { ...VERSION, ...trustOptions(ca), ...(chain !== undefined && { cert: chain, key }) };
}

export function serverOptions(credentials: Credentials): tls.TlsOptions {
  return {
    ...optionsOf(credentials),
    requestCert: true,
    // Clients have no certificate. They log in with a secret.
    rejectUnauthorized: false,
    handshakeTimeout: LIMITS.hello_ms_max,
  };
}

export function clientOptions(name: string, secureContext: tls.SecureContext): tls.ConnectionOptions {
  return {
    servername: name,
    secureContext,
    // Overrides NODE_TLS_REJECT_UNAUTHORIZED=0.
    rejectUnauthorized: true,
    checkServerIdentity: (_, { raw }) =>
      isFor(new X509Certificate(raw), name)
        ? undefined
        : new Error(`the server's certificate is not valid for cluster ${name}`),
  };
}

export function connectTo(
  address: string,
  name: string,
  secureContext: tls.SecureContext,
  handlers: SocketHandlers,
): Socket {
  // The plain network reports an invalid address through the handlers.
  if (!isAddress(address)) return realNetwork().connect(address, handlers);
  const socket = tls.connect({ ...connectOptionsFor(address, handlers), ...clientOptions(name, secureContext) });
  socket.once('secureConnect', () => handlers.open());
  socket.on('data', (chunk) => handlers.data(chunk));
  forwardSocketEvents(socket, {
    ...handlers,
    drain: () => handlers.drain(),
    close: (error) => handlers.close(readable(error)),
  });
  return wrapSocket(socket, address);
}

/** Replaces OpenSSL's error for a server without TLS by one that says so. */
export function readable(error: Error | null): Error | null {
  const { code = '' } = (error ?? {}) as NodeJS.ErrnoException;
  const isPlain = code === 'ERR_SSL_WRONG_VERSION_NUMBER' || code === 'ERR_SSL_PACKET_LENGTH_TOO_LONG';
  return isPlain ? new Error('the node does not use TLS: it was started without cert, key and ca') : error;
}

const TLS_NEEDED = refusal(new ConcordError('TLS_NEEDED'));

function refusal({ code, message }: ConcordError): Buffer {
  const writer = new FrameWriter();
  addMessage(writer, { kind: 'refused', code, message, details: {} });
  return writer.take() ?? Buffer.alloc(0);
}
