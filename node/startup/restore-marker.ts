/**
 * Marks a data directory while a restore writes to it. The marker is in the log's directory, because a node refuses to
 * start on a log without an identity: so an interrupted restore is never used, and the next restore can discard it.
 */
import { makeDurableFolder } from '../storage/folder.js';
import type { File, Files } from '../world/world.js';
import { called } from './join.js';
import { startError } from './own-identity.js';

const MARKER = 'restore-in-progress';
const PARTS = ['base', 'files', 'log'];

export function restoreMarkerPath(data: string): string {
  return `${data}/log/${MARKER}`;
}

/** @throws ConcordError START_FAILED if the directory has data that is not from an interrupted restore */
export async function requireRestorable(files: Files, data: string): Promise<void> {
  if ((await list(files, `${data}/log`)).includes(MARKER)) return;
  for (const part of PARTS)
    if ((await list(files, `${data}/${part}`)).length > 0)
      throw startError(
        `cannot restore the backup: ${data} contains data but no node identity; empty the directory first`,
      );
}

/** Discards an interrupted restore, and creates the marker. */
export async function markRestoring(files: Files, data: string): Promise<void> {
  await discardRestore(files, data);
  await called<void>((done) => makeDurableFolder(files, `${data}/log`, done));
  const marker = await called<File>((done) => files.open(restoreMarkerPath(data), { create: true }, done));
  await called<void>((done) => marker.close(done));
  await called<void>((done) => files.syncFolder(`${data}/log`, done));
}

/** Call it once the log has a segment, which then keeps a node from starting until the identity is written. */
export async function unmarkRestoring(files: Files, data: string): Promise<void> {
  await called<void>((done) => files.remove(restoreMarkerPath(data), done));
  await called<void>((done) => files.syncFolder(`${data}/log`, done));
}

/** Removes all that a restore has written, the marker last. */
export async function discardRestore(files: Files, data: string): Promise<void> {
  for (const part of PARTS) {
    const names = await list(files, `${data}/${part}`);
    for (const name of names.toSorted((a, b) => Number(a === MARKER) - Number(b === MARKER)))
      await called<void>((done) => files.remove(`${data}/${part}/${name}`, done));
  }
}

function list(files: Files, directory: string): Promise<string[]> {
  return called<string[]>((done) => files.list(directory, done)).catch(() => []);
}
