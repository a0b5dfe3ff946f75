/** What users may do, and what requests need: by the names of queues, locks, semaphores, keys and files. */

/** What has names of its own. */
export const RESOURCE_KINDS = ['queue', 'lock', 'sem', 'key', 'file'] as const;
export type ResourceKind = (typeof RESOURCE_KINDS)[number];

/** `operate` is everything. `join` is what an invitation may do, and nothing else. `backup` only takes backups. */
export const PERMISSION_LEVELS = ['read', 'write', 'operate', 'join', 'backup'] as const;
export type PermissionLevel = (typeof PERMISSION_LEVELS)[number];

/** A right: `write` includes `read`. */
export interface Permission {
  readonly level: PermissionLevel;
  /** `all`: of every kind, and what is about all of them, such as lists. '' where it is about no names. */
  readonly kind: ResourceKind | 'all' | '';
  /** With `*` for any text and `?` for any character. */
  readonly names: string;
}

/** What a request needs; all that it names has to be allowed. */
export type AccessRequirement =
  /** With `isPattern`: every name that matches `name`. */
  | { readonly level: 'read' | 'write'; readonly kind: ResourceKind; readonly name: string; readonly isPattern?: true }
  /** Names of that kind, whichever: bytes of files belong to none. */
  | { readonly level: 'read' | 'write'; readonly kind: ResourceKind; readonly name: null }
  /** `read` of everything: lists, and the state of nodes. */
  | { readonly level: 'read'; readonly kind: 'all' }
  | { readonly level: 'operate' | 'join' | 'backup' }
  /** That the session is the user's own. */
  | { readonly session: number };

/** For operations of which every logged in user may have his own. */
export const NO_PERMISSION: readonly AccessRequirement[] = [];
export const OPERATE_ACCESS: readonly AccessRequirement[] = [{ level: 'operate' }];
export const BACKUP_ACCESS: readonly AccessRequirement[] = [{ level: 'backup' }];
export const READ_ALL_ACCESS: readonly AccessRequirement[] = [{ level: 'read', kind: 'all' }];

/** What an operation needs: always the same; what the name in its envelope says; or what its argument does, which then has to be read. */
export type AccessRule<A> =
  | readonly AccessRequirement[]
  | { readonly fromName: (name: string) => AccessRequirement }
  | ((argument: A, name: string) => readonly AccessRequirement[]);

/** `name` as the need to read it, or to change it. */
export const readAccess = (kind: ResourceKind, name: string): AccessRequirement => ({ level: 'read', kind, name });
export const writeAccess = (kind: ResourceKind, name: string): AccessRequirement => ({ level: 'write', kind, name });

/** The need to read every name that matches `pattern`. */
export const patternReadAccess = (kind: ResourceKind, pattern: string): AccessRequirement => ({
  level: 'read',
  kind,
  name: pattern,
  isPattern: true,
});

/** A need in words, for whoever is refused: `write queue=jobs`. */
export function formatRequirement(requirement: AccessRequirement): string {
  if ('session' in requirement) return `ownership of session ${requirement.session}`;
  if (!('kind' in requirement)) return requirement.level;
  if (requirement.kind === 'all') return `${requirement.level} all`;
  return `${requirement.level} ${requirement.kind}=${requirement.name ?? '...'}`;
}

/** Rights as they are typed: `write queue=jobs* key=img:* read key=conf:*`. */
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

/** What was typed as rights, or what is wrong with it. */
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
