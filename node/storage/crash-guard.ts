/**
 * Detects a state store that crashes the process. LMDB trusts the pages that it maps, so a corrupt page can kill the
 * process while the store is being loaded, on every start. A durable marker file is therefore created before the store
 * is opened, and removed once it is loaded. A process that finds the markers of two attempts must first determine the
 * cause: the store itself, or kills and power failures, which can hit all nodes together.
 */
import { type Callback, type FileSystem, isOutOfSpace } from '../environment/environment.js';
import { makeDurableDirectory } from './durable-directory.js';
import { LMDB_DATA_FILE } from './lmdb.js';

/** After this many consecutive incomplete attempts to load the state store, it must be inspected first. */
export const OPEN_ATTEMPTS_MAX = 2;

/** The markers are files in the state store's directory, so that they are quarantined with it. */
const MARKER_FILES = Array.from({ length: OPEN_ATTEMPTS_MAX }, (_, i) => `opening-${i + 1}`);

export interface StoreOpenAttempt {
  /** True if too many earlier attempts did not complete, so a child process must inspect the store first. */
  readonly needsInspection: boolean;
  /** Removes the markers. Call this once loading has succeeded or returned an error, or the store is quarantined. */
  finish(done: Callback): void;
}

/** Records an attempt to open the state store in `directory`, which is created if missing. Call before opening. */
export function beginOpenAttempt(files: FileSystem, directory: string, done: Callback<StoreOpenAttempt | null>): void {
  makeDurableDirectory(files, directory, (directoryError) => {
    if (directoryError) return done(directoryError, null);
    files.list(directory, (listError, names) => {
      if (listError) return done(listError, null);
      // Without a database file, nothing can be corrupt.
      if (!names.includes(LMDB_DATA_FILE))
        return done(null, { needsInspection: false, finish: (onFinished) => onFinished(null) });
      const nextMarker = MARKER_FILES.find((marker) => !names.includes(marker));
      const attempt: StoreOpenAttempt = {
        needsInspection: nextMarker === undefined,
        finish: (onFinished) => removeMarkers(files, directory, ignoreFullDisk(onFinished)),
      };
      if (nextMarker === undefined) return done(null, attempt);
      createMarker(
        files,
        directory,
        nextMarker,
        ignoreFullDisk((error) => done(error, error ? null : attempt)),
      );
    });
  });
}

/** A full disk must not stop a node: a missing marker only delays detection, and a leftover causes an inspection. */
function ignoreFullDisk(done: Callback): Callback {
  return (error) => done(isOutOfSpace(error) ? null : error);
}

function createMarker(files: FileSystem, directory: string, name: string, done: Callback): void {
  files.open(`${directory}/${name}`, { create: true }, (openError, file) => {
    if (openError) return done(openError);
    file.close((closeError) => (closeError ? done(closeError) : files.syncDirectory(directory, done)));
  });
}

/** Removes the last marker first, so that an interrupted removal does not look like additional attempts. */
function removeMarkers(files: FileSystem, directory: string, done: Callback): void {
  const removeFrom = (index: number): void => {
    const name = MARKER_FILES[index];
    if (name === undefined) files.syncDirectory(directory, (error) => done(error?.code === 'ENOENT' ? null : error));
    else removeIfExists(files, `${directory}/${name}`, (error) => (error ? done(error) : removeFrom(index - 1)));
  };
  removeFrom(MARKER_FILES.length - 1);
}

function removeIfExists(files: FileSystem, path: string, done: Callback): void {
  files.remove(path, (error) => done(error?.code === 'ENOENT' ? null : error));
}
