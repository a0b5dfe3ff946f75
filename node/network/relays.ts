/**
 * Relays. A client that cannot reach a member sends its hello to another node and names the member in it. That node connects to the member and passes all bytes
 * on, without reading them. So one address is enough to use the whole cluster, even through a tunnel or past a cut link. Where nodes use certificates, the
 * relay does not show its own to the member, because the member would take the client for a node.
 */
import type { Connection } from '../../protocol/connection.js';
import type { Env, Network, Scheduler, Socket, SocketHandlers } from '../../protocol/env.js';
import { FrameWriter } from '../../protocol/frame.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import { addMessage } from '../../protocol/wire.js';

/** Longest wait for a member to answer, ms. After that, the client has to try again by itself. */
const RESPONSE_TIMEOUT_MS = 2000;

export class ClientProxy {
  readonly #network: Network;
  readonly #scheduler: Scheduler;
  readonly #isPartitioned: (member: string) => boolean;
  readonly #clients = new Set<Socket>();

  /** `isCut`: true while an injected fault cuts this node off from that member. */
  constructor({ network, scheduler }: Env, isPartitioned: (member: string) => boolean) {
    this.#network = network;
    this.#scheduler = scheduler;
    this.#isPartitioned = isPartitioned;
  }

  /** Number of clients that are being relayed. */
  get size(): number {
    return this.#clients.size;
  }

  /** Connects a client that has sent a hello to the member at `address`. The member judges the hello, and welcomes or refuses the client. */
  forward(client: Connection, hello: MessageOf<'hello'>, address: string): void {
    let hasResponded = false;
    // Reads no faster than the other side accepts.
    const pipe = (chunk: Buffer, from: Socket, to: Socket) => {
      if (this.#isPartitioned(hello.to)) from.destroy();
      else if (!to.write(Buffer.from(chunk))) from.pause();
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
      open: () => void upstream.write(encodeFrame({ ...hello, to: '' })),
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
    // A client that has shown the certificate of the cluster is a node, so the relay may show its own.
    const upstream = this.#network.connect(address, handlers, { asNobody: downstream.certified !== true });
    const timeout = this.#scheduler.after(RESPONSE_TIMEOUT_MS, () => hasResponded || upstream.destroy());
    this.#clients.add(downstream);
  }

  /** Closes all relays. */
  close(): void {
    for (const client of this.#clients) this.#closeGracefully(client);
  }

  /** Sends what is queued, then closes the socket, even if the other side does not. */
  #closeGracefully(socket: Socket): void {
    socket.end();
    this.#scheduler.after(LIMITS.linger_ms_max, () => socket.destroy());
  }
}

function encodeFrame(message: Message): Buffer {
  const writer = new FrameWriter();
  addMessage(writer, message);
  return writer.take() ?? Buffer.alloc(0);
}
