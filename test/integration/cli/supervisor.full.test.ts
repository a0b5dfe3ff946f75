/**
 * Tests the supervisor's lifecycle on real processes: when it starts and stops nodes, and what remains after a process
 * is killed.
 */
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import type { ConcordError } from '../../../protocol/errors.js';
import { IPC_VERSION } from '../../../tui/supervisor/ipc.js';
import { chooseSocketPath } from '../../../tui/supervisor/socket-path.js';
import {
  ALL_RUNNING,
  expectRejection,
  type LocalCluster,
  nodeOf,
  until,
  useLocalCluster,
  waitForStates,
} from '../../support/processes/local-cluster.js';

/** Sends text to a local socket. Resolves to the response lines once the other side has closed. */
function sendToSocket(path: string, request: string): Promise<string[]> {
  return new Promise((resolve) => {
    let received = '';
    const socket = connect(path, () => socket.write(request));
    socket.on('data', (chunk) => {
      received += chunk;
    });
    // The supervisor may close the socket before it has read the whole request.
    socket.on('error', () => {});
    socket.on('close', () => resolve(received.split('\n').filter((line) => line !== '')));
  });
}

describe('local cluster supervisor', () => {
  let cluster: LocalCluster;
  useLocalCluster((created) => {
    cluster = created;
  });

  describe('with attached CLI clients', () => {
    it('lists all nodes and addresses immediately, then reports when each node is running', async () => {
      const supervisor = await cluster.attach();
      expect(supervisor.cluster).to.equal('test');
      expect(supervisor.nodes.map((node) => node.id)).to.deep.equal(['n1', 'n2', 'n3']);
      expect(supervisor.nodes.map((node) => node.address)).to.deep.equal(cluster.addresses);
      await waitForStates(supervisor, ALL_RUNNING);
      expect(supervisor.nodes.map((node) => node.pid)).to.have.members(cluster.nodes.map((node) => node.pid));
    });

    it('starts a node with its ID, addresses, data directory and peers', async () => {
      await cluster.up();
      const [n1 = '', n2 = '', n3 = ''] = cluster.addresses;
      const startArguments = JSON.parse(readFileSync(join(cluster.data, 'n2', 'arguments.json'), 'utf8'));
      expect(startArguments).to.deep.equal({
        id: 'n2',
        listen: n2,
        data: join(cluster.data, 'n2'),
        cluster: 'test',
        peers: `n1=${n1},n2=${n2},n3=${n3}`,
        'keeper-fd': '3',
        'owner-only': true,
        threads: '8',
      });
    });

    it('keeps its socket private in a data directory that other accounts can write to', async () => {
      const umask = process.umask(0);
      try {
        mkdirSync(cluster.data);
        await cluster.up();
      } finally {
        process.umask(umask);
      }
      expect(statSync(chooseSocketPath(cluster.data)).mode & 0o077).to.equal(0);
    });

    for (const [faults, flags] of [
      ['on', { faults: true }],
      ['hold-writes', { 'faults-hold-writes': true }],
    ] as const)
      it(`passes the fault injection flag for mode ${faults} to its nodes`, async () => {
        await cluster.up({ faults });
        const startArguments = JSON.parse(readFileSync(join(cluster.data, 'n2', 'arguments.json'), 'utf8'));
        expect(startArguments).to.include({ id: 'n2', ...flags });
      });

    it('lets a second client attach to the same nodes, and notifies both of every change', async () => {
      const first = await cluster.up();
      const second = await cluster.attach();
      expect(second.nodes).to.deep.equal(first.nodes);
      expect(cluster.supervisors).to.have.length(1);
      await second.control('kill', 'n2');
      await waitForStates(first, { n2: 'killed' });
      await waitForStates(second, { n2: 'killed' });
    });

    it('keeps running while a client is attached, and stops all nodes when the last one detaches', async () => {
      const first = await cluster.up();
      const second = await cluster.attach();
      await first.detach();
      expect(cluster.nodes).to.have.length(3);
      expect(await second.control('restart', 'n1')).to.include({ state: 'running' });
      await second.detach();
      expect(cluster.nodes).to.have.length(0);
      await cluster.waitUntilStopped();
    });

    it('stops all nodes if the last client is killed with SIGKILL', async () => {
      const { process: cli } = await cluster.startCli();
      await until('the nodes run', () => cluster.nodes.length === 3);
      cli.kill('SIGKILL');
      await cluster.waitUntilStopped();
    });

    it('runs in its own process session, so that terminal signals do not reach it or the nodes', async () => {
      await cluster.startCli();
      await until('the nodes run', () => cluster.nodes.length === 3);
      for (const info of cluster.processes) expect(info).to.include({ isSessionLeader: true, hasTerminal: false });
    });

    it('keeps only one supervisor running if several clients start at the same time', async () => {
      const options = Array.from({ length: 4 }, () => cluster.startCli());
      const clis = await Promise.all(options);
      await until('the redundant supervisors have exited', () => cluster.supervisors.length === 1);
      await until('three nodes run', () => cluster.nodes.length === 3);
      const late = await cluster.attach();
      for (const cli of clis) cli.process.kill('SIGKILL');
      await late.control('restart', 'n1');
      expect(cluster.nodes).to.have.length(3);
    });

    it('starts no node once it is stopping, not even to complete a restart', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 500);
      cluster.setStubBehaviour('n2', 'stubborn');
      const supervisor = await cluster.up();
      const restart = supervisor.control('restart', 'n1').catch((error: ConcordError) => error.code);
      await supervisor.detach();
      expect(cluster.nodes).to.have.length(0);
      // On a slow machine, the node may already be starting when the client detaches. The start then fails instead.
      expect(await restart).to.be.oneOf(['STOPPING', 'START_FAILED']);
    });

    it('starts a new supervisor for a client that attaches while the old supervisor is stopping', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 300);
      cluster.setStubBehaviour('n1', 'stubborn');
      const first = await cluster.up();
      const leaving = first.detach();
      const second = await cluster.attach();
      await leaving;
      await waitForStates(second, ALL_RUNNING);
      expect(cluster.nodes).to.have.length(3);
    });

    it('keeps running without clients if `stay` is set, until it is shut down', async () => {
      const supervisor = await cluster.up({ stay: true });
      await supervisor.detach();
      expect(cluster.nodes).to.have.length(3);
      const reattached = await cluster.attach();
      await reattached.detach();
      expect(cluster.nodes).to.have.length(3);
      expect(await cluster.down()).to.equal(true);
      expect(cluster.processes).to.have.length(0);
      expect(await cluster.down()).to.equal(false);
    });

    it('keeps running if a later client sets `stay`', async () => {
      const first = await cluster.up();
      const second = await cluster.attach({ stay: true });
      await Promise.all([first.detach(), second.detach()]);
      expect(cluster.nodes).to.have.length(3);
      await cluster.down();
    });

    it('supports a data directory whose path is too long for a socket', async () => {
      const data = join(cluster.home, 'x'.repeat(120));
      const first = await cluster.up({ data });
      const second = await cluster.attach({ data });
      expect(second.nodes).to.deep.equal(first.nodes);
      expect(cluster.supervisors).to.have.length(1);
    });

    it('rejects invalid messages and other protocol versions without affecting the nodes', async () => {
      const supervisor = await cluster.up();
      const path = join(cluster.data, 'keeper.sock');
      const hello = { type: 'hello', version: IPC_VERSION, stay: false };
      for (const [request, code] of [
        [JSON.stringify({ ...hello, version: IPC_VERSION + 1 }), 'VERSION'],
        [JSON.stringify({ type: 'order', id: 1, verb: 'kill', node: 'n1' }), 'HELLO_EXPECTED'],
        [JSON.stringify({ ...hello, stay: 1 }), 'BAD_MESSAGE'],
        ['{"type":"dance"}', 'BAD_MESSAGE'],
        ['null', 'BAD_MESSAGE'],
        ['no JSON', 'BAD_MESSAGE'],
        ['x'.repeat(200_000), 'BAD_MESSAGE'],
      ] as const) {
        const [response, ...more] = (await sendToSocket(path, `${request}\n`)).map((line) => JSON.parse(line));
        expect(response).to.include({ type: 'refused' });
        expect(response.error).to.include({ code });
        expect(more).to.deep.equal([]);
      }
      const [version] = await sendToSocket(path, `${JSON.stringify({ ...hello, version: IPC_VERSION + 1 })}\n`);
      expect(version).to.contain('concord down');
      expect(supervisor.nodes.map((node) => node.state)).to.deep.equal(['running', 'running', 'running']);
    });

    it('notifies attached clients when it is shut down', async () => {
      const supervisor = await cluster.up();
      await cluster.down();
      await waitForStates(supervisor, { n1: 'stopped', n2: 'stopped', n3: 'stopped' });
      await expectRejection(supervisor.control('start', 'n1'), 'NO_KEEPER');
    });
  });

  describe('on SIGTERM during startup', () => {
    it('exits, reports STOPPING to the client that started it, and releases the data directory', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 300);
      // An orphaned node that ignores SIGTERM keeps the next supervisor busy before it listens.
      const data = join(cluster.data, 'n2');
      const signalMarker = join(data, 'asked');
      mkdirSync(data, { recursive: true });
      const script = `trap ": > '${signalMarker}'" TERM; while :; do sleep 0.02; done`;
      const orphan = spawn('sh', ['-c', script, 'sh', '--data', data], { stdio: 'ignore' });
      writeFileSync(join(data, 'node.pid'), `${orphan.pid}\n`);
      const starting = expectRejection(cluster.attach(), 'STOPPING');
      await until('the supervisor is stopping the orphaned node', () => existsSync(signalMarker));
      process.kill(cluster.supervisors[0]?.pid ?? 0, 'SIGTERM');
      await starting;
      await until('the supervisor has exited', () => cluster.supervisors.length === 0);
      await cluster.up();
    });
  });

  describe('after it is killed with SIGKILL', () => {
    it('leaves no running nodes', async () => {
      const supervisor = await cluster.up();
      const [supervisorProcess] = cluster.supervisors;
      process.kill(supervisorProcess?.pid ?? 0, 'SIGKILL');
      await cluster.waitUntilStopped();
      await waitForStates(supervisor, { n1: 'stopped', n2: 'stopped', n3: 'stopped' });
    });

    it('is replaced by a supervisor that kills a leftover paused node before it starts its own nodes', async () => {
      const supervisor = await cluster.up();
      const { pid: paused } = await supervisor.control('pause', 'n2');
      const [supervisorProcess] = cluster.supervisors;
      process.kill(supervisorProcess?.pid ?? 0, 'SIGKILL');
      await until('only the paused node is left', () => cluster.processes.length === 1);
      expect(cluster.processes[0]?.pid).to.equal(paused);

      const next = await cluster.up();
      expect(cluster.nodes).to.have.length(3);
      expect(nodeOf(next, 'n2').pid).to.not.equal(paused);
    });

    it('has its leftover paused node killed by `concord down`', async () => {
      const supervisor = await cluster.up();
      await supervisor.control('pause', 'n2');
      process.kill(cluster.supervisors[0]?.pid ?? 0, 'SIGKILL');
      await until('only the paused node is left', () => cluster.processes.length === 1);
      expect(await cluster.down()).to.equal(true);
      expect(cluster.processes).to.have.length(0);
      expect(await cluster.down()).to.equal(false);
    });

    it("does not kill an unrelated process that has reused a node's process ID", async () => {
      const supervisor = await cluster.up();
      await supervisor.detach();
      await cluster.waitUntilStopped();
      const bystander = await cluster.startCli({ temp: true, config: null });
      writeFileSync(join(cluster.data, 'n1', 'node.pid'), `${bystander.process.pid}\n`);
      await cluster.up();
      expect(bystander.process.exitCode).to.equal(null);
      expect(bystander.process.signalCode).to.equal(null);
    });

    it('lets exactly one new supervisor take over the stale lock and socket', async () => {
      await cluster.up();
      const [supervisorProcess] = cluster.supervisors;
      process.kill(supervisorProcess?.pid ?? 0, 'SIGKILL');
      await cluster.waitUntilStopped();
      expect(readdirSync(cluster.data)).to.include('keeper.sock');
      await Promise.all([cluster.attach(), cluster.startCli(), cluster.attach()]);
      await until('the redundant supervisors have exited', () => cluster.supervisors.length === 1);
    });
  });

  describe('temporary clusters', () => {
    it('uses free ports and a directory that is deleted when the client detaches', async () => {
      const supervisor = await cluster.up({ temp: true, config: null });
      const directory = join(nodeOf(supervisor, 'n1').data, '..');
      expect(existsSync(directory)).to.equal(true);
      expect(new Set(supervisor.nodes.map((node) => node.address)).size).to.equal(3);
      await supervisor.detach();
      expect(existsSync(directory)).to.equal(false);
      await cluster.waitUntilStopped();
    });

    it('removes the cluster if its client is killed with SIGKILL', async () => {
      const { process: cli, nodes } = await cluster.startCli({ temp: true, config: null });
      const directory = join(nodes[0]?.data ?? '', '..');
      cli.kill('SIGKILL');
      await cluster.waitUntilStopped();
      expect(existsSync(directory)).to.equal(false);
    });

    it('uses the configured node names, and creates a separate cluster each time', async () => {
      cluster.configure(['a', 'b']);
      const first = await cluster.attach({ temp: true });
      const second = await cluster.attach({ temp: true });
      expect(first.nodes.map((node) => node.id)).to.deep.equal(['a', 'b']);
      expect(first.cluster).to.not.equal(second.cluster);
      expect(cluster.supervisors).to.have.length(2);
    });

    it('cleans up the directory and paused node of a killed supervisor on the next start', async () => {
      const first = await cluster.up({ temp: true, config: null });
      const directory = join(nodeOf(first, 'n1').data, '..');
      const { pid } = await first.control('pause', 'n1');
      process.kill(cluster.supervisors[0]?.pid ?? 0, 'SIGKILL');
      await until('only the paused node is left', () => cluster.processes.length === 1);
      await cluster.up({ temp: true, config: null });
      await until('the directory is deleted', () => !existsSync(directory));
      expect(cluster.nodes.map((node) => node.pid)).to.not.include(pid);
    });

    it('rejects `stay` for a temporary cluster', async () => {
      await expectRejection(cluster.attach({ temp: true, stay: true }), 'USAGE');
    });
  });
});
