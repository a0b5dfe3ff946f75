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
  readonly authorityId: Buffer;
  /** All of it, as it is shown to a node. */
  readonly text: string;
}

/** What a user may be called. */
export const USER_NAME_PATTERN = /^[A-Za-z][A-Za-z0-9_.-]{0,63}$/;
export const USER_NAME_RULE = 'a letter followed by up to 63 letters, digits, dots, underscores or hyphens';

const RANDOM_BYTES = 16;
const SECRET_PATTERN = /^([A-Za-z][A-Za-z0-9_.-]{0,63})@([A-Za-z0-9_.-]{1,253})\/([A-Za-z0-9_-]{43})$/;

/** The secret in a text; undefined when it is none. */
export function parseSecret(text: string): Secret | undefined {
  const [, user, tls_name, encoded] = SECRET_PATTERN.exec(text) ?? [];
  if (user === undefined || tls_name === undefined || encoded === undefined) return undefined;
  return { user, tls_name, authorityId: Buffer.from(encoded, 'base64url').subarray(RANDOM_BYTES), text };
}

/**
 * The secrets of one user, with blanks or ends of lines between them. While the certificate of a cluster is renewed there are two: each is for another root.
 * Undefined when the text is anything else.
 */
export function parseSecretList(text: string): readonly [Secret, ...Secret[]] | undefined {
  const parsed = text
    .split(/\s+/)
    .filter((token) => token !== '')
    .map(parseSecret);
  const [first, ...others] = parsed.filter((secret) => secret !== undefined);
  const areAllValid = first !== undefined && 1 + others.length === parsed.length;
  return areAllValid && others.every(({ user, tls_name }) => user === first.user && tls_name === first.tls_name)
    ? [first, ...others]
    : undefined;
}

/** A new one, known to nobody yet. */
export function generateSecret(
  user: string,
  { tls_name, authorityId }: Pick<Secret, 'tls_name' | 'authorityId'>,
): Secret {
  const encoded = Buffer.concat([randomBytes(RANDOM_BYTES), authorityId]).toString('base64url');
  return { user, tls_name, authorityId, text: `${user}@${tls_name}/${encoded}` };
}

/** What a cluster keeps of a secret. */
export function hashSecret(secret: string | Buffer): Buffer {
  return createHash('sha256').update(secret).digest();
}
