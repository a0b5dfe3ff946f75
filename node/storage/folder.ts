/** Creates and quarantines directories durably. A quarantined directory is kept so that operators can inspect it. */
import { basename, dirname } from 'node:path';
import type { Callback, FileSystem } from '../world/world.js';

/**
 * Makes a folder and its missing parents, and makes their names durable. The name of a folder that is there counts as durable: a node that starts makes durable
 * what it finds in its data folder before anything else (identity.ts).
 */
export function makeDurableDirectory(files: FileSystem, path: string, done: Callback): void {
  files.list(path, (error) => {
    if (error?.code !== 'ENOENT') return done(error);
    const parent = dirname(path);
    const create: Callback = (stepError) => (stepError ? done(stepError) : files.makeFolder(path, syncParent));
    const syncParent: Callback = (stepError) => (stepError ? done(stepError) : files.syncFolder(parent, done));
    if (parent === path) done(error);
    else makeDurableDirectory(files, parent, create);
  });
}

/** Renames a folder, durably. `done` gets its new path, or null when there was no such folder. Nothing in it may be open. */
export function quarantineDirectory(files: FileSystem, directory: string, done: Callback<string | null>): void {
  const parent = dirname(directory);
  files.list(parent, (listError, names) => {
    if (listError) return done(listError.code === 'ENOENT' ? null : listError, null);
    const path = `${parent}/${unusedQuarantineName(basename(directory), names)}`;
    files.rename(directory, path, (error) => {
      if (error && error.code !== 'ENOENT') return done(error, null);
      // Sync even when there was no folder: an earlier attempt may have died before its sync.
      files.syncFolder(parent, (syncError) => done(syncError, error || syncError ? null : path));
    });
  });
}

function unusedQuarantineName(name: string, existingNames: readonly string[]): string {
  let suffix = 1;
  while (existingNames.includes(`${name}.damaged-${suffix}`)) suffix++;
  return `${name}.damaged-${suffix}`;
}
