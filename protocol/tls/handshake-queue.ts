/**
 * Starts one TLS handshake per event loop iteration. A handshake blocks the node's only thread for a few milliseconds,
 * so this keeps the node responsive and its leaders in place when a thousand clients reconnect concurrently.
 */
const { setImmediate } = globalThis;

export class HandshakeQueue {
  readonly #priorityQueue: (() => void)[] = [];
  readonly #normalQueue: (() => void)[] = [];
  #isBusy = false;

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
