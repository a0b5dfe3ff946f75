/** Servers that are measured in turns, so that whatever else the machine does slows all of them alike. The medians of their runs count. */
import { type CompareFigures, type LoadFigures, median, rounded } from '../figures.js';

/** Who takes part. */
export interface Contender extends Pick<CompareFigures, 'version' | 'command' | 'nodes' | 'durable'> {
  /** As people write it. */
  readonly name: string;
  /** One turn: `tell` hears the figures of each depth. @throws ConcordError */
  measure(tell: (figures: LoadFigures) => void): Promise<void>;
}

/** Lets all have so many turns, one after the other. When a turn fails, `runs` has what was measured before. @throws ConcordError */
export async function inTurns(
  contenders: readonly Contender[],
  turns: number,
  runs: Runs,
  begun: (contender: Contender, turn: number) => void,
): Promise<void> {
  for (let turn = 1; turn <= turns; turn++) {
    for (const contender of contenders) {
      begun(contender, turn);
      await contender.measure((figures) => runs.add(contender, figures));
    }
  }
}

/** What was measured. */
export class Runs {
  readonly #runs = new Map<number, Map<Contender, LoadFigures[]>>();

  /** Adds a run. One that was interrupted does not count. */
  add(contender: Contender, figures: LoadFigures): void {
    if (figures.interrupted) return;
    const atDepth = this.#runs.get(figures.in_flight) ?? new Map<Contender, LoadFigures[]>();
    this.#runs.set(figures.in_flight, atDepth);
    atDepth.set(contender, [...(atDepth.get(contender) ?? []), figures]);
  }

  /** Medians, depth by depth, the servers in the order of their turns. */
  medians(): CompareFigures[] {
    return [...this.#runs.values()].flatMap((atDepth) =>
      [...atDepth].map(([contender, runs]) => compareFigures(contender, runs)),
    );
  }
}

function compareFigures({ measure, name, ...contender }: Contender, runs: readonly LoadFigures[]): CompareFigures {
  const [first] = runs as [LoadFigures];
  const middle = (figure: 'seconds' | 'per_second' | 'p50_ms' | 'p99_ms' | 'client_core_share', digits = 3) =>
    rounded(median(runs.map((run) => run[figure])), digits);
  const others = runs.map(({ other_cores }) => other_cores).filter((cores) => cores !== null);
  const error_codes: Record<string, number> = {};
  for (const [code, count] of runs.flatMap((run) => Object.entries(run.error_codes)))
    error_codes[code] = (error_codes[code] ?? 0) + count;
  return {
    ...{ bench: 'compare', server: name, ...contender },
    ...{ in_flight: first.in_flight, clients: first.clients, size: first.size },
    seconds: middle('seconds'),
    per_second: middle('per_second', 0),
    per_second_of: runs.map(({ per_second }) => per_second),
    p50_ms: middle('p50_ms'),
    p99_ms: middle('p99_ms'),
    client_core_share: middle('client_core_share'),
    other_cores: others.length === 0 ? null : rounded(median(others), 2),
    elections: runs.reduce((sum, { elections }) => sum + elections, 0),
    errors: runs.reduce((sum, { errors }) => sum + errors, 0),
    error_codes,
    load_before: first.load_before,
    load_after: runs.at(-1)?.load_after ?? first.load_after,
  };
}
