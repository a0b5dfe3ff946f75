/**
 * Starts one TLS handshake per event loop iteration. A handshake blocks the node's only thread for a few milliseconds,
 * so this keeps the node responsive and its leaders in place when a thousand clients reconnect concurrently.
 */
const { setImmediate } = globalThis;

export class HandshakeQueue {
  readonly #priorityQueue: (() => void)[] = [];
  readonly #normalQueue: (() => void)[] = [];
  #isBusy = false;
  /** The queues alternate, because priority goes by host, and any number of clients can run on a member's host. */
  #isNormalTurn = false;

  add(start: () => void, hasPriority: boolean): void {
    (hasPriority ? this.#priorityQueue : this.#normalQueue).push(start);
    if (this.#isBusy) return;
    this.#isBusy = true;
    setImmediate(() => this.#startNext());
  }

  #startNext(): void {
    const priority = this.#isNormalTurn && this.#normalQueue.length > 0 ? undefined : this.#priorityQueue.shift();
    this.#isNormalTurn = priority !== undefined;
    const start = priority ?? this.#normalQueue.shift();
    this.#isBusy = start !== undefined;
    if (start === undefined) return;
    setImmediate(() => this.#startNext());
    start();
  }
}
