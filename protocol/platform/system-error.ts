/** Human-readable descriptions of operating system errors. */
import { getSystemErrorMap } from 'node:util';

/** Returns text such as "no such file or directory", without the call and path. For other errors, their message. */
export function describeSystemError(error: unknown): string {
  const { errno, message } = error as NodeJS.ErrnoException;
  const [, text] = getSystemErrorMap().get(errno ?? 0) ?? [];
  return text ?? message;
}
