/** Lists a local directory for tab completion, within limits that keep the prompt responsive. */
import { opendirSync, statSync } from 'node:fs';
import { tryOr } from './control-flow.js';
import { expandHome } from './home-directory.js';

const LISTING_LIMITS = { matches_max: 2000, ms_max: 150 };

export interface DirectoryListing {
  readonly entries: readonly { readonly name: string; readonly isDirectory: boolean }[];
  /** True if the listing stopped at a limit, so that further entries may match. */
  readonly isPartial: boolean;
}

/**
 * Lists the entries whose names start with `prefix`, in no particular order. `directory` ends with a slash, or is ''
 * for the current directory. A directory that cannot be read has no entries.
 */
export function listDirectory(directory: string, prefix: string, limits = LISTING_LIMITS): DirectoryListing {
  const path = expandHome(directory) || './';
  const entries: DirectoryListing['entries'][number][] = [];
  const deadline = performance.now() + limits.ms_max;
  const handle = tryOr(() => opendirSync(path, { bufferSize: 256 }), null);
  if (handle === null) return { entries, isPartial: false };
  const next = () => tryOr(() => handle.readSync(), null);
  let entry = next();
  for (; entry !== null && entries.length < limits.matches_max && performance.now() < deadline; entry = next()) {
    const { name } = entry;
    if (!name.startsWith(prefix)) continue;
    const isLinkToDirectory = entry.isSymbolicLink() && tryOr(() => statSync(path + name).isDirectory(), false);
    entries.push({ name, isDirectory: entry.isDirectory() || isLinkToDirectory });
  }
  handle.closeSync();
  return { entries, isPartial: entry !== null };
}
