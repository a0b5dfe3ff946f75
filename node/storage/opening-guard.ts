/**
 * Notices a state store that kills the process. LMDB trusts the pages that it maps: instead of an error, a rotten page may end the process when the store is
 * opened or its rows are read back, and again at every start. So a mark is made durable before a state store is opened, and removed when everything is loaded.
 * A process that finds the marks of two attempts has to find out first what ended them: kills and power cuts, which say nothing about the state store and may
 * meet all nodes alike, or the state store itself.
 */
import { type Done, type Files, isFull } from '../world/world.js';
import { makeDurableFolder } from './folder.js';
import { DATA_FILE } from './lmdb.js';

/** Attempts in a row that may end without removing their marks. */
export const ATTEMPTS_MAX = 2;

/** Files in the folder of the state store, so that they move with it when it is set aside. */
const MARKS = Array.from({ length: ATTEMPTS_MAX }, (_, i) => `opening-${i + 1}`);

/** An attempt to open and load a state store. */
export interface Opening {
  /** Too many earlier attempts left their marks: another process has to inspect the state store first. */
  readonly suspect: boolean;
  /** Removes the marks. Call it when everything is loaded, when loading failed with an error, or when the state store was set aside. */
  ended(done: Done): void;
}

/** To be called before the state store in `folder` is opened. The folder is made when it is missing. */
export function guardOpening(files: Files, folder: string, done: Done<Opening | null>): void {
  makeDurableFolder(files, folder, (folderError) => {
    if (folderError) return done(folderError, null);
    files.list(folder, (listError, names) => {
      if (listError) return done(listError, null);
      // Without a database there is nothing that could have rotted.
      if (!names.includes(DATA_FILE)) return done(null, { suspect: false, ended: (over) => over(null) });
      const next = MARKS.find((mark) => !names.includes(mark));
      const opening: Opening = {
        suspect: next === undefined,
        ended: (over) => unmark(files, folder, ignoringFullDisk(over)),
      };
      if (next === undefined) return done(null, opening);
      mark(
        files,
        folder,
        next,
        ignoringFullDisk((error) => done(error, error ? null : opening)),
      );
    });
  });
}

/**
 * A full disk must not stop a node. A missing mark only delays the detection of a corrupt state store, and a leftover
 * mark only causes an inspection.
 */
function ignoringFullDisk(done: Done): Done {
  return (error) => done(isFull(error) ? null : error);
}

function mark(files: Files, folder: string, name: string, done: Done): void {
  files.open(`${folder}/${name}`, { create: true }, (openError, file) => {
    if (openError) return done(openError);
    file.close((closeError) => (closeError ? done(closeError) : files.syncFolder(folder, done)));
  });
}

/** Removes the last mark first: if this is cut short, the rest must not look like more attempts. */
function unmark(files: Files, folder: string, done: Done): void {
  const removeFrom = (at: number): void => {
    const name = MARKS[at];
    if (name === undefined) files.syncFolder(folder, (error) => done(error?.code === 'ENOENT' ? null : error));
    else removeIfThere(files, `${folder}/${name}`, (error) => (error ? done(error) : removeFrom(at - 1)));
  };
  removeFrom(MARKS.length - 1);
}

function removeIfThere(files: Files, path: string, done: Done): void {
  files.remove(path, (error) => done(error?.code === 'ENOENT' ? null : error));
}
