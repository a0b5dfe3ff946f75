/** Numbers as they are typed. JavaScript holds some 16 digits of one: what has more is told apart from what is a number. */

/** A number of JSON: its sign, the digits before and behind the point, and the power of ten. */
const JSON_NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;

/** The number that `text` is in JSON, rounded where it has to be; undefined when it is none. */
export function parseJsonNumber(text: string): number | undefined {
  return JSON_NUMBER.test(text) ? Number(text) : undefined;
}

/**
 * The number that a value is which was typed as `text`, without quotes or brackets. Ids and versions are texts that only look like numbers: undefined for
 * `72225e2`, a short hash, and for whatever has more digits than a number holds.
 */
export function parseBareNumber(text: string): number | undefined {
  const number = parseJsonNumber(text);
  // As replies write it: 1e-7.
  if (number === undefined || String(number) === text) return number;
  if (/^[^.]*[eE]/.test(text)) return undefined;
  return isLossless(text, number) && (Number.isSafeInteger(number) || !Number.isInteger(number)) ? number : undefined;
}

/** True when `number` has all digits of the `text` that it was. */
export function isLossless(text: string, number: number): boolean {
  return Number.isFinite(number) && normalizeNumber(text) === normalizeNumber(String(number));
}

/** The same for all spellings of a number: `1.50`, `15e-1` and `1.5` are 15 tenths. */
function normalizeNumber(text: string): string {
  const [, sign = '', integer = '', fraction = '', exponent = '0'] = JSON_NUMBER.exec(text) ?? [];
  const digits = integer + fraction;
  let [start, end] = [0, digits.length];
  while (digits[start] === '0') start++;
  while (end > start && digits[end - 1] === '0') end--;
  return start === end
    ? '0'
    : `${sign}${digits.slice(start, end)}e${Number(exponent) - fraction.length + digits.length - end}`;
}
