/** Servers that are measured in turns, so that whatever else the machine does slows all of them alike. The medians of their runs count. */
import { type ComparisonResult, type LoadResult, median, roundTo } from '../figures.js';

/** Who takes part. */
export interface Contender extends Pick<ComparisonResult, 'version' | 'command' | 'nodes' | 'durable'> {
  /** As people write it. */
  readonly name: string;
  /** One turn: `tell` hears the figures of each depth. @throws ConcordError */
  measure(onResult: (result: LoadResult) => void): Promise<void>;
}

/** Lets all have so many turns, one after the other. When a turn fails, `runs` has what was measured before. @throws ConcordError */
export async function runInterleaved(
  contenders: readonly Contender[],
  rounds: number,
  runs: ComparisonRuns,
  onStart: (contender: Contender, round: number) => void,
): Promise<void> {
  for (let round = 1; round <= rounds; round++) {
    for (const contender of contenders) {
      onStart(contender, round);
      await contender.measure((result) => runs.add(contender, result));
    }
  }
}

/** What was measured. */
export class ComparisonRuns {
  readonly #runs = new Map<number, Map<Contender, LoadResult[]>>();

  /** Adds a run. One that was interrupted does not count. */
  add(contender: Contender, result: LoadResult): void {
    if (result.interrupted) return;
    const atDepth = this.#runs.get(result.in_flight) ?? new Map<Contender, LoadResult[]>();
    this.#runs.set(result.in_flight, atDepth);
    atDepth.set(contender, [...(atDepth.get(contender) ?? []), result]);
  }

  /** Medians, depth by depth, the servers in the order of their turns. */
  medians(): ComparisonResult[] {
    return [...this.#runs.values()].flatMap((atDepth) =>
      [...atDepth].map(([contender, runs]) => summarizeRuns(contender, runs)),
    );
  }
}

function summarizeRuns({ measure, name, ...contender }: Contender, runs: readonly LoadResult[]): ComparisonResult {
  const [first] = runs as [LoadResult];
  const medianOf = (key: 'seconds' | 'per_second' | 'p50_ms' | 'p99_ms' | 'client_core_share', digits = 3) =>
    roundTo(median(runs.map((run) => run[key])), digits);
  const others = runs.map(({ other_cores }) => other_cores).filter((cores) => cores !== null);
  const error_codes: Record<string, number> = {};
  for (const [code, count] of runs.flatMap((run) => Object.entries(run.error_codes)))
    error_codes[code] = (error_codes[code] ?? 0) + count;
  return {
    ...{ bench: 'compare', server: name, ...contender },
    ...{ in_flight: first.in_flight, clients: first.clients, size: first.size },
    seconds: medianOf('seconds'),
    per_second: medianOf('per_second', 0),
    per_second_of: runs.map(({ per_second }) => per_second),
    p50_ms: medianOf('p50_ms'),
    p99_ms: medianOf('p99_ms'),
    client_core_share: medianOf('client_core_share'),
    other_cores: others.length === 0 ? null : roundTo(median(others), 2),
    elections: runs.reduce((sum, { elections }) => sum + elections, 0),
    errors: runs.reduce((sum, { errors }) => sum + errors, 0),
    error_codes,
    load_before: first.load_before,
    load_after: runs.at(-1)?.load_after ?? first.load_after,
  };
}
