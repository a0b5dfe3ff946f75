/** What users may do, and what requests need: by the names of queues, locks, semaphores, keys and files. */

/** What has names of its own. */
export const KINDS = ['queue', 'lock', 'sem', 'key', 'file'] as const;
export type Kind = (typeof KINDS)[number];

/** `operate` is everything. `join` is what an invitation may do, and nothing else. `backup` only takes backups. */
export const LEVELS = ['read', 'write', 'operate', 'join', 'backup'] as const;
export type Level = (typeof LEVELS)[number];

/** A right: `write` includes `read`. */
export interface Right {
  readonly level: Level;
  /** `all`: of every kind, and what is about all of them, such as lists. '' where it is about no names. */
  readonly kind: Kind | 'all' | '';
  /** With `*` for any text and `?` for any character. */
  readonly names: string;
}

/** What a request needs; all that it names has to be allowed. */
export type Need =
  /** With `isPattern`: every name that matches `name`. */
  | { readonly level: 'read' | 'write'; readonly kind: Kind; readonly name: string; readonly isPattern?: true }
  /** Names of that kind, whichever: bytes of files belong to none. */
  | { readonly level: 'read' | 'write'; readonly kind: Kind; readonly name: null }
  /** `read` of everything: lists, and the state of nodes. */
  | { readonly level: 'read'; readonly kind: 'all' }
  | { readonly level: 'operate' | 'join' | 'backup' }
  /** That the session is the user's own. */
  | { readonly session: number };

/** For operations of which every logged in user may have his own. */
export const NOTHING: readonly Need[] = [];
export const OPERATE: readonly Need[] = [{ level: 'operate' }];
export const TAKE_BACKUPS: readonly Need[] = [{ level: 'backup' }];
export const READ_ALL: readonly Need[] = [{ level: 'read', kind: 'all' }];

/** What an operation needs: always the same; what the name in its envelope says; or what its argument does, which then has to be read. */
export type Needs<A> =
  | readonly Need[]
  | { readonly ofName: (name: string) => Need }
  | ((argument: A, name: string) => readonly Need[]);

/** `name` as the need to read it, or to change it. */
export const reads = (kind: Kind, name: string): Need => ({ level: 'read', kind, name });
export const writes = (kind: Kind, name: string): Need => ({ level: 'write', kind, name });

/** The need to read every name that matches `pattern`. */
export const readsMatching = (kind: Kind, pattern: string): Need => ({
  level: 'read',
  kind,
  name: pattern,
  isPattern: true,
});

/** A need in words, for whoever is refused: `write queue=jobs`. */
export function needText(need: Need): string {
  if ('session' in need) return `ownership of session ${need.session}`;
  if (!('kind' in need)) return need.level;
  if (need.kind === 'all') return `${need.level} all`;
  return `${need.level} ${need.kind}=${need.name ?? '...'}`;
}

/** Rights as they are typed: `write queue=jobs* key=img:* read key=conf:*`. */
export function rightsText(rights: readonly Right[]): string {
  let level = '';
  const words = rights.flatMap((right) => {
    const names = right.kind === '' ? [] : [right.kind === 'all' ? 'all' : `${right.kind}=${right.names}`];
    const begins = right.level === level ? [] : [right.level];
    level = right.level;
    return [...begins, ...names];
  });
  return words.join(' ');
}

/** What was typed as rights, or what is wrong with it. */
export function readRights(words: readonly string[]): readonly Right[] | string {
  const rights: Right[] = [];
  let level: 'read' | 'write' | null = null;
  let isOpen = false;
  for (const word of words) {
    if (word === 'operate' || word === 'backup') rights.push({ level: word, kind: '', names: '' });
    else if (word === 'read' || word === 'write') {
      if (isOpen)
        return `the permission \`${level}\` needs a target, such as \`${level} queue=jobs*\` or \`${level} all\``;
      level = word;
      isOpen = true;
    } else {
      const [, kind = '', names = ''] = /^([^=]*)(?:=(.*))?$/s.exec(word) ?? [];
      const isAll = word === 'all';
      if (level === null) return `a permission must start with read or write, such as \`write ${word}\``;
      if (!isAll && (!KINDS.includes(kind as Kind) || names === ''))
        return `invalid permission target ${word}: expected all, or one of ${KINDS.map((one) => `${one}=name`).join(', ')}`;
      rights.push({ level, kind: isAll ? 'all' : (kind as Kind), names: isAll ? '*' : names });
      isOpen = false;
    }
  }
  return isOpen
    ? `the permission \`${level}\` needs a target, such as \`${level} queue=jobs*\` or \`${level} all\``
    : rights;
}
