/** Defines user permissions and the access that requests require, both based on resource names. */

export const RESOURCE_KINDS = ['queue', 'lock', 'sem', 'key', 'file'] as const;
export type ResourceKind = (typeof RESOURCE_KINDS)[number];

/** `operate` permits everything. `join` only lets an invited node join. `backup` only permits taking backups. */
export const PERMISSION_LEVELS = ['read', 'write', 'operate', 'join', 'backup'] as const;
export type PermissionLevel = (typeof PERMISSION_LEVELS)[number];

/** One permission of a user. The level `write` includes `read`. */
export interface Permission {
  readonly level: PermissionLevel;
  /** `all` covers every resource kind, and requests such as listings. '' for a level that does not apply to names. */
  readonly kind: ResourceKind | 'all' | '';
  /** A glob pattern, in which `*` matches any string and `?` matches any character. */
  readonly names: string;
}

/** One access that a request requires. A request is authorized only if all its requirements are met. */
export type AccessRequirement =
  /** Access to one name, or to every name that matches `name` (`isPattern`) or starts with it (`isPrefix`). */
  | {
      readonly level: 'read' | 'write';
      readonly kind: ResourceKind;
      readonly name: string;
      readonly isPattern?: true;
      readonly isPrefix?: true;
    }
  /** Access to at least one name of this kind. Used for file chunks, which belong to no path. */
  | { readonly level: 'read' | 'write'; readonly kind: ResourceKind; readonly name: null }
  /** Read access to everything, for listings and node state. */
  | { readonly level: 'read'; readonly kind: 'all' }
  | { readonly level: 'operate' | 'join' | 'backup' }
  /** The session must belong to the user. */
  | { readonly session: number };

/** The empty list of requirements, for operations that every authenticated user may run. */
export const NO_PERMISSION: readonly AccessRequirement[] = [];
export const OPERATE_ACCESS: readonly AccessRequirement[] = [{ level: 'operate' }];
export const BACKUP_ACCESS: readonly AccessRequirement[] = [{ level: 'backup' }];
export const READ_ALL_ACCESS: readonly AccessRequirement[] = [{ level: 'read', kind: 'all' }];

/** The access that an operation requires: fixed, or derived from the envelope's name or the decoded argument. */
export type AccessRule<A> =
  | readonly AccessRequirement[]
  | { readonly fromName: (name: string) => AccessRequirement }
  | ((argument: A, name: string) => readonly AccessRequirement[]);

export const readAccess = (kind: ResourceKind, name: string): AccessRequirement => ({ level: 'read', kind, name });
export const writeAccess = (kind: ResourceKind, name: string): AccessRequirement => ({ level: 'write', kind, name });

export const patternReadAccess = (kind: ResourceKind, pattern: string): AccessRequirement => ({
  level: 'read',
  kind,
  name: pattern,
  isPattern: true,
});

/** Formats a requirement for the error message of a rejected request, such as `write queue=jobs`. */
export function formatRequirement(requirement: AccessRequirement): string {
  if ('session' in requirement) return `ownership of session ${requirement.session}`;
  if (!('kind' in requirement)) return requirement.level;
  if (requirement.kind === 'all') return `${requirement.level} all`;
  return `${requirement.level} ${requirement.kind}=${requirement.name ?? '...'}${'isPrefix' in requirement ? '*' : ''}`;
}

/** Formats permissions in CLI syntax, such as `write queue=jobs* key=img:* read key=conf:*`. */
export function formatPermissions(permissions: readonly Permission[]): string {
  let level = '';
  const tokens = permissions.flatMap((permission) => {
    const target =
      permission.kind === '' ? [] : [permission.kind === 'all' ? 'all' : `${permission.kind}=${permission.names}`];
    const levelPrefix = permission.level === level ? [] : [permission.level];
    level = permission.level;
    return [...levelPrefix, ...target];
  });
  return tokens.join(' ');
}

/** Parses permissions from CLI arguments. Returns an error message if they are invalid. */
export function parsePermissions(tokens: readonly string[]): readonly Permission[] | string {
  const permissions: Permission[] = [];
  let level: 'read' | 'write' | null = null;
  let needsTarget = false;
  for (const token of tokens) {
    if (token === 'operate' || token === 'backup') permissions.push({ level: token, kind: '', names: '' });
    else if (token === 'read' || token === 'write') {
      if (needsTarget)
        return `the permission \`${level}\` needs a target, such as \`${level} queue=jobs*\` or \`${level} all\``;
      level = token;
      needsTarget = true;
    } else {
      const [, kind = '', names = ''] = /^([^=]*)(?:=(.*))?$/s.exec(token) ?? [];
      const isAll = token === 'all';
      if (level === null) return `a permission must start with read or write, such as \`write ${token}\``;
      if (!isAll && (!RESOURCE_KINDS.includes(kind as ResourceKind) || names === ''))
        return `invalid permission target ${token}: expected all, or one of ${RESOURCE_KINDS.map((validKind) => `${validKind}=name`).join(', ')}`;
      permissions.push({ level, kind: isAll ? 'all' : (kind as ResourceKind), names: isAll ? '*' : names });
      needsTarget = false;
    }
  }
  return needsTarget
    ? `the permission \`${level}\` needs a target, such as \`${level} queue=jobs*\` or \`${level} all\``
    : permissions;
}
