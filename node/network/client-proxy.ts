/**
 * Proxies client connections. A client that cannot reach a member sends its `hello` to another node and names the
 * member in it. That node connects to the member and forwards all bytes after the handshake without parsing them. One
 * address is therefore enough to use the whole cluster, even through a tunnel or around a broken link. With TLS, the
 * proxy does not present its certificate, because the member would then treat the client as a node.
 */

import { LIMITS } from '../../protocol/limits.js';
import type { Env, Socket } from '../../protocol/platform/env.js';
import { withClaim } from '../../protocol/wire/client-claims.js';
import type { Connection } from '../../protocol/wire/connection.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import { ProxyDial, type ProxyTarget } from './proxy-dial.js';
import { encodeFrame } from './raw-frames.js';

export class ClientProxy {
  readonly #env: Env;
  readonly #clients = new Set<Socket>();

  constructor(env: Env) {
    this.#env = env;
  }

  get size(): number {
    return this.#clients.size;
  }

  /** Forwards a client's `hello` and connection to the member `hello.to`, which accepts or rejects the client. */
  forward(client: Connection, hello: MessageOf<'hello'>, target: ProxyTarget): void {
    // The member sees only this node's address, but its audit log must locate the client.
    const features = withClaim(hello.features, 'proxied', client.remote);
    let upstream: Socket | undefined;
    // Apply backpressure: read no faster than the destination accepts data.
    const pipe = (chunk: Buffer, from: Socket, to: Socket) => {
      if (!to.write(Buffer.from(chunk))) from.pause();
    };
    const downstream = client.handOffSocket({
      open() {},
      // A client must send nothing before its welcome.
      data: (chunk) => (upstream === undefined ? downstream.destroy() : pipe(chunk, downstream, upstream)),
      drain: () => upstream?.resume(),
      close: () => {
        this.#clients.delete(downstream);
        if (upstream === undefined) dial.cancel();
        else this.#closeGracefully(upstream);
      },
    });
    // A client that presented the cluster's certificate is a node, so the proxy can present its own certificate.
    const options = { hello: { ...hello, features }, asNobody: downstream.certified !== true };
    const dial = new ProxyDial(this.#env, target, options, {
      onWelcome: (socket) => {
        upstream = socket;
        return {
          data: (chunk) => pipe(chunk, socket, downstream),
          drain: () => downstream.resume(),
          close: () => this.#closeGracefully(downstream),
        };
      },
      onRefused: (refusal) => {
        downstream.write(encodeFrame(refusal));
        this.#closeGracefully(downstream);
      },
    });
    this.#clients.add(downstream);
  }

  close(): void {
    for (const client of this.#clients) this.#closeGracefully(client);
  }

  /** Sends the queued data, then closes the socket even if the remote side does not. */
  #closeGracefully(socket: Socket): void {
    socket.end();
    this.#env.scheduler.after(LIMITS.linger_ms_max, () => socket.destroy());
  }
}
