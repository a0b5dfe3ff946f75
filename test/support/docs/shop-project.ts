/** Runs the commands that configs/README.md prints for the example shop, on a temporary copy of configs/shop. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempDisposableSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

const README = readFileSync(join(projectRoot(), 'configs/README.md'), 'utf8');
const findCommand = (program: string) =>
  new RegExp(`^npx ${program} .*configs/shop/.*`, 'm').exec(README)?.[0] ??
  expect.fail(`configs/README.md has no ${program} command for the shop`);

export const SUITE_COMMAND = findCommand('mocha');
export const DRILL_COMMAND = findCommand('concord');

/** Returns the permissions that the README grants to one of the shop's users. */
export const permissionsOf = (user: string): string =>
  new RegExp(`^concord user ${user} (.*)`, 'm').exec(README)?.[1]?.replaceAll("'", '') ??
  expect.fail(`configs/README.md does not create the user ${user}`);

export class ShopProject implements Disposable {
  readonly #directory = mkdtempDisposableSync(join(tmpdir(), 'concord-shop-'));
  readonly #bin = join(this.#directory.path, 'node_modules/.bin');

  constructor() {
    cpSync(join(projectRoot(), 'configs/shop'), join(this.#directory.path, 'configs/shop'), { recursive: true });
    mkdirSync(this.#bin, { recursive: true });
    symlinkSync(projectRoot(), join(this.#bin, '../concord'));
    symlinkSync(join(projectRoot(), 'node_modules/chai'), join(this.#bin, '../chai'));
    symlinkSync(join(projectRoot(), 'dist/tui/main.js'), join(this.#bin, 'concord'));
    symlinkSync(join(projectRoot(), 'node_modules/.bin/mocha'), join(this.#bin, 'mocha'));
  }

  /** Replaces `original`, which must occur exactly once in the file. */
  edit(original: string, replacement: string, file = 'shop.mjs'): void {
    const path = join(this.#directory.path, 'configs/shop', file);
    const parts = readFileSync(path, 'utf8').split(original);
    expect(parts.length - 1, `occurrences of \`${original}\` in ${file}`).to.equal(1);
    writeFileSync(path, parts.join(replacement));
  }

  /** Resolves with the command's exit code, and its standard output followed by its standard error. */
  run(command: string, variables: NodeJS.ProcessEnv = {}): Promise<{ code: number | null; output: string }> {
    // PATH replaces npx, which would download a package if a program were missing.
    const PATH = [this.#bin, dirname(process.execPath), process.env['PATH']].join(delimiter);
    const options = { cwd: this.#directory.path, env: { ...process.env, ...variables, PATH } };
    return new Promise((resolve) => {
      const child = execFile('sh', ['-c', command.replace(/^npx /, '')], options, (_error, stdout, stderr) =>
        resolve({ code: child.exitCode, output: stripVTControlCharacters(stdout + stderr) }),
      );
    });
  }

  [Symbol.dispose](): void {
    this.#directory.remove();
  }
}
