/** Finds the name that is closest to a mistyped one, for "did you mean" suggestions. */
import { editDistance } from './edit-distance.js';

const TYPO_LENGTH_MAX = 32;

export function findClosestName(typed: string, names: readonly string[]): string | undefined {
  if (typed.length < 2 || typed.length > TYPO_LENGTH_MAX) return undefined;
  const lowerCase = typed.toLowerCase();
  let best: string | undefined;
  let bestDistance = Math.max(1, Math.floor(typed.length / 3)) + 1;
  for (const name of names) {
    const distance = name.startsWith(lowerCase) ? 0 : editDistance(lowerCase, name);
    if (distance < bestDistance) {
      bestDistance = distance;
      best = name;
    }
  }
  return best;
}

/** The suffix of an error message that suggests the nearest of `names`, or '' if none is near. */
export function didYouMean(typed: string, names: readonly string[], format = (name: string) => name): string {
  const suggestion = findClosestName(typed, names);
  return suggestion === undefined ? '' : `; did you mean ${format(suggestion)}?`;
}
