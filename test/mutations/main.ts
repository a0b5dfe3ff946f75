/**
 * `npm run mutations`: injects each known bug, and runs the seeds or the test that must catch it. A mutation that
 * survives is a bug that could be introduced unnoticed.
 */
import { createHash } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { Command } from 'commander';
import { parsePositiveInteger } from '../support/command-line.js';
import { MUTATIONS } from './all-mutations.js';
import { applyEdits, type Detector, describeDetector, isSeed, type Mutation } from './mutation.js';
import { projectRoot } from './project-files.js';
import { formatHeader, formatResultRow, formatSummary, type MutationResult } from './report.js';
import { runDetector, type Verdict } from './runner.js';
import { findCatchingSeed, listCandidateSeeds, saveSeed } from './search.js';

interface MutationOptions {
  readonly only?: readonly string[];
  readonly sample?: number;
  readonly sampleSeed: number;
  readonly save: boolean;
  readonly seedsMax: number;
  readonly jobs: number;
  readonly json: boolean;
}

const DETECTORS = MUTATIONS.map(({ caughtBy }) => caughtBy);
/** The verdict of each detector on the unchanged source. Many mutations name the same seed, which runs only once. */
const baselineByDetector = new Map<string, Promise<Verdict>>();

function parseOptions(argv: readonly string[]): MutationOptions {
  const program = new Command('mutations')
    .description('inject each known bug and run the seed or test that it names; exit 1 unless all are caught')
    .option('--only <name...>', 'run only these mutations')
    .option('--sample <n>', 'run a random sample of n mutations', parsePositiveInteger)
    .option('--sample-seed <n>', 'choose the sample with this seed', parsePositiveInteger, 1)
    .option('--save', 'if a further seed catches a mutation, write it into the definition', false)
    .option('--seeds-max <n>', 'number of seeds to try for each mutation', parsePositiveInteger, 50)
    .option('--jobs <n>', 'number of mutations to run in parallel', parsePositiveInteger, availableParallelism())
    .option('--json', 'print only the results, as one JSON array', false)
    .parse(argv);
  const options = program.opts<MutationOptions>();
  const isGiven = (name: keyof MutationOptions) => program.getOptionValueSource(name) === 'cli';
  if (isGiven('sampleSeed') && !isGiven('sample')) program.error('error: --sample-seed needs --sample');
  return options;
}

function selectByName(only: readonly string[] | undefined): readonly Mutation[] {
  const unknown = only?.find((name) => !MUTATIONS.some((mutation) => mutation.name === name));
  if (unknown !== undefined)
    throw new Error(`unknown mutation ${unknown}: the names are in test/mutations/definitions`);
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

function runBaseline(detector: Detector): Promise<Verdict> {
  const key = describeDetector(detector);
  const verdict = baselineByDetector.get(key) ?? runDetector(detector, []);
  baselineByDetector.set(key, verdict);
  return verdict;
}

async function runMutation(mutation: Mutation, { save, seedsMax }: MutationOptions): Promise<MutationResult> {
  const { name, edits } = mutation;
  const startedAt = performance.now();
  let detector = mutation.caughtBy;
  const toResult = (isCaught: boolean, reason: string) => {
    const seconds = (performance.now() - startedAt) / 1000;
    return { name, detector: describeDetector(detector), isCaught, reason, seconds };
  };
  try {
    applyEdits(projectRoot(), edits);
  } catch (error) {
    return toResult(false, `the mutation does not apply: ${(error as Error).message}`);
  }
  let verdict = await runDetector(detector, edits);
  if (verdict.kind !== 'failed' && isSeed(detector)) {
    const { workload, seed: oldSeed } = detector;
    const candidates = listCandidateSeeds(workload, DETECTORS, seedsMax);
    const found = await findCatchingSeed(
      mutation,
      workload,
      candidates.filter((seed) => seed !== oldSeed),
    );
    if (found === undefined)
      return toResult(false, `none of ${seedsMax} seeds fails; raise --seeds-max, or name a test`);
    detector = found.detector;
    verdict = { kind: 'failed', reason: found.reason };
  }
  if (verdict.kind === 'passed') return toResult(false, 'it passes; extend the test, or name another one');
  if (verdict.kind === 'aborted') return toResult(false, verdict.reason);
  const baseline = await runBaseline(detector);
  if (baseline.kind !== 'passed') return toResult(false, `it also fails without the mutation: ${baseline.reason}`);
  if (save && detector !== mutation.caughtBy && isSeed(detector)) saveSeed(projectRoot(), name, detector.seed);
  return toResult(true, verdict.reason);
}

/** Runs all mutations, `options.jobs` at a time. Returns the results in the order of `mutations`. */
async function runMutations(
  mutations: readonly Mutation[],
  options: MutationOptions,
  onResult: (row: MutationResult) => void,
): Promise<MutationResult[]> {
  const rows = new Map<string, MutationResult>();
  const remaining = [...mutations];
  const runWorker = async () => {
    for (let mutation = remaining.shift(); mutation !== undefined; mutation = remaining.shift()) {
      const row = await runMutation(mutation, options);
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
  print(formatHeader(width));
  const rows = await runMutations(mutations, options, (row) => print(formatResultRow(row, width)));
  print(formatSummary(rows));
  if (options.json) console.log(JSON.stringify(rows));
  process.exitCode = rows.every(({ isCaught }) => isCaught) ? 0 : 1;
}

try {
  await main();
} catch (error) {
  console.error(`mutations: ${(error as Error).message}`);
  process.exitCode = 1;
}
