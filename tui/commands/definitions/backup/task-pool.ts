/** Runs a limited number of tasks concurrently, for a producer that waits for each free slot. */
export class TaskPool {
  readonly #limit: number;
  #running = 0;
  #failure: { readonly error: unknown } | undefined;
  #onSettled = () => {};

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Resolves once the task has started. A task takes `weight` slots. @throws the error of an earlier task */
  async start(task: () => Promise<unknown>, weight = 1): Promise<void> {
    await this.#waitFor(Math.max(0, this.#limit - weight));
    this.#running += weight;
    void task()
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .finally(() => {
        this.#running -= weight;
        this.#onSettled();
      });
  }

  /** @throws the first error of a task, once all tasks have settled */
  drain(): Promise<void> {
    return this.#waitFor(0);
  }

  async #waitFor(running_max: number): Promise<void> {
    while (this.#running > (this.#failure === undefined ? running_max : 0))
      await new Promise<void>((resolve) => {
        this.#onSettled = resolve;
      });
    if (this.#failure !== undefined) throw this.#failure.error;
  }
}
