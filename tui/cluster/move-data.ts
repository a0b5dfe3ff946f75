/** Brings data that stand in the package of Concord, where the next installation deletes them, to where they are kept. */
import { existsSync, renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { makeFolder, syncFolder } from '../../protocol/durable-folder.js';
import { ConcordError } from '../../protocol/errors.js';
import { CLUSTER_FILE } from './known-nodes.js';
import { holderOf } from './lock.js';

/** Moves the cluster in `old`, if there is one, to `folder`. @throws ConcordError START_FAILED, telling where the data are */
export async function moveData(old: string, folder: string): Promise<void> {
  if (old === folder || !existsSync(join(old, CLUSTER_FILE))) return;
  const holder = await holderOf(old);
  if (holder !== null) throw refusal(old, `is in use: stop process ${holder.pid}, then try again`);
  try {
    makeFolder(dirname(folder));
    renameSync(old, folder);
    syncFolder(dirname(folder));
  } catch (error) {
    // Another terminal was faster.
    if (!existsSync(old)) return;
    const why = error instanceof Error ? error.message : error;
    throw refusal(old, `could not be moved (${why}): move it yourself, and pass the new directory with --data`);
  }
}

function refusal(old: string, what: string): ConcordError {
  const message = `The cluster data in ${old} would be deleted when Concord is next installed, so it must be moved. The directory ${what}.`;
  return new ConcordError('START_FAILED', message, { details: { folder: old } });
}
