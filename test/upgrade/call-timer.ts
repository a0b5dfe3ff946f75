/** Measures the calls of the upgrade test's loads, so that a stall can be traced to a call and a step of the upgrade. */

export class CallTimer {
  #count = 0;
  #step = 'the start of the load';
  #slowest = { description: 'no call', ms: 0 };

  get count(): number {
    return this.#count;
  }

  /** Names the slowest call, its duration, and the steps of the upgrade in which it began and ended. */
  get slowestCall(): string {
    return `${(this.#slowest.ms / 1000).toFixed(1)} s: ${this.#slowest.description}`;
  }

  beginStep(step: string): void {
    this.#step = step;
  }

  async measure<T>(name: string, call: () => Promise<T>): Promise<T> {
    const startedAt = performance.now();
    const firstStep = this.#step;
    try {
      return await call();
    } finally {
      const ms = performance.now() - startedAt;
      const steps = firstStep === this.#step ? `during ${firstStep}` : `from ${firstStep} to ${this.#step}`;
      if (ms > this.#slowest.ms) this.#slowest = { description: `${name}, ${steps}`, ms };
      this.#count++;
    }
  }
}
