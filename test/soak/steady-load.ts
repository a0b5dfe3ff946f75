/** An open-loop load: sends commands at a fixed rate, regardless of whether earlier commands have completed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { LatencyHistogram } from '../../tui/tools/bench/measurement/histogram.js';
import type { MessageStream } from './message-stream.js';

/** The maximum number of enqueue-dequeue pairs in flight. It is below a session's limit of commands in flight. */
export const PAIRS_IN_FLIGHT_MAX = 900;
const TICK_INTERVAL_MS = 2;

/** The latencies of the commands sent during one phase of a run. */
export class PhaseLatencies {
  readonly histogram = new LatencyHistogram();
  /** The number of commands that were not sent when due, because too many were in flight. */
  skippedCommands = 0;

  toString(): string {
    const { histogram } = this;
    const parts = [0.5, 0.99, 0.999].map((q) => `p${q * 100} ${histogram.quantile(q).toFixed(1)}`);
    const skipped = this.skippedCommands === 0 ? '' : `, ${this.skippedCommands} skipped`;
    return `${parts.join(' ')} max ${histogram.max_ms.toFixed(1)} ms (${histogram.count} commands${skipped})`;
  }
}

/** Sends pairs of a `put` and a `take` at a fixed rate. `stop` throws the first failure. */
export class SteadyLoad {
  readonly #stream: Pick<MessageStream, 'put' | 'take'>;
  readonly #commands_per_ms: number;
  #phaseLatencies = new PhaseLatencies();
  #pairsInFlight = 0;
  #isStopped = false;
  #failure: Error | null = null;
  readonly #loopDone: Promise<void>;

  constructor(stream: Pick<MessageStream, 'put' | 'take'>, commands_per_s: number) {
    this.#stream = stream;
    this.#commands_per_ms = commands_per_s / 1000;
    this.#loopDone = this.#sendAtFixedRate();
  }

  /** Starts a new phase, and returns the object that collects the latencies of commands sent from now on. */
  startPhase(): PhaseLatencies {
    this.#phaseLatencies = new PhaseLatencies();
    return this.#phaseLatencies;
  }

  /** Stops sending, and waits for all pending commands. @throws the first failure */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loopDone;
    if (this.#failure !== null) throw this.#failure;
  }

  async #sendAtFixedRate(): Promise<void> {
    const startedAt = performance.now();
    let scheduledPairs = 0;
    while (!this.#isStopped && this.#failure === null) {
      await sleep(TICK_INTERVAL_MS);
      // Each pair is two commands.
      const duePairs = ((performance.now() - startedAt) * this.#commands_per_ms) / 2;
      for (; scheduledPairs < duePairs; scheduledPairs++)
        if (this.#pairsInFlight < PAIRS_IN_FLIGHT_MAX) void this.#enqueueAndDequeue();
        else this.#phaseLatencies.skippedCommands += 2;
    }
    while (this.#pairsInFlight > 0) await sleep(TICK_INTERVAL_MS);
  }

  async #enqueueAndDequeue(): Promise<void> {
    const phase = this.#phaseLatencies;
    this.#pairsInFlight++;
    try {
      await recordLatency(phase, this.#stream.put());
      await recordLatency(phase, this.#stream.take());
    } catch (error) {
      this.#failure ??= error as Error;
    }
    this.#pairsInFlight--;
  }
}

async function recordLatency({ histogram }: PhaseLatencies, call: Promise<void>): Promise<void> {
  const startedAt = performance.now();
  await call;
  histogram.record(performance.now() - startedAt);
}
