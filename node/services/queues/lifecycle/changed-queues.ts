/**
 * Marks the queues in which the running command may have made a job deliverable. Checkpoints do not contain the marks,
 * so a mark exists only between `begin` and `end`.
 */
export class ChangedQueues {
  /** Most commands change only the queue that they name, whose mark allocates no memory. */
  #ownQueue: string | undefined;
  #isOwnMarked = false;
  readonly #others = new Set<string>();
  readonly #wake: (queue: string) => void;

  constructor(wake: (queue: string) => void) {
    this.#wake = wake;
  }

  begin(ownQueue: string): void {
    this.#ownQueue = ownQueue;
  }

  mark(queue: string): void {
    if (queue === this.#ownQueue) this.#isOwnMarked = true;
    else if (this.#ownQueue !== undefined) this.#others.add(queue);
  }

  unmark(queue: string): void {
    if (queue === this.#ownQueue) this.#isOwnMarked = false;
    else this.#others.delete(queue);
  }

  has(queue: string): boolean {
    return queue === this.#ownQueue ? this.#isOwnMarked : this.#others.has(queue);
  }

  /** Wakes the marked queues, and removes their marks. */
  end(): void {
    if (this.#isOwnMarked) this.#wake(this.#ownQueue as string);
    this.#ownQueue = undefined;
    this.#isOwnMarked = false;
    if (this.#others.size === 0) return;
    for (const queue of this.#others) this.#wake(queue);
    this.#others.clear();
  }
}
