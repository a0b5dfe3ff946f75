/** What a terminal learns about the keeper of a folder, wherever that runs and whatever the folder is called there. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, renameSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { acquireSupervisorLock, findUsableHolder, hasDeadSupervisor, supervisorArgs } from '../../tui/cluster/lock.js';
import { expectRejection } from '../integration/local-cluster.js';

const MODULE = new URL('../../tui/cluster/lock.js', import.meta.url).href;

/** A keeper that does nothing but have the folder which its command line names last. */
const KEEPER = `
  const { takeLock } = await import('${MODULE}');
  console.log(await takeLock(process.argv.at(-1), '/socket'));
  setInterval(() => {}, 1000);
`;

const CONTAINER = ['unshare', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'];

describe('supervisor lock on a data directory', () => {
  let home: string;
  let folder: string;
  let keeper: ChildProcess;

  async function start(...before: string[]): Promise<void> {
    const [program = '', ...words] = [...before, process.execPath, '--input-type=module', '-e', KEEPER, '--'];
    keeper = spawn(program, [...words, ...supervisorArgs(folder)], { stdio: ['ignore', 'pipe', 'inherit'] });
    expect(String(await once(keeper.stdout as NodeJS.ReadableStream, 'data'))).to.equal('true\n');
  }

  async function kill(): Promise<void> {
    keeper.kill('SIGKILL');
    await once(keeper, 'close');
  }

  beforeEach(() => {
    home = mkdtempSync(join(tmpdir(), 'keeper-lock-'));
    folder = join(home, 'data');
    mkdirSync(folder);
  });

  afterEach(async () => {
    if (keeper.signalCode === null) await kill();
    rmSync(home, { recursive: true });
  });

  it('identifies the supervisor until it dies, and rejects access through another path to the directory', async () => {
    await start();
    expect(await findUsableHolder(folder)).to.deep.include({ pid: keeper.pid, socket: '/socket' });
    expect(await acquireSupervisorLock(folder, '/other')).to.equal(false);
    const renamed = join(home, 'renamed');
    renameSync(folder, renamed);
    const { message } = await expectRejection(findUsableHolder(renamed), 'START_FAILED');
    expect(message).to.contain(`${renamed} is in use`).and.contain(`another path, ${folder}`);
    expect(await hasDeadSupervisor(renamed)).to.equal(false);
    await kill();
    expect(await findUsableHolder(renamed)).to.equal(null);
    expect(await hasDeadSupervisor(renamed)).to.equal(true);
  });

  it("reuses the previous supervisor's lock file, so that locking works on a full disk", async () => {
    await start();
    const { ino } = statSync(join(folder, 'keeper.1.lock'));
    await kill();
    await start();
    expect(statSync(join(folder, 'keeper.2.lock')).ino).to.equal(ino);
    expect(await findUsableHolder(folder)).to.include({ pid: keeper.pid });
  });

  it('stays in effect if the supervisor runs in another container', async function () {
    try {
      execFileSync(CONTAINER[0] ?? '', [...CONTAINER.slice(1), 'true'], { stdio: 'ignore' });
    } catch {
      // It takes root, and Linux.
      this.skip();
    }
    await start(...CONTAINER);
    const { message } = await expectRejection(findUsableHolder(folder), 'START_FAILED');
    expect(message).to.contain(`${folder} is in use`).and.contain('another container').and.contain('--data');
    expect(await acquireSupervisorLock(folder, '/other')).to.equal(false);
    await kill();
    expect(await findUsableHolder(folder)).to.equal(null);
  });
});
