/** A simulated world: time, randomness and a network from one seed; a record of what has happened; and functions that let time pass. */
import type { Random } from '../../protocol/env.js';
import { SimulatedNetwork } from './network.js';
import { InvariantViolation } from './promise.js';
import { SimulatedTime, seededRandom } from './time.js';

/** Longest time that a test waits for a call, ms. */
const CALL_WAIT_MS_MAX = 150_000;

export class SimulatedEnvironment {
  readonly time = new SimulatedTime();
  /** The process of the test itself. */
  readonly testProcess = this.time.createProcess('tester', true);
  readonly random: Random;
  readonly network: SimulatedNetwork;
  /** One line for every important event. */
  readonly trace: string[] = [];
  /** How often each fault was met. */
  readonly faultCounts = new Map<string, number>();

  /** Called when something has happened. Who looks on changes nothing, not even the order of events. */
  onEvent: () => void = () => {};

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.network = new SimulatedNetwork(this.time, this.random);
    this.network.onFault = (fault) => this.count(fault);
  }

  /** An integer of 0 to `below` - 1. */
  randomBelow(limit: number): number {
    return this.random.uint32() % limit;
  }

  /** A line for the trace. */
  note(line: string): void {
    this.trace.push(`[${this.time.now().toFixed(1)}] ${line}`);
  }

  /** Counts a fault. */
  count(fault: string, times = 1): void {
    this.faultCounts.set(fault, (this.faultCounts.get(fault) ?? 0) + times);
  }

  /** Lets `ms` of time pass. Promises of clients run in between, at fixed points, so that the order is always the same. */
  async advance(ms: number): Promise<void> {
    await this.#run(() => false, ms);
  }

  /** Lets time pass until `condition` holds. @throws BrokenPromise when it does not hold within `limit_ms` */
  async until(
    condition: () => boolean,
    limit_ms: number,
    description: string | (() => string) = `${condition}`,
  ): Promise<void> {
    if (await this.#run(condition, limit_ms)) return;
    throw new InvariantViolation(
      `timed out after ${limit_ms} ms waiting until: ${typeof description === 'string' ? description : description()}`,
    );
  }

  async #run(condition: () => boolean, limit_ms: number): Promise<boolean> {
    const end = this.time.now() + limit_ms;
    await flushPromises();
    while (!condition()) {
      if (!this.time.step(end)) return false;
      this.check();
      this.onEvent();
      if (!this.time.hasPendingPromises) continue;
      this.time.hasPendingPromises = false;
      await flushPromises();
    }
    return true;
  }

  /** Lets time pass until a promise is settled, and returns its value. */
  async result<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const markSettled = () => {
      isSettled = true;
    };
    promise.then(markSettled, markSettled);
    await this.until(() => isSettled, CALL_WAIT_MS_MAX, 'a call completes');
    return promise;
  }

  /** Checks what has just happened. @throws the broken promise */
  protected check(): void {}
}

/** Runs all promise reactions that are ready. */
function flushPromises(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
