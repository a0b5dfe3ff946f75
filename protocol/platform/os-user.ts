/** Finds the operating system user who has started this process. */
import { userInfo } from 'node:os';

/** Returns the user who ran `sudo`, or else the process's user. Undefined if that user has no name. */
export function invokingUserName(): string | undefined {
  try {
    return process.env['SUDO_USER'] || userInfo().username;
  } catch {
    // A container can run with a user ID that has no account.
    return undefined;
  }
}
