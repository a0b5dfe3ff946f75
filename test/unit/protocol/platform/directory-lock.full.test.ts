/** Tests the directory lock with real processes, including crashes, renamed paths and other containers. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { isDirectoryLocked, lockDirectory } from '../../../../protocol/platform/directory-lock.js';
import { canRun, itIf } from '../../../support/conditional-tests.js';

const LOCKER_PATH = fileURLToPath(new URL('../../../support/processes/directory-locker.js', import.meta.url));
/** On Linux, the guard lock is an abstract socket, which has no file. */
const GUARD_FILES = process.platform === 'linux' ? [] : ['node.guard.lock'];

describe('directory lock', () => {
  let tempRoot: string;
  let directory: string;
  const lockingProcesses: ChildProcess[] = [];

  /**
   * Starts a locking process that emulates `platform`, optionally under a `wrapper` command, and returns its output.
   */
  async function tryLockOn(platform: NodeJS.Platform, path: string, ...wrapper: string[]): Promise<string> {
    const [program = '', ...args] = [...wrapper, process.execPath, LOCKER_PATH, path, platform];
    const locker = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    lockingProcesses.push(locker);
    const [line] = await once(locker.stdout, 'data');
    return String(line).trimEnd();
  }

  /** Starts a locking process, and returns true if it acquired the lock. */
  async function tryLock(path: string, ...wrapper: string[]): Promise<boolean> {
    return (await tryLockOn(process.platform, path, ...wrapper)) === 'true';
  }

  async function killAll(): Promise<void> {
    for (const locker of lockingProcesses.splice(0)) {
      locker.kill('SIGKILL');
      await once(locker, 'close');
    }
  }

  beforeEach(() => {
    tempRoot = mkdtempSync(join(tmpdir(), 'folder-lock-'));
    directory = join(tempRoot, 'data');
    mkdirSync(directory);
  });

  afterEach(async () => {
    await killAll();
    rmSync(tempRoot, { recursive: true });
  });

  it('admits one process at a time, and the next process as soon as the holder is killed', async () => {
    expect(await isDirectoryLocked(directory, 'node')).to.equal(false);
    expect((await Promise.all([tryLock(directory), tryLock(directory), tryLock(directory)])).sort()).to.deep.equal([
      false,
      false,
      true,
    ]);
    expect(await isDirectoryLocked(directory, 'node')).to.equal(true);
    await killAll();
    expect(await isDirectoryLocked(directory, 'node')).to.equal(false);
    expect(await tryLock(directory)).to.equal(true);
    expect(readdirSync(directory).sort(), 'old lock files are removed').to.deep.equal(['node.2.lock', ...GUARD_FILES]);
  });

  it('stays held while the holder is paused, even through a symlink or after a rename', async () => {
    expect(await tryLock(directory)).to.equal(true);
    lockingProcesses[0]?.kill('SIGSTOP');
    symlinkSync(directory, join(tempRoot, 'link'));
    expect(await lockDirectory(join(tempRoot, 'link'), 'node')).to.equal(false);
    renameSync(directory, join(tempRoot, 'renamed'));
    expect(await lockDirectory(join(tempRoot, 'renamed'), 'node')).to.equal(false);
  });

  it("is not copied with the directory, and is independent of the directory's other locks", async () => {
    const long = join(tempRoot, 'x'.repeat(150));
    expect(await tryLock(directory)).to.equal(true);
    execFileSync('cp', ['-a', directory, long]);
    expect(await lockDirectory(long, 'node')).to.equal(true);
    expect(await isDirectoryLocked(long, 'node')).to.equal(true);
    expect(await lockDirectory(directory, 'cluster')).to.equal(true);
  });

  it('leaves a regular file instead of a socket on a normal exit, so that the directory can be copied', async () => {
    const tryLock = (path: string) =>
      String(execFileSync(process.execPath, [LOCKER_PATH, path, process.platform, 'exit']));
    expect(tryLock(directory)).to.equal('true\n');
    const copy = join(tempRoot, 'copy');
    cpSync(directory, copy, { recursive: true });
    expect([tryLock(directory), tryLock(copy)]).to.deep.equal(['true\n', 'true\n']);
    expect(readdirSync(copy).sort(), 'the lock number keeps increasing').to.deep.equal(['node.2.lock', ...GUARD_FILES]);
  });

  it('works on macOS for directory paths of any length', async () => {
    for (const length of [1, 40, 150]) {
      const path = join(tempRoot, 'x'.repeat(length));
      mkdirSync(path);
      expect([await tryLockOn('darwin', path), await tryLockOn('darwin', path)], path).to.deep.equal(['true', 'false']);
      await killAll();
      expect(await tryLockOn('darwin', path), 'after the first holder was killed').to.equal('true');
    }
  });

  // Namespaces require root on Linux.
  itIf(
    { 'the right to mount': canRun('unshare', '--mount', 'mount', '-t', 'tmpfs', 'none', tmpdir()) },
    'fails with a clear error on macOS if no lock file can be created',
    async () => {
      // A disk with one free inode fits the guard file but not the socket. A full disk fits neither.
      const mountSmallDisk = (files: number) => [
        'sh',
        '-c',
        `mount -t tmpfs -o nr_inodes=${files + 1} none "$0" && exec "$@"`,
        directory,
      ];
      const unshare = ['unshare', '--mount', '--kill-child'];
      expect(await tryLockOn('darwin', directory, ...unshare, ...mountSmallDisk(0))).to.match(
        /^cannot use \S+: a lock file cannot be created there/,
      );
      expect(await tryLockOn('darwin', directory, ...unshare, ...mountSmallDisk(1))).to.equal('true');
    },
  );

  itIf(
    { 'the right to create namespaces': canRun('unshare', '--net', '--pid', '--fork', '--mount-proc', 'true') },
    'excludes a process in another container that mounts the directory at another path',
    async () => {
      const unshare = ['unshare', '--net', '--pid', '--fork', '--kill-child', '--mount', '--mount-proc'];
      const mounted = join(tempRoot, 'mounted');
      mkdirSync(mounted);
      const mount = ['sh', '-c', 'mount --bind "$0" "$1" && shift && exec "$@"', directory, mounted];
      expect(await tryLock(directory)).to.equal(true);
      expect(await tryLock(mounted, ...unshare, ...mount)).to.equal(false);
      await killAll();
      expect(await tryLock(mounted, ...unshare, ...mount)).to.equal(true);
      expect(await lockDirectory(directory, 'node')).to.equal(false);
    },
  );
});
