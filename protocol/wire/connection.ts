/**
 * One framed connection over a socket, for either end. It performs the hello handshake, validates each message and its
 * sender's role, responds to pings, coalesces outgoing messages into one write, and closes exactly once. Any input
 * results in either a valid message or a closed connection.
 */
import { decode } from '../encoding/codec.js';
import { clipText } from '../encoding/fields.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../errors.js';
import { LIMITS } from '../limits.js';
import { startDeadline } from '../platform/deadline.js';
import { type Env, type Scheduler, type Socket, type SocketHandlers, type Timer, writeParts } from '../platform/env.js';
import {
  type CertificateProblem,
  classifySocketError,
  type FailureCause,
  findCertificateProblem,
} from './failure-cause.js';
import { FrameDecoder, FrameWriter } from './frame.js';
import { errorFromRefused, isAllowedAfterHello, parseHello, parseWelcome } from './handshake.js';
import { addMessage, decodeInPlace, decodeMessage, type OutgoingMessage } from './message-codec.js';
import type { MessageName, MessageOf, SenderRole, WireMessage } from './messages.js';

/** Interval of unsolicited pongs, which show liveness while a ping is stuck behind a large frame or paused reads. */
const PROGRESS_PONG_INTERVAL_MS = 500;
/** The correlation ID of an unsolicited progress pong. No ping uses this ID. */
const PROGRESS_PONG_ID = 0xffff_ffff;
const SLOW_AFTER_PONG_MS = 5000;
/** How much longer a connection waits for a late welcome, if its owner handles `onWelcomeLate`. */
const LATE_WELCOME_MS_MAX = 60_000;

/** A post-quantum ClientHello has over 1,500 bytes, so a path that loses large packets already stalls the handshake. */
export const TLS_STALL_CAUSES =
  'the TLS handshake stalled on an open connection: the node is busy or paused, or the MTU of the path is wrong';
/** A node closes a stalled TLS handshake after its own timeout, which can end before that of the dialing side. */
const TLS_STALL_MS_MIN = LIMITS.hello_ms_max / 2;

export interface CloseReason {
  /** `us`: this side closed. `them`: the other side refused. `network`: the other side is gone or unreachable. */
  readonly by: 'us' | 'them' | 'network';
  /** The error with which one side rejected the other, or null if the connection simply ended. */
  readonly error: ConcordError | null;
  /** A one-line, human-readable description. */
  readonly message: string;
  /** True if no process listens at the address (ECONNREFUSED). */
  readonly isPortClosed?: true;
  readonly certificate?: CertificateProblem;
}

/** The callbacks of a connection's owner. `G` is the other side's first message: hello or welcome. */
export interface ConnectionHandlers<G extends WireMessage = WireMessage> {
  onReady(connection: Connection, greeting: G): void;
  /** Receives every message except pings. See `decodeMessage` before retaining a message's Buffers. */
  onMessage(connection: Connection, message: WireMessage): void;
  /** Called after each read that ends within a frame whose body has `bytes`. */
  onPartialFrame?(bytes: number, receivedBytes: number): void;
  /** Called exactly once, as the last callback, even if the handshake never completed. */
  onClose(connection: Connection, reason: CloseReason): void;
  /**
   * Called instead of closing the connection if it `isAwaitingWelcome` after the handshake timeout. A busy node accepts
   * one connection per event loop iteration, in order, so a new attempt would only join the end of its accept queue.
   */
  onWelcomeLate?(connection: Connection, reason: CloseReason): void;
  /** All flushed data has been passed to the operating system, either immediately or after buffering. */
  onDrain?(connection: Connection): void;
  /** Output is waiting for `flush`. Without this handler, the connection flushes itself via `Scheduler.defer`. */
  onFlushNeeded?(connection: Connection): void;
}

/** Traffic counters. Frames count only when complete; bytes count as they are received or sent. */
export interface TrafficCounters {
  receivedBytes: number;
  receivedFrames: number;
  sentBytes: number;
  sentFrames: number;
}

export function createTrafficCounters(): TrafficCounters {
  return { receivedBytes: 0, receivedFrames: 0, sentBytes: 0, sentFrames: 0 };
}

/** Accepts or rejects a valid hello. Returns null if it has handed off the socket or will respond later. */
export interface HelloAuthorizer {
  authorize(hello: MessageOf<'hello'>, connection: Connection): MessageOf<'welcome'> | ConcordError | null;
}

/** `in`: a part of a frame has arrived. `out`: the other side reports that it is receiving, but slowly. */
export type TransferDirection = 'in' | 'out';

export class Connection {
  /** Called for progress that completes no message. */
  onProgress: ((direction: TransferDirection) => void) | undefined;
  readonly #scheduler: Scheduler;
  readonly #owner: Omit<ConnectionHandlers, 'onReady'>;
  readonly #decoder = new FrameDecoder(LIMITS.hello_bytes_max);
  readonly #writer = new FrameWriter();
  #socket: Socket | null = null;
  #state: 'connecting' | 'greeting' | 'open' | 'closing' | 'closed' = 'connecting';
  /** Handles the other side's first message, which is decoded but not yet validated. */
  #onFirstMessage: (firstMessage: unknown) => void = () => {};
  /** The other side's role, which determines the messages that it may send. */
  #remoteRole: SenderRole = 'both';
  /** Caches the last permitted message kind, because the next message usually has the same kind. */
  #lastAllowedKind: MessageName | undefined;
  /** The handshake timeout, and later the linger timeout while the connection closes. */
  #timeoutTimer: Timer | null = null;
  #closeReason: CloseReason | null = null;
  #handoffHandlers: SocketHandlers | null = null;
  #tcpEstablishedAt_ms: number | undefined;
  #dialQueueEnd_ms = Number.NEGATIVE_INFINITY;
  #needsFlush = false;
  #flushCount = 0;
  #writeCount = 0;
  /** The checks for progress and idleness must not see the traffic of other connections. */
  readonly #traffic = createTrafficCounters();
  #sharedTraffic = createTrafficCounters();
  #sendHelloResponse: (response: MessageOf<'welcome'> | ConcordError) => void = () => {};
  readonly #bodyHandler = (body: Buffer) => this.#onFrameBody(body);
  readonly #inPlaceReader = (chunk: Buffer, start: number, end: number) => this.#tryReadInPlace(chunk, start, end);
  /** Reading stops if the owner has paused it, or if the other side does not read its responses (congestion). */
  #isPaused = false;
  #isCongested = false;
  #isReading = true;
  #failureCause: FailureCause | undefined;
  /** The sent-frame count when a partial frame last arrived. `#quietSince_ms`: when that count changed, in ms. */
  #sentAtPartialFrame = -1;
  #quietSince_ms = 0;
  /** The received-frame count when a partial frame last arrived, and when its sender is due a progress pong, in ms. */
  #receivedAtPartialFrame = -1;
  #framePongAt_ms = 0;
  #slowUntil_ms = Number.NEGATIVE_INFINITY;
  /** Sends progress pongs while the connection's owner has paused reading. */
  #progressPongTimer: Timer | null = null;

  private constructor(scheduler: Scheduler, owner: Omit<ConnectionHandlers, 'onReady'>) {
    this.#scheduler = scheduler;
    this.#owner = owner;
  }

  /** Connects to `address` and sends `hello`, whose role determines which messages the other side may send. */
  static dial(
    env: Env,
    address: string,
    hello: MessageOf<'hello'>,
    handlers: ConnectionHandlers<MessageOf<'welcome'>>,
  ): Connection {
    const connection = new Connection(env.scheduler, handlers);
    connection.#startDialTimeout(false);
    connection.#onFirstMessage = (firstMessage) => {
      const response = parseWelcome(firstMessage);
      if (response instanceof ConcordError) connection.refuse(response.code, response.message);
      else if (response.kind === 'refused') connection.#onRefused(response);
      else {
        connection.#completeHandshake(hello.role === 'client' ? 'node' : 'peer');
        handlers.onReady(connection, response);
      }
    };
    const onOpen = (secret?: Buffer) => {
      connection.#state = 'greeting';
      connection.#enqueue(secret === undefined ? hello : { ...hello, auth: secret });
    };
    connection.#socket = env.network.connect(address, {
      ...connection.#createSocketHandlers(onOpen),
      resolving: (isResolving) => connection.#startDialTimeout(isResolving),
      // The node is not to blame for the time in this process's queue.
      queued: (isQueued) => {
        connection.#dialQueueEnd_ms = isQueued ? Number.POSITIVE_INFINITY : env.scheduler.now();
        if (isQueued) connection.#timeoutTimer?.cancel();
        else connection.#startDialTimeout(false);
      },
      established: () => {
        connection.#tcpEstablishedAt_ms = env.scheduler.now();
      },
    });
    return connection;
  }

  /** Wraps an accepted socket, and returns the handlers that the network must call. */
  static accept(
    socket: Socket,
    scheduler: Scheduler,
    authorizer: HelloAuthorizer,
    handlers: ConnectionHandlers<MessageOf<'hello'>>,
  ): SocketHandlers {
    const connection = new Connection(scheduler, handlers);
    const timeoutMessage = `no hello message received within ${LIMITS.hello_ms_max} ms`;
    const startTimeout = () =>
      startDeadline(scheduler, LIMITS.hello_ms_max, () => connection.refuse('HELLO_EXPECTED', timeoutMessage));
    connection.#timeoutTimer = startTimeout();
    connection.#onFirstMessage = (firstMessage) => {
      const hello = parseHello(firstMessage);
      connection.#sendHelloResponse = (response) => {
        if (hello instanceof ConcordError || response instanceof ConcordError) {
          const { code, message, details } = response as ConcordError;
          connection.refuse(code, message, details);
          return;
        }
        connection.#enqueue(response);
        connection.#completeHandshake(hello.role === 'client' ? 'client' : 'peer');
        handlers.onReady(connection, hello);
      };
      const response = hello instanceof ConcordError ? hello : authorizer.authorize(hello, connection);
      if (response !== null) connection.respondToHello(response);
    };
    connection.#socket = socket;
    connection.#state = 'greeting';
    return {
      ...connection.#createSocketHandlers(() => {}),
      // The other side is not to blame for the time in this node's queue, and must keep its place there.
      queued: (isQueued) => {
        if (connection.#state !== 'greeting') return;
        connection.#timeoutTimer?.cancel();
        if (!isQueued) connection.#timeoutTimer = startTimeout();
      },
    };
  }

  get remote(): string {
    return this.#socket?.remote ?? '';
  }

  get localHost(): string {
    return this.#socket?.localHost?.() ?? '';
  }

  get isConnecting(): boolean {
    return this.#state === 'connecting';
  }

  /** When the dial left this process's queue. Infinity while it waits there, and -Infinity if it never did. */
  get dialQueueEnd_ms(): number {
    return this.#dialQueueEnd_ms;
  }

  /** True if the other side's operating system has accepted this outgoing connection, but the node has not responded. */
  get isAwaitingWelcome(): boolean {
    return this.#state === 'greeting' || this.isInTlsHandshake;
  }

  /** True if this outgoing connection has completed its TCP handshake, but not its TLS handshake. */
  get isInTlsHandshake(): boolean {
    return this.#state === 'connecting' && this.#tcpEstablishedAt_ms !== undefined;
  }

  /** Why an outgoing connection could not be made. Undefined if it was made, or if a side rejected or closed it. */
  get failureCause(): FailureCause | undefined {
    return this.#failureCause;
  }

  /** True if either side recently sent a progress pong: data moves slowly, so expect longer idle periods. */
  get isSlow(): boolean {
    return this.#scheduler.now() < this.#slowUntil_ms;
  }

  /** When either side last sent a progress pong. */
  get lastSlowProgress_ms(): number {
    return this.#slowUntil_ms - SLOW_AFTER_PONG_MS;
  }

  /** True from the end of the handshake until the connection starts to close. */
  get isOpen(): boolean {
    return this.#state === 'open';
  }

  get isHandshaking(): boolean {
    return this.#state === 'greeting';
  }

  /** Bytes that were queued for sending and have not yet been passed to the operating system. */
  get pendingBytes(): number {
    return this.#writer.bytes + (this.#socket?.buffered() ?? 0);
  }

  /** All bytes that were ever queued for sending, including `pendingBytes`. */
  get totalQueuedBytes(): number {
    return this.#traffic.sentBytes + this.#writer.bytes;
  }

  /** The number of writes to the socket. Messages queued since the last write have not left this process. */
  get writeCount(): number {
    return this.#writeCount;
  }

  get receivedBytes(): number {
    return this.#traffic.receivedBytes;
  }

  /** Adds this connection's past and future traffic to `traffic`, which other connections can share. */
  shareCounters(traffic: TrafficCounters): void {
    const { receivedBytes, receivedFrames, sentBytes, sentFrames } = this.#traffic;
    this.#sharedTraffic = traffic;
    traffic.receivedBytes += receivedBytes;
    traffic.receivedFrames += receivedFrames;
    traffic.sentBytes += sentBytes;
    traffic.sentFrames += sentFrames;
  }

  /**
   * Queues a message for the next flush. Returns false and sends nothing if the connection is not open. The message's
   * Buffers must be immutable (see `encoding/owned-bytes.ts`).
   * @throws ConcordError FRAME_TOO_BIG, or INVALID if an untyped field cannot be encoded; nothing is sent
   */
  send(message: OutgoingMessage): boolean {
    if (this.#state !== 'open') return false;
    this.#enqueue(message);
    return true;
  }

  flush(): void {
    this.#needsFlush = false;
    this.#flushCount++;
    const { bytes } = this.#writer;
    const parts = this.#writer.takeParts();
    const socket = this.#socket;
    if (bytes === 0 || socket === null || this.#state === 'closed' || socket.ended?.()) return;
    this.#writeCount++;
    this.#traffic.sentBytes += bytes;
    this.#sharedTraffic.sentBytes += bytes;
    const isDrained = writeParts(socket, parts);
    const bufferedBytes = socket.buffered();
    if (bufferedBytes === 0) this.#writer.reuse();
    if (bufferedBytes > LIMITS.outgoing_bytes_max) this.#disconnectSlowReader();
    // Only client requests are throttled: if both ends stopped reading until the other read, they would deadlock.
    else if (bufferedBytes > LIMITS.outgoing_bytes_pause && this.#remoteRole === 'client') this.#isCongested = true;
    this.#updateReading();
    // If the socket buffered any data, its drain event notifies the owner instead.
    if (isDrained && this.#state === 'open') this.#owner.onDrain?.(this);
  }

  /** Sends the deferred response to a hello. The other side must send nothing more until it gets the welcome. */
  respondToHello(response: MessageOf<'welcome'> | ConcordError): void {
    if (this.#state === 'greeting') this.#sendHelloResponse(response);
  }

  /** Stops reading until `resume`, which applies backpressure. Messages already read are still delivered. */
  pause(): void {
    this.#isPaused = true;
    this.#decoder.shrink();
    this.#sendPongsWhilePaused();
    this.#updateReading();
  }

  resume(): void {
    this.#isPaused = false;
    this.#updateReading();
  }

  /** Sends a `refused` message with the reason, then closes the connection. */
  refuse(code: ErrorCode, message?: string, details: ErrorDetails = {}): void {
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const error = new ConcordError(code, message, { details });
    this.#enqueue({ kind: 'refused', code, message: clipText(error.message, LIMITS.message_length_max), details });
    this.#close({ by: 'us', error, message: `refused: ${error.message}` });
  }

  /** Sends the queued messages, then closes the connection gracefully. */
  end(): void {
    this.#close({ by: 'us', error: null, message: 'closed by this side' });
  }

  /** Sends all further socket events to `successor` instead of the owner. Data after the current frame is lost. */
  handOffSocket(successor: SocketHandlers): Socket {
    const socket = this.#socket;
    if (socket === null || this.#state === 'closed') throw new Error('there is no open socket to hand over');
    this.#state = 'closed';
    this.#timeoutTimer?.cancel();
    this.#handoffHandlers = successor;
    return socket;
  }

  /** Closes the connection immediately, discarding queued messages. */
  destroy(error: ConcordError | null = null): void {
    if (this.#state === 'closed') return;
    this.#closeReason ??= { by: 'us', error, message: error?.message ?? 'closed by this side' };
    this.#state = 'closed';
    this.#timeoutTimer?.cancel();
    this.#socket?.destroy();
  }

  /** The DNS lookup and the rest of the handshake have separate timeouts, so slow DNS only causes a delay. */
  #startDialTimeout(isResolving: boolean): void {
    if (this.#state !== 'connecting') return;
    const timeout_ms = isResolving ? LIMITS.lookup_ms_max : LIMITS.hello_ms_max;
    this.#timeoutTimer?.cancel();
    this.#timeoutTimer = startDeadline(this.#scheduler, timeout_ms, () => {
      this.#failureCause = isResolving ? 'dns' : 'timeout';
      const causes = this.isInTlsHandshake && !isResolving ? `; ${TLS_STALL_CAUSES}` : '';
      const message = `no ${isResolving ? 'DNS answer' : 'welcome'} within ${timeout_ms} ms${causes}`;
      const error = new ConcordError('UNREACHABLE', message);
      if (this.isAwaitingWelcome && this.#owner.onWelcomeLate !== undefined) {
        this.#timeoutTimer = this.#scheduler.after(LATE_WELCOME_MS_MAX, () => this.destroy(error));
        this.#owner.onWelcomeLate(this, { by: 'us', error, message });
      } else this.destroy(error);
    });
  }

  #createSocketHandlers(open: SocketHandlers['open']): SocketHandlers {
    return {
      open,
      data: (chunk) => (this.#handoffHandlers === null ? this.#onData(chunk) : this.#handoffHandlers.data(chunk)),
      drain: () => {
        this.#handoffHandlers?.drain();
        this.#isCongested = false;
        this.#updateReading();
        if (this.#state === 'open') this.#owner.onDrain?.(this);
      },
      close: (error) => {
        if (this.#handoffHandlers !== null) {
          this.#handoffHandlers.close(error);
          return;
        }
        if (this.#state === 'connecting' && error !== null) this.#failureCause = classifySocketError(error);
        const handshake_ms = this.isInTlsHandshake ? this.#scheduler.now() - (this.#tcpEstablishedAt_ms ?? 0) : 0;
        const hasStalled = handshake_ms >= TLS_STALL_MS_MIN && this.#failureCause !== 'certificate';
        this.#state = 'closed';
        this.#timeoutTimer?.cancel();
        this.#progressPongTimer?.cancel();
        const message = `${error?.message ?? 'closed by the other side'}${hasStalled ? `; ${TLS_STALL_CAUSES}` : ''}`;
        const certificate = error && findCertificateProblem(error);
        const reason = { by: 'network', error: null, message, ...(certificate && { certificate }) } as const;
        const isPortClosed = (error as NodeJS.ErrnoException | undefined)?.code === 'ECONNREFUSED';
        this.#owner.onClose(this, this.#closeReason ?? (isPortClosed ? { ...reason, isPortClosed } : reason));
      },
    };
  }

  #onData(chunk: Buffer): void {
    this.#traffic.receivedBytes += chunk.length;
    this.#sharedTraffic.receivedBytes += chunk.length;
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const frameError = this.#decoder.push(chunk, this.#bodyHandler, this.#inPlaceReader);
    // An oversized first frame most likely means that the sender uses another protocol.
    if (frameError !== null)
      this.refuse(this.#state === 'greeting' ? 'BAD_FRAME' : frameError.code, frameError.message);
    else if (this.#decoder.isMidFrame && this.#state === 'open') {
      this.#acknowledgeProgress();
      this.#owner.onPartialFrame?.(this.#decoder.declaredBytes, this.#decoder.receivedBytes);
    }
  }

  #acknowledgeProgress(): void {
    const now = this.#scheduler.now();
    this.onProgress?.('in');
    // Other frames show that this side is alive, but only a pong shows that it still receives.
    const isSameFrame = this.#receivedAtPartialFrame === this.#traffic.receivedFrames;
    this.#receivedAtPartialFrame = this.#traffic.receivedFrames;
    if (!isSameFrame) this.#framePongAt_ms = now + PROGRESS_PONG_INTERVAL_MS;
    else if (now >= this.#framePongAt_ms) this.#sendProgressPong();
    const isQuiet = this.#sentAtPartialFrame === this.#traffic.sentFrames;
    if (isQuiet && now - this.#quietSince_ms < PROGRESS_PONG_INTERVAL_MS) return;
    if (isQuiet) this.#sendProgressPong();
    this.#sentAtPartialFrame = this.#traffic.sentFrames;
    this.#quietSince_ms = now;
  }

  #sendProgressPong(): void {
    const now = this.#scheduler.now();
    this.#slowUntil_ms = now + SLOW_AFTER_PONG_MS;
    this.#framePongAt_ms = now + PROGRESS_PONG_INTERVAL_MS;
    this.#enqueue({ kind: 'pong', correlation: PROGRESS_PONG_ID });
  }

  #sendPongsWhilePaused(): void {
    this.#progressPongTimer ??= this.#scheduler.after(PROGRESS_PONG_INTERVAL_MS, () => {
      this.#progressPongTimer = null;
      if (!this.#isPaused || this.#state !== 'open') return;
      if (this.pendingBytes === 0) this.#sendProgressPong();
      this.#sendPongsWhilePaused();
    });
  }

  #tryReadInPlace(chunk: Buffer, start: number, end: number): boolean {
    const message = this.#state === 'open' ? decodeInPlace(chunk, start, end) : undefined;
    if (message === undefined) return false;
    this.#traffic.receivedFrames++;
    this.#sharedTraffic.receivedFrames++;
    this.#dispatch(message);
    return true;
  }

  #onFrameBody(body: Buffer): void {
    this.#traffic.receivedFrames++;
    this.#sharedTraffic.receivedFrames++;
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const message = this.#state === 'greeting' ? tryDecode(decode, body) : tryDecode(decodeMessage, body);
    // Exceptions from the calls below are not caught, because they come from the connection owner's handlers.
    if (message instanceof ConcordError) this.refuse('BAD_MESSAGE', message.message);
    else if (this.#state === 'greeting') this.#onFirstMessage(message);
    else this.#dispatch(message as WireMessage);
  }

  #dispatch(message: WireMessage): void {
    if (message.kind === 'ping') this.#enqueue({ kind: 'pong', correlation: message.correlation });
    else if (message.kind === 'pong' && message.correlation === PROGRESS_PONG_ID) {
      this.#slowUntil_ms = this.#scheduler.now() + SLOW_AFTER_PONG_MS;
      this.onProgress?.('out');
    } else if (message.kind === 'refused') this.#onRefused(message);
    else if (message.kind !== this.#lastAllowedKind && !isAllowedAfterHello(message.kind, this.#remoteRole))
      this.refuse('NOT_ALLOWED', `message ${message.kind} is not allowed on this connection`);
    else {
      this.#lastAllowedKind = message.kind;
      this.#owner.onMessage(this, message);
    }
  }

  #completeHandshake(remoteRole: SenderRole): void {
    this.#state = 'open';
    this.#failureCause = undefined;
    this.#remoteRole = remoteRole;
    this.#decoder.limit = LIMITS.frame_bytes_max;
    this.#timeoutTimer?.cancel();
  }

  #enqueue(message: OutgoingMessage): void {
    addMessage(this.#writer, message);
    this.#traffic.sentFrames++;
    this.#sharedTraffic.sentFrames++;
    if (this.#writer.bytes > LIMITS.outgoing_bytes_max) this.#disconnectSlowReader();
    if (this.#needsFlush || this.#state === 'closed') return;
    this.#needsFlush = true;
    if (this.#owner.onFlushNeeded !== undefined) {
      this.#owner.onFlushNeeded(this);
      return;
    }
    // Skip this deferred flush if an explicit flush came first: newer messages have scheduled their own.
    const flushCount = this.#flushCount;
    this.#scheduler.defer(() => {
      if (flushCount === this.#flushCount) this.flush();
    });
  }

  #onRefused(message: MessageOf<'refused'>): void {
    const error = errorFromRefused(message);
    this.#close({ by: 'them', error, message: `refused by the other side: ${error.message}` });
  }

  #disconnectSlowReader(): void {
    this.destroy(
      new ConcordError(
        'TOO_SLOW',
        `the receiver reads too slowly: more than ${LIMITS.outgoing_bytes_max} bytes are waiting to be sent`,
      ),
    );
  }

  #close(reason: CloseReason): void {
    if (this.#state === 'closing' || this.#state === 'closed') return;
    this.#closeReason = reason;
    if (this.#state === 'connecting') {
      this.destroy();
      return;
    }
    this.flush();
    this.#state = 'closing';
    this.#timeoutTimer?.cancel();
    this.#timeoutTimer = this.#scheduler.after(LIMITS.linger_ms_max, () => this.destroy());
    this.#updateReading();
    this.#socket?.end();
  }

  /** A closing connection keeps reading and discards the data, because it would otherwise miss the remote close. */
  #updateReading(): void {
    const shouldRead = this.#state === 'closing' || !(this.#isPaused || this.#isCongested);
    if (this.#state === 'closed' || this.#isReading === shouldRead) return;
    this.#isReading = shouldRead;
    if (shouldRead) this.#socket?.resume();
    else this.#socket?.pause();
  }
}

export const { dial, accept } = Connection;

function tryDecode(read: (body: Buffer) => unknown, body: Buffer): unknown {
  try {
    return read(body);
  } catch (error) {
    return new ConcordError('BAD_MESSAGE', (error as Error).message);
  }
}
