/** Folders of temporary clusters: made for one keeper, removed by it; and by the next one, where a keeper was killed. */
import { existsSync, lstatSync, mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { hasDeadSupervisor } from './lock.js';
import { listOrphans, stopOrphanedNode } from './processes.js';
import { currentUid } from './user-folder.js';

const PREFIX = 'concord-temp-';
const STOP_GRACE_MS = 2000;

/** Makes the folder of a temporary cluster. @throws ConcordError START_FAILED */
export function createTempDirectory(): string {
  try {
    return realpathSync(mkdtempSync(join(tmpdir(), PREFIX)));
  } catch (error) {
    const reason = error instanceof Error ? error.message : error;
    throw new ConcordError(
      'START_FAILED',
      `Cannot create a directory for the temporary cluster: ${reason}. Set TMPDIR to an existing, writable directory.`,
    );
  }
}

/** Removes the temporary clusters of this user whose keepers were killed, with the paused nodes that could not notice. */
export async function removeAbandonedClusters(ownDirectory: string): Promise<void> {
  const root = tmpdir();
  for (const name of existsSync(root) ? readdirSync(root) : []) {
    const path = join(realpathSync(root), name);
    if (!name.startsWith(PREFIX) || path === ownDirectory) continue;
    try {
      const stats = lstatSync(path);
      if (!stats.isDirectory() || stats.uid !== currentUid() || !(await hasDeadSupervisor(path))) continue;
      await Promise.all(listOrphans(path).map((node) => stopOrphanedNode(node, STOP_GRACE_MS)));
      rmSync(path, { recursive: true, force: true });
    } catch {
      // Another keeper sweeps the same folder, or its owner took it away.
    }
  }
}
