/** Warms up the systems, and measures the selected loads on each of them. */
import { withTimeout } from '../../../tui/platform/control-flow.js';
import { measureInTurns } from '../comparisons.js';
import type { Latency } from './arrival-loads.js';
import type { BenchQueue, JobSystem } from './job-system.js';
import type { Load, LoadRun } from './load.js';
import type { ComparisonOptions } from './options.js';
import { formatLatencyTable, formatThroughputTable, type LoadResults } from './report.js';
import type { SystemId } from './systems.js';

/**
 * Each system's warm-up, which all selected loads share, lasts as long as this many measurements. Three nodes that share
 * two cores need several seconds of load to compile their code.
 */
const WARM_UP_MEASUREMENTS = 30;
/** A measurement that takes this long has stalled, for example because a job was lost. */
const MEASUREMENT_TIMEOUT_MS = 120_000;

export class Comparison {
  readonly #systems: ReadonlyMap<SystemId, JobSystem>;
  readonly #systemIds: readonly SystemId[];
  readonly #options: ComparisonOptions;
  readonly #onProgress: (text: string) => void;
  #queueCount = 0;

  constructor(
    systems: ReadonlyMap<SystemId, JobSystem>,
    options: ComparisonOptions,
    onProgress: (text: string) => void,
  ) {
    this.#systems = systems;
    this.#systemIds = [...systems.keys()];
    this.#options = options;
    this.#onProgress = onProgress;
  }

  /** Returns a Markdown table for each kind of load that is selected. */
  async run(): Promise<string[]> {
    if (this.#options.warmUpJobs > 0) await this.#warmUp();
    const throughputs: LoadResults<number>[] = [];
    for (const load of this.#options.throughputLoads) {
      if (load.isSequential) await this.#warmUpSequential(load);
      throughputs.push(await this.#measureLoad(load));
    }
    const latencies: LoadResults<Latency>[] = [];
    for (const load of this.#options.arrivalLoads) latencies.push(await this.#measureLoad(load));
    return [
      ...(throughputs.length > 0 ? [formatThroughputTable(this.#systemIds, throughputs)] : []),
      ...(latencies.length > 0 ? [formatLatencyTable(this.#systemIds, latencies)] : []),
    ];
  }

  #systemsFor({ excludes }: Load<unknown>): SystemId[] {
    return this.#systemIds.filter((system) => system !== excludes);
  }

  async #warmUp(): Promise<void> {
    this.#onProgress('Warming up');
    const { throughputLoads, arrivalLoads, seconds } = this.#options;
    const loads: readonly Load<unknown>[] = [...throughputLoads, ...arrivalLoads];
    const runs = Math.ceil(WARM_UP_MEASUREMENTS / loads.length);
    const duration_ms = (WARM_UP_MEASUREMENTS * seconds * 1000) / (loads.length * runs);
    for (const load of loads)
      await measureInTurns(this.#systemsFor(load), runs, (system) =>
        this.#measure(load, system, { duration_ms, seed: 0 }),
      );
  }

  /**
   * A lone command takes other code paths than a batch does, and V8 optimizes them only after thousands of calls. A slow
   * system needs longer for those, so this warm-up counts jobs.
   */
  async #warmUpSequential(load: Load<number>): Promise<void> {
    this.#onProgress(`Warming up: ${load.title}`);
    const { seconds, warmUpJobs } = this.#options;
    for (const system of this.#systemsFor(load))
      for (let jobs = 0; jobs < warmUpJobs; )
        jobs += seconds * (await this.#measure(load, system, { duration_ms: seconds * 1000, seed: 0 }));
  }

  async #measureLoad<Result>(load: Load<Result>): Promise<LoadResults<Result>> {
    this.#onProgress(`Measuring: ${load.title}`);
    const duration_ms = this.#options.seconds * 1000;
    const runs = await measureInTurns(this.#systemsFor(load), this.#options.runs, (system, run) =>
      this.#measure(load, system, { duration_ms, seed: run + 1 }),
    );
    return { title: load.title, runs };
  }

  /** Does not close the load's queues after a failure, because the servers are then stopped. */
  async #measure<Result>(load: Load<Result>, system: SystemId, run: Omit<LoadRun, 'openQueue'>): Promise<Result> {
    const queues: BenchQueue[] = [];
    const openQueue: LoadRun['openQueue'] = async (results) => {
      const queue = await (this.#systems.get(system) as JobSystem).openQueue(`queue-${++this.#queueCount}`, results);
      queues.push(queue);
      return queue;
    };
    const result = await withTimeout(load.measure({ ...run, openQueue }), MEASUREMENT_TIMEOUT_MS, () => {
      throw new Error(`the load "${load.title}" did not finish on ${system} within ${MEASUREMENT_TIMEOUT_MS / 1000} s`);
    });
    await Promise.all(queues.map((queue) => queue.close()));
    return result;
  }
}
