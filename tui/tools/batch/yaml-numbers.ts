/** Makes numbers in a YAML batch file parse as in the CLI. YAML alone would read 72225e2 and 0150 as numbers. */
import { type Document, isPair, isScalar, type Node, type Pair, visit } from 'yaml';
import { isLossless, parseBareNumber } from '../../syntax/number.js';
import { describeAmbiguousNumber } from '../../syntax/value.js';

export interface SourceMessage {
  readonly offset: number;
  readonly message: string;
}

/** Keys of an expectation under which everything, at any depth, is user data. */
const USER_DATA_KEYS: ReadonlySet<string> = new Set(['equals', 'not', 'in']);

/** Converts values that only look like numbers to strings, in place, and returns the errors. JSON keeps its numbers. */
export function normalizeNumbers(document: Document, isJson: boolean): SourceMessage[] {
  const errors: SourceMessage[] = [];
  visit(document, {
    Scalar(key, scalar, path) {
      const { source, value, range } = scalar;
      if (key === 'key' || typeof value !== 'number' || source === undefined) return;
      const offset = range?.[0] ?? 0;
      const keys = pathToKeys(path);
      // An environment variable is text, so 3.10 must stay as it is written.
      if (keys[0] === 'apps' && keys[2] === 'env') scalar.value = source;
      else if (!isJson && isUserDataPath(keys)) {
        if (parseBareNumber(source) === undefined) scalar.value = source;
        const message = isAmbiguityHarmful(keys, path) ? describeAmbiguousNumber(source) : undefined;
        if (message !== undefined) errors.push({ offset, message });
      } else if (Number.isInteger(value) && !Number.isSafeInteger(value) && !isLossless(source, value)) {
        errors.push({
          offset,
          message: `the number ${source} would be rounded to ${value}: put it in quotes to use it as a string`,
        });
      }
    },
  });
  return errors;
}

/**
 * A variable is stored, and `not: 3.10` would pass for the string. Any other expected value fails its step if it has
 * the wrong type. Inside a map or list, a number stays a number.
 */
function isAmbiguityHarmful(keys: readonly string[], path: readonly (Document | Node | Pair)[]): boolean {
  return isPair(path.at(-1)) && (keys[0] === 'vars' ? keys.length === 2 : keys.at(-1) === 'not');
}

function pathToKeys(path: readonly (Document | Node | Pair)[]): string[] {
  return path.flatMap((ancestor) => (isPair(ancestor) && isScalar(ancestor.key) ? [String(ancestor.key.value)] : []));
}

function isUserDataPath(keys: readonly string[]): boolean {
  return keys[0] === 'vars' || keys.at(-1) === 'expect' || keys.some((key) => USER_DATA_KEYS.has(key));
}

/** Converts a numeric string back to a number, as for `repeat: ${jobs}` with 1e3. Other values are unchanged. */
export function coerceToNumber(value: unknown): unknown {
  const looksNumeric = typeof value === 'string' && /^[-+]?\.?\d/.test(value) && parseBareNumber(value) === undefined;
  return looksNumeric && !Number.isNaN(Number(value)) ? Number(value) : value;
}
