/**
 * Proxies client connections. A client that cannot reach a member sends its `hello` to another node and names the
 * member in it. That node connects to the member and forwards all bytes without parsing them. One address is therefore
 * enough to use the whole cluster, even through a tunnel or around a broken link. With TLS, the proxy does not present
 * its certificate, because the member would then treat the client as a node.
 */

import { LIMITS } from '../../protocol/limits.js';
import type { Env, Network, Scheduler, Socket, SocketHandlers } from '../../protocol/platform/env.js';
import { withClaim } from '../../protocol/wire/client-claims.js';
import type { Connection } from '../../protocol/wire/connection.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import { encodeFrame } from './raw-frames.js';

/**
 * If the TCP connect to the target member takes longer, the proxy closes the connection and the client retries. After
 * the connect, the client decides how long it waits, because a slow member serves its accept queue in order.
 */
const CONNECT_TIMEOUT_MS = 2000;

export class ClientProxy {
  readonly #network: Network;
  readonly #scheduler: Scheduler;
  readonly #clients = new Set<Socket>();

  constructor({ network, scheduler }: Env) {
    this.#network = network;
    this.#scheduler = scheduler;
  }

  get size(): number {
    return this.#clients.size;
  }

  /** Forwards a client's `hello` and connection to the member at `address`, which accepts or rejects the client. */
  forward(client: Connection, hello: MessageOf<'hello'>, address: string): void {
    // The member sees only this node's address, but its audit log must locate the client.
    const features = withClaim(hello.features, 'proxied', client.remote);
    let hasResponded = false;
    // Apply backpressure: read no faster than the destination accepts data.
    const pipe = (chunk: Buffer, from: Socket, to: Socket) => {
      if (!to.write(Buffer.from(chunk))) from.pause();
    };
    const downstream = client.handOffSocket({
      open() {},
      data: (chunk) => pipe(chunk, downstream, upstream),
      drain: () => upstream.resume(),
      close: () => {
        this.#clients.delete(downstream);
        timeout.cancel();
        this.#closeGracefully(upstream);
      },
    });
    const handlers: SocketHandlers = {
      established: () => timeout.cancel(),
      open: () => {
        timeout.cancel();
        upstream.write(encodeFrame({ ...hello, features, to: '' }));
      },
      data: (chunk) => {
        hasResponded = true;
        pipe(chunk, upstream, downstream);
      },
      drain: () => downstream.resume(),
      close: (error) => {
        const message = `cannot proxy the connection to ${hello.to} at ${address}: ${error?.message ?? 'no response'}`;
        if (!hasResponded)
          downstream.write(encodeFrame({ kind: 'refused', code: 'UNREACHABLE', message, details: {} }));
        this.#closeGracefully(downstream);
      },
    };
    // A client that presented the cluster's certificate is a node, so the proxy can present its own certificate.
    const upstream = this.#network.connect(address, handlers, { asNobody: downstream.certified !== true });
    const timeout = this.#scheduler.after(CONNECT_TIMEOUT_MS, () => upstream.destroy());
    this.#clients.add(downstream);
  }

  close(): void {
    for (const client of this.#clients) this.#closeGracefully(client);
  }

  /** Sends the queued data, then closes the socket even if the remote side does not. */
  #closeGracefully(socket: Socket): void {
    socket.end();
    this.#scheduler.after(LIMITS.linger_ms_max, () => socket.destroy());
  }
}
