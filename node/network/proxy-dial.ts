/**
 * Connects a proxied client to a member. Any of the member's addresses can be stale or wrong, so the attempts overlap,
 * and the first one wins on which that very member sends its `welcome`.
 */

import { clipText } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Env, Socket, SocketHandlers, Timer } from '../../protocol/platform/env.js';
import { classifyRejection } from '../../protocol/wire/failure-cause.js';
import { FRAME_HEADER_BYTES } from '../../protocol/wire/frame.js';
import { errorFromRefused } from '../../protocol/wire/handshake.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { PeerAddresses } from './peer-addresses.js';
import { encodeFrame, tryDecodeWelcome } from './raw-frames.js';

/**
 * If the TCP connect to an address takes longer, the attempt fails. After the connect, the client decides how long it
 * waits, because a slow member serves its accept queue in order.
 */
const CONNECT_TIMEOUT_MS = 2000;
/** If an address has not responded after this time, the next one is tried too. */
const NEXT_ADDRESS_MS = 250;

export interface ProxyTarget {
  readonly addresses: PeerAddresses;
  /** Distinguishes the member from a node with the same ID in another cluster. '' before the bootstrap. */
  readonly incarnation: string;
}

type StreamHandlers = Pick<SocketHandlers, 'data' | 'drain' | 'close'>;

/** Exactly one handler is called, unless the dial is cancelled. */
interface ProxyDialHandlers {
  /** Returns the handlers for the socket's events. Their first data begins with the welcome. */
  onWelcome(socket: Socket): StreamHandlers;
  onRefused(refusal: MessageOf<'refused'>): void;
}

interface ProxyDialOptions {
  readonly hello: MessageOf<'hello'>;
  readonly asNobody: boolean;
}

export class ProxyDial {
  readonly #env: Env;
  readonly #target: ProxyTarget;
  readonly #options: ProxyDialOptions;
  readonly #handlers: ProxyDialHandlers;
  readonly #untried: string[];
  readonly #attempts = new Set<Socket>();
  readonly #problems: string[] = [];
  /** A refusal that can also have come from another cluster's node. The client gets it if no address works. */
  #refusal: MessageOf<'refused'> | undefined;
  #nextTimer: Timer | undefined;

  constructor(env: Env, target: ProxyTarget, options: ProxyDialOptions, handlers: ProxyDialHandlers) {
    this.#env = env;
    this.#target = target;
    this.#options = options;
    this.#handlers = handlers;
    this.#untried = target.addresses.forProxy;
    this.#tryNext();
  }

  cancel(): void {
    this.#nextTimer?.cancel();
    const attempts = [...this.#attempts];
    this.#attempts.clear();
    for (const socket of attempts) socket.destroy();
  }

  #tryNext(): void {
    this.#nextTimer?.cancel();
    const address = this.#untried.shift();
    if (address !== undefined) this.#connect(address);
    else if (this.#attempts.size === 0) {
      const message = `cannot proxy the connection to ${this.#options.hello.to} at ${this.#problems.join('; at ')}`;
      const clipped = clipText(message, LIMITS.message_length_max);
      this.#handlers.onRefused(
        this.#refusal ?? { kind: 'refused', code: 'UNREACHABLE', message: clipped, details: {} },
      );
    }
    if (this.#untried.length > 0) this.#nextTimer = this.#env.scheduler.after(NEXT_ADDRESS_MS, () => this.#tryNext());
  }

  #connect(address: string): void {
    const { hello, asNobody } = this.#options;
    let received = Buffer.alloc(0);
    let stream: StreamHandlers | undefined;
    const handlers: SocketHandlers = {
      established: () => timeout.cancel(),
      open: () => {
        timeout.cancel();
        // If the hello named the member, another member at this address would proxy it again, possibly in a loop.
        socket.write(encodeFrame({ ...hello, to: '' }));
      },
      data: (chunk) => {
        if (stream !== undefined) return stream.data(chunk);
        if (!this.#attempts.has(socket)) return;
        received = Buffer.concat([received, chunk]);
        stream = this.#onResponse(socket, address, received);
        stream?.data(received);
        if (stream !== undefined) received = Buffer.alloc(0);
      },
      drain: () => stream?.drain(),
      close: (error) => {
        timeout.cancel();
        if (stream !== undefined) stream.close(error);
        else this.#fail(socket, address, error?.message ?? 'no response');
      },
    };
    const socket = this.#env.network.connect(address, handlers, { asNobody });
    const timeout = this.#env.scheduler.after(CONNECT_TIMEOUT_MS, () => socket.destroy());
    this.#attempts.add(socket);
  }

  /** Returns the handlers for the rest of the connection, if `received` begins with the member's welcome. */
  #onResponse(socket: Socket, address: string, received: Buffer): StreamHandlers | undefined {
    if (received.length < FRAME_HEADER_BYTES) return undefined;
    const end = FRAME_HEADER_BYTES + Math.min(received.readUInt32BE(0), LIMITS.hello_bytes_max);
    if (received.length < end) return undefined;
    const response = tryDecodeWelcome(received.subarray(FRAME_HEADER_BYTES, end));
    if (response === null) this.#fail(socket, address, 'the listener is not a node');
    else if (response.kind === 'refused') this.#onRefused(socket, address, response);
    else if (response.id !== this.#options.hello.to) this.#fail(socket, address, `found node ${response.id}`);
    else if (![response.incarnation, ''].includes(this.#target.incarnation))
      this.#fail(socket, address, 'found a node with another data directory');
    else {
      this.#attempts.delete(socket);
      this.cancel();
      this.#target.addresses.proxied = address;
      return this.#handlers.onWelcome(socket);
    }
    return undefined;
  }

  #onRefused(socket: Socket, address: string, refusal: MessageOf<'refused'>): void {
    // A member that is full or stopping must not get the same client again at each of its addresses.
    if (classifyRejection(errorFromRefused(refusal)) === 'rejected') {
      this.cancel();
      this.#handlers.onRefused(refusal);
      return;
    }
    this.#refusal ??= refusal;
    this.#fail(socket, address, refusal.message);
  }

  #fail(socket: Socket, address: string, problem: string): void {
    if (!this.#attempts.delete(socket)) return;
    socket.destroy();
    const { addresses } = this.#target;
    if (addresses.proxied === address) addresses.proxied = '';
    this.#problems.push(`${address}: ${problem}`);
    this.#tryNext();
  }
}
