/** Variables of a batch, and the quantities that are written with them. */

import { parseWaitTime } from '../grammar/value.js';
import type { BatchErrors, BatchSource, ValuePath } from './source.js';
import { fillText, MissingVariableError, parseTemplate } from './template.js';
import { coerceToNumber } from './yaml-numbers.js';

/** Names that the runner gives values to: the count of a repeat, the client's name, the number of its copy. */
export const BUILT_IN_VARIABLES: readonly string[] = ['i', 'client', 'index'];

/** Numbers and durations as they are written or as variables of the file have them. */
export class QuantityReader {
  readonly variables: ReadonlyMap<string, unknown>;
  readonly #source: BatchSource;
  readonly #errors: BatchErrors;

  constructor(variables: ReadonlyMap<string, unknown>, source: BatchSource, errors: BatchErrors) {
    this.variables = variables;
    this.#source = source;
    this.#errors = errors;
  }

  /** A whole number of 1 to `max`. */
  readCount(raw: unknown, path: ValuePath, max: number): number {
    const value = coerceToNumber(this.#resolve(raw, path));
    if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= max) return value;
    if (value !== undefined)
      this.#errors.add(this.#source.locate(path), `expected an integer from 1 to ${max}, got ${JSON.stringify(value)}`);
    return 1;
  }

  /** Milliseconds. */
  readDuration_ms(raw: unknown, path: ValuePath): number {
    const value = this.#resolve(raw, path);
    const ms = typeof value === 'string' ? parseWaitTime(value) : undefined;
    if (ms !== undefined) return ms;
    if (value !== undefined)
      this.#errors.add(
        this.#source.locate(path),
        `expected a duration such as 200ms, 5s or 2m, got ${JSON.stringify(value)}`,
      );
    return 0;
  }

  /** undefined after a mistake. */
  #resolve(raw: unknown, path: ValuePath): unknown {
    if (typeof raw !== 'string') return raw;
    try {
      return fillText(parseTemplate(raw), (name) => this.variables.get(name));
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
