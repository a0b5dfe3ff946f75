/** The rules for names of locks and semaphores. */
import { LIMITS } from '../../../protocol/limits.js';
import { isPrintable } from '../../../protocol/printable.js';

const { name_length_max } = LIMITS;

/** Why `name` is not allowed, or undefined. */
export function lockNameProblem(name: string): string | undefined {
  if (name.length === 0) return 'a lock name must not be empty';
  if (name.length > name_length_max) return `a lock name must have at most ${name_length_max} characters`;
  return isPrintable(name) ? undefined : 'a lock name must not contain control characters';
}
