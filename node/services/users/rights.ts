/** Whether rights allow what is needed: by names, and never by what a request says of itself. */
import type { AccessRequirement, Permission } from '../../../protocol/rights.js';
import { matchesGlob } from '../glob.js';

/** The first need that is not met; undefined when all are. `owns`: the session is the user's. */
export function findMissingPermission(
  permissions: readonly Permission[],
  requirements: readonly AccessRequirement[],
  ownsSession: (session: number) => boolean,
): AccessRequirement | undefined {
  if (permissions.some(({ level }) => level === 'operate')) return undefined;
  return requirements.find(
    (requirement) =>
      !('session' in requirement
        ? ownsSession(requirement.session)
        : permissions.some((permission) => isSatisfiedBy(permission, requirement))),
  );
}

function isSatisfiedBy(
  { level, kind, names }: Permission,
  requirement: Exclude<AccessRequirement, { session: number }>,
): boolean {
  if (!('kind' in requirement)) return level === requirement.level;
  if (level !== requirement.level && !(level === 'write' && requirement.level === 'read')) return false;
  if (kind === 'all') return true;
  if (requirement.kind === 'all' || kind !== requirement.kind) return false;
  if (requirement.name === null) return true;
  // Matching a pattern as if it were a name would let `a?` cover `a*`.
  return requirement.isPattern ? names === requirement.name || names === '*' : matchesGlob(requirement.name, names);
}
