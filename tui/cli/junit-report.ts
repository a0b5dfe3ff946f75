/**
 * The file of `--junit`. It has an error for each batch file until that file has a result, so that the report is
 * neither stale nor green however this process ends.
 */
import { writeFileSync } from 'node:fs';
import { basename, extname, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { EXIT } from '../line-mode/exit-code.js';
import { tryOr } from '../platform/control-flow.js';
import { STRUCTURED_EXTENSIONS } from '../tools/batch/batch.js';
import { formatJunit, type JunitCase, type JunitSuite } from '../tools/batch/junit.js';
import { createDrillCommand } from '../tools/drill/options.js';

/** Each method writes the file, and throws ConcordError USAGE if it cannot. */
export class JunitReport {
  readonly #path: string | null;
  readonly #name: string;
  readonly #suites: JunitSuite[];

  /** With a null `path`, nothing is written. */
  constructor(path: string | null, name: string, files: readonly string[]) {
    // As in `--junit *.yaml`, where the report's own name is missing.
    const isInput = (report: string) =>
      STRUCTURED_EXTENSIONS.includes(extname(report).toLowerCase()) ||
      files.some((file) => resolve(file) === resolve(report));
    if (path !== null && isInput(path))
      throw new ConcordError('USAGE', `--junit ${path} could overwrite a batch file: name a file such as report.xml`);
    this.#path = path;
    this.#name = name;
    this.#suites = files.map((file) => ({
      name: basename(file, extname(file)),
      ms: 0,
      cases: [errorCase(`${file} did not run to its end`)],
    }));
    this.#write();
  }

  /** Records the result of the file at `index`. If its exit code is not 0, the suite gets an error unless it has one. */
  setResult(index: number, suite: JunitSuite, code: number): void {
    const isGreen = suite.cases.every(({ outcome }) => outcome === 'passed' || outcome === 'skipped');
    const message = code === EXIT.interrupted ? 'the run was interrupted' : `the run ended with exit code ${code}`;
    this.#suites[index] =
      isGreen && code !== EXIT.ok ? { ...suite, cases: [...suite.cases, errorCase(message)] } : suite;
    this.#write();
  }

  /** Records why the file at `index` has no result. */
  setError(index: number, text: string): void {
    const [message = ''] = text.split('\n');
    const { name } = this.#suites[index] as JunitSuite;
    this.#suites[index] = { name, ms: 0, cases: [{ ...errorCase(message), text }] };
    this.#write();
  }

  #write(): void {
    if (this.#path === null) return;
    try {
      writeFileSync(this.#path, formatJunit(this.#name, this.#suites));
    } catch (error) {
      throw new ConcordError('USAGE', `cannot write ${this.#path}: ${describeSystemError(error)}`);
    }
  }
}

/**
 * Replaces the report that the arguments of `run` or `drill` name, even if they are invalid: Commander stops at the
 * first mistake, which can precede `--junit`. A failure is ignored, because the subcommand reports it.
 */
export function resetJunitReport(args: readonly string[]): void {
  // `--junit` is read by itself, so that an option without its value cannot consume it.
  const reports = parseArgs({ args, options: { junit: { type: 'string' } }, strict: false, tokens: true })
    .tokens.filter((token) => token.kind === 'option')
    .filter(({ name }) => name === 'junit');
  const path = reports.at(-1)?.value;
  const others = args.filter((_, i) =>
    reports.every(({ index, inlineValue }) => i !== index && (inlineValue || i !== index + 1)),
  );
  const isRunner = (word: string) => word === 'run' || word === 'drill';
  const declared = createDrillCommand().options;
  // An unknown option before the subcommand can have a value too, as in `--conect host run`.
  const hasValue = (flag: string, i: number) =>
    declared.find(({ long }) => long === flag)?.required ?? !isRunner(others[i + 1] ?? '');
  const withValue = others.filter((arg, i) => /^--[\w-]+$/.test(arg) && hasValue(arg, i));
  const options = Object.fromEntries(withValue.map((flag) => [flag.slice(2), { type: 'string' as const }]));
  const [word = '', ...files] = parseArgs({ args: others, options, strict: false }).positionals;
  if (path === undefined || !isRunner(word) || others.includes('--help') || others.includes('-h')) return;
  // In `run --junit steps.txt`, the report's own name is missing.
  if (files.length === 0 && extname(path) !== '.xml') return;
  tryOr(() => new JunitReport(path, word === 'run' ? 'batches' : 'drills', files.length > 0 ? files : [word]), null);
}

export function errorCase(message: string): JunitCase {
  return { name: 'runs to its end', outcome: 'error', message };
}
