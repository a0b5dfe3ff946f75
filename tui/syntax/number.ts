/** Parses numbers on a command line, and detects those that exceed JavaScript's precision of about 16 digits. */

/** Captures the sign, integer digits, fraction digits and exponent. */
const JSON_NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;

export function parseJsonNumber(text: string): number | undefined {
  return JSON_NUMBER.test(text) ? Number(text) : undefined;
}

/** Parses an unquoted number. Undefined for an ID that only looks numeric: `72225e2`, or too many digits. */
export function parseBareNumber(text: string): number | undefined {
  const number = parseJsonNumber(text);
  // Accept any number in the form in which replies print it, such as 1e-7.
  if (number === undefined || String(number) === text) return number;
  if (/^[^.]*[eE]/.test(text)) return undefined;
  return isLossless(text, number) && (Number.isSafeInteger(number) || !Number.isInteger(number)) ? number : undefined;
}

/** True if `number` has kept every significant digit of `text`. */
export function isLossless(text: string, number: number): boolean {
  return Number.isFinite(number) && normalizeNumber(text) === normalizeNumber(String(number));
}

/** Returns a canonical form of a number: `1.50`, `15e-1` and `1.5` all become `15e-1`. */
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
