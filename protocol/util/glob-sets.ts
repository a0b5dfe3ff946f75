/**
 * Compares the sets of names that glob patterns with `*` and `?` match. No function backtracks, so the time is at most
 * proportional to the product of the two lengths.
 */

type CharacterTest = (inPattern: string, inText: string) => boolean;

const canBeEqual: CharacterTest = (a, b) => a === b || a === '?' || b === '?';

/** True if `pattern` matches a name that starts with `prefix`, in which `*` and `?` are ordinary characters. */
export function canMatchPrefix(pattern: string, prefix: string): boolean {
  const star = pattern.indexOf('*');
  const head = pattern.slice(0, star < 0 ? prefix.length : Math.min(star, prefix.length));
  return (star >= 0 || head.length === prefix.length) && fitsAt(head, prefix, 0, (a, b) => a === b || a === '?');
}

/** True if at least one name matches both patterns. */
export function hasCommonName(a: string, b: string): boolean {
  if (!a.includes('*')) return fits(b, a, canBeEqual);
  if (!b.includes('*')) return fits(a, b, canBeEqual);
  // The stars of each pattern can absorb the middle of the other, so only the two ends can conflict.
  const length = Math.min(a.indexOf('*'), b.indexOf('*'));
  const tail = Math.min(a.length - a.lastIndexOf('*'), b.length - b.lastIndexOf('*')) - 1;
  return (
    fitsAt(a.slice(0, length), b, 0, canBeEqual) && fitsAt(a.slice(a.length - tail), b, b.length - tail, canBeEqual)
  );
}

/** True only if `outer` matches every name that `inner` matches. Misses rare equivalences, such as `?*` and `*?`. */
export function isPatternWithin(inner: string, outer: string): boolean {
  return fits(outer, inner, (a, b) => a === b || (a === '?' && b !== '*'));
}

function fits(pattern: string, text: string, test: CharacterTest): boolean {
  const [first = '', ...middle] = pattern.split(/\*+/);
  const last = middle.pop();
  if (last === undefined) return first.length === text.length && fitsAt(first, text, 0, test);
  const end = text.length - last.length;
  if (end < first.length || !fitsAt(first, text, 0, test) || !fitsAt(last, text, end, test)) return false;
  // The leftmost match of a segment leaves the most characters for the following segments.
  let offset = first.length;
  for (const segment of middle) {
    while (offset + segment.length <= end && !fitsAt(segment, text, offset, test)) offset++;
    offset += segment.length;
    if (offset > end) return false;
  }
  return true;
}

function fitsAt(segment: string, text: string, start: number, test: CharacterTest): boolean {
  for (let i = 0; i < segment.length; i++) if (!test(segment.charAt(i), text.charAt(start + i))) return false;
  return true;
}
