/**
 * Notices a state store that kills the process. LMDB trusts the pages that it maps: instead of an error, a rotten page may end the process when the store is
 * opened or its rows are read back, and again at every start. So a mark is made durable before a state store is opened, and removed when everything is loaded.
 * A process that finds the marks of two attempts has to find out first what ended them: kills and power cuts, which say nothing about the state store and may
 * meet all nodes alike, or the state store itself.
 */
import { type Callback, type FileSystem, isOutOfSpace } from '../world/world.js';
import { makeDurableDirectory } from './folder.js';
import { DATA_FILE } from './lmdb.js';

/** Attempts in a row that may end without removing their marks. */
export const OPEN_ATTEMPTS_MAX = 2;

/** Files in the folder of the state store, so that they move with it when it is set aside. */
const MARKER_FILES = Array.from({ length: OPEN_ATTEMPTS_MAX }, (_, i) => `opening-${i + 1}`);

/** An attempt to open and load a state store. */
export interface StoreOpenAttempt {
  /** Too many earlier attempts left their marks: another process has to inspect the state store first. */
  readonly needsInspection: boolean;
  /** Removes the marks. Call it when everything is loaded, when loading failed with an error, or when the state store was set aside. */
  finish(done: Callback): void;
}

/** To be called before the state store in `folder` is opened. The folder is made when it is missing. */
export function beginOpenAttempt(files: FileSystem, directory: string, done: Callback<StoreOpenAttempt | null>): void {
  makeDurableDirectory(files, directory, (directoryError) => {
    if (directoryError) return done(directoryError, null);
    files.list(directory, (listError, names) => {
      if (listError) return done(listError, null);
      // Without a database there is nothing that could have rotted.
      if (!names.includes(DATA_FILE))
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

/**
 * A full disk must not stop a node. A missing mark only delays the detection of a corrupt state store, and a leftover
 * mark only causes an inspection.
 */
function ignoreFullDisk(done: Callback): Callback {
  return (error) => done(isOutOfSpace(error) ? null : error);
}

function createMarker(files: FileSystem, directory: string, name: string, done: Callback): void {
  files.open(`${directory}/${name}`, { create: true }, (openError, file) => {
    if (openError) return done(openError);
    file.close((closeError) => (closeError ? done(closeError) : files.syncFolder(directory, done)));
  });
}

/** Removes the last mark first: if this is cut short, the rest must not look like more attempts. */
function removeMarkers(files: FileSystem, directory: string, done: Callback): void {
  const removeFrom = (index: number): void => {
    const name = MARKER_FILES[index];
    if (name === undefined) files.syncFolder(directory, (error) => done(error?.code === 'ENOENT' ? null : error));
    else removeIfExists(files, `${directory}/${name}`, (error) => (error ? done(error) : removeFrom(index - 1)));
  };
  removeFrom(MARKER_FILES.length - 1);
}

function removeIfExists(files: FileSystem, path: string, done: Callback): void {
  files.remove(path, (error) => done(error?.code === 'ENOENT' ? null : error));
}
