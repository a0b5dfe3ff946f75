/**
 * One process on a simulated network without latency, for tests of code that uses connections. Events run only when the
 * test advances time.
 */
import type { Env, Network, Random, Scheduler } from '../../protocol/platform/env.js';
import { SimulatedNetwork } from '../simulation/environment/network.js';
import { SimulatedTime, seededRandom } from '../simulation/environment/time.js';

export class Loopback implements Env {
  readonly random: Random = seededRandom(1);
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly #time = new SimulatedTime();

  constructor() {
    const process = this.#time.createProcess('loopback');
    const network = new SimulatedNetwork(this.#time, this.random);
    network.delay_ms = { min: 0, spread: 0 };
    this.scheduler = process;
    this.network = network.forProcess(process);
  }

  /** Runs all events that are due, without advancing time. */
  settle(): void {
    while (this.#time.step(this.#time.now()));
  }

  /** Runs all events that are due within `ms`. */
  advance(ms: number): void {
    for (const end = this.#time.now() + ms; this.#time.step(end););
  }
}
