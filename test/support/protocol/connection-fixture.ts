/** Fixture for connection tests: a listener, handlers that record events, and raw clients that can send any bytes. */
import { encode } from '../../../protocol/encoding/codec.js';
import type { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { Env, Socket, SocketHandlers } from '../../../protocol/platform/env.js';
import {
  accept,
  type CloseReason,
  type Connection,
  type ConnectionHandlers,
  dial,
} from '../../../protocol/wire/connection.js';
import { FrameDecoder, FrameWriter } from '../../../protocol/wire/frame.js';
import { decodeMessage } from '../../../protocol/wire/message-codec.js';
import { type MessageOf, messageToArray, type WireMessage } from '../../../protocol/wire/messages.js';
import { Loopback } from '../loopback.js';
import { ADDRESS, hello, welcome } from './handshake-messages.js';

/** A sample message that a client sends. */
export const CLIENT_MESSAGE: WireMessage = { kind: 'keepalive', correlation: 7, session: 42 };
export const NODE_MESSAGE: WireMessage = { kind: 'answer', correlation: 7, value: true };
export const PEER_MESSAGE: WireMessage = { kind: 'timeout_now', group: 's0', term: 3 };

/** Connection handlers that record every event, message and close reason. */
export class RecordingHandlers implements ConnectionHandlers {
  readonly events: string[] = [];
  readonly messages: WireMessage[] = [];
  readonly reasons: CloseReason[] = [];
  connection: Connection | undefined;
  greeting: WireMessage | undefined;

  onReady(connection: Connection, greeting: WireMessage): void {
    this.connection = connection;
    this.greeting = greeting;
    this.events.push('ready');
  }
  onMessage(_connection: Connection, message: WireMessage): void {
    this.events.push(message.kind);
    this.messages.push(message);
  }
  onClose(_connection: Connection, reason: CloseReason): void {
    this.events.push('close');
    this.reasons.push(reason);
  }
  get reason(): CloseReason | undefined {
    return this.reasons[0];
  }
}

/** A client on a raw socket, which can send arbitrary bytes and decodes the frames that it receives. */
class RawClient {
  readonly received: WireMessage[] = [];
  readonly chunks: Buffer[] = [];
  closed = false;
  readonly socket: Socket;
  readonly #decoder = new FrameDecoder(LIMITS.frame_bytes_max);

  constructor(env: Env) {
    this.socket = env.network.connect(ADDRESS, {
      open() {},
      data: (chunk) => {
        this.chunks.push(chunk);
        this.#decoder.push(chunk, (body) => this.received.push(decodeMessage(body)));
      },
      drain() {},
      close: () => {
        this.closed = true;
      },
    });
  }

  /** Sends each array or message as a frame, all in one socket write. */
  send(...values: (WireMessage | readonly unknown[])[]): void {
    const writer = new FrameWriter();
    for (const value of values) writer.add(encode('kind' in value ? messageToArray(value) : value));
    const bytes = writer.take();
    if (bytes !== null) this.socket.write(bytes);
  }

  /** The error code, if the last received message was a rejection. */
  get rejectionCode(): string | undefined {
    const last = this.received.at(-1);
    return last?.kind === 'refused' ? last.code : undefined;
  }
}

/** A server that listens at `ADDRESS` on a loopback network, with methods that connect clients to it. */
export class ConnectionFixture {
  readonly env = new Loopback();
  /** The handlers for connections that are accepted from now on. */
  server = new RecordingHandlers();
  /** The server socket of the most recently accepted connection. */
  serverSocket: Socket | undefined;
  /** The handlers of `serverSocket`, for the events that only a TLS listener emits. */
  serverSocketHandlers: SocketHandlers | undefined;
  authorize: (hello: MessageOf<'hello'>) => MessageOf<'welcome'> | ConcordError = () => welcome();

  constructor() {
    this.env.network.listen(
      ADDRESS,
      (socket) => {
        this.serverSocket = socket;
        const authorizer = { authorize: (greeting: MessageOf<'hello'>) => this.authorize(greeting) };
        this.serverSocketHandlers = accept(socket, this.env.scheduler, authorizer, this.server);
        return this.serverSocketHandlers;
      },
      () => {},
    );
    this.env.settle();
  }

  /** Connects with the given role and completes the handshake. */
  connect(role: 'client' | 'peer' = 'client'): RecordingHandlers {
    const owner = new RecordingHandlers();
    owner.connection = dial(this.env, ADDRESS, hello({ role }), owner);
    this.env.settle();
    return owner;
  }

  /** Connects a raw client. If `role` is given, the client also sends a hello. */
  connectRaw(role?: 'client' | 'peer'): RawClient {
    const end = new RawClient(this.env);
    this.env.settle();
    if (role !== undefined) {
      end.send(hello({ role }));
      this.env.settle();
    }
    return end;
  }
}
