/** A simulated world: time, randomness and a network from one seed; a record of what has happened; and functions that let time pass. */
import type { Random } from '../../protocol/env.js';
import { SimulatedNetwork } from './network.js';
import { BrokenPromise } from './promise.js';
import { SimulatedTime, seededRandom } from './time.js';

/** Longest time that a test waits for a call, ms. */
const RESULT_MS_MAX = 150_000;

export class SimulatedWorld {
  readonly time = new SimulatedTime();
  /** The process of the test itself. */
  readonly tester = this.time.process('tester', true);
  readonly random: Random;
  readonly network: SimulatedNetwork;
  /** One line for every important event. */
  readonly trace: string[] = [];
  /** How often each fault was met. */
  readonly faults = new Map<string, number>();

  /** Called when something has happened. Who looks on changes nothing, not even the order of events. */
  passed: () => void = () => {};

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.network = new SimulatedNetwork(this.time, this.random);
    this.network.count = (fault) => this.count(fault);
  }

  /** An integer of 0 to `below` - 1. */
  pick(below: number): number {
    return this.random.uint32() % below;
  }

  /** A line for the trace. */
  note(line: string): void {
    this.trace.push(`[${this.time.now().toFixed(1)}] ${line}`);
  }

  /** Counts a fault. */
  count(fault: string, times = 1): void {
    this.faults.set(fault, (this.faults.get(fault) ?? 0) + times);
  }

  /** Lets `ms` of time pass. Promises of clients run in between, at fixed points, so that the order is always the same. */
  async pass(ms: number): Promise<void> {
    await this.#run(() => false, ms);
  }

  /** Lets time pass until `condition` holds. @throws BrokenPromise when it does not hold within `limit_ms` */
  async until(
    condition: () => boolean,
    limit_ms: number,
    what: string | (() => string) = `${condition}`,
  ): Promise<void> {
    if (await this.#run(condition, limit_ms)) return;
    throw new BrokenPromise(
      `timed out after ${limit_ms} ms waiting until: ${typeof what === 'string' ? what : what()}`,
    );
  }

  async #run(condition: () => boolean, limit_ms: number): Promise<boolean> {
    const end = this.time.now() + limit_ms;
    await settled();
    while (!condition()) {
      if (!this.time.step(end)) return false;
      this.check();
      this.passed();
      if (!this.time.promised) continue;
      this.time.promised = false;
      await settled();
    }
    return true;
  }

  /** Lets time pass until a promise is settled, and returns its value. */
  async result<T>(promise: Promise<T>): Promise<T> {
    let over = false;
    const mark = () => {
      over = true;
    };
    promise.then(mark, mark);
    await this.until(() => over, RESULT_MS_MAX, 'a call completes');
    return promise;
  }

  /** Checks what has just happened. @throws the broken promise */
  protected check(): void {}
}

/** Runs all promise reactions that are ready. */
function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
