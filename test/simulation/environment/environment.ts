/**
 * A simulated environment: virtual time, randomness and a network from one seed, with a trace and methods that advance
 * time.
 */
import type { Random } from '../../../protocol/platform/env.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { SimulatedNetwork } from './network.js';
import { RandomStreams } from './random-streams.js';
import { SimulatedTime } from './time.js';

/** Maximum simulated time that a test waits for a call, in ms. */
const CALL_WAIT_MS_MAX = 150_000;
/** Ends a simulation that makes no progress, at the same point on every machine. */
const EVENTS_MAX = 5_000_000;

export class SimulatedEnvironment {
  readonly time = new SimulatedTime();
  /** The simulated process in which the test's own timers run. */
  readonly testProcess = this.time.createProcess('tester', true);
  readonly streams: RandomStreams;
  /** The stream for a test's own choices. Each simulated component has another one in `streams`. */
  readonly random: Random;
  events_max = EVENTS_MAX;
  readonly network: SimulatedNetwork;
  /** The trace of the run, with one line per important event. */
  readonly trace: string[] = [];
  /** Number of occurrences of each fault. */
  readonly faultCounts = new Map<string, number>();

  /** Called after every event. The observer must not change anything, including the order of events. */
  onEvent: () => void = () => {};

  constructor(seed: number) {
    this.streams = new RandomStreams(seed);
    this.random = this.streams.get('test');
    this.network = new SimulatedNetwork(this.time, this.streams.get('network'));
    this.network.onFault = (fault) => this.count(fault);
  }

  /** Returns a random integer from 0 to `limit` - 1. */
  randomBelow(limit: number): number {
    return this.random.uint32() % limit;
  }

  /** Adds a timestamped line to the trace. */
  note(line: string): void {
    this.trace.push(`[${this.time.now().toFixed(1)}] ${line}`);
  }

  /** Counts an occurrence of a fault or event, for the run's statistics. */
  count(fault: string, times = 1): void {
    this.faultCounts.set(fault, (this.faultCounts.get(fault) ?? 0) + times);
  }

  /**
   * Advances simulated time by `ms`. Promise callbacks run at fixed points between events, so the order is
   * deterministic.
   */
  async advance(ms: number): Promise<void> {
    await this.#runUntil(() => false, ms);
  }

  /**
   * Advances simulated time until `condition` holds.
   * @throws InvariantViolation if that takes longer than `limit_ms`
   */
  async until(
    condition: () => boolean,
    limit_ms: number,
    description: string | (() => string) = `${condition}`,
  ): Promise<void> {
    if (await this.#runUntil(condition, limit_ms)) return;
    throw new InvariantViolation(
      `timed out after ${limit_ms} ms waiting until: ${typeof description === 'string' ? description : description()}`,
    );
  }

  async #runUntil(condition: () => boolean, limit_ms: number): Promise<boolean> {
    const end = this.time.now() + limit_ms;
    await flushPromises();
    while (!condition()) {
      if (!this.time.step(end)) return false;
      if (this.time.eventCount > this.events_max)
        throw new InvariantViolation(`the simulation did not end within ${this.events_max} events`);
      this.check();
      this.onEvent();
      if (!this.time.hasPendingPromises) continue;
      this.time.hasPendingPromises = false;
      await flushPromises();
    }
    return true;
  }

  /** Advances simulated time until `promise` settles, and returns its value. */
  async result<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const markSettled = () => {
      isSettled = true;
    };
    promise.then(markSettled, markSettled);
    await this.until(() => isSettled, CALL_WAIT_MS_MAX, 'a call completes');
    return promise;
  }

  /** Checks the invariants after each event. Subclasses override it. @throws InvariantViolation */
  protected check(): void {}
}

/** Lets all pending promise callbacks run. */
function flushPromises(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
