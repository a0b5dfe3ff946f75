/** Checks the versions of the adapted libraries. A range in `peerDependencies` would also block unrelated installs. */
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { emitStoreWarning, throwInvalid } from './key-space.js';

/** The versions of a library that its adapter supports, including their prereleases. */
interface SupportedVersions {
  /** In ascending order. */
  readonly majors: readonly number[];
  /** The minimum minor version of the first major version. Default: 0. */
  readonly minMinor?: number;
}

/**
 * Checks a library that the adapter imports.
 * @throws ConcordError INVALID if the installed version is not supported
 */
export function checkLibraryVersion(library: string, supported: SupportedVersions): void {
  const mismatch = describeMismatch(library, supported);
  if (mismatch !== undefined) throwInvalid(mismatch);
}

/**
 * Checks a library that the adapter does not import. The nearest copy can belong to another package, as Keyv 4 belongs
 * to ESLint, so a mismatch must not stop the application.
 */
export function warnOfLibraryVersion(library: string, supported: SupportedVersions): void {
  const mismatch = describeMismatch(library, supported);
  if (mismatch !== undefined)
    emitStoreWarning('CONCORD_LIBRARY_VERSION', `${mismatch}, unless the application uses another copy`);
}

function describeMismatch(library: string, { majors, minMinor = 0 }: SupportedVersions): string | undefined {
  const installed = findInstalled(library);
  if (installed === undefined) return undefined;
  const [major = 0, minor = 0] = installed.version.split('.').map(Number);
  if (majors.includes(major) && (major !== majors[0] || minor >= minMinor)) return undefined;
  const needed = `${minMinor > 0 ? `${majors[0]}.${minMinor} or a later ` : ''}${majors.join('.x or ')}.x`;
  const found = `${installed.version} in ${installed.directory}`;
  return `Concord's adapter needs ${library} ${needed}, but found ${found}: run \`npm install ${library}@${majors.at(-1)}\``;
}

/** Returns undefined if the version is unknown. It searches the disk, because some libraries export no package.json. */
function findInstalled(library: string): { version: string; directory: string } | undefined {
  try {
    const file = import.meta.url ? fileURLToPath(import.meta.url) : __filename;
    // The packages next to an application's bundle need not be the ones inside it.
    if (basename(file) !== 'library-version.js') return undefined;
    for (let path = file; path !== dirname(path); path = dirname(path)) {
      const directory = join(dirname(path), 'node_modules', library);
      const manifest = join(directory, 'package.json');
      if (!existsSync(manifest)) continue;
      const { name, version } = JSON.parse(readFileSync(manifest, 'utf8'));
      // A fork that is installed under an alias has its own version numbers.
      return name === library && typeof version === 'string' ? { version, directory } : undefined;
    }
  } catch {
    // A bundle can lack `__filename`, and a test can mock the file system.
  }
  return undefined;
}
