/**
 * Names the temporary files of downloads, and removes those that a killed process has left. A name ends with a checksum
 * of the rest, so that a user's file with a similar name is never taken for one.
 */
import { createHash, randomBytes } from 'node:crypto';
import { lstat, readdir, rm } from 'node:fs/promises';
import { hostname } from 'node:os';

/** A temporary file counts as abandoned after this time without a write, even if its process may still exist. */
const IDLE_MS_MAX = 3_600_000;
const TEMP_NAME = /^(\.concord-([0-9a-f]{8})-(\d+)-[0-9a-f]{12})-([0-9a-f]{8})\.part$/;

const checksumOf = (text: string) => createHash('sha256').update(text).digest('hex').slice(0, 8);

export function createTempName(pid = process.pid, host = hostname()): string {
  const stem = `.concord-${checksumOf(host)}-${pid}-${randomBytes(6).toString('hex')}`;
  return `${stem}-${checksumOf(stem)}.part`;
}

/** Returns the writer of a temporary file, or undefined if `createTempName` has not created the name. */
export function parseTempName(name: string): { readonly pid: number; readonly isLocal: boolean } | undefined {
  const [, stem, host, pid, checksum] = TEMP_NAME.exec(name) ?? [];
  if (stem === undefined || checksum !== checksumOf(stem)) return undefined;
  return { pid: Number(pid), isLocal: host === checksumOf(hostname()) };
}

/** Keeps the files of running downloads. A file that cannot be removed harms no download, so this never fails. */
export async function removeAbandonedTempFiles(directory: string): Promise<void> {
  for (const name of await readdir(directory).catch(() => [])) {
    const writer = parseTempName(name);
    if (writer === undefined) continue;
    const file = `${directory}/${name}`;
    const stats = await lstat(file).catch(() => undefined);
    if (stats?.isFile() && ((writer.isLocal && hasExited(writer.pid)) || Date.now() - stats.mtimeMs > IDLE_MS_MAX))
      await rm(file).catch(() => {});
  }
}

function hasExited(pid: number): boolean {
  try {
    return !process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}
