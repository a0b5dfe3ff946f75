/**
 * The memory for requests in flight that a set of connections shares. Each connection has a guaranteed part, and takes
 * turns with the others for more. `ConnectionBudget` is one connection's use of it.
 */

import type { BufferLimits } from '../../protocol/config/buffer-limits.js';
import { LIMITS } from '../../protocol/limits.js';
import type { BudgetVisitor } from '../../protocol/util/budget-visitor.js';
import { FairShare, type Flow } from '../../protocol/util/fair-share.js';

/** The connections divide this fraction of the buffer among them, and one gets up to this fraction of its own limit. */
const GUARANTEED_FRACTION = 1 / 4;
const USER_FRACTION_MAX = 1 / 2;
const CONNECTION_FRACTION_MAX = 1 / 4;
/** Of the buffer for slow frames, this fraction is for those that are being read, and the rest for paused ones. */
const SLOW_READING_FRACTION = 2 / 3;

/** The request bytes of one connection, one user or one node. A single turn can exceed `max`. */
export class ByteBudget {
  readonly max: number;
  used = 0;
  /** The part of `used` that was granted in turns. */
  granted = 0;

  constructor(max: number) {
    this.max = max;
  }

  /** The guaranteed bytes of many connections can exceed the budget, which must not end all turns. */
  get hasRoom(): boolean {
    return this.used < this.max || this.granted < this.max / 2;
  }
}

export interface TurnTaker extends Flow {
  canStart(): boolean;
  /** Returns the bytes that the turn has taken. */
  start(): number;
}

export class TurnQueue {
  readonly #waiters = new Set<TurnTaker>();
  readonly #share = new FairShare();
  readonly #hasRoom: () => boolean;
  #isServing = false;

  constructor(hasRoom: () => boolean) {
    this.#hasRoom = hasRoom;
  }

  get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  /** Adds or removes `taker`, and starts all turns that fit. Must also be called whenever memory was freed. */
  update(taker: TurnTaker, isWaiting: boolean): void {
    if (!isWaiting) this.#waiters.delete(taker);
    else if (!this.#waiters.has(taker)) {
      // The lead of a newcomer is limited, so that a stream of new connections cannot starve the others.
      taker.paidAt = Math.max(taker.paidAt, this.#share.now - LIMITS.frame_bytes_max);
      this.#waiters.add(taker);
    }
    if (this.#isServing) return;
    this.#isServing = true;
    while (this.hasWaiters && this.#hasRoom() && this.#serveNext());
    this.#isServing = false;
  }

  /** Postpones the next turn of `taker`, as if its last one had taken `bytes` more. */
  surcharge(taker: TurnTaker, bytes: number): void {
    taker.paidAt += bytes;
    this.#share.now += bytes / (this.#waiters.size + 1);
  }

  #serveNext(): boolean {
    const { size } = this.#waiters;
    const next = this.#share.next(this.#waiters, (waiter) => waiter.canStart());
    if (next === undefined) return false;
    this.#waiters.delete(next);
    const bytes = next.start();
    this.#share.charge(next, bytes);
    this.#share.now += bytes / size;
    return true;
  }
}

interface ShareHolder {
  setShare(bytes: number): void;
}

export class RequestBuffer {
  readonly total: ByteBudget;
  readonly userBytes_max: number;
  readonly connectionBytes_max: number;
  readonly turns = new TurnQueue(() => this.total.hasRoom);
  /** The memory of the frames that have outlasted their turn: those that are being read, and the paused ones. */
  readonly slow: Record<'reading' | 'paused', { readonly max: number; used: number }>;
  readonly slowTurns = new TurnQueue(() => this.slow.reading.used < this.slow.reading.max);
  readonly #connections = new Set<ShareHolder>();
  #share = Number.POSITIVE_INFINITY;

  constructor({ request_bytes_max, slow_frame_bytes_max }: BufferLimits, connectionFraction = CONNECTION_FRACTION_MAX) {
    this.total = new ByteBudget(request_bytes_max);
    this.userBytes_max = Math.min(LIMITS.user_request_bytes_max, Math.floor(request_bytes_max * USER_FRACTION_MAX));
    this.connectionBytes_max = Math.min(LIMITS.request_bytes_max, Math.floor(request_bytes_max * connectionFraction));
    const reading = slow_frame_bytes_max * SLOW_READING_FRACTION;
    this.slow = { reading: { max: reading, used: 0 }, paused: { max: slow_frame_bytes_max - reading, used: 0 } };
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('request bytes', this.total.used);
    visit('granted request bytes', this.total.granted);
    visit('bytes of slow frames being read', this.slow.reading.used);
    visit('bytes of paused frames', this.slow.paused.used);
  }

  add(connection: ShareHolder): void {
    this.#setShare(Math.min(this.#share, this.#shareFor(this.#connections.size + 1)));
    this.#connections.add(connection);
    connection.setShare(this.#share);
  }

  remove(connection: ShareHolder): void {
    this.#connections.delete(connection);
    // Shares grow later than they shrink, so that one client that comes and goes causes no message to all the others.
    this.#setShare(Math.max(this.#share, this.#shareFor(1.5 * this.#connections.size)));
  }

  #shareFor(count: number): number {
    const bytes = GUARANTEED_FRACTION * Math.min(this.total.max / count, this.connectionBytes_max);
    // The shares of a large fleet must together be no larger than those of `connections_max` connections.
    const floor = LIMITS.share_bytes_min * Math.min(1, LIMITS.connections_max / count);
    return Math.max(LIMITS.light_bytes_max, 2 ** Math.floor(Math.log2(Math.max(floor, bytes))));
  }

  #setShare(bytes: number): void {
    if (bytes === this.#share) return;
    this.#share = bytes;
    for (const connection of this.#connections) connection.setShare(bytes);
  }
}
