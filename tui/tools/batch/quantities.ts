/** Reads the counts and durations of a batch file, which can be literals or refer to variables in `vars`. */

import { parseWaitTime } from '../../syntax/value.js';
import type { BatchErrors, BatchSource, ValuePath } from './source.js';
import { interpolateText, MissingVariableError, parseTemplate } from './template.js';
import { coerceToNumber } from './yaml-numbers.js';

/** Variables that the runner sets: the repeat counter, the client's name and the number of the client's copy. */
export const BUILT_IN_VARIABLES: readonly string[] = ['i', 'client', 'index'];

export class QuantityReader {
  readonly variables: ReadonlyMap<string, unknown>;
  readonly #source: BatchSource;
  readonly #errors: BatchErrors;

  constructor(variables: ReadonlyMap<string, unknown>, source: BatchSource, errors: BatchErrors) {
    this.variables = variables;
    this.#source = source;
    this.#errors = errors;
  }

  readCount(raw: unknown, path: ValuePath, max: number): number {
    const value = coerceToNumber(this.#substituteVariables(raw, path));
    if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= max) return value;
    if (value !== undefined)
      this.#errors.add(this.#source.locate(path), `expected an integer from 1 to ${max}, got ${JSON.stringify(value)}`);
    return 1;
  }

  readDuration_ms(raw: unknown, path: ValuePath): number {
    const value = this.#substituteVariables(raw, path);
    const ms = typeof value === 'string' ? parseWaitTime(value) : undefined;
    if (ms !== undefined) return ms;
    if (value !== undefined)
      this.#errors.add(
        this.#source.locate(path),
        `expected a duration such as 200ms, 5s or 2m, got ${JSON.stringify(value)}`,
      );
    return 0;
  }

  /** Returns undefined after recording an error. */
  #substituteVariables(raw: unknown, path: ValuePath): unknown {
    if (typeof raw !== 'string') return raw;
    try {
      return interpolateText(parseTemplate(raw), (name) => this.variables.get(name));
    } catch (error) {
      const message =
        error instanceof MissingVariableError
          ? `${error.message}: a count or duration can use only variables from \`vars\``
          : (error as Error).message;
      this.#errors.add(this.#source.locate(path), message);
      return undefined;
    }
  }
}
