/** Did you mean ...: the nearest of some names to one that was mistyped. */
import { editDistance } from '../../protocol/edit-distance.js';

/** Longer texts are nobody's mistyped name. */
const LENGTH_MAX = 32;

/** The one of `names` that `typed` was most likely meant to be, or undefined. */
export function nearest(typed: string, names: readonly string[]): string | undefined {
  if (typed.length < 2 || typed.length > LENGTH_MAX) return undefined;
  const wanted = typed.toLowerCase();
  let best: string | undefined;
  let least = Math.max(1, Math.floor(typed.length / 3)) + 1;
  for (const name of names) {
    const away = name.startsWith(wanted) ? 0 : editDistance(wanted, name);
    if (away < least) {
      least = away;
      best = name;
    }
  }
  return best;
}
