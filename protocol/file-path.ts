/** What can be the path of a file: only a key to Concord, but a place to whoever copies files out, so nothing in it may lead anywhere else. */
import { FILE_SERVICE } from './services/files.js';

/** Why `path` cannot be one, as the end of a sentence that begins with it; undefined when it can. */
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
