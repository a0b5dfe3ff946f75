/** Parses lock names and lock modes on a command line. Invalid input throws a USAGE error with its position. */
import type { LockMode, LockModeWord } from '../../protocol/client/types.js';
import { LIMITS } from '../../protocol/limits.js';
import { findLockMode, LOCK_MODE_RULE, LOCK_SERVICE } from '../../protocol/schema/services/locks.js';
import { splitList } from '../../protocol/util/comma-list.js';
import { type Token, textOf } from './lexer.js';
import { quoteTruncated, usageError } from './usage-error.js';

const LOCKS_MAX = LOCK_SERVICE.limits.locks_per_request_max.value;

export const LOCK_MODE_HELP: Readonly<Record<LockModeWord, string>> = {
  exclusive: 'allows no other holder',
  update: 'allows shared holders, and can be converted to exclusive',
  shared: 'allows other shared holders and one update holder',
};

export function readLockNames(tokens: readonly Token[]): readonly string[] {
  const names: string[] = [];
  for (const { text, start, form, value } of tokens) {
    const name = form === 'string' ? String(value) : text;
    if (form === 'brackets' || name === '') throw usageError('expected a lock name', start);
    if (name.length > LIMITS.name_length_max)
      throw usageError(`the lock name is too long (maximum: ${LIMITS.name_length_max} characters)`, start);
    if (names.includes(name)) throw usageError(`lock ${name} is listed twice`, start);
    if (names.length === LOCKS_MAX) throw usageError(`too many locks in one request (maximum: ${LOCKS_MAX})`, start);
    names.push(name);
  }
  return names;
}

export function readLockMode(token: Token): LockMode {
  return parseLockMode(token.form === 'bare' ? token.text : '', token);
}

export function readLockModes(token: Token): readonly LockMode[] {
  return splitList(textOf(token)).map((item) => parseLockMode(item, token));
}

function parseLockMode(text: string, token: Token): LockMode {
  const mode = findLockMode(text);
  if (mode !== undefined) return mode;
  throw usageError(`${LOCK_MODE_RULE}, got ${quoteTruncated(token.text)}`, token.start);
}
