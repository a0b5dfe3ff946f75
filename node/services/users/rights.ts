/** Whether rights allow what is needed: by names, and never by what a request says of itself. */
import type { AccessRequirement, Permission } from '../../../protocol/rights.js';
import { matchesGlob } from '../glob.js';

/** The first need that is not met; undefined when all are. `owns`: the session is the user's. */
export function missingOf(
  rights: readonly Permission[],
  needs: readonly AccessRequirement[],
  owns: (session: number) => boolean,
): AccessRequirement | undefined {
  if (rights.some(({ level }) => level === 'operate')) return undefined;
  return needs.find((need) => !('session' in need ? owns(need.session) : rights.some((right) => allows(right, need))));
}

function allows({ level, kind, names }: Permission, need: Exclude<AccessRequirement, { session: number }>): boolean {
  if (!('kind' in need)) return level === need.level;
  if (level !== need.level && !(level === 'write' && need.level === 'read')) return false;
  if (kind === 'all') return true;
  if (need.kind === 'all' || kind !== need.kind) return false;
  if (need.name === null) return true;
  // Matching a pattern as if it were a name would let `a?` cover `a*`.
  return need.isPattern ? names === need.name || names === '*' : matchesGlob(need.name, names);
}
