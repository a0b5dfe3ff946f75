/**
 * Starts one TLS handshake per event loop iteration. A handshake blocks the node's only thread for a few milliseconds,
 * so this keeps the node responsive and its leaders in place when a thousand clients reconnect concurrently.
 */
const { setImmediate } = globalThis;

/**
 * While connections keep arriving, the node accepts them for this long between two handshakes. Node.js accepts one per
 * iteration, so the backlog would otherwise stay in the kernel, where it can be neither reordered nor skipped.
 */
const ACCEPT_SLICE_MS = 4;

interface Handshake {
  readonly start: () => void;
  readonly line: Line;
}

/**
 * Alternates between the newest handshake, whose client is the least likely to give up, and the oldest. A handshake
 * with n older ones therefore starts within 2 × (n + 1) turns of its line, however many arrive later.
 */
class Line {
  readonly handshakes: Handshake[] = [];
  #isOldestTurn = false;

  take(): Handshake | undefined {
    if (this.handshakes.length === 0) return undefined;
    const next = this.#isOldestTurn ? this.handshakes.shift() : this.handshakes.pop();
    this.#isOldestTurn = !this.#isOldestTurn;
    return next;
  }
}

export class HandshakeQueue {
  readonly #now: () => number;
  readonly #priorityLine = new Line();
  readonly #normalLine = new Line();
  /** These join their lines one iteration later, because only the next read shows that a client has already closed. */
  readonly #arrivals = new Set<Handshake>();
  #acceptSliceEnd: number | undefined;
  #isBusy = false;
  /** The lines alternate, because priority goes by host, and any number of clients can run on a member's host. */
  #isNormalTurn = false;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Returns a function that withdraws the handshake, if it has not started. */
  add(start: () => void, hasPriority: boolean): () => void {
    const handshake = { start, line: hasPriority ? this.#priorityLine : this.#normalLine };
    this.#arrivals.add(handshake);
    if (!this.#isBusy) setImmediate(() => this.#runTurn());
    this.#isBusy = true;
    return () => {
      this.#arrivals.delete(handshake);
      const index = handshake.line.handshakes.indexOf(handshake);
      if (index >= 0) handshake.line.handshakes.splice(index, 1);
    };
  }

  #runTurn(): void {
    const hasArrivals = this.#arrivals.size > 0;
    this.#acceptSliceEnd ??= this.#now() + ACCEPT_SLICE_MS;
    const next = hasArrivals && this.#now() < this.#acceptSliceEnd ? undefined : this.#takeNext();
    for (const handshake of this.#arrivals) handshake.line.handshakes.push(handshake);
    this.#arrivals.clear();
    this.#isBusy = hasArrivals || next !== undefined;
    if (this.#isBusy) setImmediate(() => this.#runTurn());
    next?.start();
  }

  #takeNext(): Handshake | undefined {
    this.#acceptSliceEnd = undefined;
    const priority =
      this.#isNormalTurn && this.#normalLine.handshakes.length > 0 ? undefined : this.#priorityLine.take();
    this.#isNormalTurn = priority !== undefined;
    return priority ?? this.#normalLine.take();
  }
}
