/** Assigns each test file to a tier by its name, and to a stage of that tier by its directory. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { compiledPathOf, projectRoot } from '../mutations/project-files.js';

/** The npm script of each tier. */
export const TIER_SCRIPTS = { fast: 'test', ci: 'test:ci', full: 'test:full' } as const;
export type Tier = keyof typeof TIER_SCRIPTS;

export interface Stage {
  readonly name: string;
  readonly command: string;
  /** If the command is mocha, the paths of its test files, relative to the project. */
  readonly files?: readonly string[];
}

const REAL_PROCESSES = /^dist\/test\/(integration|packages|terminal)\//;
/** An in-process test does a fixed amount of work, so its timeout only detects a hang, and must suit any machine. */
const IN_PROCESS_TIMEOUT_MS = 600_000;
/** Three nodes and their clients keep about two cores busy. */
const CORES_PER_CLUSTER = 2;

/** With `--parallel` and one job, mocha cannot load a file that imports a module with a top-level await. */
const mochaWith = (jobs: number) =>
  `node node_modules/mocha/bin/mocha.js --exit --jobs ${jobs}${jobs === 1 ? ' --no-parallel' : ''}`;
const tierOf = (path: string) => /\.(ci|full)\.test\.js$/.exec(path)?.[1] ?? 'fast';

/** Returns the stages of a tier. They run one at a time, so that simulations never starve real nodes of CPU time. */
export function listStages(tier: Tier, cores: number): Stage[] {
  const files = readdirSync(join(projectRoot(), 'test'), { encoding: 'utf8', recursive: true })
    .filter((path) => /\.test\.tsx?$/.test(path))
    .map((path) => compiledPathOf(join('test', path)))
    .filter((path) => tierOf(path) === tier)
    .sort();
  // The full tier accepts competition between clusters: it halves the duration, and exposes more races.
  const clusters = Math.max(tier === 'full' ? 2 : 1, Math.floor(cores / CORES_PER_CLUSTER));
  return [
    ...(tier === 'ci' ? [{ name: 'lint', command: 'npm run -s lint' }] : []),
    {
      name: `${tier}:in-process`,
      command: `${mochaWith(cores)} --timeout ${IN_PROCESS_TIMEOUT_MS}`,
      files: files.filter((path) => !REAL_PROCESSES.test(path)),
    },
    {
      name: `${tier}:processes`,
      command: mochaWith(clusters),
      files: files.filter((path) => REAL_PROCESSES.test(path)),
    },
  ];
}
