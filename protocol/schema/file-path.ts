/** Validates file paths. To Concord a path is only a key, but exporting files to a disk must not allow traversal. */
import { FILE_SERVICE } from './services/files.js';

/** Why `path` is invalid, as the rest of a sentence that starts with the path. Undefined if it is valid. */
export function findPathProblem(path: string): string | undefined {
  const { value: bytes_max } = FILE_SERVICE.limits.path_bytes_max;
  if (path === '') return 'is empty';
  if (/\p{Surrogate}/u.test(path)) return 'contains an unpaired surrogate';
  if (/\p{Cc}/u.test(path)) return 'contains a control character';
  const bytes = Buffer.byteLength(path);
  if (bytes > bytes_max) return `is ${bytes} bytes long; the limit is ${bytes_max}`;
  if (path.startsWith('/')) return 'begins with /: remove the leading slash';
  if (path.endsWith('/')) return 'ends with /: the file name is missing';
  for (const segment of path.split('/')) {
    if (segment === '') return 'contains two consecutive slashes';
    if (segment === '.' || segment === '..') return `contains the segment "${segment}", which is not allowed`;
  }
  return undefined;
}
