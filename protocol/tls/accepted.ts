/** An accepted connection. The server counts it at once, but gets no events from it before the TLS handshake is complete. */
import type net from 'node:net';
import type tls from 'node:tls';
import type { SocketHandlers } from '../env.js';
import { forwardSocketEvents, wrapSocket } from '../tcp.js';
import { DeferredSocket } from './late-socket.js';

export class AcceptedSocket extends DeferredSocket {
  /** True when the other end has shown a certificate of this cluster. Set before the first event. */
  certified = false;
  waits = false;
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

  /** Sets the receiver of events. Must be called before data can arrive. */
  setHandlers(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  /** The handshake is complete. */
  onHandshakeComplete(socket: tls.TLSSocket, certified: boolean): void {
    const handlers = this.#handlers;
    if (handlers === null || this.#tcpSocket.destroyed) return;
    this.certified = certified;
    this.#isSecured = true;
    forwardSocketEvents(socket, handlers);
    socket.on('data', (chunk) => handlers.data(chunk));
    this.attach(wrapSocket(socket, this.remote));
  }
}
