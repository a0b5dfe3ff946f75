/**
 * `npm run mutations`: puts each known mistake into a copy of the source and lets the simulator look for it. A mistake that it does not
 * find is one that somebody could make unseen.
 */
import { createHash } from 'node:crypto';
import { cpus } from 'node:os';
import { Command, InvalidArgumentError } from 'commander';
import { type Copy, makeCopy } from './copy.js';
import { MUTATIONS } from './mistakes.js';
import type { DirectedTest, Edit, Mutation } from './mutation.js';
import { type Played, play, playTest } from './play.js';
import { projectRoot } from './source.js';
import { headOf, lineOf, type Row, verdictOn } from './table.js';

/** Seeds of the unmutated program: a harness that breaks by itself must not pass for one that catches. */
const SOUND_SEEDS = 8;

interface Options {
  readonly only?: readonly string[];
  readonly sample?: number;
  readonly sampleSeed: number;
  readonly seedsMax: number;
  readonly jobs: number;
  readonly json: boolean;
  readonly keep: boolean;
}

const root = projectRoot();

function optionsIn(argv: readonly string[]): Options {
  return new Command('mutations')
    .description('inject each known bug into a copy of the source and run the simulator; exit 1 unless all are caught')
    .option('--only <name...>', 'run only these mutations')
    .option('--sample <n>', 'run a random sample of n mutations', count)
    .option('--sample-seed <n>', 'choose the sample with this seed', count, 1)
    .option('--seeds-max <n>', 'maximum number of seeds to run for each mutation', count, 400)
    .option('--jobs <n>', 'number of mutations to run in parallel', count, cpus().length)
    .option('--json', 'print only the results, as one JSON array', false)
    .option('--keep', 'keep the mutated copies in .build/mutations', false)
    .parse(argv)
    .opts<Options>();
}

function count(text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new InvalidArgumentError('expected an integer of 1 or more');
}

function chosen(only: readonly string[] | undefined): readonly Mutation[] {
  const unknown = only?.find((name) => !MUTATIONS.some((mutation) => mutation.name === name));
  if (unknown !== undefined) throw new Error(`unknown mutation ${unknown}`);
  return only === undefined ? MUTATIONS : MUTATIONS.filter(({ name }) => only.includes(name));
}

/** Orders by a hash of seed and name, so that adding a mutation replaces at most one member of a sample. */
function selectSample(mutations: readonly Mutation[], { sample, sampleSeed }: Options): readonly Mutation[] {
  if (sample === undefined) return mutations;
  const rank = ({ name }: Mutation) => createHash('sha256').update(`${sampleSeed} ${name}`).digest().readUInt32BE();
  return mutations.toSorted((a, b) => rank(a) - rank(b)).slice(0, sample);
}

/** Has something done with a copy of the source, edited and compiled, with these tests in it. */
async function inCopy<T>(
  name: string,
  edits: readonly Edit[],
  tests: readonly DirectedTest[],
  keep: boolean,
  act: (copy: Copy) => Promise<T>,
): Promise<T> {
  const copy = await makeCopy(root, name, edits, [...new Set(tests.map(({ file }) => file))]);
  try {
    return await act(copy);
  } finally {
    if (!keep) copy.remove();
  }
}

/** Looks for what is wrong with a copy: by the test that is named, or else by seeds. */
function attempt(
  copy: Copy,
  { work, test }: Pick<Mutation, 'work' | 'test'>,
  seeds_max: number,
  seed_ms: number | null,
): Promise<Played> {
  return test === undefined
    ? play(copy.main, seeds_max, seed_ms, work)
    : playTest(root, copy.compiled(test.file), test);
}

/** What a seed takes while nothing is wrong, ms. @throws Error when something is */
function checkHarness(mutations: readonly Mutation[], { keep }: Options): Promise<number> {
  const ways = [...new Map(mutations.map((one) => [one.test?.title ?? one.work, one])).values()];
  const tests = ways.flatMap(({ test }) => test ?? []);
  return inCopy('unmutated', [], tests, keep, async (copy) => {
    let seed_ms = 0;
    for (const way of ways) {
      const { caught, ms } = await attempt(copy, way, SOUND_SEEDS, null);
      if (caught !== '') throw new Error(`the unmutated source fails too, so mutations cannot be tested: ${caught}`);
      if (way.test === undefined) seed_ms = Math.max(seed_ms, ms / SOUND_SEEDS);
    }
    return seed_ms;
  });
}

async function rowOf(mutation: Mutation, { seedsMax, keep }: Options, seed_ms: number): Promise<Row> {
  const { name, edits, test } = mutation;
  const began = performance.now();
  const seconds = () => (performance.now() - began) / 1000;
  try {
    const { caught, seeds } = await inCopy(name, edits, test === undefined ? [] : [test], keep, (copy) =>
      attempt(copy, mutation, seedsMax, seed_ms),
    );
    return { name, seeds, caught, trouble: '', seconds: seconds() };
  } catch (error) {
    return { name, seeds: 0, caught: '', trouble: (error as Error).message, seconds: seconds() };
  }
}

/** Tries all, `jobs` at a time; the rows in the order of the list. */
async function tryAll(
  mutations: readonly Mutation[],
  options: Options,
  seed_ms: number,
  tell: (row: Row) => void,
): Promise<Row[]> {
  const rows = new Map<string, Row>();
  const waiting = [...mutations];
  const work = async () => {
    for (let mutation = waiting.shift(); mutation !== undefined; mutation = waiting.shift()) {
      const row = await rowOf(mutation, options, seed_ms);
      rows.set(row.name, row);
      tell(row);
    }
  };
  await Promise.all(Array.from({ length: options.jobs }, work));
  return mutations.flatMap(({ name }) => rows.get(name) ?? []);
}

async function main(): Promise<void> {
  const options = optionsIn(process.argv);
  const mutations = selectSample(chosen(options.only), options);
  const say = options.json ? () => {} : (line: string) => console.log(line);
  const width = Math.max(...mutations.map(({ name }) => name.length));
  const seed_ms = await checkHarness(mutations, options);
  say(
    `${mutations.length} mutations, at most ${options.seedsMax} seeds each; ${Math.round(seed_ms)} ms per unmutated seed`,
  );
  say(headOf(width));
  const rows = await tryAll(mutations, options, seed_ms, (row) => say(lineOf(row, width)));
  say(verdictOn(rows));
  if (options.json) console.log(JSON.stringify(rows));
  process.exitCode = rows.every(({ caught }) => caught !== '') ? 0 : 1;
}

try {
  await main();
} catch (error) {
  console.error(`mutations: ${(error as Error).message}`);
  process.exitCode = 1;
}
