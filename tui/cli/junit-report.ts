/**
 * The file of `--junit`. It has an error for each batch file until that file has a result, so that the report is
 * neither stale nor green however this process ends.
 */
import { writeFileSync } from 'node:fs';
import { basename, extname, resolve } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { EXIT } from '../line-mode/exit-code.js';
import { formatJunit, type JunitCase, type JunitSuite } from '../tools/batch/junit.js';
import { STRUCTURED_EXTENSIONS } from '../tools/batch/read.js';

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

export function errorCase(message: string): JunitCase {
  return { name: 'played', outcome: 'error', message };
}
