/** Chooses the path of the supervisor's Unix socket. */
import { createHash } from 'node:crypto';
import { lstatSync, mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { currentUid } from './user-directory.js';

/** Kernels limit a socket path to as little as 104 bytes, including the final NUL, and silently truncate it. */
const PATH_BYTES_MAX = 103;

/** Returns a socket path in `directory`, or in a private temp directory if that is too long. @throws ConcordError */
export function chooseSocketPath(directory: string): string {
  const preferred = join(directory, 'keeper.sock');
  if (Buffer.byteLength(preferred) <= PATH_BYTES_MAX) return preferred;
  const name = createHash('sha256').update(directory).digest('hex').slice(0, 16);
  const fallback = join(ensurePrivateDirectory(), `${name}.sock`);
  if (Buffer.byteLength(fallback) <= PATH_BYTES_MAX) return fallback;
  throw new ConcordError(
    'START_FAILED',
    `cannot create the supervisor's socket: the paths ${preferred} and ${fallback} both exceed ${PATH_BYTES_MAX} bytes; use a data directory with a shorter path`,
  );
}

/** Only the current user may have access, because any user who can write there could impersonate the supervisor. */
function ensurePrivateDirectory(): string {
  const uid = currentUid();
  const directory = join(tmpdir(), `concord-${uid}`);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const stats = lstatSync(directory);
  if (stats.isDirectory() && stats.uid === uid && (stats.mode & 0o077) === 0) return directory;
  throw new ConcordError(
    'START_FAILED',
    `cannot create the supervisor's socket: ${directory} must be a directory that only the current user can access (mode 0700)`,
  );
}
