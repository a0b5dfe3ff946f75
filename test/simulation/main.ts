/**
 * `npm run simulate`: runs seeds of the simulated cluster and reports the results. Exits with 1 if an invariant was
 * violated, or if too many of a workload's seeds are inconclusive.
 */
import { availableParallelism } from 'node:os';
import { Command, Option } from 'commander';
import { parsePositiveInteger } from '../support/command-line.js';
import { recordSeed } from './cluster/tui-recorder.js';
import type { FaultName } from './faults/cluster-faults.js';
import { WORKLOAD_NAMES, type WorkloadName } from './seeds/seed-config.js';
import { runSeeds } from './seeds/seed-pool.js';
import { generateSeedConfig, runSeed, SeedFailure } from './seeds/seed-run.js';
import { formatTotals, maxInconclusive, SeedTally, sumTotals } from './seeds/tally.js';

interface SimulateOptions {
  readonly first: number;
  readonly seeds: number;
  readonly jobs: number;
  readonly seed?: number;
  readonly work?: WorkloadName;
  readonly eachWork?: true;
  readonly schedule?: readonly FaultName[];
  readonly short?: true;
  readonly trace?: true;
  readonly screen?: true;
  readonly stop?: true;
  readonly json?: true;
}

/** Number of seeds between two progress lines. */
const PROGRESS_INTERVAL_SEEDS = 100;

const program = new Command('simulate')
  .description('Simulate a whole cluster in one process from a seed, with real nodes and clients and injected faults.')
  .option('--first <seed>', 'first seed to run', parsePositiveInteger, 1)
  .option('--seeds <n>', 'number of seeds to run', parsePositiveInteger, 100)
  .option('--jobs <n>', 'number of seeds to run in parallel', parsePositiveInteger, availableParallelism())
  .addOption(
    new Option('--seed <seed>', 'run only this seed')
      .argParser(parsePositiveInteger)
      .conflicts(['first', 'seeds', 'json']),
  )
  .addOption(new Option('--work <workload>', 'use this workload in every seed').choices(WORKLOAD_NAMES))
  .addOption(
    new Option('--each-work', 'run --seeds seeds for each workload, one range after another').conflicts([
      'work',
      'seed',
    ]),
  )
  .addOption(new Option('--schedule <fault...>', 'with --seed: also inject these faults, in order').conflicts('screen'))
  .addOption(new Option('--short', 'with --seed: shorten the run as `npm test` does').conflicts('screen'))
  .option('--trace', 'with --seed: print the trace of the run')
  .option('--screen', 'with --seed: open the run in the TUI, to step forward and backward')
  .option('--stop', 'stop at the first failing seed')
  .option('--json', 'print the totals as JSON in the last line');

const options = program.parse().opts<SimulateOptions>();
for (const flag of ['schedule', 'short', 'trace', 'screen'] as const)
  if (options[flag] && options.seed === undefined) program.error(`error: --${flag} needs --seed`);
if (options.seed !== undefined && options.screen) await showSeedInTui(options.seed);
else if (options.seed !== undefined) await runSingleSeed(options.seed);
else await runSeedRange();

async function runSingleSeed(seed: number): Promise<void> {
  const { schedule = [] } = options;
  const faults = new Set(generateSeedConfig(seed, options.work).faults);
  for (const name of schedule)
    if (!faults.has(name))
      program.error(`error: seed ${seed} cannot inject '${name}'; its faults are '${[...faults].join("' '")}'`);
  try {
    const run = await runSeed(seed, options.work, { length: options.short ? 'short' : 'normal', schedule });
    if (options.trace) for (const line of run.trace) console.log(line);
    console.log(`seed ${seed} passed${run.isInconclusive ? ', but is inconclusive: too few commands succeeded' : ''}`);
  } catch (error) {
    if (!(error instanceof SeedFailure)) throw error;
    if (options.trace) for (const line of error.trace) console.log(line);
    console.log(options.trace ? `seed ${seed}: ${error.violation}` : error.message);
    process.exitCode = 1;
  }
}

async function showSeedInTui(seed: number): Promise<void> {
  if (!process.stdin.isTTY || !process.stdout.isTTY) program.error('error: --screen needs a terminal');
  console.log(`running seed ${seed}`);
  const recording = await recordSeed(seed, options.work);
  const { showRecording } = await import('../../tui/cli/replay-mode.js');
  process.exit(await showRecording(recording, false));
}

async function runSeedRange(): Promise<void> {
  const { first, jobs } = options;
  const workloads: readonly (WorkloadName | undefined)[] = options.eachWork ? WORKLOAD_NAMES : [options.work];
  const tallyByWorkload = new Map(workloads.map((work) => [work, new SeedTally()]));
  // A seed also decides the cluster and its faults, so each workload gets its own range of seeds.
  const firstOf = (work: WorkloadName | undefined) => first + workloads.indexOf(work) * options.seeds;
  const seeds = workloads.flatMap((work) =>
    Array.from({ length: options.seeds }, (_, i) => ({ seed: firstOf(work) + i, work })),
  );
  const cpuAtStart = process.cpuUsage();
  let completed = 0;
  await runSeeds({
    seeds,
    jobs,
    stop: options.stop ?? false,
    onOutcome: (outcome) => {
      const { work, broken } = outcome;
      tallyByWorkload.get(work)?.add(outcome);
      if (broken !== null) console.log(`${broken.story}\n`);
      if (++completed % PROGRESS_INTERVAL_SEEDS === 0 && !options.json)
        console.log(`${completed} of ${seeds.length} seeds`);
    },
  });
  for (const [work, { totals }] of tallyByWorkload) {
    if (options.eachWork) console.log(`${work}: ${formatTotals(totals)[0]}`);
    const maximum = maxInconclusive(totals.seeds);
    if (totals.void <= maximum) continue;
    const subject = `${totals.void} of ${totals.seeds} seeds${work ? ` of ${work}` : ''}`;
    console.error(`error: ${subject} are inconclusive (maximum: ${maximum}); make the workload complete more calls`);
    process.exitCode = 1;
  }
  const totals = sumTotals([...tallyByWorkload.values()].map((tally) => tally.totals));
  const { user, system } = process.cpuUsage(cpuAtStart);
  const pace = (totals.simulated_hours * 3600) / ((user + system) / 1e6);
  for (const line of formatTotals(totals)) console.log(line);
  console.log(`${pace.toFixed(0)} simulated seconds per CPU second`);
  if (options.json) console.log(JSON.stringify({ first, pace, ...totals }));
  if (totals.failed.length > 0) process.exitCode = 1;
}
