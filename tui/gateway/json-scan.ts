/**
 * Checks a JSON text before `JSON.parse`, in one pass that builds no values. It refuses what the CLI's parser refuses,
 * except equal keys inside a value. That parser would block the event loop for seconds on a large body.
 */
import { LIMITS } from '../../protocol/limits.js';
import { readJson } from '../syntax/json.js';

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
/** The longest name of a field or of a job's header, in quotes, with every character escaped. */
const QUOTED_NAME_LENGTH_MAX = 6 * LIMITS.name_length_max + 2;
/** The fields that take any JSON value. The keys in such a value are the caller's data. */
const VALUE_FIELDS = new Set(['body', 'result', 'progress']);

/** An array or object that is open. */
interface Level {
  keyCount: number;
  /** The names of the request's fields at this level so far. Undefined inside a value. */
  readonly fields: Set<string> | undefined;
  /** True if the keys of the current item are fields of the request. */
  itemHasFields: boolean;
}

const isDigit = (char = '') => char >= '0' && char <= '9';
const isZeroOrInfinite = (number: number) => number === 0 || number > Number.MAX_VALUE;

/**
 * Returns the number of items, including the keys of objects. Leaves syntax errors to `JSON.parse`. `hasFields` is false
 * if the whole text is one value.
 */
export function scanJson(text: string, items_max: number, hasFields = false): number {
  const levels: Level[] = [];
  let items = 1;
  let lastString = '';
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') {
      const start = at;
      at = findClosingQuote(text, start);
      lastString = at - start < QUOTED_NAME_LENGTH_MAX ? text.slice(start, at + 1) : '';
    } else if (char === '[' || char === '{') {
      if (text[at + 1] !== ']' && text[at + 1] !== '}') items++;
      const itemHasFields = levels.at(-1)?.itemHasFields ?? hasFields;
      const fields = itemHasFields ? new Set<string>() : undefined;
      if (levels.push({ keyCount: 0, fields, itemHasFields }) > LIMITS.depth_max + ENVELOPE_DEPTH)
        throw new Error(`brackets are nested too deeply (maximum: ${LIMITS.depth_max} levels)`);
    } else if (char === ']' || char === '}') levels.pop();
    else if (char === ',' || char === ':') {
      items++;
      if (char === ':') checkKey(lastString, levels.at(-1));
      lastString = '';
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

/** `quoted` is empty if the key is too long to be a name. */
function checkKey(quoted: string, level: Level | undefined): void {
  // `JSON.parse` fails at a colon outside brackets.
  if (level === undefined) return;
  if (++level.keyCount > KEYS_MAX) throw new RangeError(`an object has more than ${KEYS_MAX} keys`);
  if (quoted === '"__proto__"' || (quoted.includes('\\u00') && JSON.parse(quoted) === '__proto__'))
    throw new Error('__proto__ is not allowed as an object key');
  if (level.fields === undefined || quoted === '') return;
  const name: string = quoted.includes('\\') ? JSON.parse(quoted) : quoted.slice(1, -1);
  if (level.fields.has(name)) throw new Error(`the field ${JSON.stringify(name)} appears twice: remove one`);
  level.fields.add(name);
  level.itemHasFields = !VALUE_FIELDS.has(name);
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
