/** Reads a local directory for a transfer. No symbolic link is followed out of the directory. */
import { isUtf8 } from 'node:buffer';
import { createHash } from 'node:crypto';
import { createReadStream, type Dirent, type Stats } from 'node:fs';
import { lstat, readdir, realpath } from 'node:fs/promises';
import { ConcordError } from '../../../../../protocol/errors.js';
import { describeSystemError } from '../../../../../protocol/platform/system-error.js';
import { FILE_SERVICE } from '../../../../../protocol/schema/services/files.js';
import { formatCount } from '../../../../format/format.js';
import { parseTempName } from '../../../../platform/temp-files.js';
import { AdviceError } from '../../../../syntax/advice.js';
import type { FolderRun } from './folder-run.js';

const FILES_MAX = FILE_SERVICE.limits.files_max.value;

export const VANISHED = 'removed during the command';

export interface FileContent {
  readonly size: number;
  readonly sha256: string;
}

/** Unlike `path.join`, keeps `link/..`, which only the file system can resolve. */
export const joinLocal = (directory: string, path: string) => `${directory.replace(/\/+$/, '')}/${path}`;

/** Returns the entries other than directories, with paths relative to `root`, and reports omissions to `run`. */
export async function scanDirectory(root: string, run: FolderRun): Promise<{ readonly path: string }[]> {
  const files: { path: string }[] = [];
  const pending = [''];
  for (let directory = pending.pop(); directory !== undefined; directory = pending.pop()) {
    run.options.signal.throwIfAborted();
    let entries: Dirent<Buffer>[];
    try {
      entries = await readdir(joinLocal(root, directory), { withFileTypes: true, encoding: 'buffer' });
    } catch (error) {
      const failure = toLocalError(`cannot read local directory ${joinLocal(root, directory)}`, error);
      if (directory === '' && failure.details['system_code'] === 'ENOTDIR')
        throw new AdviceError('LOCAL_FILE', `${root} is not a directory`, { hint: 'For a file, omit --recursive.' });
      if (directory === '') throw failure;
      if (await hasVanished(joinLocal(root, directory))) run.omit(directory, VANISHED);
      else run.fail(directory, failure.code, failure.message);
      continue;
    }
    if (entries.length === 0) run.omit(directory || '.', 'an empty directory');
    for (const entry of entries) {
      const path = `${directory}${entry.name}`;
      if (!isUtf8(entry.name)) run.fail(path, 'BAD_PATH', 'the name is not valid UTF-8');
      else if (entry.isDirectory()) pending.push(`${path}/`);
      else if (parseTempName(String(entry.name))) run.omit(path, 'a temporary file of an unfinished `get`');
      else files.push({ path });
    }
    if (files.length > FILES_MAX)
      throw new ConcordError(
        'TOO_BIG',
        `${root} has more files than a cluster can store (${formatCount(FILES_MAX)}), so nothing was stored: upload an archive instead`,
      );
  }
  return files;
}

/** Returns the regular file in `root` that `entry` is or links to. @throws ConcordError LOCAL_FILE */
export async function resolveFile(root: string, entry: string): Promise<{ file: string; stats: Stats }> {
  try {
    const [directory, file] = await Promise.all([realpath(root), realpath(entry)]);
    if (!file.startsWith(joinLocal(directory, '')))
      throw new ConcordError(
        'LOCAL_FILE',
        `${entry} links to no file inside ${root}: replace it with a copy, or remove it`,
      );
    const stats = await lstat(file);
    if (stats.isFile()) return { file, stats };
    throw new ConcordError(
      'LOCAL_FILE',
      `${entry} is or links to ${describeKind(stats)}: only regular files can be stored`,
    );
  } catch (error) {
    throw toLocalError(`cannot read local file ${entry}`, error);
  }
}

export function hasVanished(file: string): Promise<boolean> {
  return lstat(file).then(
    () => false,
    ({ code }: NodeJS.ErrnoException) => code === 'ENOENT' || code === 'ENOTDIR',
  );
}

export function describeKind(entry: Stats): string {
  if (entry.isSymbolicLink()) return 'a symbolic link';
  if (entry.isDirectory()) return 'a directory';
  return entry.isFile() ? 'a file' : 'a special file';
}

/** Reads the file only if its size matches. False if it has vanished. @throws ConcordError LOCAL_FILE */
export async function hasContent(file: string, stats: Stats, content: FileContent, run: FolderRun): Promise<boolean> {
  if (stats.size !== content.size) return false;
  const hash = createHash('sha256');
  try {
    for await (const bytes of createReadStream(file)) {
      run.options.signal.throwIfAborted();
      hash.update(bytes);
    }
  } catch (error) {
    if (await hasVanished(file)) return false;
    throw toLocalError(`cannot read local file ${file}`, error);
  }
  return hash.digest('hex') === content.sha256;
}

export function toLocalError(problem: string, error: unknown): ConcordError {
  if (error instanceof ConcordError) return error;
  const details = { system_code: (error as NodeJS.ErrnoException).code ?? null };
  return new ConcordError('LOCAL_FILE', `${problem}: ${describeSystemError(error)}`, { details });
}
