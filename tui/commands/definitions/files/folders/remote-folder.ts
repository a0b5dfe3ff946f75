/** A folder in the cluster is the set of files whose paths start with its name and a slash. '' is the root. */
import type { CallOptions, Files } from '../../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../../protocol/errors.js';
import { AdviceError, advice, suggest } from '../../../../syntax/advice.js';
import { formatPath } from '../../../../syntax/path-text.js';

export const prefixOf = (folder: string) => (folder === '' ? '' : `${folder}/`);

export async function isFolder(files: Files, path: string, options: Parameters<Files['list']>[1]): Promise<boolean> {
  for await (const _ of files.list(prefixOf(path), options)) return true;
  return false;
}

export async function noSuchFolderError(files: Files, folder: string, options: CallOptions): Promise<ConcordError> {
  const isFile = folder !== '' && (await files.stat(folder, options)) !== undefined;
  return new AdviceError('NO_SUCH_FILE', `folder ${formatPath(`${folder}/`)} has no files`, {
    hint: isFile ? `${formatPath(folder)} is a file: omit --recursive.` : advice`Run ${suggest('ls')} to list files.`,
  });
}
