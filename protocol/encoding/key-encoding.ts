/** Converts arbitrary strings, such as session ids and rate limit keys from HTTP requests, to parts of cache keys. */
import { createHash } from 'node:crypto';

/**
 * Characters that a key cannot contain, the braces of a `{tag}`, and the escape character. The format characters (Cf) are
 * listed, because replicas with different versions of Unicode must derive the same keys.
 */
const RESERVED =
  /[\p{Cc}\u{ad}\u{600}-\u{605}\u{61c}\u{6dd}\u{70f}\u{890}-\u{891}\u{8e2}\u{180e}\u{200b}-\u{200f}\u{202a}-\u{202e}\u{2060}-\u{2064}\u{2066}-\u{206f}\u{feff}\u{fff9}-\u{fffb}\u{110bd}\u{110cd}\u{13430}-\u{1343f}\u{1bca0}-\u{1bca3}\u{1d173}-\u{1d17a}\u{e0001}\u{e0020}-\u{e007f}\p{Cs}\p{Zl}\p{Zp}{}%]/gu;
const ESCAPED = /%([0-9A-F]{2})|%u([0-9A-F]{4})/g;
/** Starts a hash. Escaped text cannot start with it, so no short string collides with a long one. */
const HASH_MARK = '%#';
/** A node escapes the ids in commands, which can consist of a million reserved characters. About 2,300 exist. */
const escapeByCharacter = new Map<string, string>();

/** Replaces each reserved UTF-16 code unit with `%XX` or `%uXXXX`. */
export function escapeText(text: string): string {
  return text.replace(RESERVED, (character) => escapeByCharacter.get(character) ?? escapeCharacter(character));
}

export function unescapeText(escaped: string): string {
  return escaped.replace(ESCAPED, (_, short, long) => String.fromCharCode(Number.parseInt(short ?? long, 16)));
}

/** Returns `escaped`, or its hash of 45 characters if it is longer than `lengthMax`. */
export function hashIfLonger(escaped: string, lengthMax: number): string {
  return escaped.length <= lengthMax ? escaped : HASH_MARK + createHash('sha256').update(escaped).digest('base64url');
}

export function isHash(part: string): boolean {
  return part.startsWith(HASH_MARK);
}

function escapeCharacter(character: string): string {
  const escaped = character.split('').map(escapeUnit).join('');
  escapeByCharacter.set(character, escaped);
  return escaped;
}

function escapeUnit(unit: string): string {
  const hex = unit.charCodeAt(0).toString(16).toUpperCase();
  return hex.length <= 2 ? `%${hex.padStart(2, '0')}` : `%u${hex.padStart(4, '0')}`;
}
