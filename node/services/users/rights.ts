/** Whether rights allow what is needed: by names, and never by what a request says of itself. */
import type { Need, Right } from '../../../protocol/rights.js';
import { fitsGlob } from '../glob.js';

/** The first need that is not met; undefined when all are. `owns`: the session is the user's. */
export function missingOf(
  rights: readonly Right[],
  needs: readonly Need[],
  owns: (session: number) => boolean,
): Need | undefined {
  if (rights.some(({ level }) => level === 'operate')) return undefined;
  return needs.find((need) => !('session' in need ? owns(need.session) : rights.some((right) => allows(right, need))));
}

function allows({ level, kind, names }: Right, need: Exclude<Need, { session: number }>): boolean {
  if (!('kind' in need)) return level === need.level;
  if (level !== need.level && !(level === 'write' && need.level === 'read')) return false;
  if (kind === 'all') return true;
  if (need.kind === 'all' || kind !== need.kind) return false;
  if (need.name === null) return true;
  // Matching a pattern as if it were a name would let `a?` cover `a*`.
  return need.isPattern ? names === need.name || names === '*' : fitsGlob(need.name, names);
}
