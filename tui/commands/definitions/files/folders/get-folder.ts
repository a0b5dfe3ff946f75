/** Implements `get --recursive`. */
import { basename, dirname } from 'node:path';
import type { Files } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { CommandCall, CommandOutcome } from '../../../../connection/command-call.js';
import { saveToDestination } from '../../../../platform/local-file.js';
import { type FolderReport, FolderRun } from './folder-run.js';
import { type FileContent, hasContent, hasVanished, VANISHED } from './local-folder.js';
import { matchPathForms } from './path-forms.js';
import { noSuchFolderError, prefixOf } from './remote-folder.js';
import { TargetDirectory } from './target-directory.js';

/** `path` is relative to the folder, and `localPath` to the local directory. */
type ListedFile = FileContent & { readonly path: string; readonly localPath: string };

/** Without `local`, downloads to the folder's name in the current directory, and replaces no file. */
export function getFolder(
  folder: string,
  local: string | undefined,
  call: CommandCall,
): Promise<CommandOutcome<FolderReport>> {
  const root = local ?? (basename(folder) || '.');
  const run = new FolderRun(call, 'downloaded', folder, root);
  const target = new TargetDirectory(root);
  const prefix = prefixOf(folder);

  async function download(files: Files, listed: ListedFile): Promise<void> {
    const { file, existing } = await target.prepare(listed.localPath);
    if (existing !== undefined && (await hasContent(file, existing, listed, run))) return run.countUnchanged();
    if (existing !== undefined && local === undefined && !(await hasVanished(file)))
      throw new ConcordError('LOCAL_FILE', `local file ${file} differs: to overwrite it, name the destination`);
    // Read the newest version, because the listed one may have been replaced.
    const read = () => files.get(prefix + listed.path, { ...run.options, onProgress: run.trackTransfer() });
    try {
      const destination = { file, existing, isStream: false };
      const stream = await saveToDestination(read, destination, run.options.signal, { syncsDirectory: false });
      target.markChanged(file);
      run.countDone((await stream.file).size);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') throw error;
      run.omit(listed.path, VANISHED);
    }
  }

  return run.complete(async () => {
    const { files } = await call.cluster();
    const stored: Omit<ListedFile, 'localPath'>[] = [];
    for await (const { path, size, sha256 } of files.list(prefix, run.options))
      stored.push({ path: path.slice(prefix.length), size, sha256 });
    if (stored.length === 0) throw await noSuchFolderError(files, folder, run.options);
    await target.create();
    const paths = stored.map(({ path }) => path);
    const toLocalPath = matchPathForms(paths, await target.cleanAndList(paths, run.options.signal), (name) => name);
    const listed = stored.map((file) => ({ ...file, localPath: toLocalPath(file.path) }));
    const { distinct, similar } = separateSimilar(dropFolderNames(listed, run));
    await run.forEach(distinct, (file) => download(files, file));
    // Only the file system knows which similar names are one file, so these are written one at a time.
    const pathsByIdentity = new Map<string | undefined, string>();
    const downloadSimilar = async (file: ListedFile) => {
      const identity = await target.identify(file.localPath);
      const other = identity && pathsByIdentity.get(identity);
      if (other) throw new ConcordError('LOCAL_FILE', `on this file system, it is the same file as ${other}`);
      await download(files, file);
      pathsByIdentity.set(await target.identify(file.localPath), file.path);
    };
    await run.forEach(similar, downloadSimilar, 1);
    await target.sync(run.options.signal);
  });
}

/** The cluster can store `a` beside `a/b`, but a disk cannot. Reports the file `a`, and returns the others. */
function dropFolderNames(files: readonly ListedFile[], run: FolderRun): ListedFile[] {
  const folders = new Set<string>();
  for (const { path } of files)
    for (let folder = dirname(path); !folders.has(folder); folder = dirname(folder)) folders.add(folder);
  return files.filter(({ path }) => {
    if (folders.has(path)) run.fail(path, 'LOCAL_FILE', 'a folder has the same name: download this file separately');
    return !folders.has(path);
  });
}

/** Separates the files whose paths differ from another only in case or Unicode form, as macOS ignores both. */
function separateSimilar(files: readonly ListedFile[]): { distinct: ListedFile[]; similar: ListedFile[] } {
  const fold = ({ path }: ListedFile) => path.toLowerCase().toUpperCase().normalize('NFD');
  const isShared = new Map<string, boolean>();
  for (const file of files) isShared.set(fold(file), isShared.has(fold(file)));
  return {
    distinct: files.filter((file) => !isShared.get(fold(file))),
    similar: files.filter((file) => isShared.get(fold(file))),
  };
}
