/** Checks permissions by the names of the resources that a request uses, never by what the request claims. */
import {
  type AccessRequirement,
  includesLevel,
  type Permission,
} from '../../protocol/schema/primitives/permissions.js';
import { queueAccessToKey } from '../../protocol/schema/services/queues/bullmq-access.js';
import { matchesGlob } from './glob.js';

export function findMissingPermission(
  permissions: readonly Permission[],
  requirements: readonly AccessRequirement[],
  ownsSession: (session: number) => boolean,
): AccessRequirement | undefined {
  if (permissions.some(({ level }) => level === 'operate')) return undefined;
  const isMet = (requirement: AccessRequirement): boolean =>
    'session' in requirement
      ? ownsSession(requirement.session)
      : permissions.some((permission) => isSatisfiedBy(permission, requirement)) ||
        alternativesOf(requirement).some(isMet);
  return requirements.find((requirement) => !isMet(requirement));
}

/** Returns the other access that meets a requirement. */
export function alternativesOf(requirement: AccessRequirement): readonly AccessRequirement[] {
  if (!('name' in requirement) || requirement.name === null) return [];
  const { level, kind, name, or, isPrefix, isPattern } = requirement;
  return or ?? (kind === 'key' && !isPrefix && !isPattern ? queueAccessToKey(name, level) : []);
}

function isSatisfiedBy(permission: Permission, requirement: Exclude<AccessRequirement, { session: number }>): boolean {
  if (!includesLevel(permission, requirement.level)) return false;
  const { kind, names } = permission;
  if (!('kind' in requirement) || kind === 'all') return true;
  if (requirement.kind === 'all' || kind !== requirement.kind) return false;
  if (requirement.name === null) return true;
  // A final `*` that matches the end of a prefix also matches anything that follows the prefix.
  if (requirement.isPrefix && !names.endsWith('*')) return false;
  // Compare patterns literally, because matching a pattern as if it were a name would let `a?` cover `a*`.
  return requirement.isPattern ? names === requirement.name || names === '*' : matchesGlob(requirement.name, names);
}
