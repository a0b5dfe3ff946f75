/** Defines user permissions and the access that requests require, both based on resource names. */

export const RESOURCE_KINDS = ['queue', 'lock', 'sem', 'key', 'file'] as const;
export type ResourceKind = (typeof RESOURCE_KINDS)[number];

/** The levels in the order of their wire codes. `join` only lets an invited node join. */
export const PERMISSION_LEVELS = [
  'read',
  'write',
  'operate',
  'join',
  'backup',
  'produce',
  'consume',
  'monitor',
] as const;
export type PermissionLevel = (typeof PERMISSION_LEVELS)[number];

/** The levels that apply to names. `write` includes the others. */
export type NameLevel = 'read' | 'write' | 'produce' | 'consume';

interface VerbDeclaration {
  readonly help: string;
  /** The kinds of names to which the verb applies. A verb without any applies to the cluster. */
  readonly kinds: readonly (ResourceKind | 'all')[];
}

/** The levels that an operator can grant. */
export const PERMISSION_VERBS = {
  read: { help: 'inspect resources and read their contents', kinds: [...RESOURCE_KINDS, 'all'] },
  write: { help: 'read, use, configure and delete resources', kinds: [...RESOURCE_KINDS, 'all'] },
  produce: { help: 'add jobs and flows to queues', kinds: ['queue'] },
  consume: { help: 'receive and process the jobs of queues', kinds: ['queue'] },
  monitor: { help: 'see health, status, metrics and counts, but no stored data', kinds: [] },
  backup: { help: 'take backups, which contain all data', kinds: [] },
  operate: { help: "do everything, also with members, faults, users and other clients' locks", kinds: [] },
} as const satisfies Record<Exclude<PermissionLevel, 'join'>, VerbDeclaration>;
export type PermissionVerb = keyof typeof PERMISSION_VERBS;

export const isPermissionVerb = (token: string): token is PermissionVerb => Object.hasOwn(PERMISSION_VERBS, token);

/** The log entry version that a cluster needs to store each level. 0: the first version that has users. */
export const LEVEL_VERSIONS: Readonly<Record<PermissionLevel, number>> = {
  read: 0,
  write: 0,
  operate: 0,
  join: 0,
  backup: 4,
  produce: 11,
  consume: 11,
  monitor: 11,
};

/** One permission of a user. */
export interface Permission {
  readonly level: PermissionLevel;
  /** `all` covers every resource kind, and requests such as listings. '' for a level that does not apply to names. */
  readonly kind: ResourceKind | 'all' | '';
  /** A glob pattern, in which `*` matches any string and `?` matches any character. */
  readonly names: string;
}

/** True if a permission includes the level `wanted`. The caller must still compare the names. */
export function includesLevel({ level, kind }: Permission, wanted: PermissionLevel): boolean {
  if (level === wanted || level === 'operate') return true;
  if (wanted === 'monitor') return kind === 'all';
  return level === 'write' && (wanted === 'read' || wanted === 'produce' || wanted === 'consume');
}

/** One access that a request requires. A request is authorized only if all its requirements are met. */
export type AccessRequirement =
  /** Access to one name, or to every name that matches `name` (`isPattern`) or starts with it (`isPrefix`). */
  | {
      readonly level: NameLevel;
      readonly kind: ResourceKind;
      readonly name: string;
      readonly isPattern?: true;
      readonly isPrefix?: true;
      /** Other access, of which any one suffices instead. */
      readonly or?: readonly AccessRequirement[];
      /** For a user who lacks this level on the name, the node restricts the request (see `Operation.restrict`). */
      readonly restrictedBelow?: 'read' | 'write';
      /** The rules version that added this requirement to those of a waiting command. */
      readonly since?: number;
    }
  /** Access to at least one name of this kind. Used for file chunks, which belong to no path. */
  | { readonly level: 'read' | 'write'; readonly kind: ResourceKind; readonly name: null }
  /** Read access to everything, for listings and node state. */
  | { readonly level: 'read'; readonly kind: 'all' }
  /** `read all` includes `monitor`. */
  | { readonly level: 'operate' | 'join' | 'backup' | 'monitor' }
  /** The session must belong to the user. */
  | { readonly session: number };

/** The empty list of requirements, for operations that every authenticated user may run. */
export const NO_PERMISSION: readonly AccessRequirement[] = [];
export const OPERATE_ACCESS: readonly AccessRequirement[] = [{ level: 'operate' }];
export const BACKUP_ACCESS: readonly AccessRequirement[] = [{ level: 'backup' }];
export const MONITOR_ACCESS: readonly AccessRequirement[] = [{ level: 'monitor' }];
export const READ_ALL_ACCESS: readonly AccessRequirement[] = [{ level: 'read', kind: 'all' }];

/** The access that an operation requires: fixed, or derived from the envelope's name or the decoded argument. */
export type AccessRule<A> =
  | readonly AccessRequirement[]
  | {
      readonly fromName: (name: string) => AccessRequirement;
      /** Returns the access that replaces that of `fromName` for this argument, if any. */
      readonly fromArgument?: (argument: A, name: string) => AccessRequirement | undefined;
    }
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
  let level: PermissionVerb | null = null;
  for (const [i, token] of tokens.entries()) {
    if (isPermissionVerb(token)) {
      const { kinds }: VerbDeclaration = PERMISSION_VERBS[token];
      const next = tokens[i + 1];
      if (kinds.length === 0 && level === null && next?.includes('='))
        return `the permission \`${token}\` applies to the whole cluster, and takes no target`;
      if (kinds.length === 0) permissions.push({ level: token, kind: '', names: '' });
      else if (next !== undefined && !isPermissionVerb(next)) level = token;
      else {
        const forAll = kinds.includes('all') ? ` or \`${token} all\`` : '';
        return `the permission \`${token}\` needs a target, such as \`${token} queue=jobs*\`${forAll}`;
      }
      continue;
    }
    if (level === null)
      return `a permission must start with read, write, produce or consume, such as \`write ${token}\``;
    const { kinds }: VerbDeclaration = PERMISSION_VERBS[level];
    const [, prefix, names = ''] = /^([^=]*)(?:=(.*))?$/s.exec(token) ?? [];
    const kind = kinds.find((kind) => (kind === 'all' ? token === 'all' : kind === prefix && names !== ''));
    if (kind === undefined) {
      const targets = kinds.map((kind) => (kind === 'all' ? kind : `${kind}=name`));
      return `invalid target ${token} of the permission \`${level}\`: expected ${targets.join(', ')}`;
    }
    permissions.push({ level, kind, names: kind === 'all' ? '*' : names });
  }
  return permissions;
}
