/** Creates the directories of temporary clusters, and removes those that a killed supervisor left behind. */
import { existsSync, lstatSync, mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { listOrphans, stopOrphanedNode } from './processes.js';
import { hasDeadSupervisor } from './supervisor-lock.js';
import { currentUid } from './user-directory.js';

const TEMP_DIRECTORY_PREFIX = 'concord-temp-';
const STOP_GRACE_MS = 2000;

/** @throws ConcordError START_FAILED */
export function createTempDirectory(): string {
  try {
    return realpathSync(mkdtempSync(join(tmpdir(), TEMP_DIRECTORY_PREFIX)));
  } catch (error) {
    const reason = error instanceof Error ? error.message : error;
    throw new ConcordError(
      'START_FAILED',
      `Cannot create a directory for the temporary cluster: ${reason}. Set TMPDIR to an existing, writable directory.`,
    );
  }
}

/** Removes the current user's temporary clusters whose supervisor was killed, and stops their paused nodes. */
export async function removeAbandonedClusters(ownDirectory: string): Promise<void> {
  const root = tmpdir();
  for (const name of existsSync(root) ? readdirSync(root) : []) {
    const path = join(realpathSync(root), name);
    if (!name.startsWith(TEMP_DIRECTORY_PREFIX) || path === ownDirectory) continue;
    try {
      const stats = lstatSync(path);
      if (!stats.isDirectory() || stats.uid !== currentUid() || !(await hasDeadSupervisor(path))) continue;
      await Promise.all(listOrphans(path).map((node) => stopOrphanedNode(node, STOP_GRACE_MS)));
      rmSync(path, { recursive: true, force: true });
    } catch {
      // Another supervisor is removing the same directory, or its owner has removed it.
    }
  }
}
