/**
 * A socket on a link with injected faults. As with TCP, dropped packets never leave a gap in the stream: the data waits
 * until the link works again, or until the socket's owner gives up.
 */
import { type Env, type Socket, type SocketHandlers, type Timer, writeParts } from '../../protocol/platform/env.js';
import { type LinkEnd, type LinkFaultInjector, type LinkFaults, NO_FAULTS } from '../network/link-fault-injector.js';

/** The bytes that can wait in each direction before backpressure applies, as in the operating system's buffers. */
export const WINDOW_BYTES = 1 << 20;
/** The wait before a lost transmission is repeated. It doubles with each loss in a row. */
const RETRANSMIT_MS_MIN = 20;
const RETRANSMIT_MS_MAX = 1000;

export class FaultySocket implements Socket {
  readonly remote: string;
  readonly #env: Pick<Env, 'scheduler' | 'random'>;
  readonly #links: LinkFaultInjector;
  readonly #findPeer: () => LinkEnd | undefined;
  #peer: LinkEnd | undefined;
  #owner: SocketHandlers | undefined;
  /** The underlying socket. Undefined before it is dialled and after it has closed. */
  #socket: Socket | undefined;
  #pendingDial: (() => Socket) | undefined;
  /** True until the owner of an accepted socket has received data from a known sender. */
  #isAccepting = false;
  /** `data` is null for the end of the stream. */
  readonly #outgoing: { readonly writtenAt_ms: number; readonly data: Buffer | null }[] = [];
  #outgoingBytes = 0;
  #sendTimer: Timer | undefined;
  #retransmit_ms = RETRANSMIT_MS_MIN;
  #needsDrain = false;
  readonly #incoming: Buffer[] = [];
  #incomingBytes = 0;
  #pendingClose: { readonly error: Error | null } | undefined;
  #isPaused = false;
  #isEnded = false;
  #isDestroyed = false;

  /** `findPeer` returns the other end, or undefined if it is no member or client, or is not known yet. */
  constructor(
    env: Pick<Env, 'scheduler' | 'random'>,
    links: LinkFaultInjector,
    remote: string,
    findPeer: () => LinkEnd | undefined,
  ) {
    this.#env = env;
    this.#links = links;
    this.remote = remote;
    this.#findPeer = findPeer;
    links.observers.add(this.#scheduleProgress);
  }

  /** Calls `connect` as soon as the link works in both directions, which a TCP handshake needs. */
  dial(owner: SocketHandlers, connect: (handlers: SocketHandlers) => Socket): void {
    this.#pendingDial = () => connect(this.#createHandlers(owner));
    this.#owner = owner;
    this.#dialIfPossible();
  }

  /** Wraps an accepted socket, and returns the handlers that it must call. */
  accept(socket: Socket, createOwner: (socket: Socket) => SocketHandlers): SocketHandlers {
    this.#socket = socket;
    this.#isAccepting = true;
    // They change during the TLS handshake.
    for (const key of ['certified', 'serverName'] as const)
      Object.defineProperty(this, key, { get: () => socket[key] });
    this.#owner = createOwner(this);
    return this.#createHandlers(this.#owner);
  }

  buffered(): number {
    return Math.max(0, this.#outgoingBytes - WINDOW_BYTES) + (this.#socket?.buffered() ?? 0);
  }

  ended(): boolean {
    return this.#isEnded || (this.#canReceive && this.#socket?.ended?.() === true);
  }

  write(data: Buffer): boolean {
    return this.writeParts([data]);
  }

  writeParts(parts: readonly Buffer[]): boolean {
    if (this.#isEnded) return false;
    if (this.#faults === NO_FAULTS && this.#outgoing.length === 0 && this.#socket !== undefined)
      this.#needsDrain = !writeParts(this.#socket, parts);
    else {
      this.#enqueue(Buffer.concat(parts));
      this.#needsDrain = this.buffered() > 0;
    }
    return !this.#needsDrain;
  }

  pause(): void {
    this.#isPaused = true;
    this.#socket?.pause();
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#incoming.length === 0) this.#socket?.resume();
    else this.#scheduleProgress();
  }

  end(): void {
    if (this.#pendingDial !== undefined) this.destroy();
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (this.#faults === NO_FAULTS && this.#outgoing.length === 0) this.#socket?.end();
    else this.#enqueue(null);
  }

  destroy(): void {
    if (this.#isDestroyed) return;
    this.#discard();
    if (this.#socket === undefined) this.#env.scheduler.defer(() => this.#close(null));
    else this.#socket.destroy();
  }

  get #faults(): LinkFaults {
    if (!this.#links.hasFaults) return NO_FAULTS;
    this.#peer ??= this.#findPeer();
    return this.#links.faultsOf(this.#peer ?? '');
  }

  get #canSend(): boolean {
    return !this.#faults.dropsOutgoing && this.#faults.loss_percent < 100;
  }

  get #canReceive(): boolean {
    return !this.#faults.dropsIncoming && (!this.#isAccepting || this.#canSend);
  }

  readonly #scheduleProgress = (): void => {
    this.#env.scheduler.defer(() => {
      this.#dialIfPossible();
      this.#sendDue();
      this.#deliverHeld();
    });
  };

  #dialIfPossible(): void {
    if (this.#pendingDial === undefined || !this.#canSend || !this.#canReceive) return;
    this.#socket = this.#pendingDial();
    this.#pendingDial = undefined;
  }

  #createHandlers(owner: SocketHandlers): SocketHandlers {
    return {
      open: (secret) => owner.open(secret),
      queued: (isQueued) => owner.queued?.(isQueued),
      established: () => owner.established?.(),
      resolving: (isResolving) => owner.resolving?.(isResolving),
      data: (chunk) => {
        if (this.#incoming.length === 0 && this.#canReceive) this.#deliver(chunk);
        else this.#hold(chunk);
      },
      drain: () => this.#reportDrain(),
      close: (error) => {
        this.#socket = undefined;
        this.#pendingClose = { error };
        // A node discards its unsent data when it gives up a connection. A client cannot, so this side does it.
        if (typeof this.#peer === 'object' && !this.#canReceive) this.#incoming.length = 0;
        // On a real network, an attempt that was abandoned during a partition would never have arrived.
        if (this.#isDestroyed || this.#isAccepting) this.#close(error);
        else this.#deliverHeld();
      },
    };
  }

  #enqueue(data: Buffer | null): void {
    this.#outgoing.push({ writtenAt_ms: this.#env.scheduler.now(), data });
    this.#outgoingBytes += data?.length ?? 0;
    if (this.#outgoing.length === 1) this.#sendAfter(this.#faults.delay_ms);
  }

  #sendAfter(delay_ms: number): void {
    this.#sendTimer = this.#env.scheduler.after(delay_ms, () => this.#sendDue());
  }

  /** Sends all data whose delay has passed, as one transmission. */
  #sendDue(): void {
    this.#sendTimer?.cancel();
    const socket = this.#socket;
    if (socket === undefined || this.#outgoing.length === 0 || !this.#canSend) return;
    const { delay_ms, loss_percent } = this.#faults;
    if (this.#env.random.uint32() / 2 ** 32 < loss_percent / 100) {
      this.#sendAfter(this.#retransmit_ms);
      this.#retransmit_ms = Math.min(2 * this.#retransmit_ms, RETRANSMIT_MS_MAX);
      return;
    }
    this.#retransmit_ms = RETRANSMIT_MS_MIN;
    const dueUntil_ms = this.#env.scheduler.now() - delay_ms;
    const dueCount = this.#outgoing.findLastIndex(({ writtenAt_ms }) => writtenAt_ms <= dueUntil_ms) + 1;
    let isDrained = true;
    for (const { data } of this.#outgoing.splice(0, dueCount)) {
      this.#outgoingBytes -= data?.length ?? 0;
      if (data === null) socket.end();
      else if (!socket.ended?.()) isDrained = socket.write(data);
    }
    const [next] = this.#outgoing;
    if (next !== undefined) this.#sendAfter(Math.ceil(next.writtenAt_ms - dueUntil_ms));
    if (isDrained && this.#needsDrain) this.#reportDrain();
  }

  #reportDrain(): void {
    if (this.#outgoingBytes > WINDOW_BYTES) return;
    this.#needsDrain = false;
    this.#owner?.drain();
  }

  #hold(chunk: Buffer): void {
    this.#incoming.push(Buffer.from(chunk));
    this.#incomingBytes += chunk.length;
    if (this.#incomingBytes > WINDOW_BYTES) this.#socket?.pause();
  }

  #deliver(chunk: Buffer): void {
    this.#isAccepting &&= this.#findPeer() === undefined;
    this.#owner?.data(chunk);
  }

  #deliverHeld(): void {
    if (this.#isDestroyed || !this.#canReceive) return;
    while (!this.#isPaused) {
      const chunk = this.#incoming.shift();
      if (chunk === undefined) break;
      this.#incomingBytes -= chunk.length;
      this.#deliver(chunk);
      if (this.#incoming.length === 0 && !this.#isPaused) this.#socket?.resume();
    }
    if (this.#incoming.length === 0 && this.#pendingClose !== undefined) this.#close(this.#pendingClose.error);
  }

  #discard(): void {
    this.#isEnded = true;
    this.#isDestroyed = true;
    this.#pendingDial = undefined;
    this.#outgoing.length = 0;
    this.#incoming.length = 0;
    this.#sendTimer?.cancel();
    this.#links.observers.delete(this.#scheduleProgress);
  }

  #close(error: Error | null): void {
    const owner = this.#owner;
    this.#owner = undefined;
    this.#discard();
    owner?.close(error);
  }
}
