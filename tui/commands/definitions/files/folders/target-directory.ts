/** The local directory that a folder is downloaded to. No path that it returns leads outside it. */
import type { Stats } from 'node:fs';
import { lstat, mkdir, readdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { ConcordError } from '../../../../../protocol/errors.js';
import { syncDirectoryIfSupported } from '../../../../../protocol/platform/durable-directory.js';
import { findPathProblem } from '../../../../../protocol/schema/file-path.js';
import { removeAbandonedTempFiles } from '../../../../platform/temp-files.js';
import { describeKind, joinLocal, toLocalError } from './local-folder.js';
import { groupByComposedForm } from './path-forms.js';

export class TargetDirectory {
  readonly #root: string;
  /** The creation of each subdirectory, by its relative path. */
  readonly #creations = new Map<string, Promise<void>>();
  readonly #changedDirectories = new Set<string>();

  constructor(root: string) {
    this.#root = root;
  }

  /** Creates the directory itself, which the user has named, and which can therefore be a symbolic link. */
  async create(): Promise<void> {
    const createWithParents = async (directory: string): Promise<void> => {
      if ((await lstatIfExists(directory)) !== undefined) return;
      // A recursive `mkdir` in Node.js loops forever where no directory can be created.
      await createWithParents(dirname(directory));
      await this.#createDirectory(directory);
    };
    await createWithParents(this.#root);
    const stats = await lstatIfExists(joinLocal(this.#root, '.'));
    if (stats === undefined) throw new ConcordError('LOCAL_FILE', `${this.#root} is not a directory`);
  }

  /**
   * Returns the existing files and directories that are among `paths` or their parents in any Unicode form, and removes
   * abandoned temporary files from those directories. A directory ends with a slash.
   */
  async cleanAndList(paths: readonly string[], signal: AbortSignal): Promise<string[]> {
    const wanted = groupByComposedForm(paths);
    const found = [''];
    for (const path of found) {
      if (path !== '' && !path.endsWith('/')) continue;
      signal.throwIfAborted();
      const directory = joinLocal(this.#root, path);
      await removeAbandonedTempFiles(directory);
      // If the directory is unusable, each of its files reports that.
      for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
        const child = `${path}${entry.name}${entry.isDirectory() ? '/' : ''}`;
        if (wanted.has(child.normalize('NFC'))) found.push(child);
      }
    }
    return found;
  }

  /** Creates the parents of the relative `path`, and returns the file there. @throws ConcordError LOCAL_FILE, BAD_PATH */
  async prepare(path: string): Promise<{ readonly file: string; readonly existing: Stats | undefined }> {
    const problem = findPathProblem(path);
    if (problem !== undefined) throw new ConcordError('BAD_PATH', `the path ${problem}`);
    await this.#createSubdirectory(dirname(path));
    const file = joinLocal(this.#root, path);
    const existing = await lstatIfExists(file);
    if (existing !== undefined && !existing.isFile()) throw obstacleError(file, existing);
    return { file, existing };
  }

  /** Returns a text that two paths share if the file system treats them as one file. Undefined if there is no file. */
  async identify(path: string): Promise<string | undefined> {
    const stats = await lstat(joinLocal(this.#root, path), { bigint: true }).catch(() => undefined);
    return stats && `${stats.dev} ${stats.ino}`;
  }

  markChanged(file: string): void {
    this.#changedDirectories.add(dirname(file));
  }

  /** Makes the new names durable, with one sync for each directory instead of each file. */
  async sync(signal: AbortSignal): Promise<void> {
    for (const directory of this.#changedDirectories) {
      signal.throwIfAborted();
      try {
        syncDirectoryIfSupported(directory);
      } catch (error) {
        throw toLocalError(`the files in ${directory} may not survive a power failure`, error);
      }
      await setImmediate();
    }
  }

  #createSubdirectory(path: string): Promise<void> {
    if (path === '.') return Promise.resolve();
    const create = async () => {
      await this.#createSubdirectory(dirname(path));
      const directory = joinLocal(this.#root, path);
      await this.#createDirectory(directory);
      const stats = await lstatIfExists(directory);
      if (stats?.isDirectory() === false) throw obstacleError(directory, stats);
    };
    const creation = this.#creations.get(path) ?? create();
    this.#creations.set(path, creation);
    return creation;
  }

  async #createDirectory(directory: string): Promise<void> {
    try {
      await mkdir(directory);
      this.markChanged(directory);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST')
        throw toLocalError(`directory ${directory} cannot be created`, error);
    }
  }
}

function lstatIfExists(file: string): Promise<Stats | undefined> {
  return lstat(file).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return undefined;
    throw toLocalError(`${file} cannot be written`, error);
  });
}

function obstacleError(file: string, stats: Stats): ConcordError {
  return new ConcordError(
    'LOCAL_FILE',
    `${file} is ${describeKind(stats)}, which \`get\` neither follows nor replaces`,
  );
}
