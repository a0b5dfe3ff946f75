/** An accepted connection. The server counts it at once, but gets no events from it before the TLS handshake is complete. */
import type net from 'node:net';
import type tls from 'node:tls';
import type { SocketHandlers } from '../env.js';
import { forwardSocketEvents, wrapSocket } from '../tcp.js';
import { LateSocket } from './late-socket.js';

export class Accepted extends LateSocket {
  /** True when the other end has shown a certificate of this cluster. Set before the first event. */
  certified = false;
  waits = false;
  readonly #raw: net.Socket;
  #handlers: SocketHandlers | null = null;
  #isSecured = false;

  constructor(raw: net.Socket, remote: string) {
    super(remote, () => raw.destroy());
    this.#raw = raw;
    let failure: Error | null = null;
    raw.on('error', (error) => {
      failure = error;
    });
    raw.once('close', () => {
      if (!this.#isSecured) this.#handlers?.close(failure);
    });
  }

  /** Sets the receiver of events. Must be called before data can arrive. */
  belongsTo(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  /** The handshake is complete. */
  secured(socket: tls.TLSSocket, certified: boolean): void {
    const handlers = this.#handlers;
    if (handlers === null || this.#raw.destroyed) return;
    this.certified = certified;
    this.#isSecured = true;
    forwardSocketEvents(socket, handlers);
    socket.on('data', (chunk) => handlers.data(chunk));
    this.become(wrapSocket(socket, this.remote));
  }
}
