/** Prepares the manual's examples to run as they would in a reader's project. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';

/** Returns a temporary project that has the built concord-client, concord and `dependencies`. The caller removes it. */
export function createExampleProject(dependencies: readonly string[] = []): string {
  const directory = mkdtempSync(join(tmpdir(), 'concord-examples-'));
  const modules = join(directory, 'node_modules');
  execFileSync(process.execPath, ['.ci/packages.mjs', join(modules, 'concord-client')], { cwd: projectRoot() });
  symlinkSync(projectRoot(), join(modules, 'concord'));
  for (const name of ['msgpack-lite', ...dependencies])
    symlinkSync(join(projectRoot(), 'node_modules', name), join(modules, name));
  return directory;
}

/** Returns the JavaScript code blocks of a page. */
export function readExamples(page: string): string[] {
  const text = readFileSync(join(projectRoot(), page), 'utf8');
  return [...text.matchAll(/^```js\n(.*?)^```/gms)].map(([, code = '']) => code);
}

/** Replaces the local cluster's addresses with those of a test cluster. */
export function withAddresses(code: string, addresses: readonly string[]): string {
  return code.replace(/127\.0\.0\.1:710(\d)/g, (_, n) => addresses[(n - 1) % addresses.length] ?? '');
}
