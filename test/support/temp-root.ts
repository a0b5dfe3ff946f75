/** Chooses the tests' temporary directory. The default of macOS is behind a symbolic link, and has 56 bytes. */
import { realpathSync } from 'node:fs';
import { tmpdir } from 'node:os';

/** A socket path has at most 103 bytes. A test's own directory and the supervisor's socket in it need the rest. */
const ROOT_BYTES_MAX = 40;

/** Returns a short path without symbolic links, which equals the path that a process reports for the directory. */
export function chooseTempRoot(preferred = tmpdir()): string {
  const resolved = realpathSync(preferred);
  return Buffer.byteLength(resolved) <= ROOT_BYTES_MAX ? resolved : realpathSync('/tmp');
}
