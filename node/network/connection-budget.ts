/**
 * Counts the requests of one connection against the node's request buffer, and decides when the node must not read from
 * it. A client that reserves what exceeds its share before sending it is not paused, so its other requests get through.
 */
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { startDeadline } from '../../protocol/platform/deadline.js';
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import { INITIAL_BODY_BUFFER_BYTES } from '../../protocol/wire/frame.js';
import { STALL_MS_MAX } from './output-budget.js';
import { ByteBudget, type RequestBuffer, type TurnTaker } from './request-buffer.js';

/** Allowed beyond the share, for what a client does not count: frame headers, and light commands that have to wait. */
const TOLERANCE_BYTES = 32 << 10;
/** While others wait, the bytes of a turn must arrive within this time. */
export const TURN_MS = 500;
/** A turn that runs out has held its memory far longer than a prompt one, so it costs this many times its bytes. */
const OVERDUE_COST_FACTOR = 16;
/** If the buffer for slow frames is full too, a frame that has not arrived after this time closes its connection. */
export const OVERDUE_MS_MAX = 2000;

/** A large frame of which only a part has been read. */
interface PartialFrame {
  readonly bytes: number;
  receivedBytes: number;
  /** `prompt`: its whole size counts as a request. Otherwise it has `slowBytes` of that part of `RequestBuffer.slow`. */
  state: 'prompt' | 'reading' | 'paused';
  slowBytes: number;
  /** For how long the frame has kept others waiting. Progress resets this in the state `reading`. */
  overdue_ms: number;
}

export interface BudgetOwner {
  /** Called when `isExhausted` has changed. */
  onChanged(): void;
  /** Reports the connection's share, and the bytes of a reservation that has just been granted, or 0. */
  onCapacity(share: number, reserved: number): void;
  disconnect(error: ConcordError): void;
}

export class ConnectionBudget {
  readonly #buffer: RequestBuffer;
  readonly #own: ByteBudget;
  /** The connection's own budget, its user's and the node's. */
  readonly #budgets: readonly ByteBudget[];
  readonly #scheduler: Scheduler;
  readonly #owner: BudgetOwner;
  readonly #bytesByRequest = new Map<number, number>();
  #requestBytes = 0;
  #share = 0;
  /** What the connection holds from its turns. */
  #grantedBytes = 0;
  /** Undefined until the client's first `reserve`. */
  #reservation: { readonly bytes: number; state: 'waiting' | 'granted' | 'ended' } | undefined;
  #frame: PartialFrame | undefined;
  #turnTimer: Timer | undefined;
  /** True while a complete frame becomes a request, which takes over its memory. */
  #isHandlingFrame = false;
  #isExhausted = false;
  #isClosed = false;
  readonly #turn: TurnTaker = {
    paidAt: 0,
    canStart: () => this.#budgets.every(({ hasRoom }) => hasRoom),
    start: () => this.#startTurn(),
  };
  readonly #slowTurn: TurnTaker = { paidAt: 0, canStart: () => true, start: () => this.#resumeSlowFrame() };

  constructor(buffer: RequestBuffer, user: ByteBudget | undefined, scheduler: Scheduler, owner: BudgetOwner) {
    this.#buffer = buffer;
    this.#own = new ByteBudget(buffer.connectionBytes_max);
    this.#budgets = user === undefined ? [this.#own, buffer.total] : [this.#own, user, buffer.total];
    this.#scheduler = scheduler;
    this.#owner = owner;
    buffer.add(this);
  }

  get isExhausted(): boolean {
    return this.#isExhausted;
  }

  get used(): number {
    return this.#own.used;
  }

  get share(): number {
    return this.#share;
  }

  setShare(bytes: number): void {
    // The client may already have sent what its earlier share allowed.
    this.#grantedBytes += Math.max(0, this.#share - bytes);
    this.#share = bytes;
    this.#owner.onCapacity(bytes, 0);
    this.#update();
  }

  /** Ends the client's previous reservation, and waits for a turn unless `bytes` is 0. */
  reserve(bytes: number): void {
    this.#reservation = {
      bytes: Math.min(bytes, this.#share + LIMITS.frame_bytes_max),
      state: bytes > 0 ? 'waiting' : 'ended',
    };
    this.#update();
  }

  charge(correlation: number, bytes: number): void {
    if (this.#isClosed) return;
    this.#bytesByRequest.set(correlation, (this.#bytesByRequest.get(correlation) ?? 0) + bytes);
    this.#requestBytes += bytes;
    this.#update();
  }

  release(correlation: number): void {
    const bytes = this.#bytesByRequest.size > 0 ? this.#bytesByRequest.get(correlation) : undefined;
    if (bytes === undefined) return;
    this.#bytesByRequest.delete(correlation);
    this.#requestBytes -= bytes;
    // A client that does not reserve would refill its grant for ever, without waiting for another turn.
    if (this.#reservation === undefined) this.#grantedBytes = Math.max(0, this.#grantedBytes - bytes);
    this.#update();
  }

  /** A large frame needs its whole size before the rest is read. Otherwise each connection could add one frame. */
  onPartialFrame(bytes: number, receivedBytes: number): void {
    if (this.#frame !== undefined) {
      this.#frame.receivedBytes = receivedBytes;
      if (this.#frame.state === 'reading') this.#frame.overdue_ms = 0;
    } else if (bytes > INITIAL_BODY_BUFFER_BYTES) {
      this.#frame = { bytes, receivedBytes, state: 'prompt', slowBytes: 0, overdue_ms: 0 };
      this.#update();
    }
  }

  /** Called before each message is handled. */
  onFrameComplete(): void {
    const frame = this.#frame;
    if (frame === undefined) return;
    if (frame.state !== 'prompt') this.#grantedBytes += frame.bytes;
    this.#moveFrame(frame, 'prompt', 0);
    this.#frame = undefined;
    this.#isHandlingFrame = true;
  }

  /** Called after each message has been handled. */
  onFrameHandled(): void {
    if (!this.#isHandlingFrame) return;
    this.#isHandlingFrame = false;
    this.#update();
  }

  close(): void {
    this.#isClosed = true;
    this.onFrameComplete();
    this.#isHandlingFrame = false;
    this.#bytesByRequest.clear();
    this.#requestBytes = 0;
    this.reserve(0);
    this.#buffer.remove(this);
  }

  get #neededBytes(): number {
    return this.#requestBytes + (this.#frame?.state === 'prompt' ? this.#frame.bytes : 0);
  }

  get #isOverdrawn(): boolean {
    return this.#neededBytes > this.#grantedBytes + this.#share + TOLERANCE_BYTES;
  }

  #update(): void {
    if (this.#isHandlingFrame) return;
    const { turns, slowTurns } = this.#buffer;
    this.#account();
    turns.update(this.#turn, this.#isOverdrawn || this.#reservation?.state === 'waiting');
    slowTurns.update(this.#slowTurn, this.#frame?.state === 'paused');
    const isExhausted = this.#isOverdrawn || this.#frame?.state === 'paused';
    if (isExhausted === this.#isExhausted) return;
    this.#isExhausted = isExhausted;
    this.#owner.onChanged();
  }

  /** Returns what the connection no longer needs, and times the bytes that it holds but has not sent. */
  #account(): void {
    // Connections that wait must hold only memory that a response frees, or they would deadlock.
    const isOverdrawn = this.#isOverdrawn;
    if (isOverdrawn) this.#endReservation();
    const needed = isOverdrawn ? this.#requestBytes : this.#neededBytes;
    const reserved = this.#reservation?.state === 'granted' ? this.#reservation.bytes : 0;
    this.#grantedBytes = Math.min(this.#grantedBytes, Math.max(needed, this.#requestBytes + reserved));
    const { used, granted } = this.#own;
    for (const budget of this.#budgets) {
      budget.used += Math.max(needed, this.#grantedBytes) - used;
      budget.granted += this.#grantedBytes - granted;
    }
    const isFrameInTurn = needed > this.#requestBytes && this.#grantedBytes > 0;
    if (reserved > 0 || isFrameInTurn || this.#frame?.state === 'reading')
      this.#turnTimer ??= startDeadline(this.#scheduler, TURN_MS, () => this.#onTurnOver());
    else {
      this.#turnTimer?.cancel();
      this.#turnTimer = undefined;
    }
  }

  #startTurn(): number {
    const reservation = this.#isOverdrawn ? undefined : this.#reservation;
    const bytes = reservation?.bytes ?? Math.max(0, this.#neededBytes - this.#grantedBytes);
    this.#grantedBytes += bytes;
    if (reservation?.state === 'waiting') {
      reservation.state = 'granted';
      this.#owner.onCapacity(this.#share, bytes);
    }
    this.#update();
    return bytes;
  }

  #endReservation(): void {
    if (this.#reservation?.state === 'granted') this.#reservation.state = 'ended';
  }

  #onTurnOver(): void {
    this.#turnTimer = undefined;
    const { turns, slowTurns, slow } = this.#buffer;
    const frame = this.#frame;
    if (turns.hasWaiters)
      turns.surcharge(this.#turn, OVERDUE_COST_FACTOR * Math.max(0, this.#grantedBytes - this.#requestBytes));
    if (turns.hasWaiters || frame !== undefined) this.#endReservation();
    if (frame?.state === 'reading' && slowTurns.hasWaiters) this.#limitOverdue(frame, STALL_MS_MAX);
    else if (frame?.state === 'prompt' && slow.reading.used < slow.reading.max)
      this.#moveFrame(frame, 'reading', frame.bytes);
    else if (frame?.state === 'prompt' && turns.hasWaiters) {
      // Every connection can hold the beginning of a frame.
      const bytes = Math.max(0, frame.receivedBytes - INITIAL_BODY_BUFFER_BYTES);
      if (slow.paused.used + bytes <= slow.paused.max) this.#moveFrame(frame, 'paused', bytes);
      else this.#limitOverdue(frame, OVERDUE_MS_MAX);
    }
    this.#update();
  }

  #limitOverdue(frame: PartialFrame, overdue_ms_max: number): void {
    frame.overdue_ms += TURN_MS;
    if (frame.overdue_ms < overdue_ms_max) return;
    const message = `a request of ${frame.bytes} bytes arrives too slowly, and this node's buffer for slow requests is full: retry, or give the node more memory`;
    this.#owner.disconnect(new ConcordError('TOO_SLOW', message));
  }

  #resumeSlowFrame(): number {
    const frame = this.#frame;
    if (frame === undefined) return 0;
    this.#moveFrame(frame, 'reading', frame.bytes);
    this.#update();
    return frame.bytes;
  }

  #moveFrame(frame: PartialFrame, state: PartialFrame['state'], slowBytes: number): void {
    const { slow } = this.#buffer;
    if (frame.state !== 'prompt') slow[frame.state].used -= frame.slowBytes;
    if (state !== 'prompt') slow[state].used += slowBytes;
    Object.assign(frame, { state, slowBytes, overdue_ms: 0 });
  }
}
