/**
 * `npm run mutations`: injects each known bug into a copy of the source and runs the simulator to detect it. A mutation
 * that survives is a bug that could be introduced unnoticed.
 */
import { createHash } from 'node:crypto';
import { cpus } from 'node:os';
import { Command, InvalidArgumentError } from 'commander';
import { MUTATIONS } from './all-mutations.js';
import { buildMutant, type MutantBuild } from './mutant-build.js';
import type { DirectedTest, Mutation, SourceEdit } from './mutation.js';
import { projectRoot } from './project-files.js';
import { formatHeader, formatResultRow, formatSummary, type MutationResult } from './report.js';
import { type DetectionResult, runDirectedTest, runSeeds } from './runner.js';

/**
 * Seeds to run on the unmutated source, so that a harness that always fails is not mistaken for one that finds bugs.
 */
const BASELINE_SEEDS = 8;

interface MutationOptions {
  readonly only?: readonly string[];
  readonly sample?: number;
  readonly sampleSeed: number;
  readonly seedsMax: number;
  readonly jobs: number;
  readonly json: boolean;
  readonly keep: boolean;
}

const root = projectRoot();

function parseOptions(argv: readonly string[]): MutationOptions {
  return new Command('mutations')
    .description('inject each known bug into a copy of the source and run the simulator; exit 1 unless all are caught')
    .option('--only <name...>', 'run only these mutations')
    .option('--sample <n>', 'run a random sample of n mutations', parsePositiveInteger)
    .option('--sample-seed <n>', 'choose the sample with this seed', parsePositiveInteger, 1)
    .option('--seeds-max <n>', 'maximum number of seeds to run for each mutation', parsePositiveInteger, 400)
    .option('--jobs <n>', 'number of mutations to run in parallel', parsePositiveInteger, cpus().length)
    .option('--json', 'print only the results, as one JSON array', false)
    .option('--keep', 'keep the mutated copies in .build/mutations', false)
    .parse(argv)
    .opts<MutationOptions>();
}

function parsePositiveInteger(text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new InvalidArgumentError('expected an integer of 1 or more');
}

function selectByName(only: readonly string[] | undefined): readonly Mutation[] {
  const unknown = only?.find((name) => !MUTATIONS.some((mutation) => mutation.name === name));
  if (unknown !== undefined) throw new Error(`unknown mutation ${unknown}`);
  return only === undefined ? MUTATIONS : MUTATIONS.filter(({ name }) => only.includes(name));
}

/**
 * Picks a sample of mutations. Orders them by a hash of seed and name, so that adding a mutation replaces at most one
 * member of a sample.
 */
function selectSample(mutations: readonly Mutation[], { sample, sampleSeed }: MutationOptions): readonly Mutation[] {
  if (sample === undefined) return mutations;
  const rank = ({ name }: Mutation) => createHash('sha256').update(`${sampleSeed} ${name}`).digest().readUInt32BE();
  return mutations.toSorted((a, b) => rank(a) - rank(b)).slice(0, sample);
}

/** Builds a copy of the source with `edits` and `tests`, passes it to `use`, and removes it unless `keep` is true. */
async function withMutant<T>(
  name: string,
  edits: readonly SourceEdit[],
  tests: readonly DirectedTest[],
  keep: boolean,
  use: (build: MutantBuild) => Promise<T>,
): Promise<T> {
  const build = await buildMutant(root, name, edits, [...new Set(tests.map(({ file }) => file))]);
  try {
    return await use(build);
  } finally {
    if (!keep) build.remove();
  }
}

/** Tries to detect a bug in a build: runs the mutation's directed test if it has one, and otherwise simulator seeds. */
function runDetector(
  build: MutantBuild,
  { workload, test }: Pick<Mutation, 'workload' | 'test'>,
  seeds_max: number,
  seed_ms: number | null,
): Promise<DetectionResult> {
  return test === undefined
    ? runSeeds(build.main, seeds_max, seed_ms, workload)
    : runDirectedTest(root, build.compiledPathOf(test.file), test);
}

/** Runs the unmutated source, and returns the time per seed in ms. @throws Error if a seed or a directed test fails */
function checkHarness(mutations: readonly Mutation[], { keep }: MutationOptions): Promise<number> {
  const detectors = [
    ...new Map(mutations.map((mutation) => [mutation.test?.title ?? mutation.workload, mutation])).values(),
  ];
  const tests = detectors.flatMap(({ test }) => test ?? []);
  return withMutant('unmutated', [], tests, keep, async (build) => {
    let seed_ms = 0;
    for (const detector of detectors) {
      const { caughtBy, duration_ms } = await runDetector(build, detector, BASELINE_SEEDS, null);
      if (caughtBy !== '')
        throw new Error(`the unmutated source fails too, so mutations cannot be tested: ${caughtBy}`);
      if (detector.test === undefined) seed_ms = Math.max(seed_ms, duration_ms / BASELINE_SEEDS);
    }
    return seed_ms;
  });
}

async function runMutation(
  mutation: Mutation,
  { seedsMax, keep }: MutationOptions,
  seed_ms: number,
): Promise<MutationResult> {
  const { name, edits, test } = mutation;
  const startedAt = performance.now();
  const seconds = () => (performance.now() - startedAt) / 1000;
  try {
    const { caughtBy, seeds } = await withMutant(name, edits, test === undefined ? [] : [test], keep, (build) =>
      runDetector(build, mutation, seedsMax, seed_ms),
    );
    return { name, seeds, caught: caughtBy, trouble: '', seconds: seconds() };
  } catch (error) {
    return { name, seeds: 0, caught: '', trouble: (error as Error).message, seconds: seconds() };
  }
}

/** Runs all mutations, `options.jobs` at a time. Returns the results in the order of `mutations`. */
async function runMutations(
  mutations: readonly Mutation[],
  options: MutationOptions,
  seed_ms: number,
  onResult: (row: MutationResult) => void,
): Promise<MutationResult[]> {
  const rows = new Map<string, MutationResult>();
  const remaining = [...mutations];
  const runWorker = async () => {
    for (let mutation = remaining.shift(); mutation !== undefined; mutation = remaining.shift()) {
      const row = await runMutation(mutation, options, seed_ms);
      rows.set(row.name, row);
      onResult(row);
    }
  };
  await Promise.all(Array.from({ length: options.jobs }, runWorker));
  return mutations.flatMap(({ name }) => rows.get(name) ?? []);
}

async function main(): Promise<void> {
  const options = parseOptions(process.argv);
  const mutations = selectSample(selectByName(options.only), options);
  const print = options.json ? () => {} : (line: string) => console.log(line);
  const width = Math.max(...mutations.map(({ name }) => name.length));
  const seed_ms = await checkHarness(mutations, options);
  print(
    `${mutations.length} mutations, at most ${options.seedsMax} seeds each; ${Math.round(seed_ms)} ms per unmutated seed`,
  );
  print(formatHeader(width));
  const rows = await runMutations(mutations, options, seed_ms, (row) => print(formatResultRow(row, width)));
  print(formatSummary(rows));
  if (options.json) console.log(JSON.stringify(rows));
  process.exitCode = rows.every(({ caught }) => caught !== '') ? 0 : 1;
}

try {
  await main();
} catch (error) {
  console.error(`mutations: ${(error as Error).message}`);
  process.exitCode = 1;
}
