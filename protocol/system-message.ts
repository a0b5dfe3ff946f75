/** What the system says of a failure, for people. */
import { getSystemErrorMap } from 'node:util';

/** "no such file or directory", without the name of the call and what it was given. Of other errors their message. */
export function describeSystemError(error: unknown): string {
  const { errno, message } = error as NodeJS.ErrnoException;
  const [, text] = getSystemErrorMap().get(errno ?? 0) ?? [];
  return text ?? message;
}
