/** An accepted connection. The server counts it immediately, but gets its data only after the TLS handshake. */
import type net from 'node:net';
import type tls from 'node:tls';
import { DeferredSocket } from '../platform/deferred-socket.js';
import type { SocketHandlers } from '../platform/env.js';
import { forwardSocketEvents, wrapSocket } from '../platform/real-env.js';

export class AcceptedSocket extends DeferredSocket {
  /** True if the other end presented a node certificate of this cluster. Set before the first event. */
  certified = false;
  serverName = '';
  readonly #tcpSocket: net.Socket;
  #handlers: SocketHandlers | null = null;
  #isSecured = false;

  constructor(tcpSocket: net.Socket, remote: string) {
    super(remote, () => tcpSocket.destroy());
    this.#tcpSocket = tcpSocket;
    let failure: Error | null = null;
    tcpSocket.on('error', (error) => {
      failure = error;
    });
    tcpSocket.once('close', () => {
      if (!this.#isSecured) this.#handlers?.close(failure);
    });
  }

  localHost(): string {
    return this.#tcpSocket.localAddress ?? '';
  }

  /** The server must set the handlers before any data can arrive. */
  setHandlers(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  onHandshakeComplete(socket: tls.TLSSocket, certified: boolean): void {
    const handlers = this.#handlers;
    if (handlers === null || this.#tcpSocket.destroyed) return;
    this.certified = certified;
    this.serverName = socket.servername || '';
    this.#isSecured = true;
    forwardSocketEvents(socket, handlers);
    socket.on('data', (chunk: Buffer) => handlers.data(chunk));
    this.attach(wrapSocket(socket, this.remote));
  }
}
