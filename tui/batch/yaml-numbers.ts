/** Numbers in a batch that is YAML. Where a value stands they are what they would be at the prompt: YAML takes the hash 72225e2 and the code 0150 for numbers. */
import { type Document, isPair, isScalar, type Node, type Pair, visit } from 'yaml';
import { isLossless, parseBareNumber } from '../grammar/number.js';
import { getValueWarnings } from '../grammar/value.js';
import type { SourceMessage } from '../yaml-mistakes.js';

/** What stands behind these is a value, whatever it is. */
const VALUE_KEYS: ReadonlySet<string> = new Set(['equals', 'not', 'in']);

/** Makes texts of those in `document` that only look like numbers. `isJson`: there a number is one. */
export function normalizeNumbers(
  document: Document,
  isJson: boolean,
): { readonly notes: readonly SourceMessage[]; readonly errors: readonly SourceMessage[] } {
  const notes: SourceMessage[] = [];
  const errors: SourceMessage[] = [];
  visit(document, {
    Scalar(key, scalar, path) {
      const { source, value, range } = scalar;
      if (key === 'key' || typeof value !== 'number' || source === undefined) return;
      const offset = range?.[0] ?? 0;
      const keys = pathToKeys(path);
      if (!isJson && isValuePath(keys)) {
        if (parseBareNumber(source) === undefined) scalar.value = source;
        // What is expected is compared, and comes back nowhere.
        else if (keys[0] === 'vars')
          for (const message of getValueWarnings({ form: 'bare', text: source })) notes.push({ offset, message });
      } else if (Number.isInteger(value) && !Number.isSafeInteger(value) && !isLossless(source, value)) {
        errors.push({
          offset,
          message: `the number ${source} would be rounded to ${value}: put it in quotes to use it as a string`,
        });
      }
    },
  });
  return { notes, errors };
}

/** The keys that lead to a value. */
function pathToKeys(path: readonly (Document | Node | Pair)[]): string[] {
  return path.flatMap((ancestor) => (isPair(ancestor) && isScalar(ancestor.key) ? [String(ancestor.key.value)] : []));
}

function isValuePath(keys: readonly string[]): boolean {
  return keys[0] === 'vars' || keys.at(-1) === 'expect' || keys.some((key) => VALUE_KEYS.has(key));
}

/** A text that was a number in the file, where a number is wanted: `repeat: ${jobs}` with the variable 1e3. Anything else as it is. */
export function coerceToNumber(value: unknown): unknown {
  const looksNumeric = typeof value === 'string' && /^[-+]?\.?\d/.test(value) && parseBareNumber(value) === undefined;
  return looksNumeric && !Number.isNaN(Number(value)) ? Number(value) : value;
}
