/** Finds the copies of user data that a node has set aside in its data directory, and that no replica uses. */
import { forEachLimited, runInSeries } from '../environment/callbacks.js';
import type { Callback, FileSystem } from '../environment/environment.js';
import { classifyNodeFile, REPLACED_DIRECTORY, REPLICA_DIRECTORIES } from './node-files.js';

const OWN_DIRECTORIES: readonly string[] = [...REPLICA_DIRECTORIES, REPLACED_DIRECTORY];

/**
 * Deletes the copies of rebuilt replicas. `done` receives the paths of the quarantined directories, which only an
 * operator may delete, because they can hold the last copy of data.
 */
export function deleteLeftoverState(files: FileSystem, dataDirectory: string, done: Callback<string[]>): void {
  files.list(dataDirectory, (listError, names) => {
    if (listError !== null) return done(listError, []);
    const quarantined = names
      .filter((name) => classifyNodeFile(name) === 'state' && !OWN_DIRECTORIES.includes(name))
      .map((name) => `${dataDirectory}/${name}`);
    if (!names.includes(REPLACED_DIRECTORY)) return done(null, quarantined);
    emptyDirectory(files, `${dataDirectory}/${REPLACED_DIRECTORY}`, (error) => done(error, quarantined));
  });
}

function emptyDirectory(files: FileSystem, directory: string, done: Callback): void {
  files.list(directory, (error, names) => {
    if (error !== null) return done(error);
    const remove = (name: string, next: Callback) => files.remove(`${directory}/${name}`, next);
    runInSeries(
      [(next) => forEachLimited(names, 1, remove, next), (next) => files.syncDirectory(directory, next)],
      done,
    );
  });
}
