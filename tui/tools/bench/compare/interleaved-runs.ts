/** Measures servers in interleaved runs, so that background noise affects all equally, and takes the medians. */
import { type LoadResult, median, roundTo, type ServerComparison } from '../measurement/results.js';

export interface Contender extends Pick<ServerComparison, 'version' | 'command' | 'workload' | 'nodes' | 'durable'> {
  readonly name: string;
  /** Performs one run, with a result for each number of commands in flight. @throws ConcordError */
  measure(onResult: (result: LoadResult) => void): Promise<void>;
}

/** Each round (from 1) begins with the next contender, because the first or the last place can favour a server. */
export function orderOfRound<T>(contenders: readonly T[], round: number): T[] {
  const first = (round - 1) % contenders.length;
  return [...contenders.slice(first), ...contenders.slice(0, first)];
}

/** Measures every contender once per round. If a run fails, `runs` keeps the earlier results. @throws ConcordError */
export async function runInterleaved(
  contenders: readonly Contender[],
  rounds: number,
  runs: ComparisonRuns,
  onStart: (contender: Contender, round: number) => void,
): Promise<void> {
  for (let round = 1; round <= rounds; round++) {
    for (const contender of orderOfRound(contenders, round)) {
      onStart(contender, round);
      await contender.measure((result) => runs.add(contender, result));
    }
  }
}

export class ComparisonRuns {
  readonly #runsByDepth = new Map<number, Map<Contender, LoadResult[]>>();

  /** Records the result of a run, unless the run was interrupted. */
  add(contender: Contender, result: LoadResult): void {
    if (result.interrupted) return;
    const atDepth = this.#runsByDepth.get(result.in_flight) ?? new Map<Contender, LoadResult[]>();
    this.#runsByDepth.set(result.in_flight, atDepth);
    atDepth.set(contender, [...(atDepth.get(contender) ?? []), result]);
  }

  /** Returns the medians, grouped by number of commands in flight, with the servers in the first round's order. */
  medians(): ServerComparison[] {
    return [...this.#runsByDepth.values()].flatMap((atDepth) =>
      [...atDepth].map(([contender, runs]) => summarizeRuns(contender, runs)),
    );
  }
}

function summarizeRuns({ measure, name, ...contender }: Contender, runs: readonly LoadResult[]): ServerComparison {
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
