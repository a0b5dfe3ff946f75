/** Protects a backup that goes to a descriptor which the shell has opened, as in `backup - > monday.backup`. */
import { fchmodSync, fstatSync } from 'node:fs';
import { describeSystemError } from '../platform/system-error.js';
import { ArchiveError } from './backup-format.js';

const OTHER_USERS_MODE = 0o077;

/**
 * Makes the file behind `fd` private, if it is a regular file. `name` stands for the descriptor in errors.
 * @throws ConcordError LOCAL_FILE if the file has contents or cannot be made private
 */
export function prepareDescriptor(fd: number, name: string): void {
  const stats = fstatSync(fd);
  if (!stats.isFile()) return;
  const hint = 'No backup was saved. Name the file in the command, or redirect the output to a new file.';
  // `>>` and `<>` would ruin an earlier backup in the file, and the new one too.
  if (stats.size > 0) throw new ArchiveError(`${name} is a file that already has contents, and is unchanged`, hint);
  if ((stats.mode & OTHER_USERS_MODE) === 0) return;
  try {
    fchmodSync(fd, 0o600);
  } catch (error) {
    throw new ArchiveError(
      `${name} is a file that other users can access, and cannot be made private: ${describeSystemError(error)}`,
      hint,
    );
  }
}
