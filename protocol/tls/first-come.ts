/**
 * Begins one TLS handshake in each round of the event loop. A handshake takes some milliseconds of the node's only thread. So a node keeps working, and its
 * leaders keep their terms, when a thousand clients reconnect at once.
 */
const { setImmediate } = globalThis;

export class HandshakeQueue {
  readonly #priorityQueue: (() => void)[] = [];
  readonly #normalQueue: (() => void)[] = [];
  #isBusy = false;

  /** `isFirst`: begin before all others that are not. */
  add(start: () => void, hasPriority: boolean): void {
    (hasPriority ? this.#priorityQueue : this.#normalQueue).push(start);
    if (this.#isBusy) return;
    this.#isBusy = true;
    setImmediate(() => this.#startNext());
  }

  #startNext(): void {
    const start = this.#priorityQueue.shift() ?? this.#normalQueue.shift();
    this.#isBusy = start !== undefined;
    if (start === undefined) return;
    setImmediate(() => this.#startNext());
    start();
  }
}
