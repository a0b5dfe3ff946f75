/** `npm run differential`: runs seeds of the differential test for a given time, or reproduces one seed. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { runBullMQMix } from './bullmq-mix.js';
import { runChunkMix } from './chunks/chunk-mix.js';
import { DifferentialFailure, runBoundaries, runBulk, runSequence } from './run.js';

/**
 * The test modes. If no mode is chosen, each mode runs once per `every` seeds, because bulk mode is much slower than
 * the others.
 */
const MODES = {
  sequence: { run: runSequence, every: 1 },
  boundaries: { run: runBoundaries, every: 2 },
  bulk: { run: runBulk, every: 10 },
  bullmq: { run: runBullMQMix, every: 4 },
  chunks: { run: runChunkMix, every: 8 },
} as const;

interface DifferentialOptions {
  readonly minutes: number;
  readonly first: number;
  readonly seed?: number;
  readonly mode?: keyof typeof MODES;
  readonly keepGoing: boolean;
}

function parseNumber(text: string): number {
  const value = Number(text);
  if (value >= 0) return value;
  throw new InvalidArgumentError('expected a number of 0 or more');
}

const options = new Command('differential')
  .description('compare a replica that replays random entries with one that is rebuilt from its rows')
  .option('--minutes <n>', 'duration of the run in minutes', parseNumber, 1)
  .option('--first <seed>', 'start with this seed', parseNumber, 1)
  .option('--seed <seed>', 'run only this seed', parseNumber)
  .addOption(new Option('--mode <mode>', 'run only this mode').choices(Object.keys(MODES)))
  .option('--keep-going', 'continue after a failure, and report each kind of failure once', false)
  .parse()
  .opts<DifferentialOptions>();

const failureKinds = new Set<string>();

function runSeed(run: (seed: number) => unknown, seed: number): void {
  try {
    run(seed);
  } catch (error) {
    if (!(error instanceof DifferentialFailure)) throw error;
    const kind = error.message.replaceAll(/\d+/g, '').slice(0, 50);
    if (!failureKinds.has(kind)) console.log(`${error.report}\n`);
    failureKinds.add(kind);
  }
}

process.setSourceMapsEnabled(true);
const deadline = performance.now() + options.minutes * 60_000;
const first = options.seed ?? options.first;
let seed = first;
do {
  if (options.mode !== undefined) runSeed(MODES[options.mode].run, seed);
  else for (const { run, every } of Object.values(MODES)) if (seed % every === 0) runSeed(run, seed / every);
  seed++;
} while (options.seed === undefined && performance.now() < deadline && (failureKinds.size === 0 || options.keepGoing));
console.log(
  `seeds ${first} to ${seed - 1}: ${failureKinds.size === 0 ? 'no failures' : `${failureKinds.size} kinds of failures`}`,
);
process.exitCode = failureKinds.size === 0 ? 0 : 1;
