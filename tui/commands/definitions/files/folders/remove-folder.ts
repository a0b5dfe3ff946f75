/** Implements `rm --recursive`. */
import type { CallOptions, Files } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { CommandCall, CommandOutcome } from '../../../../connection/command-call.js';
import { formatSize, pluralize } from '../../../../format/format.js';
import { type FolderReport, FolderRun } from './folder-run.js';
import { VANISHED } from './local-folder.js';
import { noSuchFolderError, prefixOf } from './remote-folder.js';

export function removeFolder(folder: string, purge: boolean, call: CommandCall): Promise<CommandOutcome<FolderReport>> {
  const run = new FolderRun(call, purge ? 'purged' : 'deleted', folder, null);
  return run.complete(async () => {
    const { files } = await call.cluster();
    const listed = await listRemovable(files, folder, purge, run.options);
    if (listed.length === 0 && purge) await eraseUnlistedFiles(files, folder, run.options);
    if (listed.length === 0) throw await noSuchFolderError(files, folder, run.options);
    await run.forEach(listed, async ({ path, size }) => {
      try {
        await files.remove(prefixOf(folder) + path, { ...run.options, ...(purge && { purge }) });
        run.countDone(size);
      } catch (error) {
        if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') throw error;
        // The purge of a moved file also deletes the versions at its former paths.
        if (purge) run.countDone(size);
        else run.omit(path, VANISHED);
      }
    });
  });
}

/** No listing has the expired files, but the purge of any path erases them, even if that path does not exist. */
async function eraseUnlistedFiles(files: Files, folder: string, options: CallOptions): Promise<void> {
  try {
    await files.remove(`${prefixOf(folder)}-`, { ...options, purge: true, ifVersion: 0 });
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') throw error;
  }
}

export async function describeFolderLoss(folder: string, purge: boolean, call: CommandCall): Promise<string> {
  const listed = await listRemovable((await call.cluster()).files, folder, purge, call.callOptions(call.node));
  const count = `${pluralize(listed.length, 'file')} (${formatSize(listed.reduce((sum, { size }) => sum + size, 0))})`;
  return purge ? `it erases ${count} and all their versions, including removed files` : `it deletes ${count}`;
}

/** Returns paths that are relative to the folder. */
async function listRemovable(files: Files, folder: string, purge: boolean, options: CallOptions) {
  // An unset variable in `rm "$folder/"` must not delete everything.
  if (folder === '') throw new ConcordError('USAGE', '`rm` does not delete the root folder: name a folder in it');
  const prefix = prefixOf(folder);
  const sizes = new Map<string, number>();
  // Removed files are listed last, so that a purge also finds a file that is removed between the two listings.
  for (const listOptions of purge ? [options, { ...options, removed: true }] : [options])
    for await (const { path, size } of files.list(prefix, listOptions)) sizes.set(path.slice(prefix.length), size);
  return Array.from(sizes, ([path, size]) => ({ path, size }));
}
