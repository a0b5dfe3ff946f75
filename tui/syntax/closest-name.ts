/** Finds the name that is closest to a mistyped one, for "did you mean" suggestions. */
import { editDistance } from '../../protocol/util/edit-distance.js';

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
