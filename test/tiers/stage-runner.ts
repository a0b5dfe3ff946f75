/** Runs the stages of a tier, and stores their results for the summary and for a rerun of the failed files. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { tryOr } from '../../tui/platform/control-flow.js';
import { type RunOptions, runSuite, type SuiteResult } from '../suites/runner.js';
import type { Stage } from './stages.js';

export interface FileResult {
  /** The number of tests that passed. */
  readonly passed: number;
  /** The title and the first line of the error, for each failed test or hook. */
  readonly failures: readonly string[];
  /** The total duration of the tests and hooks. */
  readonly duration_ms: number;
}

/** The results by the path of their test file. A file that did not run has none. */
type FileResults = Readonly<Record<string, FileResult>>;

export interface StageResult extends SuiteResult {
  readonly files: FileResults;
  /** The files without a result. After an uncaught error or the crash of a worker, mocha does not report every file. */
  readonly unreported?: readonly string[];
}

/** Only ends a stage that hangs. */
const STAGE_LIMIT_MINUTES = 90;
const NO_TESTS: FileResult = { passed: 0, failures: [], duration_ms: 0 };

const readJson = <T>(path: string, fallback: T): T => tryOr(() => JSON.parse(readFileSync(path, 'utf8')), fallback);
const hasPassed = (result?: FileResult) => result?.failures.length === 0;

export class StageRunner {
  readonly #directory: string;
  readonly #options: RunOptions;

  /** `directory` holds the results. */
  constructor(directory: string, options: RunOptions) {
    this.#directory = directory;
    this.#options = options;
  }

  /** Returns the result of the stage's last run. */
  resultOf(stage: Stage): StageResult {
    const none = { name: stage.name, outcome: 'omitted', reason: 'did not run', seconds: 0, files: {} } as const;
    return readJson<StageResult>(this.#pathOf(stage), none);
  }

  /** Runs every stage, also after a failure. */
  async run(stages: readonly Stage[]): Promise<void> {
    for (const stage of stages) rmSync(this.#pathOf(stage), { force: true });
    await this.runFailed(stages);
  }

  /** Runs only what has not passed since the last `run()`. */
  async runFailed(stages: readonly Stage[]): Promise<void> {
    mkdirSync(this.#directory, { recursive: true });
    for (const stage of stages) {
      const previous = this.resultOf(stage);
      const files = stage.files?.filter((path) => !hasPassed(previous.files[path]));
      if (previous.outcome === 'passed' && !files?.length) continue;
      const kept = Object.fromEntries(Object.entries(previous.files).filter(([, file]) => hasPassed(file)));
      // If the stage has failed although all its files passed, any of them can be the cause.
      const result = await this.#runStage(files?.length ? { ...stage, files } : stage);
      writeFileSync(this.#pathOf(stage), JSON.stringify({ ...result, files: { ...kept, ...result.files } }));
    }
  }

  async #runStage({ name, command, files }: Stage): Promise<StageResult> {
    const report = join(this.#directory, `${name}.report`);
    const args = files ? ['--reporter', './test/tiers/reporter.cjs', '-O', `output=${report}`, ...files] : [];
    // The whole command line would fill the screen with paths.
    const print = () => this.#options.print(`\n== ${name}${files ? ` (test files: ${files.length})` : ''}`);
    rmSync(report, { force: true });
    const result = await runSuite({ name, command, args, minutes: STAGE_LIMIT_MINUTES }, { ...this.#options, print });
    const reported = readJson<FileResults | null>(report, null);
    if (files === undefined) return { ...result, files: {} };
    if (result.outcome !== 'passed')
      return { ...result, files: reported ?? {}, unreported: files.filter((path) => !reported?.[path]) };
    if (reported === null) return { ...result, outcome: 'failed', reason: 'exited before its last test', files: {} };
    // The reporter does not see a file whose tests are all left out.
    return { ...result, files: Object.fromEntries(files.map((path) => [path, reported[path] ?? NO_TESTS])) };
  }

  #pathOf({ name }: Stage): string {
    return join(this.#directory, `${name}.json`);
  }
}
