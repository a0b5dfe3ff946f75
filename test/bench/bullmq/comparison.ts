/** Warms up the systems, and measures the selected loads on each of them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { withTimeout } from '../../../tui/platform/control-flow.js';
import { measureInTurns } from '../comparisons.js';
import type { Latency } from './arrival-loads.js';
import { FLEET_TITLE, Fleet, type FleetResult, type FleetSettings } from './fleet.js';
import type { BenchQueue, JobSystem } from './job-system.js';
import type { Load, LoadRun } from './load.js';
import type { ComparisonOptions } from './options.js';
import { formatFleetTable, formatLatencyTable, formatThroughputTable, type LoadResults } from './report.js';
import type { SystemId } from './systems.js';

/**
 * Each system's warm-up, which all selected loads share, lasts as long as this many measurements. Three nodes that share
 * two cores need several seconds of load to compile their code.
 */
const WARM_UP_MEASUREMENTS = 30;
/** A measurement that takes this long has stalled, for example because a job was lost. */
const MEASUREMENT_TIMEOUT_MS = 120_000;
const FLEET_WARM_UP_JOBS_PER_SECOND = 250;
/** The part of its duration for which an idle measurement first lets the work of earlier jobs end. */
const FLEET_SETTLE_FRACTION = 0.1;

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
    const calls: LoadResults<Latency>[] = [];
    for (const load of this.#options.callLoads) calls.push(await this.#measureLoad(load));
    return [
      ...(this.#options.fleet ? await this.#measureFleets(this.#options.fleet) : []),
      ...(calls.length > 0 ? [formatLatencyTable(this.#systemIds, calls, 'Call to response')] : []),
      ...(throughputs.length > 0 ? [formatThroughputTable(this.#systemIds, throughputs)] : []),
      ...(latencies.length > 0 ? [formatLatencyTable(this.#systemIds, latencies)] : []),
    ];
  }

  #systemsFor({ excludes }: Load<unknown>): SystemId[] {
    return this.#systemIds.filter((system) => system !== excludes);
  }

  async #warmUp(): Promise<void> {
    this.#onProgress('Warming up');
    const { throughputLoads, arrivalLoads, callLoads, seconds } = this.#options;
    const loads: readonly Load<unknown>[] = [...throughputLoads, ...arrivalLoads, ...callLoads];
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
      for (let jobs = 0; jobs < warmUpJobs;)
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

  /** The fleets of all systems stay open, so that their runs can alternate. Returns no table if no system has a fleet. */
  async #measureFleets(settings: FleetSettings): Promise<string[]> {
    const { runs, warmUpJobs } = this.#options;
    const fleets = new Map<SystemId, Fleet>();
    for (const [system, { fleetHost }] of this.#systems) if (fleetHost) fleets.set(system, new Fleet(fleetHost));
    const systems = [...fleets.keys()];
    const measureJobs = (system: SystemId, count: number, rate: number, seed: number) => {
      const timeout_ms = (count / rate) * 1000 + MEASUREMENT_TIMEOUT_MS;
      return withTimeout((fleets.get(system) as Fleet).measureJobs(count, rate, seed), timeout_ms, () => {
        throw new Error(`the fleet did not finish ${count} jobs on ${system} within ${timeout_ms / 1000} s`);
      });
    };
    for (const [system, fleet] of fleets) {
      this.#onProgress(`Warming up: ${FLEET_TITLE} on ${system}`);
      await fleet.open(settings);
      if (warmUpJobs > 0) await measureJobs(system, warmUpJobs, FLEET_WARM_UP_JOBS_PER_SECOND, 0);
    }
    const runsByRate = new Map<number, LoadResults<FleetResult>['runs']>();
    for (const rate of systems.length > 0 ? settings.rates : []) {
      this.#onProgress(`Measuring: ${FLEET_TITLE} at ${rate} jobs/s`);
      const count = Math.ceil((rate * settings.seconds) / 2);
      const measure = (system: SystemId, run: number) => measureJobs(system, count, rate, run + 1);
      runsByRate.set(
        rate,
        await (rate === 0 ? this.#measureIdleFleets(fleets, settings) : measureInTurns(systems, runs, measure)),
      );
    }
    for (const fleet of fleets.values()) await fleet.close();
    return runsByRate.size > 0 ? [formatFleetTable(systems, settings, runsByRate)] : [];
  }

  /** Each system has its own servers, so all idle fleets are measured at the same time. */
  async #measureIdleFleets(fleets: ReadonlyMap<SystemId, Fleet>, { seconds }: FleetSettings) {
    await sleep(FLEET_SETTLE_FRACTION * seconds * 1000);
    const measure = async ([system, fleet]: [SystemId, Fleet]) => {
      const results: FleetResult[] = [];
      while (results.length < this.#options.runs) results.push(await fleet.measureIdle(seconds));
      return [system, results] as const;
    };
    return Object.fromEntries(await Promise.all([...fleets].map(measure)));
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
