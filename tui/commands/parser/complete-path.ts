/** Tab completion of local paths. It performs no I/O: the caller supplies the listing of a directory. */
import type { DirectoryListing } from '../../platform/directory-listing.js';
import { needsQuotes, quotePath } from '../../syntax/path-text.js';

export type DirectoryLister = (directory: string, prefix: string) => DirectoryListing;

/** The part of a path that precedes the cursor. */
export interface TypedPath {
  /** UTF-16 index in the line at which the path starts, including its opening quote. */
  readonly from: number;
  /** The path without quotes and escapes. */
  readonly text: string;
  readonly isQuoted: boolean;
  /** True if the closing quote follows the cursor. */
  readonly isClosedLater: boolean;
}

/** A directory ends with a slash and leaves its quote open, so that the user can continue inside it. */
export function completePath({ from, text, isQuoted, isClosedLater }: TypedPath, list: DirectoryLister) {
  if (text === '~') return { from, candidates: [{ text: isQuoted ? '"~/' : '~/', help: 'your home directory' }] };
  const directory = text.slice(0, text.lastIndexOf('/') + 1);
  const prefix = text.slice(directory.length);
  const { entries, isPartial } = list(directory, prefix);
  const matches = entries
    .filter(({ name }) => prefix !== '' || !name.startsWith('.'))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, isDirectory }) => {
      const label = isDirectory ? `${name}/` : name;
      // On their own, `~` would name the home directory, and `-` a standard stream.
      const path = (directory || (name === '~' || name === '-' ? './' : '')) + label;
      return { path, label, isDirectory };
    });
  // All candidates are quoted alike, so that they have a common prefix.
  const usesQuotes = isQuoted || matches.some(({ path }) => needsQuotes(path));
  const candidates = matches.map(({ path, label, isDirectory }) => ({
    text: usesQuotes ? quotePath(path).slice(0, isDirectory || isClosedLater ? -1 : undefined) : path,
    label,
    help: isDirectory ? 'a local directory' : 'a local file',
  }));
  return { from, candidates, ...(isPartial ? { isPartial } : {}) };
}
