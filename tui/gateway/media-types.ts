/** Interprets the headers Content-Type and Accept (RFC 9110, sections 8.3 and 12.5.1). */

const QUOTED = /"(?:[^"\\]|\\.)*"/g;
/** The only parameter that a response of the gateway has, or implies. */
const OWN_PARAMETER = 'charset=utf-8';

interface MediaRange {
  readonly essence: string;
  readonly parameters: readonly string[];
  readonly weight: number;
}

/** Returns the type and subtype in lower case, without parameters. */
export const essenceOf = (mediaType: string) => (mediaType.split(';', 1)[0] ?? '').trim().toLowerCase();

/**
 * True if `accept` gives `type` a higher weight than `fallback`. The package `negotiator` breaks ties by specificity
 * and order, so with the default header of Axios it would select JSON for a binary value.
 */
export function prefers(accept: string | undefined, type: string, fallback: string): boolean {
  if (accept === undefined || accept === '*/*') return false;
  const ranges = accept
    .toLowerCase()
    .replace(QUOTED, (text) => text.replace(/[",;]/g, ''))
    .split(',')
    .map(parseRange);
  return weightOf(ranges, patternsOf(type)) > weightOf(ranges, patternsOf(fallback));
}

/** An invalid weight counts as 1, the default. */
function parseRange(range: string): MediaRange {
  const [essence = '', ...rest] = range.split(';').map((part) => part.trim());
  const weight = Number.parseFloat(rest.find((part) => part.startsWith('q='))?.slice(2) ?? '');
  const parameters = rest.filter((part) => part !== '' && !part.startsWith('q='));
  return { essence, parameters, weight: weight >= 0 && weight < 1 ? weight : 1 };
}

/** `patterns` go from the most specific to the least, and the most specific range that matches gives the weight. */
function weightOf(ranges: readonly MediaRange[], [pattern, ...wider]: readonly string[]): number {
  if (pattern === undefined) return 0;
  const candidates = ranges.filter(({ essence }) => essence === pattern);
  const matching = candidates.filter(({ parameters }) => parameters.every((text) => text === OWN_PARAMETER));
  const best = matching.find(({ parameters }) => parameters.length > 0) ?? matching[0];
  // A range with a foreign parameter, such as `version=2`, still asks for its type, but cannot exclude it.
  return best?.weight ?? Math.max(candidates[0]?.weight ?? 0, weightOf(ranges, wider));
}

const patternsOf = (type: string) => [type, type.replace(/\/.*/, '/*'), '*/*'];
