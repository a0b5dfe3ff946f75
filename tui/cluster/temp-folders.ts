/** Folders of temporary clusters: made for one keeper, removed by it; and by the next one, where a keeper was killed. */
import { existsSync, lstatSync, mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { hasDeadKeeper } from './lock.js';
import { endNode, leftoversIn } from './processes.js';
import { ownUid } from './user-folder.js';

const PREFIX = 'concord-temp-';
const GRACE_MS = 2000;

/** Makes the folder of a temporary cluster. @throws ConcordError START_FAILED */
export function makeTempFolder(): string {
  try {
    return realpathSync(mkdtempSync(join(tmpdir(), PREFIX)));
  } catch (error) {
    const why = error instanceof Error ? error.message : error;
    throw new ConcordError(
      'START_FAILED',
      `Cannot create a directory for the temporary cluster: ${why}. Set TMPDIR to an existing, writable directory.`,
    );
  }
}

/** Removes the temporary clusters of this user whose keepers were killed, with the paused nodes that could not notice. */
export async function sweepTemp(own: string): Promise<void> {
  const folder = tmpdir();
  for (const name of existsSync(folder) ? readdirSync(folder) : []) {
    const path = join(realpathSync(folder), name);
    if (!name.startsWith(PREFIX) || path === own) continue;
    try {
      const found = lstatSync(path);
      if (!found.isDirectory() || found.uid !== ownUid() || !(await hasDeadKeeper(path))) continue;
      await Promise.all(leftoversIn(path).map((node) => endNode(node, GRACE_MS)));
      rmSync(path, { recursive: true, force: true });
    } catch {
      // Another keeper sweeps the same folder, or its owner took it away.
    }
  }
}
