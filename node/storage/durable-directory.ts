/** Creates and quarantines directories durably. A quarantined directory is kept so that operators can inspect it. */
import { basename, dirname } from 'node:path';
import type { Callback, FileSystem } from '../environment/environment.js';

/**
 * Creates a directory and its missing parents, and syncs their names. An existing directory counts as durable, because
 * a starting node syncs its data directory first (see `readIdentity`).
 */
export function makeDurableDirectory(files: FileSystem, path: string, done: Callback): void {
  files.list(path, (error) => {
    if (error?.code !== 'ENOENT') return done(error);
    const parent = dirname(path);
    const create: Callback = (stepError) => (stepError ? done(stepError) : files.makeDirectory(path, syncParent));
    const syncParent: Callback = (stepError) => (stepError ? done(stepError) : files.syncDirectory(parent, done));
    if (parent === path) done(error);
    else makeDurableDirectory(files, parent, create);
  });
}

/** Durably renames a directory, in which no file may be open. Returns the new path, or null if it did not exist. */
export function quarantineDirectory(files: FileSystem, directory: string, done: Callback<string | null>): void {
  const parent = dirname(directory);
  files.list(parent, (listError, names) => {
    if (listError) return done(listError.code === 'ENOENT' ? null : listError, null);
    const path = `${parent}/${unusedQuarantineName(basename(directory), names)}`;
    files.rename(directory, path, (error) => {
      if (error && error.code !== 'ENOENT') return done(error, null);
      // Sync even if the directory was missing, because an earlier attempt may have crashed between rename and sync.
      files.syncDirectory(parent, (syncError) => done(syncError, error || syncError ? null : path));
    });
  });
}

function unusedQuarantineName(name: string, existingNames: readonly string[]): string {
  let suffix = 1;
  while (existingNames.includes(`${name}.damaged-${suffix}`)) suffix++;
  return `${name}.damaged-${suffix}`;
}
