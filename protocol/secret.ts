/**
 * Secrets by which users log in: `resizer@concord/` and 43 characters. Behind the @ stands the name for which the certificates of the nodes are; the characters
 * are 16 random bytes and the 16 by which the root of these certificates is known. So whoever has a secret knows whom to show it to.
 */
import { createHash, randomBytes } from 'node:crypto';

/** What a secret says. */
export interface Secret {
  readonly user: string;
  /** For which the certificates of the cluster are. */
  readonly tls_name: string;
  /** Of the root that vouches for them: 16 bytes of the SHA-256 of its public key. */
  readonly root: Buffer;
  /** All of it, as it is shown to a node. */
  readonly text: string;
}

/** What a user may be called. */
export const USER_NAME = /^[A-Za-z][A-Za-z0-9_.-]{0,63}$/;
export const USER_RULE = 'a letter followed by up to 63 letters, digits, dots, underscores or hyphens';

const RANDOM_BYTES = 16;
const SECRET = /^([A-Za-z][A-Za-z0-9_.-]{0,63})@([A-Za-z0-9_.-]{1,253})\/([A-Za-z0-9_-]{43})$/;

/** The secret in a text; undefined when it is none. */
export function readSecret(text: string): Secret | undefined {
  const [, user, tls_name, both] = SECRET.exec(text) ?? [];
  if (user === undefined || tls_name === undefined || both === undefined) return undefined;
  return { user, tls_name, root: Buffer.from(both, 'base64url').subarray(RANDOM_BYTES), text };
}

/**
 * The secrets of one user, with blanks or ends of lines between them. While the certificate of a cluster is renewed there are two: each is for another root.
 * Undefined when the text is anything else.
 */
export function readSecrets(text: string): readonly [Secret, ...Secret[]] | undefined {
  const all = text
    .split(/\s+/)
    .filter((word) => word !== '')
    .map(readSecret);
  const [first, ...others] = all.filter((secret) => secret !== undefined);
  const isOne = first !== undefined && 1 + others.length === all.length;
  return isOne && others.every(({ user, tls_name }) => user === first.user && tls_name === first.tls_name)
    ? [first, ...others]
    : undefined;
}

/** A new one, known to nobody yet. */
export function drawSecret(user: string, { tls_name, root }: Pick<Secret, 'tls_name' | 'root'>): Secret {
  const both = Buffer.concat([randomBytes(RANDOM_BYTES), root]).toString('base64url');
  return { user, tls_name, root, text: `${user}@${tls_name}/${both}` };
}

/** What a cluster keeps of a secret. */
export function hashOf(secret: string | Buffer): Buffer {
  return createHash('sha256').update(secret).digest();
}
