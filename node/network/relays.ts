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
const ANSWER_MS_MAX = 2000;

export class Relays {
  readonly #network: Network;
  readonly #scheduler: Scheduler;
  readonly #isCut: (member: string) => boolean;
  readonly #clients = new Set<Socket>();

  /** `isCut`: true while an injected fault cuts this node off from that member. */
  constructor({ network, scheduler }: Env, isCut: (member: string) => boolean) {
    this.#network = network;
    this.#scheduler = scheduler;
    this.#isCut = isCut;
  }

  /** Number of clients that are being relayed. */
  get size(): number {
    return this.#clients.size;
  }

  /** Connects a client that has sent a hello to the member at `address`. The member judges the hello, and welcomes or refuses the client. */
  lead(client: Connection, hello: MessageOf<'hello'>, address: string): void {
    let answered = false;
    // Reads no faster than the other side accepts.
    const pass = (chunk: Buffer, from: Socket, to: Socket) => {
      if (this.#isCut(hello.to)) from.destroy();
      else if (!to.write(Buffer.from(chunk))) from.pause();
    };
    const here = client.handOffSocket({
      open() {},
      data: (chunk) => pass(chunk, here, there),
      drain: () => there.resume(),
      close: () => {
        this.#clients.delete(here);
        late.cancel();
        this.#leave(there);
      },
    });
    const handlers: SocketHandlers = {
      open: () => void there.write(frameOf({ ...hello, to: '' })),
      data: (chunk) => {
        answered = true;
        pass(chunk, there, here);
      },
      drain: () => here.resume(),
      close: (error) => {
        const message = `cannot proxy the connection to ${hello.to} at ${address}: ${error?.message ?? 'no response'}`;
        if (!answered) here.write(frameOf({ kind: 'refused', code: 'UNREACHABLE', message, details: {} }));
        this.#leave(here);
      },
    };
    // A client that has shown the certificate of the cluster is a node, so the relay may show its own.
    const there = this.#network.connect(address, handlers, { asNobody: here.certified !== true });
    const late = this.#scheduler.after(ANSWER_MS_MAX, () => answered || there.destroy());
    this.#clients.add(here);
  }

  /** Closes all relays. */
  close(): void {
    for (const client of this.#clients) this.#leave(client);
  }

  /** Sends what is queued, then closes the socket, even if the other side does not. */
  #leave(socket: Socket): void {
    socket.end();
    this.#scheduler.after(LIMITS.linger_ms_max, () => socket.destroy());
  }
}

function frameOf(message: Message): Buffer {
  const writer = new FrameWriter();
  addMessage(writer, message);
  return writer.take() ?? Buffer.alloc(0);
}
