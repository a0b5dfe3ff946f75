/**
 * One framed connection over a socket, from either end. It says or expects hello, checks every message against the catalogue and
 * against who may send it, answers pings, gathers what is sent into one write, and is closed exactly once. Whatever bytes arrive
 * end in a message or a closed connection.
 */
import { decode } from './codec.js';
import { deadline } from './deadline.js';
import type { Env, Scheduler, Socket, SocketHandlers, Timer } from './env.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from './errors.js';
import { causeOfSocketError, type FailureCause } from './failure-cause.js';
import { clip } from './fields.js';
import { FrameDecoder, FrameWriter } from './frame.js';
import { mayFollow, readHello, readWelcome, refusalOf } from './hello.js';
import { LIMITS } from './limits.js';
import type { Message, MessageName, MessageOf, Sender } from './messages.js';
import { addMessage, decodeMessage, readPlain } from './wire.js';

/**
 * A ping can wait behind a large frame on a slow link, or behind requests that this side has stopped reading. In both
 * cases this side sends an unsolicited pong, a receipt, at this interval, ms, so that the link does not look dead.
 */
const RECEIPT_MS = 500;
/** The correlation ID of a receipt. No ping uses it. */
const RECEIPT = 0xffff_ffff;
/** A connection counts as slow for this time after a receipt, ms. */
const SLOW_MS = 5000;

/** Why a connection closed. */
export interface CloseReason {
  /** This side, the other side by a refusal, or the network: the other side went away or cannot be reached. */
  readonly by: 'us' | 'them' | 'network';
  /** What one side had against the other, or null: then it just ended. */
  readonly error: ConcordError | null;
  /** One line for people. */
  readonly message: string;
  /** Nobody listens at that address. */
  readonly isDeserted?: true;
}

/** What a connection tells its owner. `G` is the other side's first message: its hello, or its welcome. */
export interface ConnectionHandlers<G extends Message = Message> {
  /** Hello is done: messages may be sent. */
  ready(connection: Connection, greeting: G): void;
  /**
   * A message that the other side may send. Pongs come here too; pings are answered before. Its Buffers are never written to again,
   * but see `decodeMessage` before keeping them.
   */
  message(connection: Connection, message: Message): void;
  /** Exactly once, last, whether `ready` was called or not. */
  close(connection: Connection, reason: CloseReason): void;
  /** All that was flushed has left for the operating system, at once or after some of it had to wait. */
  drained?(connection: Connection): void;
  /** Something waits for `flush`. Without it the connection flushes itself, by `Scheduler.defer`. */
  dirty?(connection: Connection): void;
}

/** What has gone over connections, each way: whole frames, and bytes as they came and went. */
export interface Traffic {
  receivedBytes: number;
  receivedFrames: number;
  sentBytes: number;
  sentFrames: number;
}

/** Nothing yet. */
export function noTraffic(): Traffic {
  return { receivedBytes: 0, receivedFrames: 0, sentBytes: 0, sentFrames: 0 };
}

/** Decides about a hello of this version and a known role; null: it has handed the connection over, or will `decide` later. */
export interface Doorman {
  judge(hello: MessageOf<'hello'>, connection: Connection): MessageOf<'welcome'> | ConcordError | null;
}

/** A connection, made by `dial` and `accept`. */
export class Connection {
  readonly #scheduler: Scheduler;
  readonly #owner: Omit<ConnectionHandlers, 'ready'>;
  readonly #decoder = new FrameDecoder(LIMITS.hello_bytes_max);
  readonly #writer = new FrameWriter();
  #socket: Socket | null = null;
  #state: 'connecting' | 'greeting' | 'open' | 'closing' | 'closed' = 'connecting';
  /** Takes the other side's first message, decoded and not checked. */
  #greeted: (first: unknown) => void = () => {};
  /** Whose messages the other side may send. */
  #theirs: Sender = 'both';
  /** What came last and may be sent: mostly the same again. */
  #allowed: MessageName | undefined;
  /** Runs until the connection is open and again while it closes. */
  #timer: Timer | null = null;
  #reason: CloseReason | null = null;
  #successor: SocketHandlers | null = null;
  #dirty = false;
  #flushes = 0;
  #handed = 0;
  #traffic = noTraffic();
  /** Answers the hello of the other side. */
  #answer: (answer: MessageOf<'welcome'> | ConcordError) => void = () => {};
  readonly #bodyCame = (body: Buffer) => this.#body(body);
  readonly #readInPlace = (chunk: Buffer, start: number, end: number) => this.#plain(chunk, start, end);
  /** Reading stands still because its owner wants it, or because the other side does not read. */
  #paused = false;
  #congested = false;
  #reading = true;
  #failureCause: FailureCause | undefined;
  /** The number of sent frames when a part of a frame last arrived, and since when it is unchanged, monotonic ms. */
  #sentFramesSeen = -1;
  #quietSince = 0;
  #slowUntil = Number.NEGATIVE_INFINITY;
  /** Runs while the owner has paused reading. */
  #receiptTimer: Timer | null = null;

  private constructor(scheduler: Scheduler, owner: Omit<ConnectionHandlers, 'ready'>) {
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
    connection.#limitDial(false);
    connection.#greeted = (first) => {
      const answer = readWelcome(first);
      if (answer instanceof ConcordError) connection.refuse(answer.code, answer.message);
      else if (answer.kind === 'refused') connection.#refusedByThem(answer);
      else {
        connection.#start(hello.role === 'client' ? 'node' : 'peer');
        handlers.ready(connection, answer);
      }
    };
    const opened = (secret?: Buffer) => {
      connection.#state = 'greeting';
      connection.#queue(secret === undefined ? hello : { ...hello, auth: secret });
    };
    connection.#socket = env.network.connect(address, {
      ...connection.#socketHandlers(opened),
      resolving: (isResolving) => connection.#limitDial(isResolving),
    });
    return connection;
  }

  /** Takes an accepted socket; returns what the network has to call. */
  static accept(
    socket: Socket,
    scheduler: Scheduler,
    doorman: Doorman,
    handlers: ConnectionHandlers<MessageOf<'hello'>>,
  ): SocketHandlers {
    const connection = new Connection(scheduler, handlers);
    const late = `no hello message received within ${LIMITS.hello_ms_max} ms`;
    connection.#timer = deadline(scheduler, LIMITS.hello_ms_max, () => connection.refuse('HELLO_EXPECTED', late));
    connection.#greeted = (first) => {
      const hello = readHello(first);
      connection.#answer = (answer) => {
        if (hello instanceof ConcordError || answer instanceof ConcordError) {
          const { code, message, details } = answer as ConcordError;
          connection.refuse(code, message, details);
          return;
        }
        connection.#queue(answer);
        connection.#start(hello.role === 'client' ? 'client' : 'peer');
        handlers.ready(connection, hello);
      };
      const answer = hello instanceof ConcordError ? hello : doorman.judge(hello, connection);
      if (answer !== null) connection.decide(answer);
    };
    connection.#socket = socket;
    connection.#state = 'greeting';
    return connection.#socketHandlers(() => {});
  }

  /** "host:port" of the other end. */
  get remote(): string {
    return this.#socket?.remote ?? '';
  }

  /** True until the network has made the connection. */
  get connecting(): boolean {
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
  get open(): boolean {
    return this.#state === 'open';
  }

  /** True while the handshake waits for a hello or for its response. */
  get isGreeting(): boolean {
    return this.#state === 'greeting';
  }

  /** Bytes sent and not yet handed to the operating system. */
  get waiting(): number {
    return this.#writer.bytes + (this.#socket?.buffered() ?? 0);
  }

  /** How often messages were handed to the operating system. What was sent since the last time has not left this process. */
  get handed(): number {
    return this.#handed;
  }

  /** Bytes that have come, whole messages or not. */
  get received(): number {
    return this.#traffic.receivedBytes;
  }

  /** Counts into `traffic` from here on, maybe together with others. What has been counted goes along. */
  countInto(traffic: Traffic): void {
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
    this.#queue(message);
    return true;
  }

  /** Writes what was sent since the last flush, at once. */
  flush(): void {
    this.#dirty = false;
    this.#flushes++;
    const { bytes } = this.#writer;
    const parts = this.#writer.takeParts();
    const socket = this.#socket;
    if (bytes === 0 || socket === null || this.#state === 'closed' || socket.ended?.()) return;
    this.#handed++;
    this.#traffic.sentBytes += bytes;
    let hasLeft = true;
    for (const part of parts) if (!socket.write(part)) hasLeft = false;
    const waiting = socket.buffered();
    if (waiting === 0) this.#writer.reuse();
    if (waiting > LIMITS.outgoing_bytes_max) this.#cut();
    // Only requests stand still. Were both ends to stop reading until the other reads, neither would go on.
    else if (waiting > LIMITS.outgoing_bytes_pause && this.#theirs === 'client') this.#congested = true;
    this.#setReading();
    // Else the socket tells it.
    if (hasLeft && this.#state === 'open') this.#owner.drained?.(this);
  }

  /** The answer to a hello about which it took a while to decide. Nothing may follow such a hello before the welcome. */
  decide(answer: MessageOf<'welcome'> | ConcordError): void {
    if (this.#state === 'greeting') this.#answer(answer);
  }

  /** Stops reading until `resume`, so that the other side feels it. Messages that have been read already still come. */
  pause(): void {
    this.#paused = true;
    this.#sendReceiptsWhilePaused();
    this.#setReading();
  }

  resume(): void {
    this.#paused = false;
    this.#setReading();
  }

  /** Tells the other side why, then closes. */
  refuse(code: ErrorCode, message?: string, details: ErrorDetails = {}): void {
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const error = new ConcordError(code, message, { details });
    this.#queue({ kind: 'refused', code, message: clip(error.message, LIMITS.message_length_max), details });
    this.#close({ by: 'us', error, message: `refused: ${error.message}` });
  }

  /** Sends what is queued, then closes. */
  end(): void {
    this.#close({ by: 'us', error: null, message: 'closed by this side' });
  }

  /** Gives the socket away: `successor` hears of it from now on, and the owner no more. What came behind the frame under way is lost. */
  handOver(successor: SocketHandlers): Socket {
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
    this.#reason ??= { by: 'us', error, message: error?.message ?? 'closed by this side' };
    this.#state = 'closed';
    this.#timer?.cancel();
    this.#socket?.destroy();
  }

  /** The DNS lookup and the rest of the handshake each have a deadline, so that a slow resolver only causes a delay. */
  #limitDial(isResolving: boolean): void {
    if (this.#state !== 'connecting') return;
    const limit_ms = isResolving ? LIMITS.lookup_ms_max : LIMITS.hello_ms_max;
    this.#timer?.cancel();
    this.#timer = deadline(this.#scheduler, limit_ms, () => {
      this.#failureCause = isResolving ? 'dns' : 'timeout';
      this.destroy(
        new ConcordError('UNREACHABLE', `no ${isResolving ? 'DNS answer' : 'welcome'} within ${limit_ms} ms`),
      );
    });
  }

  #socketHandlers(open: SocketHandlers['open']): SocketHandlers {
    return {
      open,
      data: (chunk) => (this.#successor === null ? this.#receive(chunk) : this.#successor.data(chunk)),
      drain: () => {
        this.#successor?.drain();
        this.#congested = false;
        this.#setReading();
        if (this.#state === 'open') this.#owner.drained?.(this);
      },
      close: (error) => {
        if (this.#successor !== null) {
          this.#successor.close(error);
          return;
        }
        if (this.#state === 'connecting' && error !== null) this.#failureCause = causeOfSocketError(error);
        this.#state = 'closed';
        this.#timer?.cancel();
        this.#receiptTimer?.cancel();
        const message = error?.message ?? 'closed by the other side';
        const reason = { by: 'network', error: null, message } as const;
        const isDeserted = (error as NodeJS.ErrnoException | undefined)?.code === 'ECONNREFUSED';
        this.#owner.close(this, this.#reason ?? (isDeserted ? { ...reason, isDeserted } : reason));
      },
    };
  }

  #receive(chunk: Buffer): void {
    this.#traffic.receivedBytes += chunk.length;
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const fault = this.#decoder.push(chunk, this.#bodyCame, this.#readInPlace);
    // A first frame that is too big is most likely no frame: the sender speaks something else.
    if (fault !== null) this.refuse(this.#state === 'greeting' ? 'BAD_FRAME' : fault.code, fault.message);
    else if (this.#decoder.isMidFrame && this.#state === 'open') this.#acknowledgeProgress();
  }

  #acknowledgeProgress(): void {
    const now = this.#scheduler.now();
    const isQuiet = this.#sentFramesSeen === this.#traffic.sentFrames;
    if (isQuiet && now - this.#quietSince < RECEIPT_MS) return;
    if (isQuiet) this.#sendReceipt();
    this.#sentFramesSeen = this.#traffic.sentFrames;
    this.#quietSince = now;
  }

  #sendReceipt(): void {
    this.#slowUntil = this.#scheduler.now() + SLOW_MS;
    this.#queue({ kind: 'pong', correlation: RECEIPT });
  }

  #sendReceiptsWhilePaused(): void {
    this.#receiptTimer ??= this.#scheduler.after(RECEIPT_MS, () => {
      this.#receiptTimer = null;
      if (!this.#paused || this.#state !== 'open') return;
      if (this.waiting === 0) this.#sendReceipt();
      this.#sendReceiptsWhilePaused();
    });
  }

  #plain(chunk: Buffer, start: number, end: number): boolean {
    const message = this.#state === 'open' ? readPlain(chunk, start, end) : undefined;
    if (message === undefined) return false;
    this.#traffic.receivedFrames++;
    this.#take(message);
    return true;
  }

  #body(body: Buffer): void {
    this.#traffic.receivedFrames++;
    if (this.#state === 'closing' || this.#state === 'closed') return;
    const message = this.#state === 'greeting' ? attempt(decode, body) : attempt(decodeMessage, body);
    // Nothing below is caught: what is thrown there is the owner's own.
    if (message instanceof ConcordError) this.refuse('BAD_MESSAGE', message.message);
    else if (this.#state === 'greeting') this.#greeted(message);
    else this.#take(message as Message);
  }

  #take(message: Message): void {
    if (message.kind === 'ping') this.#queue({ kind: 'pong', correlation: message.correlation });
    else if (message.kind === 'pong' && message.correlation === RECEIPT)
      this.#slowUntil = this.#scheduler.now() + SLOW_MS;
    else if (message.kind === 'refused') this.#refusedByThem(message);
    else if (message.kind !== this.#allowed && !mayFollow(message.kind, this.#theirs))
      this.refuse('NOT_ALLOWED', `message ${message.kind} is not allowed on this connection`);
    else {
      this.#allowed = message.kind;
      this.#owner.message(this, message);
    }
  }

  /** Hello is done. */
  #start(theirs: Sender): void {
    this.#state = 'open';
    this.#theirs = theirs;
    this.#decoder.limit = LIMITS.frame_bytes_max;
    this.#timer?.cancel();
  }

  #queue(message: Message): void {
    addMessage(this.#writer, message);
    this.#traffic.sentFrames++;
    if (this.#writer.bytes > LIMITS.outgoing_bytes_max) this.#cut();
    if (this.#dirty || this.#state === 'closed') return;
    this.#dirty = true;
    if (this.#owner.dirty !== undefined) {
      this.#owner.dirty(this);
      return;
    }
    // What was flushed by hand meanwhile, and has something new since, waits for the end of that turn.
    const flushes = this.#flushes;
    this.#scheduler.defer(() => {
      if (flushes === this.#flushes) this.flush();
    });
  }

  #refusedByThem(message: MessageOf<'refused'>): void {
    const error = refusalOf(message);
    this.#close({ by: 'them', error, message: `refused by the other side: ${error.message}` });
  }

  #cut(): void {
    this.destroy(
      new ConcordError(
        'TOO_SLOW',
        `the receiver reads too slowly: more than ${LIMITS.outgoing_bytes_max} bytes are waiting to be sent`,
      ),
    );
  }

  #close(reason: CloseReason): void {
    if (this.#state === 'closing' || this.#state === 'closed') return;
    this.#reason = reason;
    if (this.#state === 'connecting') {
      this.destroy();
      return;
    }
    this.flush();
    this.#state = 'closing';
    this.#timer?.cancel();
    this.#timer = this.#scheduler.after(LIMITS.linger_ms_max, () => this.destroy());
    this.#setReading();
    this.#socket?.end();
  }

  /** A closing connection reads on: it throws away what comes until the other side closes too, which would go unseen otherwise. */
  #setReading(): void {
    const reading = this.#state === 'closing' || !(this.#paused || this.#congested);
    if (this.#state === 'closed' || this.#reading === reading) return;
    this.#reading = reading;
    if (reading) this.#socket?.resume();
    else this.#socket?.pause();
  }
}

/** The two ways to make a connection. */
export const { dial, accept } = Connection;

/** What `read` makes of the bytes, or what it throws: BAD_MESSAGE and FieldError alike. */
function attempt(read: (body: Buffer) => unknown, body: Buffer): unknown {
  try {
    return read(body);
  } catch (error) {
    return new ConcordError('BAD_MESSAGE', (error as Error).message);
  }
}
