/** Tests how the CLI detects the supervisor of a data directory, also across containers and directory renames. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, renameSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import {
  acquireSupervisorLock,
  findUsableHolder,
  hasDeadSupervisor,
  supervisorArgs,
} from '../../../../tui/supervisor/supervisor-lock.js';
import { canRun, itIf } from '../../../support/conditional-tests.js';
import { expectRejection } from '../../../support/processes/local-cluster.js';

const SUPERVISOR_PATH = fileURLToPath(new URL('../../../support/processes/supervisor-locker.js', import.meta.url));

const UNSHARE_COMMAND = ['unshare', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
const CONTAINERS = { 'the right to create namespaces': canRun('env', ...UNSHARE_COMMAND, 'true') };

describe('supervisor lock on a data directory', () => {
  let home: string;
  let directory: string;
  let supervisor: ChildProcess;

  async function start(...prefix: string[]): Promise<void> {
    const [program = '', ...args] = [...prefix, process.execPath, SUPERVISOR_PATH];
    supervisor = spawn(program, [...args, ...supervisorArgs(directory)], { stdio: ['ignore', 'pipe', 'inherit'] });
    expect(String(await once(supervisor.stdout as NodeJS.ReadableStream, 'data'))).to.equal('true\n');
  }

  async function kill(): Promise<void> {
    supervisor.kill('SIGKILL');
    await once(supervisor, 'close');
  }

  beforeEach(() => {
    home = mkdtempSync(join(tmpdir(), 'keeper-lock-'));
    directory = join(home, 'data');
    mkdirSync(directory);
  });

  afterEach(async () => {
    if (supervisor.signalCode === null) await kill();
    rmSync(home, { recursive: true });
  });

  it('identifies the supervisor until it dies, and rejects access through another path to the directory', async () => {
    await start();
    expect(await findUsableHolder(directory)).to.deep.include({ pid: supervisor.pid, socket: '/socket' });
    expect(await acquireSupervisorLock(directory, '/other')).to.equal(false);
    const renamed = join(home, 'renamed');
    renameSync(directory, renamed);
    const { message } = await expectRejection(findUsableHolder(renamed), 'START_FAILED');
    expect(message).to.contain(`${renamed} is in use`).and.contain(`another path, ${directory}`);
    expect(await hasDeadSupervisor(renamed)).to.equal(false);
    await kill();
    expect(await findUsableHolder(renamed)).to.equal(null);
    expect(await hasDeadSupervisor(renamed)).to.equal(true);
  });

  it("reuses the previous supervisor's lock file, so that locking works on a full disk", async () => {
    await start();
    const { ino } = statSync(join(directory, 'keeper.1.lock'));
    await kill();
    await start();
    expect(statSync(join(directory, 'keeper.2.lock')).ino).to.equal(ino);
    expect(await findUsableHolder(directory)).to.include({ pid: supervisor.pid });
  });

  // `unshare` requires Linux and root.
  itIf(CONTAINERS, 'stays in effect if the supervisor runs in another container', async () => {
    await start(...UNSHARE_COMMAND);
    const { message } = await expectRejection(findUsableHolder(directory), 'START_FAILED');
    expect(message).to.contain(`${directory} is in use`).and.contain('another container').and.contain('--data');
    expect(await acquireSupervisorLock(directory, '/other')).to.equal(false);
    await kill();
    expect(await findUsableHolder(directory)).to.equal(null);
  });

  itIf(CONTAINERS, 'is taken over from a supervisor whose container is gone', async () => {
    await start(...UNSHARE_COMMAND);
    await kill();
    await start();
    expect(await findUsableHolder(directory)).to.include({ pid: supervisor.pid });
  });
});
