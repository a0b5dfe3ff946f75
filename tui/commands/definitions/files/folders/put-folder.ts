/** Implements `put --recursive`. */
import { isDeepStrictEqual } from 'node:util';
import type { CallOptions, Files, PutOptions } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { CommandCall, CommandOutcome } from '../../../../connection/command-call.js';
import { pluralize } from '../../../../format/format.js';
import { type FolderReport, FolderRun } from './folder-run.js';
import {
  type FileContent,
  hasContent,
  hasVanished,
  joinLocal,
  resolveFile,
  scanDirectory,
  VANISHED,
} from './local-folder.js';
import { matchPathForms } from './path-forms.js';
import { prefixOf } from './remote-folder.js';

const EXECUTABLE_BITS = 0o111;

/** `settings` apply to every file. Their `ifVersion` can only be 0. */
export function putFolder(
  local: string,
  folder: string,
  settings: PutOptions,
  call: CommandCall,
): Promise<CommandOutcome<FolderReport>> {
  const run = new FolderRun(call, 'stored', folder, local);
  const prefix = prefixOf(folder);
  return run.complete(async () => {
    const localFiles = await scanDirectory(local, run);
    const { files } = await call.cluster();
    const storedFiles = await listStored(files, prefix, settings, run.options);
    // A new name is composed, as in other commands, unless that would mix the forms in a path that a user must type.
    const toStoredName = matchPathForms(
      localFiles.map(({ path }) => path),
      storedFiles.keys(),
      (name, directory) => name.normalize(isComposed(prefix + directory) ? 'NFC' : 'NFD'),
    );
    let executableCount = 0;
    const upload = async (name: string, entry: string) => {
      const storedName = toStoredName(name);
      const path = prefix + storedName;
      const { file, stats } = await resolveFile(local, entry);
      if (stats.mode & EXECUTABLE_BITS) executableCount++;
      const stored = storedFiles.get(storedName);
      const isEqual = stored !== undefined && (await hasContent(file, stats, stored, run));
      if (isEqual && (await hasDescription(files, path, settings, run.options))) return run.countUnchanged();
      const { size } = await files.put(
        path,
        { file },
        { ...settings, ...run.options, onProgress: run.trackTransfer() },
      );
      run.countDone(size);
    };
    await run.forEach(localFiles, async ({ path: name }) => {
      const file = joinLocal(local, name);
      try {
        await upload(name, file);
      } catch (error) {
        if (!(error instanceof ConcordError) || error.code !== 'LOCAL_FILE' || !(await hasVanished(file))) throw error;
        run.omit(name, VANISHED);
      }
    });
    if (executableCount > 0)
      run.addNote(
        `file modes are not stored, so ${pluralize(executableCount, 'file')} will not be executable after \`get\``,
      );
  });
}

const isComposed = (path: string) => path === path.normalize('NFC');

/** Returns the relative paths, with the content if uploading it again would change neither copies nor expiry. */
async function listStored(
  files: Files,
  prefix: string,
  { copies, expire_ms, ifVersion }: PutOptions,
  options: CallOptions,
): Promise<Map<string, FileContent | undefined>> {
  const stored = new Map<string, FileContent | undefined>();
  for await (const { path, size, sha256, on, missing, expires_at } of files.list(prefix, options)) {
    const hasCopies = size === 0 || (copies === 'all' ? missing.length === 0 : on.length > 0);
    // `--create` never changes a file, so it also keeps the expiry.
    const keepsExpiry = ifVersion === 0 || (!Number.isFinite(expire_ms) && expires_at === null);
    stored.set(path.slice(prefix.length), hasCopies && keepsExpiry ? { size, sha256 } : undefined);
  }
  return stored;
}

/** True if the stored file has the content type and metadata that `settings` specify, if any. */
async function hasDescription(
  files: Files,
  path: string,
  { contentType, metadata }: PutOptions,
  options: CallOptions,
): Promise<boolean> {
  if (contentType === undefined && metadata === undefined) return true;
  const stored = await files.stat(path, options);
  return (
    stored !== undefined &&
    stored.contentType === (contentType ?? stored.contentType) &&
    isDeepStrictEqual(stored.metadata, { ...(metadata ?? stored.metadata) })
  );
}
