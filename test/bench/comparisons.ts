/** The parts that all comparisons with other systems share. */
import { constants } from 'node:os';
import { Command, CommanderError, InvalidArgumentError } from 'commander';
import { onSignals } from '../../tui/platform/control-flow.js';
import { parsePositiveInteger } from '../support/command-line.js';

/** With a shorter run, a worker could receive its whole backlog in one response. */
const SECONDS_MIN = 0.05;

/** Returns a command with the options `--runs` and `--seconds`. Parsing throws a CommanderError instead of exiting. */
export function createComparisonCommand(script: string, seconds: { default: number; max: number }): Command {
  const range = `from ${SECONDS_MIN} to ${seconds.max}`;
  const parseSeconds = (text: string) => {
    if (Number(text) >= SECONDS_MIN && Number(text) <= seconds.max) return Number(text);
    throw new InvalidArgumentError(`Expected a number ${range}.`);
  };
  return new Command(`npm run ${script} --`)
    .option('--runs <count>', 'measure each load this many times on each system', parsePositiveInteger, 5)
    .option('--seconds <number>', `set the duration of one measurement, ${range}`, parseSeconds, seconds.default)
    .configureOutput({ outputError() {} })
    .exitOverride();
}

/** Exits with the code from `compare`. Exits explicitly, because clients keep reconnecting after an interrupted load. */
export async function runAndExit(compare: () => Promise<number>): Promise<never> {
  try {
    process.exit(await compare());
  } catch (error) {
    const isHelp = error instanceof CommanderError && error.exitCode === 0;
    if (!isHelp) console.error((error as Error).message);
    process.exit(isHelp ? 0 : 1);
  }
}

/**
 * Measures every system once per run, and returns each system's results. Each run begins with the next system, because
 * the first or the last place can favour a server.
 */
export async function measureInTurns<Id extends string, T>(
  systems: readonly Id[],
  runs: number,
  measure: (system: Id, run: number) => Promise<T>,
): Promise<Record<Id, T[]>> {
  const results = Object.fromEntries(systems.map((system) => [system, [] as T[]])) as Record<Id, T[]>;
  for (let run = 0; run < runs; run++) {
    const first = run % systems.length;
    for (const system of [...systems.slice(first), ...systems.slice(0, first)])
      results[system].push(await measure(system, run));
  }
  return results;
}

/** Formats a rate or a latency with two significant digits, because further digits are noise. */
export function formatMeasurement(value: number): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: 2 });
}

/** Formats a ratio with one decimal. A ratio below 0.1 keeps one significant digit, and one from 10 on keeps two. */
export function formatRatio(ratio: number): string {
  if (ratio < 0.1) return ratio.toPrecision(1);
  return ratio < 10 ? ratio.toFixed(1) : formatMeasurement(ratio);
}

/** Resolves with the first signal or background error. Later errors are only the effect of stopping the servers. */
export function watchForInterruption() {
  const interruption = Promise.withResolvers<NodeJS.Signals | Error>();
  onSignals(['SIGINT', 'SIGTERM', 'SIGHUP'], interruption.resolve);
  process.on('uncaughtException', interruption.resolve);
  // If the client library ignored an option, a row would show a different load than its title names.
  process.on('warning', (warning) => warning.name === 'ConcordWarning' && interruption.resolve(warning));
  return interruption;
}

/** Prints the tables of a completed comparison, and returns the exit code. @throws the error that interrupted it */
export function reportOutcome(conditions: string, outcome: readonly string[] | NodeJS.Signals | Error): number {
  if (outcome instanceof Error) throw outcome;
  if (typeof outcome === 'string') return 128 + constants.signals[outcome];
  console.log([conditions, ...outcome].join('\n\n'));
  return 0;
}
