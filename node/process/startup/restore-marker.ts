/**
 * Marks a data directory while a restore writes to it. The marker is in the log directory, because a node does not
 * start on a log without an identity. An interrupted restore is therefore never used, and the next restore discards it.
 */

import type { File, FileSystem } from '../../environment/environment.js';
import { makeDurableDirectory } from '../../storage/durable-directory.js';
import { REPLICA_DIRECTORIES } from '../../storage/node-files.js';
import { fromCallback } from './join.js';
import { startError } from './load-identity.js';

const RESTORE_MARKER = 'restore-in-progress';

export function restoreMarkerPath(data: string): string {
  return `${data}/log/${RESTORE_MARKER}`;
}

/** @throws ConcordError START_FAILED if the directory has data that is not from an interrupted restore */
export async function requireRestorable(files: FileSystem, data: string): Promise<void> {
  if ((await listOrEmpty(files, `${data}/log`)).includes(RESTORE_MARKER)) return;
  for (const subdirectory of REPLICA_DIRECTORIES)
    if ((await listOrEmpty(files, `${data}/${subdirectory}`)).length > 0)
      throw startError(
        `cannot restore the backup: ${data} contains data but no node identity; empty the directory first`,
      );
}

/** Discards any interrupted restore, and creates the restore marker. */
export async function markRestoring(files: FileSystem, data: string): Promise<void> {
  await discardRestore(files, data);
  await fromCallback<void>((done) => makeDurableDirectory(files, `${data}/log`, done));
  const marker = await fromCallback<File>((done) => files.open(restoreMarkerPath(data), { create: true }, done));
  await fromCallback<void>((done) => marker.close(done));
  await fromCallback<void>((done) => files.syncDirectory(`${data}/log`, done));
}

/** Removes the restore marker. The log must have a segment, which then blocks a start until the identity exists. */
export async function unmarkRestoring(files: FileSystem, data: string): Promise<void> {
  await fromCallback<void>((done) => files.remove(restoreMarkerPath(data), done));
  await fromCallback<void>((done) => files.syncDirectory(`${data}/log`, done));
}

/** Deletes everything that a restore has written, and the marker last. */
export async function discardRestore(files: FileSystem, data: string): Promise<void> {
  for (const subdirectory of REPLICA_DIRECTORIES) {
    const names = await listOrEmpty(files, `${data}/${subdirectory}`);
    for (const name of names.toSorted((a, b) => Number(a === RESTORE_MARKER) - Number(b === RESTORE_MARKER)))
      await fromCallback<void>((done) => files.remove(`${data}/${subdirectory}/${name}`, done));
  }
}

function listOrEmpty(files: FileSystem, directory: string): Promise<string[]> {
  return fromCallback<string[]>((done) => files.list(directory, done)).catch(() => []);
}
