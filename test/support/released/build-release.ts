/** Builds an earlier release from the Git history. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';

/** Returns the directory of a built release. If `release` is a commit, builds it in `workDirectory` first. */
export function buildRelease(release: string, workDirectory: string): string {
  if (existsSync(join(release, 'dist/node/main.js'))) return resolve(release);
  const directory = join(workDirectory, release);
  mkdirSync(directory);
  process.stdout.write(`building ${release}\n`);
  const archive = execFileSync('git', ['archive', release], { cwd: projectRoot(), maxBuffer: 1 << 30 });
  execFileSync('tar', ['x', '-C', directory], { input: archive });
  execFileSync('npm', ['ci', '--no-audit', '--no-fund'], { cwd: directory, stdio: ['ignore', 'ignore', 'inherit'] });
  return directory;
}
