/** Chooses the seeds of a test by their configuration and their results, so that no test depends on one lucky seed. */
import { type SeedConfig, WORKLOAD_NAMES, type WorkloadName } from './seed-config.js';
import {
  formatSeedCommand,
  generateSeedConfig,
  runSeed,
  SeedFailure,
  type SeedOptions,
  type SeedResult,
} from './seed-run.js';

/** A seed also decides the cluster and its faults, so each workload gets its own range of seeds. */
const SEEDS_PER_WORKLOAD = 100_000;
/** If this many runs miss an event, the workload must make that event more likely. */
const RUNS_MAX = 20;

type ConfigFilter = (config: SeedConfig) => boolean;

/** True if the clients are likely to complete their calls soon: the network is fast, and faults are not too dense. */
export function isResponsive({ networkDelay_ms, faultInterval_ms, raft }: SeedConfig): boolean {
  return (
    networkDelay_ms.spread <= 3 && faultInterval_ms >= 1500 && (raft.election_ms ?? Number.POSITIVE_INFINITY) >= 400
  );
}

/** True for three fixed nodes with default timeouts and several kinds of fault, which take few events to simulate. */
export function isCheap(config: SeedConfig): boolean {
  const { nodeIds, newcomers, shards, faults, raft } = config;
  const isSmall = nodeIds.length === 3 && newcomers === 0 && shards <= 2;
  return isResponsive(config) && isSmall && raft.heartbeat_ms === undefined && new Set(faults).size > 3;
}

/** Yields up to `count` seeds whose configuration passes the filter. */
export function* findSeeds(workload: WorkloadName, count: number, accepts: ConfigFilter = isCheap): Generator<number> {
  const first = WORKLOAD_NAMES.indexOf(workload) * SEEDS_PER_WORKLOAD + 1;
  for (let seed = first, found = 0; found < count && seed < first + SEEDS_PER_WORKLOAD; seed++) {
    if (!accepts(generateSeedConfig(seed, workload))) continue;
    found++;
    yield seed;
  }
}

interface SearchOptions extends SeedOptions {
  /** Selects the seeds. Default: `isCheap`. */
  readonly accepts?: ConfigFilter;
  /** The names of the counted events that the runs must reach together. Default: none. */
  readonly events?: readonly string[];
}

/**
 * Runs seeds until at least one is conclusive, and the conclusive ones have reached all `events`. Returns the last run.
 * A seed that violates an invariant is never skipped: it fails the search.
 */
export async function runUntilReached(
  workload: WorkloadName,
  { accepts, events = [], ...options }: SearchOptions = {},
  run = runSeed,
): Promise<SeedResult> {
  let missing = events;
  for (const seed of findSeeds(workload, RUNS_MAX, accepts)) {
    const result = await run(seed, workload, options).catch((error) => {
      if (error instanceof SeedFailure)
        error.message += `\nto reproduce: ${formatSeedCommand(seed, workload, options)}`;
      throw error;
    });
    if (result.isInconclusive) continue;
    missing = missing.filter((name) => !result.faults.has(name));
    if (missing.length === 0) return result;
  }
  throw new Error(`${RUNS_MAX} seeds of ${workload} did not reach: ${missing.join(', ') || 'a conclusive run'}`);
}
