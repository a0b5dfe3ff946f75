/** Where the socket of a folder's keeper stands. */
import { createHash } from 'node:crypto';
import { lstatSync, mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { currentUid } from './user-folder.js';

/** The kernel's bound on the path of a local socket is 104 bytes or more with the closing zero; longer ones are cut silently. */
const PATH_BYTES_MAX = 103;

/** A path in `folder`, or, when that is too long, one in a private folder among the temporary files. @throws ConcordError START_FAILED */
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

/** Whoever could write there could pose as the keeper: the folder has to be this user's alone. */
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
