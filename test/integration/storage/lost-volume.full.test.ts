/** Tests nodes that lose their data and are restarted with unchanged settings, as a process manager would do. */
import { execSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { lostDataError } from '../../../node/process/startup/bootstrap-guard.js';
import { findClusterRecord, removeClusterRecord } from '../../../node/process/startup/cluster-record.js';
import { join as joinCluster } from '../../../node/process/startup/join.js';
import { createRealEnvironment } from '../../../node/process/startup/real-environment.js';
import { listMembers } from '../../../protocol/client/admin/listings.js';
import { connect } from '../../../protocol/client/index.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM, NODE_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

describe('a node that has lost its data', () => {
  const programByNode = new Map<string, ChildProgram>();
  let directory = '';
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-lost-'));
  });
  afterEach(async () => {
    await Promise.all([...programByNode.keys()].map(killNode));
    rmSync(directory, { recursive: true });
  });

  function startNode(id: string, listen: string, ...flags: string[]): ChildProgram {
    const program = new ChildProgram(
      NODE_PROGRAM,
      '--id',
      id,
      '--listen',
      listen,
      '--data',
      join(directory, id),
      ...flags,
    );
    programByNode.set(id, program);
    return program;
  }

  async function killNode(id: string): Promise<void> {
    programByNode.get(id)?.process.kill('SIGKILL');
    await programByNode.get(id)?.ended;
  }

  async function wipeNode(id: string): Promise<void> {
    await killNode(id);
    rmSync(join(directory, id), { recursive: true });
  }

  /** Also deletes the node's record, as if its whole machine was replaced. */
  async function wipeMachine(id: string): Promise<void> {
    await wipeNode(id);
    removeClusterRecord(join(directory, id));
  }

  /** Returns the current members once the node at `address` serves requests. */
  async function membersAt(address: string): Promise<string[]> {
    await using cluster = await connect({ nodes: [address], timeout_ms: 30_000 });
    return (await listMembers(cluster)).rows.filter(([, , , state]) => state === 'member').map(([id]) => id);
  }

  async function expectStartFailure(program: ChildProgram, text: string): Promise<void> {
    expect(await program.ended, program.stderr).to.equal(2);
    expect(program.stderr).to.contain(text);
  }

  for (const flags of [[], ['--rejoin']])
    it(`prints the whole replacement procedure if its identity file is corrupt, with the flags [${flags}]`, async () => {
      const [address = ''] = await findFreeAddresses(1);
      const data = join(directory, 'n1');
      mkdirSync(data, { mode: 0o700 });
      writeFileSync(join(data, 'identity.json'), '{');
      const program = startNode('n1', address, '--peers', `n1=${address}`, ...flags);
      expect(await program.ended, program.stderr).to.equal(1);
      const [, ...procedure] = lostDataError({ id: 'n1', data }, '').message.split('\n');
      expect(program.stderr)
        .to.contain('identity.json, byte 0: the file is not JSON')
        .and.contain(`move the contents of ${data} to another directory`)
        .and.contain(procedure.join('\n'));
    });

  /** Starts n1 alone, and lets n2 join it. Returns a function that starts n1 with the same flags. */
  async function growCluster(): Promise<() => ChildProgram> {
    const [first = '', second = ''] = await findFreeAddresses(2);
    const startFirst = () => startNode('n1', first, '--peers', `n1=${first}`);
    startFirst();
    startNode('n2', second, '--join', first);
    expect(await membersAt(second)).to.deep.equal(['n1', 'n2']);
    return startFirst;
  }

  it('does not bootstrap alone while the other members are down, until the printed command has run', async () => {
    const startFirst = await growCluster();
    await killNode('n2');
    await wipeNode('n1');
    const refused = startFirst();
    await expectStartFailure(refused, 'has belonged to a cluster of several nodes');
    expect(existsSync(join(directory, 'n1'))).to.equal(false);
    execSync(refused.stderr.trim().split('\n').at(-1) ?? '');
    startFirst();
    await until('n1 has data', () => existsSync(join(directory, 'n1', 'identity.json')));
  });

  it('is recorded at its next start if its cluster grew without a record, as under an older release', async () => {
    const startFirst = await growCluster();
    await Promise.all(['n1', 'n2'].map(killNode));
    removeClusterRecord(join(directory, 'n1'));
    startFirst();
    await until('n1 has a record', () => findClusterRecord(join(directory, 'n1')) !== null);
  });

  it('warns and serves if it cannot write its record', async () => {
    const { XDG_STATE_HOME } = process.env;
    writeFileSync(join(directory, 'file'), '');
    process.env['XDG_STATE_HOME'] = join(directory, 'file');
    await growCluster().finally(() => Object.assign(process.env, { XDG_STATE_HOME }));
    await until('n1 warns', () => programByNode.get('n1')?.stderr.includes('cannot record that') === true);
  });

  it('stops permanently if it has bootstrapped alone and a member of its original cluster connects', async () => {
    const startFirst = await growCluster();
    await wipeMachine('n1');
    await expectStartFailure(startFirst(), 'bootstrapped a second cluster');
    await killNode('n2');
    await expectStartFailure(startFirst(), 'bootstrapped a second cluster');
  });

  it('also stops if that member was admitted but has never connected to it as a peer', async () => {
    const [first = '', second = ''] = await findFreeAddresses(2);
    const startFirst = () => startNode('n1', first, '--peers', `n1=${first}`);
    startFirst();
    const data = join(directory, 'n2');
    await joinCluster(createRealEnvironment(null), {
      id: 'n2',
      cluster: 'concord',
      data,
      listen: second,
      join: [first],
    });
    await wipeMachine('n1');
    startNode('n2', second, '--join', first);
    await expectStartFailure(startFirst(), 'bootstrapped a second cluster');
  });

  it('rejoins under a new id after its removal, and keeps that id', async function () {
    this.timeout(120_000);
    const addresses = await findFreeAddresses(3);
    const [first = '', second = ''] = addresses;
    const peers = addresses.map((address, i) => `pod-${i}=${address}`).join(',');
    const startPod = (i: number) => startNode(`pod-${i}`, addresses[i] ?? '', '--peers', peers, '--rejoin');
    for (const i of [0, 1, 2]) startPod(i);
    for (const address of addresses) await membersAt(address);
    await wipeNode('pod-0');
    await membersAt(second);
    await expectStartFailure(startPod(0), 'concord remove pod-0 --force --yes');
    const removal = new ChildProgram(CLI_PROGRAM, '--connect', second, 'remove', 'pod-0', '--force', '--yes');
    expect(await removal.ended, removal.stdout + removal.stderr).to.equal(0);
    for (let starts = 0; starts < 2; starts++) {
      startPod(0);
      expect(await membersAt(first)).to.deep.equal(['pod-0-r2', 'pod-1', 'pod-2']);
      await killNode('pod-0');
    }
  });
});
