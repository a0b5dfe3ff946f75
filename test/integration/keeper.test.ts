/** The keeper's promises, with real processes: who runs when, who stops whom, and what a killed process leaves behind. */
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import type { ConcordError } from '../../protocol/errors.js';
import { IPC_VERSION } from '../../tui/cluster/talk.js';
import { ALL_RUN, eachWithCluster, type LocalCluster, nodeOf, reached, refusal, until } from './local-cluster.js';

/** Says something to a local socket. Resolves with the lines of the answer when the other side has closed. */
function converse(path: string, said: string): Promise<string[]> {
  return new Promise((resolve) => {
    let heard = '';
    const socket = connect(path, () => socket.write(said));
    socket.on('data', (chunk) => {
      heard += chunk;
    });
    // The keeper may close before it has read all of what was said.
    socket.on('error', () => {});
    socket.on('close', () => resolve(heard.split('\n').filter((line) => line !== '')));
  });
}

describe('local cluster supervisor', () => {
  let cluster: LocalCluster;
  eachWithCluster((made) => {
    cluster = made;
  });

  describe('attached CLI clients', () => {
    it('lists all nodes and addresses immediately, then reports when each node is running', async () => {
      const keeper = await cluster.attach();
      expect(keeper.cluster).to.equal('test');
      expect(keeper.nodes.map((node) => node.id)).to.deep.equal(['n1', 'n2', 'n3']);
      expect(keeper.nodes.map((node) => node.address)).to.deep.equal(cluster.addresses);
      await reached(keeper, ALL_RUN);
      expect(keeper.nodes.map((node) => node.pid)).to.have.members(cluster.nodes.map((node) => node.pid));
    });

    it('starts a node with its ID, addresses, data directory and peers', async () => {
      await cluster.up();
      const [n1 = '', n2 = '', n3 = ''] = cluster.addresses;
      const told = JSON.parse(readFileSync(join(cluster.data, 'n2', 'arguments.json'), 'utf8'));
      expect(told).to.deep.equal({
        id: 'n2',
        listen: n2,
        data: join(cluster.data, 'n2'),
        cluster: 'test',
        peers: `n1=${n1},n2=${n2},n3=${n3}`,
        'keeper-fd': '3',
        threads: '8',
      });
    });

    for (const [faults, flags] of [
      ['on', { faults: true }],
      ['hold-writes', { 'faults-hold-writes': true }],
    ] as const)
      it(`passes the fault injection flag for mode ${faults} to its nodes`, async () => {
        await cluster.up({ faults });
        const told = JSON.parse(readFileSync(join(cluster.data, 'n2', 'arguments.json'), 'utf8'));
        expect(told).to.include({ id: 'n2', ...flags });
      });

    it('lets a second client attach to the same nodes, and notifies both of every change', async () => {
      const first = await cluster.up();
      const second = await cluster.attach();
      expect(second.nodes).to.deep.equal(first.nodes);
      expect(cluster.keepers).to.have.length(1);
      await second.control('kill', 'n2');
      await reached(first, { n2: 'killed' });
      await reached(second, { n2: 'killed' });
    });

    it('keeps running while a client is attached, and stops all nodes when the last one detaches', async () => {
      const first = await cluster.up();
      const second = await cluster.attach();
      await first.detach();
      expect(cluster.nodes).to.have.length(3);
      expect(await second.control('restart', 'n1')).to.include({ state: 'running' });
      await second.detach();
      expect(cluster.nodes).to.have.length(0);
      await cluster.gone();
    });

    it('stops all nodes if the last client is killed with SIGKILL', async () => {
      const { process: terminal } = await cluster.terminal();
      await until('the nodes run', () => cluster.nodes.length === 3);
      terminal.kill('SIGKILL');
      await cluster.gone();
    });

    it('runs in its own process session, so that terminal signals do not reach it or the nodes', async () => {
      await cluster.terminal();
      await until('the nodes run', () => cluster.nodes.length === 3);
      for (const { pid } of cluster.running) {
        const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
        expect(fields[3], 'session').to.equal(String(pid));
        expect(fields[4], 'controlling terminal').to.equal('0');
      }
    });

    it('runs only once if several clients start at the same time', async () => {
      const options = Array.from({ length: 4 }, () => cluster.terminal());
      const terminals = await Promise.all(options);
      await until('the redundant supervisors have exited', () => cluster.keepers.length === 1);
      await until('three nodes run', () => cluster.nodes.length === 3);
      const late = await cluster.attach();
      for (const terminal of terminals) terminal.process.kill('SIGKILL');
      await late.control('restart', 'n1');
      expect(cluster.nodes).to.have.length(3);
    });

    it('starts no node once it is stopping, not even to complete a restart', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 500);
      cluster.conduct('n2', 'stubborn');
      const keeper = await cluster.up();
      const restart = keeper.control('restart', 'n1').catch((error: ConcordError) => error.code);
      await keeper.detach();
      expect(cluster.nodes).to.have.length(0);
      // On a slow machine the second half may have begun before the word to leave came: then it was stopped in the midst of it.
      expect(await restart).to.be.oneOf(['STOPPING', 'START_FAILED']);
    });

    it('starts a new supervisor for a client that attaches while the old one is stopping', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 300);
      cluster.conduct('n1', 'stubborn');
      const first = await cluster.up();
      const leaving = first.detach();
      const second = await cluster.attach();
      await leaving;
      await reached(second, ALL_RUN);
      expect(cluster.nodes).to.have.length(3);
    });

    it('keeps running without clients if `stay` is set, until it is shut down', async () => {
      const keeper = await cluster.up({ stay: true });
      await keeper.detach();
      expect(cluster.nodes).to.have.length(3);
      const again = await cluster.attach();
      await again.detach();
      expect(cluster.nodes).to.have.length(3);
      expect(await cluster.down()).to.equal(true);
      expect(cluster.running).to.have.length(0);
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
      expect(cluster.keepers).to.have.length(1);
    });

    it('rejects invalid messages and other protocol versions without affecting the nodes', async () => {
      const keeper = await cluster.up();
      const path = join(cluster.data, 'keeper.sock');
      const hello = { type: 'hello', version: IPC_VERSION, stay: false };
      for (const [said, code] of [
        [JSON.stringify({ ...hello, version: IPC_VERSION + 1 }), 'VERSION'],
        [JSON.stringify({ type: 'order', id: 1, verb: 'kill', node: 'n1' }), 'HELLO_EXPECTED'],
        [JSON.stringify({ ...hello, stay: 1 }), 'BAD_MESSAGE'],
        ['{"type":"dance"}', 'BAD_MESSAGE'],
        ['null', 'BAD_MESSAGE'],
        ['no JSON', 'BAD_MESSAGE'],
        ['x'.repeat(200_000), 'BAD_MESSAGE'],
      ] as const) {
        const [answer, ...more] = (await converse(path, `${said}\n`)).map((line) => JSON.parse(line));
        expect(answer).to.include({ type: 'refused' });
        expect(answer.error).to.include({ code });
        expect(more).to.deep.equal([]);
      }
      const [version] = await converse(path, `${JSON.stringify({ ...hello, version: IPC_VERSION + 1 })}\n`);
      expect(version).to.contain('concord down');
      expect(keeper.nodes.map((node) => node.state)).to.deep.equal(['running', 'running', 'running']);
    });

    it('notifies attached clients when it is shut down', async () => {
      const keeper = await cluster.up();
      await cluster.down();
      await reached(keeper, { n1: 'stopped', n2: 'stopped', n3: 'stopped' });
      await refusal(keeper.control('start', 'n1'), 'NO_KEEPER');
    });
  });

  describe('on SIGTERM during startup', () => {
    it('exits, reports STOPPING to the client that started it, and releases the data directory', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 300);
      // A node that a dead keeper left, and that does not heed its end, keeps the next keeper busy before it listens.
      const data = join(cluster.data, 'n2');
      const asked = join(data, 'asked');
      mkdirSync(data, { recursive: true });
      const script = `trap ": > '${asked}'" TERM; while :; do sleep 0.02; done`;
      const left = spawn('sh', ['-c', script, 'sh', '--data', data], { stdio: 'ignore' });
      writeFileSync(join(data, 'node.pid'), `${left.pid}\n`);
      const starting = refusal(cluster.attach(), 'STOPPING');
      await until('the supervisor is stopping the orphaned node', () => existsSync(asked));
      process.kill(cluster.keepers[0]?.pid ?? 0, 'SIGTERM');
      await starting;
      await until('the supervisor has exited', () => cluster.keepers.length === 0);
      await cluster.up();
    });
  });

  describe('after it is killed with SIGKILL', () => {
    it('leaves no running nodes', async () => {
      const keeper = await cluster.up();
      const [process_] = cluster.keepers;
      process.kill(process_?.pid ?? 0, 'SIGKILL');
      await cluster.gone();
      await reached(keeper, { n1: 'stopped', n2: 'stopped', n3: 'stopped' });
    });

    it('has the next supervisor kill a leftover paused node before it starts its own', async () => {
      const keeper = await cluster.up();
      const { pid: paused } = await keeper.control('pause', 'n2');
      const [process_] = cluster.keepers;
      process.kill(process_?.pid ?? 0, 'SIGKILL');
      await until('only the paused node is left', () => cluster.running.length === 1);
      expect(cluster.running[0]?.pid).to.equal(paused);

      const next = await cluster.up();
      expect(cluster.nodes).to.have.length(3);
      expect(nodeOf(next, 'n2').pid).to.not.equal(paused);
    });

    it('has `down` kill a leftover paused node', async () => {
      const keeper = await cluster.up();
      await keeper.control('pause', 'n2');
      process.kill(cluster.keepers[0]?.pid ?? 0, 'SIGKILL');
      await until('only the paused node is left', () => cluster.running.length === 1);
      expect(await cluster.down()).to.equal(true);
      expect(cluster.running).to.have.length(0);
      expect(await cluster.down()).to.equal(false);
    });

    it("does not kill an unrelated process that has reused a node's process ID", async () => {
      const keeper = await cluster.up();
      await keeper.detach();
      await cluster.gone();
      const bystander = await cluster.terminal({ temp: true, config: null });
      writeFileSync(join(cluster.data, 'n1', 'node.pid'), `${bystander.process.pid}\n`);
      await cluster.up();
      expect(bystander.process.exitCode).to.equal(null);
      expect(bystander.process.signalCode).to.equal(null);
    });

    it('lets exactly one new supervisor take over the stale lock and socket', async () => {
      await cluster.up();
      const [process_] = cluster.keepers;
      process.kill(process_?.pid ?? 0, 'SIGKILL');
      await cluster.gone();
      expect(readdirSync(cluster.data)).to.include('keeper.sock');
      await Promise.all([cluster.attach(), cluster.terminal(), cluster.attach()]);
      await until('the redundant supervisors have exited', () => cluster.keepers.length === 1);
    });
  });

  describe('temporary clusters', () => {
    it('uses free ports and a directory that is deleted when the client detaches', async () => {
      const keeper = await cluster.up({ temp: true, config: null });
      const folder = join(nodeOf(keeper, 'n1').data, '..');
      expect(existsSync(folder)).to.equal(true);
      expect(new Set(keeper.nodes.map((node) => node.address)).size).to.equal(3);
      await keeper.detach();
      expect(existsSync(folder)).to.equal(false);
      await cluster.gone();
    });

    it('removes the cluster if its client is killed with SIGKILL', async () => {
      const { process: terminal, nodes } = await cluster.terminal({ temp: true, config: null });
      const folder = join(nodes[0]?.data ?? '', '..');
      terminal.kill('SIGKILL');
      await cluster.gone();
      expect(existsSync(folder)).to.equal(false);
    });

    it('uses the configured node names, and creates a separate cluster each time', async () => {
      cluster.configure(['a', 'b']);
      const first = await cluster.attach({ temp: true });
      const second = await cluster.attach({ temp: true });
      expect(first.nodes.map((node) => node.id)).to.deep.equal(['a', 'b']);
      expect(first.cluster).to.not.equal(second.cluster);
      expect(cluster.keepers).to.have.length(2);
    });

    it('cleans up the directory and paused node of a killed supervisor on the next start', async () => {
      const first = await cluster.up({ temp: true, config: null });
      const folder = join(nodeOf(first, 'n1').data, '..');
      const { pid } = await first.control('pause', 'n1');
      process.kill(cluster.keepers[0]?.pid ?? 0, 'SIGKILL');
      await until('only the paused node is left', () => cluster.running.length === 1);
      await cluster.up({ temp: true, config: null });
      await until('the directory is deleted', () => !existsSync(folder));
      expect(cluster.nodes.map((node) => node.pid)).to.not.include(pid);
    });

    it('rejects `stay` for a temporary cluster', async () => {
      await refusal(cluster.attach({ temp: true, stay: true }), 'USAGE');
    });
  });
});
