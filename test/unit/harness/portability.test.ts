/** Tests the helpers that let the tests run on both Linux and macOS, and that the tests use them. */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';
import { canRun, describeIf, LINUX } from '../../support/conditional-tests.js';
import { isolateEnvironment } from '../../support/isolated-environment.js';
import { findProcesses, inspectProcess, readResidentBytes } from '../../support/processes/process-table.js';
import { chooseTempRoot } from '../../support/temp-root.js';
import { until } from '../../support/until.js';

describe('the tests and their helpers', () => {
  const PROC_ACCESS = /['"`]\/proc\b| \/proc\/|\breadProcFile\(/;
  const LINUX_CONDITION = /\bLINUX\b|platform [!=]== 'linux'|canRun\('unshare'/;
  /** These files only pass the path to a stub. */
  const EXEMPT = /^(unit\/protocol\/platform\/memory-limit|support\/processes\/substitute-cgroup)\./;

  it('read /proc only in files that check for Linux', () => {
    const root = join(projectRoot(), 'test');
    const unguarded = readdirSync(root, { encoding: 'utf8', recursive: true })
      .filter((path) => /^support\/.*\.ts$|\.test\.ts$/.test(path) && !EXEMPT.test(path))
      .filter((path) => {
        const source = readFileSync(join(root, path), 'utf8');
        return PROC_ACCESS.test(source) && !LINUX_CONDITION.test(source);
      });
    expect(unguarded, 'macOS has no /proc: use support/processes/process-table.ts').to.deep.equal([]);
  });
});

for (const [source, platform, requirements] of [
  ['/proc', 'linux', LINUX],
  ['ps', 'darwin', { ps: canRun('ps', '-ww', '-p', `${process.pid}`) }],
] as const)
  describeIf(requirements, `the process table from ${source}`, () => {
    const marker = `${'x'.repeat(300)} ${randomUUID()}`;
    let child: ChildProcess;

    async function startShell(detached: boolean): Promise<number> {
      const shell = spawn('sh', ['-c', 'echo; read line', marker], { detached });
      child = shell;
      await once(shell.stdout, 'data');
      return shell.pid ?? 0;
    }

    async function killShell(): Promise<void> {
      if (child.kill('SIGKILL')) await once(child, 'exit');
    }
    afterEach(killShell);

    it('finds a process by the end of a long command line', async () => {
      const pid = await startShell(false);
      const found = findProcesses(marker, platform);
      expect(found).to.have.length(1);
      expect(found[0]).to.include({ pid, parent: process.pid, isSessionLeader: false });
    });

    it('reports a detached process as a session leader without a terminal', async () => {
      const pid = await startShell(true);
      expect(inspectProcess(pid, platform)).to.include({ isSessionLeader: true, hasTerminal: false });
    });

    it('reports a stopped process', async () => {
      const pid = await startShell(false);
      child.kill('SIGSTOP');
      await until('the state is T', () => inspectProcess(pid, platform)?.state === 'T');
    });

    it('reports resident memory in bytes', async () => {
      expect(readResidentBytes(await startShell(false), platform)).to.be.within(16 << 10, 64 << 20);
    });

    it('omits a process that has exited', async () => {
      const pid = await startShell(false);
      await killShell();
      expect([inspectProcess(pid, platform), findProcesses(marker, platform)]).to.deep.equal([undefined, []]);
    });
  });

describe("the tests' environment", () => {
  it("has none of the user's settings, but keeps the variables of npm and of the tests", () => {
    const kept = { PATH: '/bin', HOME: '/home/ann', npm_config_registry: 'mirror', PROPERTY_SEED: '2' };
    const removed = { CONCORD_SECRET: 's', FORCE_COLOR: '1', CI: '1', LC_ALL: 'C', NODE_OPTIONS: '--no-warnings' };
    const directories = { XDG_CONFIG_HOME: tmpdir(), XDG_STATE_HOME: tmpdir() };
    const env = { ...kept, ...removed, ...directories, TERM: 'dumb', TZ: 'Asia/Kolkata' };
    isolateEnvironment(env);
    expect(env).to.include({ ...kept, TERM: 'xterm-256color', TZ: 'UTC' });
    expect(env).not.to.have.any.keys(Object.keys(removed));
    expect([env.XDG_CONFIG_HOME, env.XDG_STATE_HOME].filter(existsSync)).to.deep.equal([]);
  });
});

describe("the tests' temporary directory", () => {
  let directory: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-root-'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it('is the target of TMPDIR if TMPDIR is a symbolic link', () => {
    symlinkSync(tmpdir(), join(directory, 'link'));
    expect(chooseTempRoot(join(directory, 'link'))).to.equal(tmpdir());
  });

  it('is /tmp if TMPDIR leaves no room for a socket path', () => {
    const long = join(directory, 'x'.repeat(40));
    mkdirSync(long);
    expect(chooseTempRoot(long)).to.equal(realpathSync('/tmp'));
  });
});
