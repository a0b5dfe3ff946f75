/**
 * One framed connection over a socket, from either end. It says or expects hello, checks every message against the catalogue and
 * against who may send it, answers pings, gathers what is sent into one write, and is closed exactly once. Whatever bytes arrive
 * end in a message or a closed connection.
 */
import { decode } from './codec.js';
import { startDeadline } from './deadline.js';
import type { Env, Scheduler, Socket, SocketHandlers, Timer } from './env.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from './errors.js';
import { classifySocketError, type FailureCause } from './failure-cause.js';
import { clipText } from './fields.js';
import { FrameDecoder, FrameWriter } from './frame.js';
import { errorFromRefused, isAllowedAfterHello, parseHello, parseWelcome } from './hello.js';
import { LIMITS } from './limits.js';
import type { Message, MessageName, MessageOf, SenderRole } from './messages.js';
import { addMessage, decodeInPlace, decodeMessage } from './wire.js';

/**
 * A ping can wait behind a large frame on a slow link, or behind requests that this side has stopped reading. In both
 * cases this side sends an unsolicited pong, a receipt, at this interval, ms, so that the link does not look dead.
 */
const PROGRESS_PONG_INTERVAL_MS = 500;
/** The correlation ID of a receipt. No ping uses it. */
const PROGRESS_PONG_ID = 0xffff_ffff;
/** A connection counts as slow for this time after a receipt, ms. */
const SLOW_PERIOD_MS = 5000;

/** Why a connection closed. */
export interface CloseReason {
  /** This side, the other side by a refusal, or the network: the other side went away or cannot be reached. */
  readonly by: 'us' | 'them' | 'network';
  /** What one side had against the other, or null: then it just ended. */
  readonly error: ConcordError | null;
  /** One line for people. */
  readonly message: string;
  /** Nobody listens at that address. */
  readonly isPortClosed?: true;
}

/** What a connection tells its owner. `G` is the other side's first message: its hello, or its welcome. */
export interface ConnectionHandlers<G extends Message = Message> {
  /** Hello is done: messages may be sent. */
  onReady(connection: Connection, greeting: G): void;
  /**
   * A message that the other side may send. Pongs come here too; pings are answered before. Its Buffers are never written to again,
   * but see `decodeMessage` before keeping them.
   */
  onMessage(connection: Connection, message: Message): void;
  /** Exactly once, last, whether `ready` was called or not. */
  onClose(connection: Connection, reason: CloseReason): void;
  /** All that was flushed has left for the operating system, at once or after some of it had to wait. */
  onDrain?(connection: Connection): void;
  /** Something waits for `flush`. Without it the connection flushes itself, by `Scheduler.defer`. */
  onDirty?(connection: Connection): void;
}

/** What has gone over connections, each way: whole frames, and bytes as they came and went. */
export interface TrafficCounters {
  receivedBytes: number;
  receivedFrames: number;
  sentBytes: number;
  sentFrames: number;
}

/** Nothing yet. */
export function createTrafficCounters(): TrafficCounters {
  return { receivedBytes: 0, receivedFrames: 0, sentBytes: 0, sentFrames: 0 };
}

/** Decides about a hello of this version and a known role; null: it has handed the connection over, or will `decide` later. */
export interface HelloAuthorizer {
  authorize(hello: MessageOf<'hello'>, connection: Connection): MessageOf<'welcome'> | ConcordError | null;
}

/** A connection, made by `dial` and `accept`. */
export class Connection {
  readonly #scheduler: Scheduler;
  readonly #owner: Omit<ConnectionHandlers, 'onReady'>;
  readonly #decoder = new FrameDecoder(LIMITS.hello_bytes_max);
  readonly #writer = new FrameWriter();
  #socket: Socket | null = null;
  #state: 'connecting' | 'greeting' | 'open' | 'closing' | 'closed' = 'connecting';
  /** Takes the other side's first message, decoded and not checked. */
  #onFirstMessage: (firstMessage: unknown) => void = () => {};
  /** Whose messages the other side may send. */
  #remoteRole: SenderRole = 'both';
  /** What came last and may be sent: mostly the same again. */
  #lastAllowedKind: MessageName | undefined;
  /** Runs until the connection is open and again while it closes. */
  #timer: Timer | null = null;
  #closeReason: CloseReason | null = null;
  #successor: SocketHandlers | null = null;
  #isDirty = false;
  #flushCount = 0;
  #writeCount = 0;
  #traffic = createTrafficCounters();
  /** Answers the hello of the other side. */
  #sendHelloResponse: (response: MessageOf<'welcome'> | ConcordError) => void = () => {};
  readonly #bodyHandler = (body: Buffer) => this.#onFrameBody(body);
  readonly #inPlaceReader = (chunk: Buffer, start: number, end: number) => this.#tryReadInPlace(chunk, start, end);
  /** Reading stands still because its owner wants it, or because the other side does not read. */
  #isPaused = false;
  #isCongested = false;
  #isReading = true;
  #failureCause: FailureCause | undefined;
  /** The number of sent frames when a part of a frame last arrived, and since when it is unchanged, monotonic ms. */
  #sentFramesSeen = -1;
  #quietSince = 0;
  #slowUntil = Number.NEGATIVE_INFINITY;
  /** Runs while the owner has paused reading. */
  #progressPongTimer: Timer | null = null;

  private constructor(scheduler: Scheduler, owner: Omit<ConnectionHandlers, 'onReady'>) {
    this.#scheduler = scheduler;
    this.#owner = owner;
  }

  /** Connects to `address` and says `hello`, whose role tells what the other side may send. */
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
    });
    return connection;
  }

  /** Takes an accepted socket; returns what the network has to call. */
  static accept(
    socket: Socket,
    scheduler: Scheduler,
    authorizer: HelloAuthorizer,
    handlers: ConnectionHandlers<MessageOf<'hello'>>,
  ): SocketHandlers {
    const connection = new Connection(scheduler, handlers);
    const timeoutMessage = `no hello message received within ${LIMITS.hello_ms_max} ms`;
    connection.#timer = startDeadline(scheduler, LIMITS.hello_ms_max, () =>
      connection.refuse('HELLO_EXPECTED', timeoutMessage),
    );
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
    return connection.#createSocketHandlers(() => {});
  }

  /** "host:port" of the other end. */
  get remote(): string {
    return this.#socket?.remote ?? '';
  }

  /** True until the network has made the connection. */
  get isConnecting(): boolean {
    return this.#state === 'connecting';
  }

  /** Why an outgoing connection could not be made. Undefined if it was made, or if one side rejected or closed it. */
  get failureCause(): FailureCause | undefined {
    return this.#failureCause;
  }

  /** True if either side has recently sent a receipt: data moves slowly, and longer silences are to be expected. */
  get isSlow(): boolean {
    return this.#scheduler.now() < this.#slowUntil;
  }

  /** True between `ready` and the first reason to close. */
  get isOpen(): boolean {
    return this.#state === 'open';
  }

  /** True while the handshake waits for a hello or for its response. */
  get isHandshaking(): boolean {
    return this.#state === 'greeting';
  }

  /** Bytes sent and not yet handed to the operating system. */
  get pendingBytes(): number {
    return this.#writer.bytes + (this.#socket?.buffered() ?? 0);
  }

  /** How often messages were handed to the operating system. What was sent since the last time has not left this process. */
  get writeCount(): number {
    return this.#writeCount;
  }

  /** Bytes that have come, whole messages or not. */
  get receivedBytes(): number {
    return this.#traffic.receivedBytes;
  }

  /** Counts into `traffic` from here on, maybe together with others. What has been counted goes along. */
  shareCounters(traffic: TrafficCounters): void {
    const { receivedBytes, receivedFrames, sentBytes, sentFrames } = this.#traffic;
    this.#traffic = traffic;
    traffic.receivedBytes += receivedBytes;
    traffic.receivedFrames += receivedFrames;
    traffic.sentBytes += sentBytes;
    traffic.sentFrames += sentFrames;
  }

  /**
   * Sends a message with the next flush; false when the connection is not open, and then nothing is sent.
   * @throws ConcordError FRAME_TOO_BIG, or INVALID when a field of any value holds what cannot be carried; nothing is sent either
   */
  send(message: Message): boolean {
    if (this.#state !== 'open') return false;
    this.#enqueue(message);
    return true;
  }

  /** Writes what was sent since the last flush, at once. */
  flush(): void {
    this.#isDirty = false;
    this.#flushCount++;
    const { bytes } = this.#writer;
    const parts = this.#writer.takeParts();
    const socket = this.#socket;
    if (bytes === 0 || socket === null || this.#state === 'closed' || socket.ended?.()) return;
    this.#writeCount++;
    this.#traffic.sentBytes += bytes;
    let isDrained = true;
    for (const part of parts) if (!socket.write(part)) isDrained = false;
    const bufferedBytes = socket.buffered();
    if (bufferedBytes === 0) this.#writer.reuse();
    if (bufferedBytes > LIMITS.outgoing_bytes_max) this.#disconnectSlowReader();
    // Only requests stand still. Were both ends to stop reading until the other reads, neither would go on.
    else if (bufferedBytes > LIMITS.outgoing_bytes_pause && this.#remoteRole === 'client') this.#isCongested = true;
    this.#updateReading();
    // Else the socket tells it.
    if (isDrained && this.#state === 'open') this.#owner.onDrain?.(this);
  }

  /** The answer to a hello about which it took a while to decide. Nothing may follow such a hello before the welcome. */
  respondToHello(response: MessageOf<'welcome'> | ConcordError): void {
    if (this.#state === 'greeting') this.#sendHelloResponse(response);
  }

  /** Stops reading until `resume`, so that the other side feels it. Messages that have been read already still come. */
  pause(): void {
    this.#isPaused = true;
    this.#sendPongsWhilePaused();
    this.#updateReading();
  }

  resume(): void {
    this.#isPaused = false;
    this.#updateReading();
  }

  /** Tells the other side why, then closes. */
  refuse(code: ErrorCode, message?: string, details: ErrorDetails = {}): void {
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const error = new ConcordError(code, message, { details });
    this.#enqueue({ kind: 'refused', code, message: clipText(error.message, LIMITS.message_length_max), details });
    this.#close({ by: 'us', error, message: `refused: ${error.message}` });
  }

  /** Sends what is queued, then closes. */
  end(): void {
    this.#close({ by: 'us', error: null, message: 'closed by this side' });
  }

  /** Gives the socket away: `successor` hears of it from now on, and the owner no more. What came behind the frame under way is lost. */
  handOffSocket(successor: SocketHandlers): Socket {
    const socket = this.#socket;
    if (socket === null || this.#state === 'closed') throw new Error('there is no open socket to hand over');
    this.#state = 'closed';
    this.#timer?.cancel();
    this.#successor = successor;
    return socket;
  }

  /** Closes at once. */
  destroy(error: ConcordError | null = null): void {
    if (this.#state === 'closed') return;
    this.#closeReason ??= { by: 'us', error, message: error?.message ?? 'closed by this side' };
    this.#state = 'closed';
    this.#timer?.cancel();
    this.#socket?.destroy();
  }

  /** The DNS lookup and the rest of the handshake each have a deadline, so that a slow resolver only causes a delay. */
  #startDialTimeout(isResolving: boolean): void {
    if (this.#state !== 'connecting') return;
    const timeout_ms = isResolving ? LIMITS.lookup_ms_max : LIMITS.hello_ms_max;
    this.#timer?.cancel();
    this.#timer = startDeadline(this.#scheduler, timeout_ms, () => {
      this.#failureCause = isResolving ? 'dns' : 'timeout';
      this.destroy(
        new ConcordError('UNREACHABLE', `no ${isResolving ? 'DNS answer' : 'welcome'} within ${timeout_ms} ms`),
      );
    });
  }

  #createSocketHandlers(open: SocketHandlers['open']): SocketHandlers {
    return {
      open,
      data: (chunk) => (this.#successor === null ? this.#onData(chunk) : this.#successor.data(chunk)),
      drain: () => {
        this.#successor?.drain();
        this.#isCongested = false;
        this.#updateReading();
        if (this.#state === 'open') this.#owner.onDrain?.(this);
      },
      close: (error) => {
        if (this.#successor !== null) {
          this.#successor.close(error);
          return;
        }
        if (this.#state === 'connecting' && error !== null) this.#failureCause = classifySocketError(error);
        this.#state = 'closed';
        this.#timer?.cancel();
        this.#progressPongTimer?.cancel();
        const message = error?.message ?? 'closed by the other side';
        const reason = { by: 'network', error: null, message } as const;
        const isPortClosed = (error as NodeJS.ErrnoException | undefined)?.code === 'ECONNREFUSED';
        this.#owner.onClose(this, this.#closeReason ?? (isPortClosed ? { ...reason, isPortClosed } : reason));
      },
    };
  }

  #onData(chunk: Buffer): void {
    this.#traffic.receivedBytes += chunk.length;
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const frameError = this.#decoder.push(chunk, this.#bodyHandler, this.#inPlaceReader);
    // A first frame that is too big is most likely no frame: the sender speaks something else.
    if (frameError !== null)
      this.refuse(this.#state === 'greeting' ? 'BAD_FRAME' : frameError.code, frameError.message);
    else if (this.#decoder.isMidFrame && this.#state === 'open') this.#acknowledgeProgress();
  }

  #acknowledgeProgress(): void {
    const now = this.#scheduler.now();
    const isQuiet = this.#sentFramesSeen === this.#traffic.sentFrames;
    if (isQuiet && now - this.#quietSince < PROGRESS_PONG_INTERVAL_MS) return;
    if (isQuiet) this.#sendProgressPong();
    this.#sentFramesSeen = this.#traffic.sentFrames;
    this.#quietSince = now;
  }

  #sendProgressPong(): void {
    this.#slowUntil = this.#scheduler.now() + SLOW_PERIOD_MS;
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
    this.#dispatch(message);
    return true;
  }

  #onFrameBody(body: Buffer): void {
    this.#traffic.receivedFrames++;
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const message = this.#state === 'greeting' ? tryDecode(decode, body) : tryDecode(decodeMessage, body);
    // Nothing below is caught: what is thrown there is the owner's own.
    if (message instanceof ConcordError) this.refuse('BAD_MESSAGE', message.message);
    else if (this.#state === 'greeting') this.#onFirstMessage(message);
    else this.#dispatch(message as Message);
  }

  #dispatch(message: Message): void {
    if (message.kind === 'ping') this.#enqueue({ kind: 'pong', correlation: message.correlation });
    else if (message.kind === 'pong' && message.correlation === PROGRESS_PONG_ID)
      this.#slowUntil = this.#scheduler.now() + SLOW_PERIOD_MS;
    else if (message.kind === 'refused') this.#onRefused(message);
    else if (message.kind !== this.#lastAllowedKind && !isAllowedAfterHello(message.kind, this.#remoteRole))
      this.refuse('NOT_ALLOWED', `message ${message.kind} is not allowed on this connection`);
    else {
      this.#lastAllowedKind = message.kind;
      this.#owner.onMessage(this, message);
    }
  }

  /** Hello is done. */
  #completeHandshake(remoteRole: SenderRole): void {
    this.#state = 'open';
    this.#remoteRole = remoteRole;
    this.#decoder.limit = LIMITS.frame_bytes_max;
    this.#timer?.cancel();
  }

  #enqueue(message: Message): void {
    addMessage(this.#writer, message);
    this.#traffic.sentFrames++;
    if (this.#writer.bytes > LIMITS.outgoing_bytes_max) this.#disconnectSlowReader();
    if (this.#isDirty || this.#state === 'closed') return;
    this.#isDirty = true;
    if (this.#owner.onDirty !== undefined) {
      this.#owner.onDirty(this);
      return;
    }
    // What was flushed by hand meanwhile, and has something new since, waits for the end of that turn.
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
    this.#timer?.cancel();
    this.#timer = this.#scheduler.after(LIMITS.linger_ms_max, () => this.destroy());
    this.#updateReading();
    this.#socket?.end();
  }

  /** A closing connection reads on: it throws away what comes until the other side closes too, which would go unseen otherwise. */
  #updateReading(): void {
    const shouldRead = this.#state === 'closing' || !(this.#isPaused || this.#isCongested);
    if (this.#state === 'closed' || this.#isReading === shouldRead) return;
    this.#isReading = shouldRead;
    if (shouldRead) this.#socket?.resume();
    else this.#socket?.pause();
  }
}

/** The two ways to make a connection. */
export const { dial, accept } = Connection;

/** What `read` makes of the bytes, or what it throws: BAD_MESSAGE and FieldError alike. */
function tryDecode(read: (body: Buffer) => unknown, body: Buffer): unknown {
  try {
    return read(body);
  } catch (error) {
    return new ConcordError('BAD_MESSAGE', (error as Error).message);
  }
}
