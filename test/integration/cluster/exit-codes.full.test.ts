/** Provokes each cause in the manual's table of exit codes, and checks that the node starts once the cause has passed. */
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { listMembers } from '../../../protocol/client/admin/listings.js';
import { connect } from '../../../protocol/client/index.js';
import { parseAddress } from '../../../protocol/platform/address.js';
import { pemPathsIn, writePemFiles } from '../../../protocol/tls/certificate-files.js';
import type { PemFiles } from '../../../protocol/tls/credentials.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { TestCertificateAuthority } from '../../support/certificate-authority.js';
import { readExitCodeTable } from '../../support/docs/exit-code-table.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM, NODE_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

/** systemd sets this variable for the main process of a service. */
const AS_SYSTEMD_SERVICE = '--import=data:text/javascript,process.env.SYSTEMD_EXEC_PID=process.pid';
const PERIODS = { expired: { notBefore_days: -9, notAfter_days: -1 }, 'not yet valid': { notBefore_days: 1 } };

describe("a node's exit code", () => {
  const programs: ChildProgram[] = [];
  let [directory, listen, otherAddress, thirdAddress] = ['', '', '', ''];
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-exit-'));
    [listen = '', otherAddress = '', thirdAddress = ''] = await findFreeAddresses(3);
  });
  afterEach(async () => {
    for (const program of programs.splice(0)) {
      program.process.kill('SIGKILL');
      await program.ended;
    }
    rmSync(directory, { recursive: true });
  });

  function run(...args: string[]): ChildProgram {
    const program = new ChildProgram(...args);
    programs.push(program);
    return program;
  }
  const nodeArgs = (id: string) => [NODE_PROGRAM, `--id=${id}`, `--data=${join(directory, id)}`, '--log-file=stdout'];
  const firstNodeArgs = () => [...nodeArgs('n1'), `--listen=${listen}`, `--peers=n1=${listen}`];
  const startNode = (...flags: string[]) => run(...firstNodeArgs(), ...flags);
  const certificateFlags = () => Object.entries(pemPathsIn(directory)).map(([name, path]) => `--${name}=${path}`);

  function startWithCertificate(files: PemFiles, ...flags: string[]): ChildProgram {
    writePemFiles(pemPathsIn(directory), files);
    return startNode(...certificateFlags(), ...flags);
  }

  async function whenStarted(program: ChildProgram): Promise<ChildProgram> {
    await program.waitForOutput('"msg":"member"');
    return program;
  }

  /** `cause` is a part of the table's row, and `message` a part of the node's error. */
  async function expectExit(program: ChildProgram, cause: string, message: string): Promise<void> {
    const row = readExitCodeTable().find((candidate) => candidate.cause.includes(cause));
    expect(await program.ended, program.stderr).to.equal(row?.code);
    expect(program.stderr).to.contain(message);
  }

  async function stop(program: ChildProgram): Promise<void> {
    program.process.kill('SIGTERM');
    await expectExit(program, 'SIGTERM', '');
  }

  for (const [state, period] of Object.entries(PERIODS)) {
    it(`leads to a restart if the certificate is ${state}`, async () => {
      const files = new TestCertificateAuthority().issueNodeCertificate('concord', period);
      await expectExit(startWithCertificate(files), state, state);
      expect(await startWithCertificate(files, '--check').ended, 'with --check').to.equal(2);
    });

    it(`leads to a restart if the CA is ${state}`, async () => {
      const files = new TestCertificateAuthority('Root', period).issueNodeCertificate('concord');
      await expectExit(startWithCertificate(files), state, state);
    });
  }

  it('leads to a restart if the certificate or the directory of the log is not mounted', async () => {
    await expectExit(startNode(...certificateFlags()), 'is missing', 'cert.pem');
    await expectExit(startNode(`--log-file=${join(directory, 'logs/node.log')}`), 'is missing', 'cannot open the log');
  });

  it('leads to a restart if the port or the data directory is still in use', async () => {
    await whenStarted(startNode());
    await expectExit(startNode(`--data=${join(directory, 'other')}`), 'is in use', `${listen} is in use`);
    await expectExit(startNode(`--listen=${otherAddress}`), 'is locked', 'in use by another concord-node');
  });

  it('leads to a restart under systemd until the data is mounted, and bootstraps no cluster', async () => {
    const [data, disk] = [join(directory, 'n1'), join(directory, 'disk')];
    const startService = () => run(AS_SYSTEMD_SERVICE, ...firstNodeArgs(), '--bootstrap=false');
    await stop(await whenStarted(startNode()));
    renameSync(data, disk);
    mkdirSync(data);
    await expectExit(startService(), 'under systemd', 'has no data');
    await expectExit(startNode('--bootstrap=false'), 'Missing data elsewhere', 'has no data');
    expect(readdirSync(data)).to.deep.equal([]);
    renameSync(disk, data);
    await whenStarted(startService());
  });

  it('leads to a restart under systemd until the data of a node that has joined is mounted', async () => {
    const [data, disk] = [join(directory, 'n2'), join(directory, 'disk')];
    const startService = () =>
      run(AS_SYSTEMD_SERVICE, ...nodeArgs('n2'), `--listen=${otherAddress}`, `--join=${listen}`);
    // The other members need a quorum without n2 to answer its request to join.
    const peers = `--peers=n1=${listen},n3=${thirdAddress}`;
    const first = startNode(peers);
    await whenStarted(run(...nodeArgs('n3'), `--listen=${thirdAddress}`, peers));
    await stop(await whenStarted(startService()));
    await first.waitForOutput('"peer":"n2"');
    renameSync(data, disk);
    for (let start = 0; start < 2; start++) await expectExit(startService(), 'under systemd', 'has no data');
    rmSync(data, { recursive: true });
    renameSync(disk, data);
    await whenStarted(startService());
  });

  it('prevents a restart under systemd if a setting is invalid', async () => {
    const startService = (...flags: string[]) => run(AS_SYSTEMD_SERVICE, ...firstNodeArgs(), ...flags);
    await expectExit(startService('--shards=many'), 'Invalid settings', 'shards');
    const authority = new TestCertificateAuthority();
    const { key } = authority.issueNodeCertificate('concord');
    writePemFiles(pemPathsIn(directory), { ...authority.issueNodeCertificate('concord'), key });
    await expectExit(startService(...certificateFlags()), 'Invalid settings', 'key does not match');
  });

  it('is the same at every start of a removed node, which does not join again', async () => {
    const startSecond = () => run(...nodeArgs('n2'), `--listen=${otherAddress}`, `--join=${listen}`, '--rejoin');
    startNode();
    const second = await whenStarted(startSecond());
    const removal = run(CLI_PROGRAM, '--connect', listen, 'remove', 'n2', '--yes');
    expect(await removal.ended, removal.stderr).to.equal(0);
    await expectExit(second, 'was removed', 'n2');
    for (let start = 0; start < 2; start++) await expectExit(startSecond(), 'was removed', 'n2');
    await using cluster = await connect({ nodes: [listen] });
    const members = (await listMembers(cluster)).rows.filter(([, , , state]) => state === 'member');
    expect(members.map(([id]) => id)).to.deep.equal(['n1']);
  });

  it('is not needed for an HTTP port that is in use, because the node retries that port', async () => {
    const { host, port } = parseAddress(otherAddress);
    const blocker = createServer().listen(port, host);
    await once(blocker, 'listening');
    await startNode(`--http=${otherAddress}`)
      .waitForOutput('http server failed')
      .finally(() => blocker.close());
    const isLive = () =>
      fetch(`http://${otherAddress}/healthz`).then(
        ({ ok }) => ok,
        () => false,
      );
    await until('the node serves HTTP', isLive);
  });
});
