/** The help, checks and advice of `--recursive` that `put`, `get` and `rm` share. */
import { ConcordError } from '../../../../../protocol/errors.js';
import type { CommandCall } from '../../../../connection/command-call.js';
import { AdviceError } from '../../../../syntax/advice.js';
import { isFolderReport } from './folder-run.js';
import { isFolder } from './remote-folder.js';

export const RECURSIVE_FLAG = { name: 'recursive', kind: 'switch' } as const;

export const FOLDER_DETAILS =
  '\nWith --recursive, the result is {path, local, files, size, unchanged, omitted, failed, omissions, failures}: `files` and `size` count what was transferred or deleted, and the last two are lists. If a file fails, the others continue, and this result becomes the `details` of the error.';

/** `conflicts` has the inputs that only one file can have, and whether each was given. @throws ConcordError USAGE */
export function rejectWithRecursive(flags: { readonly recursive?: true }, conflicts: Record<string, boolean>): void {
  const conflict = Object.keys(conflicts).find((name) => conflicts[name]);
  if (flags.recursive && conflict !== undefined)
    throw new ConcordError('USAGE', `--recursive cannot be combined with ${conflict}, which applies to a single file`);
}

/** In text output, the notes list the omissions and failures. */
export function omitProblemLists(result: object): object {
  if (!isFolderReport(result)) return result;
  const { omissions: _omissions, failures: _failures, ...counts } = result;
  return counts;
}

/** If `path` is a folder instead of the missing file, suggests `--recursive`. */
export async function withFolderAdvice(error: unknown, path: string, call: CommandCall): Promise<unknown> {
  if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') return error;
  const { files } = await call.cluster();
  if (!(await isFolder(files, path, call.callOptions(call.node)).catch(() => false))) return error;
  const hint = 'It is a folder: add --recursive.';
  return new AdviceError(error.code, error.message, { details: error.details, hint });
}
