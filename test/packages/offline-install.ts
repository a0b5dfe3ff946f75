/** Installs the package `concord` without a registry: its real tarball, and its dependencies from this checkout. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';

const ROOT = projectRoot();
const readJson = (path: string) => JSON.parse(readFileSync(join(ROOT, path), 'utf8'));

export const MANIFEST = readJson('package.json');

/** The directories of the packages that users install with `concord` on any platform, such as `node_modules/lmdb`. */
export const DEPENDENCY_PATHS = Object.entries<{ dev?: true }>(readJson('package-lock.json').packages)
  .filter(([path, { dev }]) => path !== '' && !dev)
  .map(([path]) => path);

/** Creates `node_modules` in the directory `project`, and returns the directory of `concord`. */
export function installOffline(project: string): string {
  // Pack a copy without scripts, because `npm pack` in the repository would rebuild dist/.
  const source = join(project, 'source');
  const patterns = (MANIFEST.files as string[]).filter((pattern) => !pattern.startsWith('!'));
  for (const name of new Set(patterns.map((pattern) => pattern.replace(/\/.*/, ''))))
    cpSync(join(ROOT, name), join(source, name), { recursive: true });
  writeFileSync(join(source, 'package.json'), JSON.stringify({ ...MANIFEST, scripts: {} }));
  const installed = join(project, 'node_modules', 'concord');
  mkdirSync(installed, { recursive: true });
  const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: source, stdio: 'pipe' });
  run('npm', 'pack', '--offline', '--no-update-notifier');
  run('tar', '-xzf', `concord-${MANIFEST.version}.tgz`, '--strip-components=1', '-C', installed);
  rmSync(source, { recursive: true });
  // Through a link, a dependency would find the checkout's development packages.
  for (const path of DEPENDENCY_PATHS)
    if (existsSync(join(ROOT, path))) cpSync(join(ROOT, path), join(project, path), { recursive: true });
  return installed;
}
