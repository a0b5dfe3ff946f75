/** Parses secrets as users store them, explains why a value is not a secret, and removes secrets from text. */
import { ConcordError } from '../errors.js';
import { UTF8_ADVICE } from '../util/text-decoding.js';
import { parseSecret, parseSecretList, type Secret } from './secret.js';

/** The secrets of one user. There are two while the cluster changes its CA. */
export type Secrets = readonly [Secret, ...Secret[]];

/** The maximum size of a secret file. It makes a wrong path such as /dev/zero harmless. */
export const SECRET_BYTES_MAX = 65_536;

const SECRET_FORMAT_HINT = 'user@cluster/ followed by 43 characters';

/** Bytes must be UTF-8. @throws ConcordError INVALID, which names `origin` but never quotes the value */
export function parseSecrets(value: unknown, origin: string): Secrets {
  const invalidSecret = (problem: string) => new ConcordError('INVALID', `${origin} ${problem}`);
  if (typeof value !== 'string' && !ArrayBuffer.isView(value))
    throw invalidSecret(`must be a string or a Buffer, got ${value === null ? 'null' : typeof value}`);
  if ((typeof value === 'string' ? value.length : value.byteLength) > SECRET_BYTES_MAX)
    throw invalidSecret(
      `is larger than ${SECRET_BYTES_MAX / 1024} KiB, so it cannot be a secret; expected ${SECRET_FORMAT_HINT}`,
    );
  const text = (typeof value === 'string' ? value : new TextDecoder().decode(value as Uint8Array)).trim();
  const secrets = parseSecretList(text);
  if (secrets === undefined) throw invalidSecret(describeInvalidSecret(text));
  return secrets;
}

function describeInvalidSecret(text: string): string {
  if (text === '') return `is empty; expected a secret: ${SECRET_FORMAT_HINT}`;
  if (/[\0\uFFFD]/.test(text)) return `is not UTF-8 text; ${UTF8_ADVICE}`;
  if (/^\\?["'`\u2018\u2019\u201C\u201D]|["'`\u2018\u2019\u201C\u201D]$/.test(text))
    return 'holds a value in quotes; remove the quotes';
  if (text.includes('-----BEGIN '))
    return `holds a PEM certificate or key instead of a secret; expected ${SECRET_FORMAT_HINT}`;
  if (/^(?:export\s+)?\w+\s*=\s*\S+@/.test(text))
    return 'holds an assignment (NAME=value) instead of only a secret; keep only the part after "="';
  if (/^[^\s/]+:\d+\/[^\s/]+@/.test(text))
    return 'holds an invitation for `concord-node setup` instead of a secret; create a secret with `concord user`';
  const tokens = text.split(/\s+/);
  const users = tokens.flatMap((token) => parseSecret(token)?.user ?? []);
  if (users.length === tokens.length)
    return new Set(users).size > 1
      ? 'holds secrets of different users; keep only those of one user'
      : 'holds secrets with different cluster names after the @; keep only those with the current name of the cluster';
  if (users.length > 0) return `holds other text besides a secret; keep only the secret: ${SECRET_FORMAT_HINT}`;
  const key = /^[\w.-]+@[\w.-]+\/([\w-]*)$/.exec(text)?.[1];
  if (key !== undefined && key.length !== 43)
    return `holds an invalid secret: it has ${key.length} characters after the slash instead of 43; copy the secret again`;
  return `holds no secret; expected ${SECRET_FORMAT_HINT}`;
}

/** Replaces the part of a secret after the slash. It has no punctuation, so a redacted command still parses. */
const REDACTED = 'REDACTED';

const SECRET_KEY_PATTERN = /(?<=[\w.-])(@[\w.-]{1,253}\/)([\w-]{12,})/g;

/**
 * Redacts every secret and invitation in `text`, and keeps the names of the user and the cluster. A truncated secret is
 * redacted too, because its first 22 characters are all that is confidential. Mixed case distinguishes one from a path
 * such as `deploy@host/release-notes`.
 */
export function redactSecrets(text: string): string {
  if (!text.includes('@')) return text;
  return text.replace(SECRET_KEY_PATTERN, (match, cluster: string, key: string) =>
    key.length >= 43 || (/.[A-Z]/.test(key) && /[a-z]/.test(key)) ? `${cluster}${REDACTED}` : match,
  );
}

/** Copies arrays and plain objects with the secrets in their strings and bytes redacted. */
export function redactSecretsDeep<T>(value: T): T {
  if (typeof value === 'string') return redactSecrets(value) as T;
  if (Array.isArray(value)) return value.map(redactSecretsDeep) as T;
  if (Buffer.isBuffer(value)) return redactBytes(value) as T;
  if (typeof value !== 'object' || value === null || Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([key, child]) => [key, redactSecretsDeep(child)])) as T;
}

function redactBytes(bytes: Buffer): Buffer {
  return bytes.includes('@') ? Buffer.from(redactSecrets(bytes.toString('latin1')), 'latin1') : bytes;
}

/** Like `redactSecrets`, for JSON text, in which bytes have the form `{"$bytes":"<base64>"}`. */
export function redactSecretsInJson(json: string): string {
  return redactSecrets(json).replace(/("\$bytes":")([^"]*)/g, (_, prefix: string, base64: string) => {
    const bytes = Buffer.from(base64, 'base64');
    const redacted = redactBytes(bytes);
    return prefix + (redacted.equals(bytes) ? base64 : redacted.toString('base64'));
  });
}

/** The environment variables from which the CLI and the BullMQ preload take their secret. */
export const SECRET_VARIABLES: readonly string[] = ['CONCORD_SECRET', 'CONCORD_SECRET_FILE'];
