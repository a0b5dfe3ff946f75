/** Reads the counts, durations and texts of a batch file, which can be literals or refer to variables in `vars`. */

import { formatWholeDays, WAIT_MS_MAX } from '../../syntax/limits.js';
import { parseDuration, parseWaitTime } from '../../syntax/value.js';
import type { BatchErrors, BatchSource, ValuePath } from './source.js';
import { asText, interpolateText, MissingVariableError, parseTemplate } from './template.js';
import { reportUndefinedVariable } from './undefined-variables.js';
import { coerceToNumber } from './yaml-numbers.js';

/** Variables that the runner sets: the repeat counter, the client's name and the number of the client's copy. */
export const BUILT_IN_VARIABLES: readonly string[] = ['i', 'client', 'index'];

interface QuantityContext {
  readonly source: BatchSource;
  readonly errors: BatchErrors;
  readonly overrides: ReadonlyMap<string, unknown>;
  readonly hasDroppedParts: boolean;
}

export class QuantityReader {
  readonly variables: ReadonlyMap<string, unknown>;
  /** If true, the number of copies of a client, and so their names, may be unknown. */
  hasInvalidCount = false;
  readonly #context: QuantityContext;

  constructor(variables: ReadonlyMap<string, unknown>, context: QuantityContext) {
    this.variables = variables;
    this.#context = context;
  }

  readCount(raw: unknown, path: ValuePath, max: number): number {
    const value = coerceToNumber(this.#substituteVariables(raw, path));
    if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= max) return value;
    if (value !== undefined)
      this.#reject(raw, path, `expected an integer from 1 to ${max}, got ${JSON.stringify(value)}`);
    this.hasInvalidCount ||= path.at(-1) === 'count';
    return 1;
  }

  /** Returns `fallback_ms` after recording an error. */
  readDuration_ms(raw: unknown, path: ValuePath, fallback_ms = 0): number {
    const value = this.#substituteVariables(raw, path);
    const ms = typeof value === 'string' ? parseWaitTime(value) : undefined;
    if (ms !== undefined) return ms;
    const isTooLong = typeof value === 'string' && parseDuration(value) !== undefined;
    const expected = isTooLong ? `of at most ${formatWholeDays(WAIT_MS_MAX)}` : 'such as 200ms, 5s or 2m';
    const advice = typeof value === 'number' ? `: add a unit, as in ${value}s or ${value}ms` : '';
    if (value !== undefined)
      this.#reject(raw, path, `expected a duration ${expected}, got ${JSON.stringify(value)}${advice}`);
    return fallback_ms;
  }

  readText(raw: string, path: ValuePath): string {
    return asText(this.#substituteVariables(raw, path, 'this text') ?? '');
  }

  /** Reports a wrong value of a variable once: at its definition, or at its first use if `--set` gave the value. */
  rejectVariable(name: string, usePath: ValuePath, message: string): void {
    const { source, errors, overrides } = this.#context;
    const use = source.locate(usePath);
    if (overrides.has(name) || !source.has(['vars', name])) errors.addOnce(name, use, message);
    else errors.addOnce(name, source.locate(['vars', name]), `invalid ${name} for line ${use.line}: ${message}`);
  }

  #reject(raw: unknown, path: ValuePath, message: string): void {
    const [, name] = /^\$\{(\w+)\}$/.exec(String(raw)) ?? [];
    if (name === undefined) this.#context.errors.add(this.#context.source.locate(path), message);
    else this.rejectVariable(name, path, message);
  }

  /** Returns undefined after recording an error. */
  #substituteVariables(raw: unknown, path: ValuePath, subject = 'a count or duration'): unknown {
    if (typeof raw !== 'string') return raw;
    try {
      return interpolateText(parseTemplate(raw), (name) => this.variables.get(name));
    } catch (error) {
      const { source, errors, hasDroppedParts } = this.#context;
      if (!(error instanceof MissingVariableError)) errors.add(source.locate(path), (error as Error).message);
      else if (!hasDroppedParts) {
        const definitions = new Map([...this.variables.keys()].map((name) => [name, ['vars', name]]));
        const problem = `${error.message}: ${subject} can use only variables from \`vars\``;
        reportUndefinedVariable(
          { name: error.variable, location: source.locate(path), problem },
          definitions,
          this.#context,
        );
      }
      return undefined;
    }
  }
}
