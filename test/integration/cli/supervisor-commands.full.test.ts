/** Tests the supervisor's node control commands on real processes, and the requests that it rejects. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  expectRejection,
  type LocalCluster,
  nodeOf,
  until,
  useLocalCluster,
  waitForStates,
} from '../../support/processes/local-cluster.js';
import { kernelState } from '../../support/processes/process-table.js';

describe('local cluster supervisor', () => {
  let cluster: LocalCluster;
  useLocalCluster((created) => {
    cluster = created;
  });

  describe('node control', () => {
    it('stops, kills, pauses, resumes and restarts a node, and reports its state', async () => {
      const supervisor = await cluster.up();
      expect(await supervisor.control('stop', 'n1')).to.include({ state: 'stopped', pid: null, reason: '' });
      expect(await supervisor.control('kill', 'n2')).to.include({ state: 'killed', pid: null, reason: '' });
      const paused = await supervisor.control('pause', 'n3');
      expect(paused.state).to.equal('paused');
      await until('the process is stopped', () => kernelState(paused.pid ?? 0) === 'T');
      expect(await supervisor.control('resume', 'n3')).to.include({ state: 'running', pid: paused.pid });
      await until('the process is running', () => kernelState(paused.pid ?? 0) !== 'T');
      expect(await supervisor.control('start', 'n1')).to.include({ state: 'running' });
      expect(await supervisor.control('restart', 'n2')).to.include({ state: 'running' });
      expect(cluster.nodes).to.have.length(3);
    });

    it('stops and restarts a paused node', async () => {
      const supervisor = await cluster.up();
      const { pid } = await supervisor.control('pause', 'n1');
      const restarted = await supervisor.control('restart', 'n1');
      expect(restarted.state).to.equal('running');
      expect(restarted.pid).to.not.equal(pid);
      await supervisor.control('pause', 'n1');
      expect(await supervisor.control('stop', 'n1')).to.include({ state: 'stopped', reason: '' });
    });

    it('kills a node that does not stop within the grace period, and reports the reason', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 200);
      cluster.setStubBehaviour('n1', 'stubborn');
      const supervisor = await cluster.up();
      const stopped = await supervisor.control('stop', 'n1');
      expect(stopped).to.include({ state: 'killed', pid: null });
      expect(stopped.reason).to.contain('200 ms');
    });

    it('kills a node that is still stopping or starting', async () => {
      cluster.setStubBehaviour('n1', 'stubborn');
      cluster.setStubBehaviour('n2', 'silent');
      const supervisor = await cluster.attach();
      await waitForStates(supervisor, { n1: 'running', n3: 'running' });
      const stopping = supervisor.control('stop', 'n1');
      await waitForStates(supervisor, { n1: 'stopping' });
      expect(await supervisor.control('kill', 'n1')).to.include({ state: 'killed' });
      expect(await stopping).to.include({ state: 'killed' });
      expect(nodeOf(supervisor, 'n2').state).to.equal('starting');
      expect(await supervisor.control('kill', 'n2')).to.include({ state: 'killed' });
    });

    it("rejects commands that do not fit the node's state, and unknown nodes", async () => {
      const supervisor = await cluster.up();
      await expectRejection(supervisor.control('start', 'n1'), 'ALREADY');
      await expectRejection(supervisor.control('resume', 'n1'), 'ALREADY');
      await supervisor.control('pause', 'n1');
      await expectRejection(supervisor.control('pause', 'n1'), 'ALREADY');
      await supervisor.control('kill', 'n2');
      for (const verb of ['stop', 'kill', 'pause', 'resume'] as const)
        await expectRejection(supervisor.control(verb, 'n2'), 'NOT_RUNNING');
      const unknown = await expectRejection(supervisor.control('start', 'n9'), 'UNKNOWN_NODE');
      expect(unknown.message).to.contain('n1, n2, n3');
    });

    it('reports a node that exits unexpectedly as failed, with its last error, and does not restart it', async () => {
      const supervisor = await cluster.up();
      process.kill(nodeOf(supervisor, 'n1').pid ?? 0, 'SIGKILL');
      await waitForStates(supervisor, { n1: 'failed' });
      expect(nodeOf(supervisor, 'n1')).to.include({ pid: null, reason: 'was terminated by SIGKILL' });

      cluster.setStubBehaviour('n1', 'throws');
      const thrown = await expectRejection(supervisor.control('start', 'n1'), 'START_FAILED');
      expect(thrown.message).to.contain('RangeError: a broken stub');
      expect(nodeOf(supervisor, 'n1').reason).to.contain('RangeError: a broken stub');

      cluster.setStubBehaviour('n1', 'refuses');
      const rejected = await expectRejection(supervisor.control('start', 'n1'), 'NO_SPACE');
      expect(rejected.message).to.contain('the disk is full');
      expect(cluster.nodes).to.have.length(2);
    });
  });

  describe('membership changes', () => {
    /** Returns the arguments of a stub node's most recent start. */
    const startArguments = (id: string) => JSON.parse(readFileSync(join(cluster.data, id, 'arguments.json'), 'utf8'));

    it('starts an added node on the next free port with a join address, and includes it in later starts', async () => {
      const supervisor = await cluster.up();
      const added = await supervisor.add('n4', '');
      expect(added).to.include({ id: 'n4', state: 'running' });
      const port = (address: string) => Number(address.split(':')[1]);
      expect(port(added.address)).to.be.greaterThan(Math.max(...cluster.addresses.map(port)));
      expect(startArguments('n4'))
        .to.include({ join: cluster.addresses.join(',') })
        .and.not.have.property('peers');
      expect(nodeOf(supervisor, 'n4')).to.deep.equal(added);
      await supervisor.detach();

      const restarted = await cluster.up();
      await waitForStates(restarted, { n4: 'running' });
      expect(nodeOf(restarted, 'n4').address).to.equal(added.address);
      expect(startArguments('n1').peers.split(','), 'the initial members are unchanged').to.have.length(3);
    });

    it('joins nodes that are added to the configuration file, and still starts members that are deleted from it', async () => {
      await (await cluster.up()).detach();
      cluster.configure(['n1', 'n2', 'n3', 'n4']);
      const supervisor = await cluster.up();
      await waitForStates(supervisor, { n4: 'running' });
      expect(startArguments('n4')).to.include({ listen: cluster.spareAddress, join: cluster.addresses.join(',') });
      await supervisor.detach();
      cluster.configure(['n1', 'n2']);
      const shrunkConfig = await cluster.up();
      await waitForStates(shrunkConfig, { n4: 'running' });
    });

    it('stops a removed node permanently and never reuses its name', async () => {
      const supervisor = await cluster.up();
      expect(await supervisor.forget('n3')).to.include({ id: 'n3', state: 'stopped' });
      expect(cluster.nodes).to.have.length(2);
      await expectRejection(supervisor.control('start', 'n3'), 'UNKNOWN_NODE');
      await expectRejection(supervisor.add('n3', ''), 'NAME_TAKEN');
      await expectRejection(supervisor.add('n1', ''), 'ALREADY');
      await supervisor.detach();
      const restarted = await cluster.attach();
      await waitForStates(restarted, { n1: 'running', n2: 'running' });
      expect(restarted.nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2']);
      expect(startArguments('n1').peers.split(','), 'the removed node remains an initial member').to.have.length(3);
    });

    it('forgets a node that the cluster rejects or has removed', async () => {
      const supervisor = await cluster.up();
      cluster.setStubBehaviour('n4', 'stranger');
      await expectRejection(supervisor.add('n4', ''), 'NAME_TAKEN');
      expect(supervisor.nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2', 'n3']);
      cluster.setStubBehaviour('n3', 'removed');
      await expectRejection(supervisor.control('restart', 'n3'), 'REMOVED');
      expect(nodeOf(supervisor, 'n3')).to.include({ state: 'stopped' });
      await supervisor.detach();
      expect((await cluster.attach()).nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2']);
    });

    it('rejects an invalid node name, and a node beyond the member limit', async () => {
      const supervisor = await cluster.up();
      await expectRejection(supervisor.add('../n4', ''), 'INVALID');
      for (let number = 4; number <= 9; number++) await supervisor.add(`n${number}`, '');
      await expectRejection(supervisor.add('n10', ''), 'MEMBER_LIMIT');
    });
  });

  describe('safety checks', () => {
    const blockers: Server[] = [];

    afterEach(() => {
      for (const server of blockers.splice(0)) server.close();
    });

    async function takePort(index: number): Promise<void> {
      const [host, port] = cluster.addresses[index]?.split(':') ?? [];
      const server = createServer();
      blockers.push(server);
      await new Promise<void>((resolve) => server.listen({ host, port: Number(port) }, resolve));
    }

    it('starts no node if a port is in use, and identifies the process that uses it', async () => {
      await takePort(1);
      const error = await expectRejection(cluster.attach(), 'PORT_TAKEN');
      expect(error.message).to.contain(`(pid ${process.pid})`).and.contain('mocha');
      expect(error.details).to.include({ node: 'n2', pid: process.pid, address: cluster.addresses[1] });
      await cluster.waitUntilStopped();
    });

    it('does not start a node whose port was taken while it was down', async () => {
      const supervisor = await cluster.up();
      await supervisor.control('stop', 'n3');
      await takePort(2);
      const error = await expectRejection(supervisor.control('start', 'n3'), 'PORT_TAKEN');
      expect(error.details).to.include({ pid: process.pid });
      expect(nodeOf(supervisor, 'n3')).to.include({ state: 'failed', reason: error.message });
    });

    it('does not start a node whose data directory is lost, but starts the others', async () => {
      const first = await cluster.up();
      await first.control('stop', 'n2');
      rmSync(join(cluster.data, 'n2'), { recursive: true });
      const rejected = await expectRejection(first.control('start', 'n2'), 'START_FAILED');
      expect(rejected.message).to.contain(join(cluster.data, 'n2'));
      expect(existsSync(join(cluster.data, 'n2'))).to.equal(false);
      mkdirSync(join(cluster.data, 'n2'));
      writeFileSync(join(cluster.data, 'n2', 'node.log'), 'all that is left\n');
      await expectRejection(first.control('start', 'n2'), 'START_FAILED');
      await first.detach();

      const second = await cluster.attach();
      await waitForStates(second, { n1: 'running', n2: 'failed', n3: 'running' });
      expect(nodeOf(second, 'n2').reason).to.equal(rejected.message);
    });

    it('does not start a different cluster in a data directory that is already bootstrapped', async () => {
      const supervisor = await cluster.up();
      await supervisor.detach();
      cluster.configure(['n1', 'n2', 'n3'], 5000, 'other');
      await expectRejection(cluster.attach(), 'BAD_CONFIG');
    });

    it('rejects an invalid configuration file and reports the line', async () => {
      cluster.configure(['n1', 'n1']);
      const error = await expectRejection(cluster.attach(), 'BAD_CONFIG');
      expect(error.message).to.contain(`${cluster.config}, line 6`);
      await cluster.waitUntilStopped();
    });

    it("limits the size of a node's stderr log", async () => {
      cluster.setStubBehaviour('n1', '');
      const log = join(cluster.data, 'n1', 'stderr.log');
      writeFileSync(log, Buffer.alloc((1 << 20) + 1, 'x'));
      await cluster.up();
      expect(readFileSync(log).length).to.be.lessThan(1024);
    });
  });
});
