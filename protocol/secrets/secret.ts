/**
 * The secrets with which users authenticate: `resizer@concord/` and 43 characters. After the @ is the DNS name in the
 * nodes' certificates. The characters encode 16 random bytes and the 16-byte ID of the certificates' CA, so a client
 * can verify a node before it sends the secret.
 */
import { createHash, randomBytes } from 'node:crypto';

export interface Secret {
  readonly user: string;
  /** The DNS name for which the cluster's certificates are valid. */
  readonly tls_name: string;
  /** The ID of the cluster's CA: the first 16 bytes of the SHA-256 of its public key. */
  readonly authorityId: Buffer;
  /** The complete secret, as a client sends it to a node. */
  readonly text: string;
}

export const USER_NAME_PATTERN = /^[A-Za-z][A-Za-z0-9_.-]{0,63}$/;
export const USER_NAME_RULE = 'a letter followed by up to 63 letters, digits, dots, underscores or hyphens';

const SECRET_RANDOM_BYTES = 16;
const SECRET_PATTERN = /^([A-Za-z][A-Za-z0-9_.-]{0,63})@([A-Za-z0-9_.-]{1,253})\/([A-Za-z0-9_-]{43})$/;

export function parseSecret(text: string): Secret | undefined {
  const [, user, tls_name, encoded] = SECRET_PATTERN.exec(text) ?? [];
  if (user === undefined || tls_name === undefined || encoded === undefined) return undefined;
  return { user, tls_name, authorityId: Buffer.from(encoded, 'base64url').subarray(SECRET_RANDOM_BYTES), text };
}

/** Parses one user's whitespace-separated secrets (one per CA during a rotation). Undefined for any other text. */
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

export function generateSecret(
  user: string,
  { tls_name, authorityId }: Pick<Secret, 'tls_name' | 'authorityId'>,
): Secret {
  const encoded = Buffer.concat([randomBytes(SECRET_RANDOM_BYTES), authorityId]).toString('base64url');
  return { user, tls_name, authorityId, text: `${user}@${tls_name}/${encoded}` };
}

/** The hash that the cluster stores instead of the secret. */
export function hashSecret(secret: string | Buffer): Buffer {
  return createHash('sha256').update(secret).digest();
}
