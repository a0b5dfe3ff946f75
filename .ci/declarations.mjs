// Finds the declaration files that a package has to ship.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const IMPORTS = /(?:from|import)\s*\(?\s*['"](\.[^'"]+)['"]/g;

/** Returns the declaration file `entry` and all files that it imports, directly or indirectly. */
export function findDeclarations(entry) {
  const found = new Set([entry]);
  for (const file of found)
    for (const [, path] of readFileSync(file, 'utf8').matchAll(IMPORTS))
      found.add(join(dirname(file), path).replace(/\.js$/, '.d.ts'));
  return found;
}
