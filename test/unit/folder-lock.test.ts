/** Who has a folder: processes that take it, die, and see it under other names and from elsewhere. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { isDirectoryLocked, lockDirectory } from '../../protocol/folder-lock.js';

const MODULE = new URL('../../protocol/folder-lock.js', import.meta.url).href;

/** A program that takes the folder in its first argument, says whether it got it, and goes on until it is killed. In its second one: where it runs. */
const TAKER = `
  Object.defineProperty(process, 'platform', { value: process.argv[2] });
  const { lockFolder } = await import('${MODULE}');
  console.log(await lockFolder(process.argv[1], 'node').catch((error) => error.message));
  setInterval(() => {}, 1000);
`;

describe('directory lock', () => {
  let home: string;
  let folder: string;
  const takers: ChildProcess[] = [];

  /** Starts a taker on a system, behind other words if there are any, and gives what it says. */
  async function takeOn(platform: NodeJS.Platform, path: string, ...before: string[]): Promise<string> {
    const [program = '', ...words] = [...before, process.execPath, '--input-type=module', '-e', TAKER, path, platform];
    const taker = spawn(program, words, { stdio: ['ignore', 'pipe', 'inherit'] });
    takers.push(taker);
    const [line] = await once(taker.stdout, 'data');
    return String(line).trimEnd();
  }

  /** True when it got the folder. */
  async function take(path: string, ...before: string[]): Promise<boolean> {
    return (await takeOn(process.platform, path, ...before)) === 'true';
  }

  async function killAll(): Promise<void> {
    for (const taker of takers.splice(0)) {
      taker.kill('SIGKILL');
      await once(taker, 'close');
    }
  }

  beforeEach(() => {
    home = mkdtempSync(join(tmpdir(), 'folder-lock-'));
    folder = join(home, 'data');
    mkdirSync(folder);
  });

  afterEach(async () => {
    await killAll();
    rmSync(home, { recursive: true });
  });

  it('admits one process at a time, and the next process as soon as the holder is killed', async () => {
    expect(await isDirectoryLocked(folder, 'node')).to.equal(false);
    expect((await Promise.all([take(folder), take(folder), take(folder)])).sort()).to.deep.equal([false, false, true]);
    expect(await isDirectoryLocked(folder, 'node')).to.equal(true);
    await killAll();
    expect(await isDirectoryLocked(folder, 'node')).to.equal(false);
    expect(await take(folder)).to.equal(true);
    expect(readdirSync(folder), 'old lock files are removed').to.deep.equal(['node.2.lock']);
  });

  it('stays held while the holder is paused, even through a symlink or after a rename', async () => {
    expect(await take(folder)).to.equal(true);
    takers[0]?.kill('SIGSTOP');
    symlinkSync(folder, join(home, 'link'));
    expect(await lockDirectory(join(home, 'link'), 'node')).to.equal(false);
    renameSync(folder, join(home, 'renamed'));
    expect(await lockDirectory(join(home, 'renamed'), 'node')).to.equal(false);
  });

  it("is not copied with the directory, and is independent of the directory's other locks", async () => {
    const long = join(home, 'x'.repeat(150));
    expect(await take(folder)).to.equal(true);
    execFileSync('cp', ['-a', folder, long]);
    expect(await lockDirectory(long, 'node')).to.equal(true);
    expect(await isDirectoryLocked(long, 'node')).to.equal(true);
    expect(await lockDirectory(folder, 'cluster')).to.equal(true);
  });

  it('leaves a regular file instead of a socket on a normal exit, so that the directory can be copied', async () => {
    const program = `const { lockFolder } = await import('${MODULE}');
      console.log(await lockFolder(process.argv[1], 'node'));
      process.exit(0);`;
    const take = (path: string) => String(execFileSync(process.execPath, ['--input-type=module', '-e', program, path]));
    expect(take(folder)).to.equal('true\n');
    const copy = join(home, 'copy');
    cpSync(folder, copy, { recursive: true });
    expect([take(folder), take(copy)]).to.deep.equal(['true\n', 'true\n']);
    expect(readdirSync(copy), 'the lock number keeps increasing').to.deep.equal(['node.2.lock']);
  });

  it('works on macOS for directory paths of any length', async () => {
    for (const length of [1, 40, 150]) {
      const path = join(home, 'x'.repeat(length));
      mkdirSync(path);
      expect([await takeOn('darwin', path), await takeOn('darwin', path)], path).to.deep.equal(['true', 'false']);
      await killAll();
      expect(await takeOn('darwin', path), 'after the first holder was killed').to.equal('true');
    }
  });

  it('fails with a clear error on macOS if no lock file can be created', async function () {
    // A disk with room for one file takes the guard, and no socket; a full one takes neither.
    const full = (files: number) => [
      'sh',
      '-c',
      `mount -t tmpfs -o nr_inodes=${files + 1} none "$0" && exec "$@"`,
      folder,
    ];
    const apart = ['unshare', '--mount', '--kill-child'];
    try {
      execFileSync(apart[0] ?? '', [...apart.slice(1), ...full(0), 'true'], { stdio: 'ignore' });
    } catch {
      // It takes root, and Linux.
      this.skip();
    }
    expect(await takeOn('darwin', folder, ...apart, ...full(0))).to.match(
      /^cannot use \S+: a lock file cannot be created there/,
    );
    expect(await takeOn('darwin', folder, ...apart, ...full(1))).to.equal('true');
  });

  it('excludes a process in another container that mounts the directory at another path', async function () {
    const apart = ['unshare', '--net', '--pid', '--fork', '--kill-child', '--mount', '--mount-proc'];
    try {
      execFileSync(apart[0] ?? '', [...apart.slice(1), 'true'], { stdio: 'ignore' });
    } catch {
      // It takes root, and Linux.
      this.skip();
    }
    const mounted = join(home, 'mounted');
    mkdirSync(mounted);
    const mount = ['sh', '-c', 'mount --bind "$0" "$1" && shift && exec "$@"', folder, mounted];
    expect(await take(folder)).to.equal(true);
    expect(await take(mounted, ...apart, ...mount)).to.equal(false);
    await killAll();
    expect(await take(mounted, ...apart, ...mount)).to.equal(true);
    expect(await lockDirectory(folder, 'node')).to.equal(false);
  });
});
