/** Finds the project root, and all source files of the simulator by following its imports. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const SIMULATOR_DIRECTORY = join('test', 'simulation');

/** Returns the project's root directory, by searching upwards from this compiled file. */
export function projectRoot(): string {
  let directory = import.meta.dirname;
  while (!existsSync(join(directory, 'protocol', 'README.md')) && directory !== dirname(directory))
    directory = dirname(directory);
  return directory;
}

/**
 * Returns the sorted paths, relative to `root`, of the simulator's non-test files and of all files that they import.
 */
export function simulatorFiles(root: string): string[] {
  const paths = readdirSync(join(root, SIMULATOR_DIRECTORY), { encoding: 'utf8', recursive: true })
    .filter((path) => path.endsWith('.ts') && !path.endsWith('.test.ts'))
    .map((path) => join(SIMULATOR_DIRECTORY, path));
  return withImports(root, paths);
}

/** Returns `paths` and all files that they import, directly or indirectly, in sorted order. */
export function withImports(root: string, paths: readonly string[]): string[] {
  const pending = [...paths];
  const visited = new Set<string>();
  for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
    if (visited.has(path)) continue;
    visited.add(path);
    pending.push(...importsOf(root, path));
  }
  return [...visited].sort();
}

/** Returns the source files that the file `path` imports. All paths are relative to `root`. */
export function importsOf(root: string, path: string): string[] {
  const text = readFileSync(join(root, path), 'utf8');
  return [...text.matchAll(/\b(?:from |import |import\()'(\.[^']+)\.js'/g)].map((match) => {
    const source = join(dirname(path), `${match[1]}.ts`);
    return existsSync(join(root, source)) ? source : `${source}x`;
  });
}

/** Returns the path of a source file's compiled output. Both paths are relative to the project root. */
export function compiledPathOf(path: string): string {
  return join('dist', path.replace(/\.tsx?$/, '.js'));
}
