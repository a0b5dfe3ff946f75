/**
 * Decides which request a connection sends next. TCP delivers in order, so a request that the node does not read holds
 * up all later ones. Such requests wait here instead, where the flows (the lanes, and the kinds of query) take turns.
 */

import { LIMITS } from '../../limits.js';
import type { BudgetVisitor } from '../../util/budget-visitor.js';
import { FairShare, type Flow } from '../../util/fair-share.js';
import { getOrInsert } from '../../util/maps.js';

/** One flow leaves the others a part of the requests that a node reads from a connection. */
const FLOW_REQUESTS_MAX = (3 / 4) * LIMITS.requests_max;
/** A reservation has room for at least this much after its largest request, because it costs a round trip. */
const SPARE_BYTES_MIN = 64 << 10;

export type FlowName = string | number;

class RequestFlow implements Flow {
  paidAt = 0;
  inFlight = 0;
  /** The size of each waiting request, by the function that sends it, oldest first. */
  readonly waiters = new Map<() => void, number>();
  /** Follows `oldest`, and must never run out. A new iterator would have to skip thousands of deleted entries. */
  readonly cursor = this.waiters.keys();
  oldest: (() => void) | undefined;
}

export interface GateHost {
  /** If this returns true, the host must call `serve` when that ends. */
  isBlocked(): boolean;
  reserve(bytes: number): void;
}

const createFlow = () => new RequestFlow();
const hasSlot = ({ inFlight }: RequestFlow) => inFlight < FLOW_REQUESTS_MAX;
const nextBytesOf = ({ waiters, oldest }: RequestFlow) => (oldest && waiters.get(oldest)) ?? 0;

export class RequestGate {
  readonly #host: GateHost;
  readonly #flows = new Map<FlowName, RequestFlow>();
  readonly #waitingFlows = new Set<RequestFlow>();
  readonly #fairShare = new FairShare();
  /** The bytes that can be in flight without a reservation. */
  #share: number;
  #shareUsed = 0;
  readonly #shareByRequest = new Map<number, number>();
  /** What is left of a reservation. It is used immediately, and the rest is returned. */
  #reservedBytes = 0;
  #isReserving = false;
  #isServing = false;
  /** The waiter that is being woken. It can send one request. */
  #turn: (() => void) | undefined;

  constructor(host: GateHost, share: number) {
    this.#host = host;
    this.#share = share;
  }

  /** Returns true if the request can be sent now. Otherwise calls `wake` in its turn, which can be before it returns. */
  admit(name: FlowName, bytes: number, wake: () => void): boolean {
    const flow = getOrInsert(this.#flows, name, createFlow);
    const isNext = this.#turn === wake || this.#waitingFlows.size === 0;
    if (isNext && hasSlot(flow) && this.#fits(bytes) && !this.#host.isBlocked()) {
      if (this.#turn === wake) this.#turn = undefined;
      this.#fairShare.charge(flow, Math.max(bytes, 1));
      return true;
    }
    flow.waiters.set(wake, bytes);
    flow.oldest ??= flow.cursor.next().value;
    this.#waitingFlows.add(flow);
    this.serve();
    return false;
  }

  /** Counts a query that begins (1) or ends (-1). Lanes have a window of their own. */
  countInFlight(name: FlowName, change: 1 | -1): void {
    getOrInsert(this.#flows, name, createFlow).inFlight += change;
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit("bytes of a connection's share", this.#shareUsed);
  }

  onSent(correlation: number, bytes: number): void {
    if (bytes <= LIMITS.light_bytes_max) return;
    if (bytes <= this.#reservedBytes) this.#reservedBytes -= bytes;
    else {
      this.#shareUsed += bytes;
      this.#shareByRequest.set(correlation, bytes);
    }
  }

  /** The node holds a request until it responds, even if the caller has given up. */
  onResponse(correlation: number): void {
    if (this.#shareUsed === 0) return;
    this.#shareUsed -= this.#shareByRequest.get(correlation) ?? 0;
    this.#shareByRequest.delete(correlation);
  }

  onCapacity(share: number, reserved: number): void {
    this.#share = share;
    this.#reservedBytes = reserved;
    if (reserved > 0) this.#isReserving = false;
    this.serve();
    this.#reservedBytes = 0;
    if (reserved > 0 && !this.#isReserving) this.#host.reserve(0);
  }

  /** Wakes the requests that can be sent, and asks the node for room for the others. */
  serve(): void {
    if (this.#waitingFlows.size === 0 || this.#isServing) return;
    this.#isServing = true;
    try {
      while (!this.#host.isBlocked() && this.#wakeNext());
    } finally {
      this.#isServing = false;
      this.#turn = undefined;
    }
    if (this.#isReserving || this.#host.isBlocked()) return;
    const bytes = Math.max(...[...this.#waitingFlows].filter(hasSlot).map(nextBytesOf));
    if (this.#fits(bytes)) return;
    this.#isReserving = true;
    this.#host.reserve(bytes + Math.max(this.#share, SPARE_BYTES_MIN));
  }

  #wakeNext(): boolean {
    const next = (bytes_max: number) =>
      this.#fairShare.next(this.#waitingFlows, (flow) => hasSlot(flow) && nextBytesOf(flow) <= bytes_max);
    // Smaller requests must not keep taking the room that the next flow waits for. Light ones take none.
    let flow = next(Math.max(this.#share, this.#reservedBytes));
    if (flow !== undefined && !this.#fits(nextBytesOf(flow))) flow = next(LIMITS.light_bytes_max);
    const wake = flow?.oldest;
    if (flow === undefined || wake === undefined) return false;
    flow.waiters.delete(wake);
    flow.oldest = flow.waiters.size > 0 ? flow.cursor.next().value : undefined;
    if (flow.waiters.size === 0) this.#waitingFlows.delete(flow);
    this.#turn = wake;
    wake();
    return true;
  }

  #fits(bytes: number): boolean {
    return bytes <= Math.max(LIMITS.light_bytes_max, this.#reservedBytes, this.#share - this.#shareUsed);
  }
}
