/** Interprets the headers Content-Type and Accept (RFC 9110, sections 8.3 and 12.5.1). */

const QUOTED = /"(?:[^"\\]|\\.)*"/g;

/** Returns the type and subtype in lower case, without parameters. */
export const essenceOf = (mediaType: string) => (mediaType.split(';', 1)[0] ?? '').trim().toLowerCase();

/**
 * True if `accept` gives `type` a higher weight than `fallback`. The package `negotiator` breaks ties by specificity
 * and order, so with the default header of Axios it would select JSON for a binary value.
 */
export function prefers(accept: string | undefined, type: string, fallback: string): boolean {
  if (accept === undefined || accept === '*/*') return false;
  const ranges = accept.replace(QUOTED, '').split(',');
  return weightOf(ranges, type) > weightOf(ranges, fallback);
}

/** The most specific range that matches determines the weight. */
function weightOf(ranges: readonly string[], type: string): number {
  for (const pattern of [type, type.replace(/\/.*/, '/*'), '*/*']) {
    const range = ranges.find((candidate) => essenceOf(candidate) === pattern);
    if (range !== undefined) return Number(/;\s*q=([\d.]+)/i.exec(range)?.[1] ?? 1);
  }
  return 0;
}
