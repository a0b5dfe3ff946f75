/**
 * Checks a JSON text before `JSON.parse`, in one pass that builds no values. It refuses what the CLI's parser refuses,
 * except equal keys. That parser would block the event loop for seconds on a large body.
 */
import { LIMITS } from '../../../protocol/limits.js';
import { readJson } from '../../syntax/json.js';

/** The levels of `{ "jobs": [{ "body": ... }] }`, which do not count towards the depth of a value. */
const ENVELOPE_DEPTH = 3;
/** Each item takes at least one byte of a command. */
export const FIELDS_ITEMS_MAX = LIMITS.body_bytes_max;
/** Bytes and dates have three items in JSON. The library reports the exact limit. */
export const VALUE_ITEMS_MAX = 3 * LIMITS.items_max;
/** More than a value can have, even as the JSON text of a BullMQ job, which needs 8 bytes for most keys. */
const KEYS_MAX = LIMITS.frame_bytes_max / 8;
/** A number of this length without a large exponent is never rounded. */
const EXACT_NUMBER_LENGTH = 15;
/** `__proto__` in quotes, with every character escaped. */
const PROTO_LENGTH_MAX = 56;

const isDigit = (char = '') => char >= '0' && char <= '9';
const isZeroOrInfinite = (number: number) => number === 0 || number > Number.MAX_VALUE;

/** Returns the number of items, including the keys of objects. Leaves syntax errors to `JSON.parse`. */
export function scanJson(text: string, items_max: number): number {
  /** The number of keys in each array or object that is open. */
  const keyCounts: number[] = [];
  let items = 1;
  let lastString = '';
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') {
      const start = at;
      at = findClosingQuote(text, start);
      lastString = at - start < PROTO_LENGTH_MAX ? text.slice(start, at + 1) : '';
    } else if (char === '[' || char === '{') {
      if (text[at + 1] !== ']' && text[at + 1] !== '}') items++;
      if (keyCounts.push(0) > LIMITS.depth_max + ENVELOPE_DEPTH)
        throw new Error(`brackets are nested too deeply (maximum: ${LIMITS.depth_max} levels)`);
    } else if (char === ']' || char === '}') keyCounts.pop();
    else if (char === ',' || char === ':') {
      items++;
      if (char === ':') checkKey(lastString, keyCounts);
    } else if (isDigit(char)) at = skipNumber(text, at) - 1;
    if (items > items_max)
      throw new RangeError(`it has more than ${items_max} items: send a long list as a string of JSON text`);
  }
  return items;
}

/**
 * Returns the length of `text` if the string does not end. A search is many times faster than a loop over its
 * characters.
 */
function findClosingQuote(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - backslashes - 1] === '\\') backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return text.length;
}

function checkKey(quoted: string, keyCounts: number[]): void {
  const count = (keyCounts.pop() ?? 0) + 1;
  if (count > KEYS_MAX) throw new RangeError(`an object has more than ${KEYS_MAX} keys`);
  keyCounts.push(count);
  if (quoted === '"__proto__"' || (quoted.includes('\\u00') && JSON.parse(quoted) === '__proto__'))
    throw new Error('__proto__ is not allowed as an object key');
}

function skipNumber(text: string, start: number): number {
  let end = start;
  while (isDigit(text[end])) end++;
  const digitsEnd = end;
  while (end < text.length && '0123456789.eE+-'.includes(text[end] as string)) end++;
  if (end - start > EXACT_NUMBER_LENGTH || (end > digitsEnd && isZeroOrInfinite(Number(text.slice(start, end))))) {
    const { valueError } = readJson(text, text[start - 1] === '-' ? start - 1 : start);
    if (valueError !== undefined) throw valueError;
  }
  return end;
}
