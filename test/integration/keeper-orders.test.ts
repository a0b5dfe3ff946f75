/** The keeper's orders, with real processes: what it does to a node when told, and what it refuses to do. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import { eachWithCluster, kernelState, type LocalCluster, nodeOf, reached, refusal, until } from './local-cluster.js';

describe('local cluster supervisor', () => {
  let cluster: LocalCluster;
  eachWithCluster((made) => {
    cluster = made;
  });

  describe('node control', () => {
    it('stops, kills, pauses, resumes and restarts a node, and reports its state', async () => {
      const keeper = await cluster.up();
      expect(await keeper.control('stop', 'n1')).to.include({ state: 'stopped', pid: null, reason: '' });
      expect(await keeper.control('kill', 'n2')).to.include({ state: 'killed', pid: null, reason: '' });
      const paused = await keeper.control('pause', 'n3');
      expect(paused.state).to.equal('paused');
      await until('the process is stopped', () => kernelState(paused.pid ?? 0) === 'T');
      expect(await keeper.control('resume', 'n3')).to.include({ state: 'running', pid: paused.pid });
      await until('the process is running', () => kernelState(paused.pid ?? 0) !== 'T');
      expect(await keeper.control('start', 'n1')).to.include({ state: 'running' });
      expect(await keeper.control('restart', 'n2')).to.include({ state: 'running' });
      expect(cluster.nodes).to.have.length(3);
    });

    it('stops and restarts a paused node', async () => {
      const keeper = await cluster.up();
      const { pid } = await keeper.control('pause', 'n1');
      const again = await keeper.control('restart', 'n1');
      expect(again.state).to.equal('running');
      expect(again.pid).to.not.equal(pid);
      await keeper.control('pause', 'n1');
      expect(await keeper.control('stop', 'n1')).to.include({ state: 'stopped', reason: '' });
    });

    it('kills a node that does not stop within the grace period, and reports the reason', async () => {
      cluster.configure(['n1', 'n2', 'n3'], 200);
      cluster.conduct('n1', 'stubborn');
      const keeper = await cluster.up();
      const stopped = await keeper.control('stop', 'n1');
      expect(stopped).to.include({ state: 'killed', pid: null });
      expect(stopped.reason).to.contain('200 ms');
    });

    it('kills a node that is still stopping or starting', async () => {
      cluster.conduct('n1', 'stubborn');
      cluster.conduct('n2', 'silent');
      const keeper = await cluster.attach();
      await reached(keeper, { n1: 'running', n3: 'running' });
      const stopping = keeper.control('stop', 'n1');
      await reached(keeper, { n1: 'stopping' });
      expect(await keeper.control('kill', 'n1')).to.include({ state: 'killed' });
      expect(await stopping).to.include({ state: 'killed' });
      expect(nodeOf(keeper, 'n2').state).to.equal('starting');
      expect(await keeper.control('kill', 'n2')).to.include({ state: 'killed' });
    });

    it("rejects commands that do not fit the node's state, and unknown nodes", async () => {
      const keeper = await cluster.up();
      await refusal(keeper.control('start', 'n1'), 'ALREADY');
      await refusal(keeper.control('resume', 'n1'), 'ALREADY');
      await keeper.control('pause', 'n1');
      await refusal(keeper.control('pause', 'n1'), 'ALREADY');
      await keeper.control('kill', 'n2');
      for (const verb of ['stop', 'kill', 'pause', 'resume'] as const)
        await refusal(keeper.control(verb, 'n2'), 'NOT_RUNNING');
      const unknown = await refusal(keeper.control('start', 'n9'), 'UNKNOWN_NODE');
      expect(unknown.message).to.contain('n1, n2, n3');
    });

    it('reports a node that exits unexpectedly as failed, with its last error, and does not restart it', async () => {
      const keeper = await cluster.up();
      process.kill(nodeOf(keeper, 'n1').pid ?? 0, 'SIGKILL');
      await reached(keeper, { n1: 'failed' });
      expect(nodeOf(keeper, 'n1')).to.include({ pid: null, reason: 'was terminated by SIGKILL' });

      cluster.conduct('n1', 'throws');
      const thrown = await refusal(keeper.control('start', 'n1'), 'START_FAILED');
      expect(thrown.message).to.contain('RangeError: a broken stub');
      expect(nodeOf(keeper, 'n1').reason).to.contain('RangeError: a broken stub');

      cluster.conduct('n1', 'refuses');
      const refused = await refusal(keeper.control('start', 'n1'), 'NO_SPACE');
      expect(refused.message).to.contain('the disk is full');
      expect(cluster.nodes).to.have.length(2);
    });
  });

  describe('membership changes', () => {
    /** What the stub of a node was told at its last start. */
    const told = (id: string) => JSON.parse(readFileSync(join(cluster.data, id, 'arguments.json'), 'utf8'));

    it('starts an added node on the next free port with a join address, and includes it in later starts', async () => {
      const keeper = await cluster.up();
      const added = await keeper.add('n4', '');
      expect(added).to.include({ id: 'n4', state: 'running' });
      const port = (address: string) => Number(address.split(':')[1]);
      expect(port(added.address)).to.be.greaterThan(Math.max(...cluster.addresses.map(port)));
      expect(told('n4'))
        .to.include({ join: cluster.addresses.join(',') })
        .and.not.have.property('peers');
      expect(nodeOf(keeper, 'n4')).to.deep.equal(added);
      await keeper.detach();

      const again = await cluster.up();
      await reached(again, { n4: 'running' });
      expect(nodeOf(again, 'n4').address).to.equal(added.address);
      expect(told('n1').peers.split(','), 'the initial members are unchanged').to.have.length(3);
    });

    it('joins nodes that are added to the configuration file, and still starts members that are deleted from it', async () => {
      await (await cluster.up()).detach();
      cluster.configure(['n1', 'n2', 'n3', 'n4']);
      const keeper = await cluster.up();
      await reached(keeper, { n4: 'running' });
      expect(told('n4')).to.include({ listen: cluster.spare, join: cluster.addresses.join(',') });
      await keeper.detach();
      cluster.configure(['n1', 'n2']);
      const fewer = await cluster.up();
      await reached(fewer, { n4: 'running' });
    });

    it('stops a removed node permanently and never reuses its name', async () => {
      const keeper = await cluster.up();
      expect(await keeper.forget('n3')).to.include({ id: 'n3', state: 'stopped' });
      expect(cluster.nodes).to.have.length(2);
      await refusal(keeper.control('start', 'n3'), 'UNKNOWN_NODE');
      await refusal(keeper.add('n3', ''), 'NAME_TAKEN');
      await refusal(keeper.add('n1', ''), 'ALREADY');
      await keeper.detach();
      const again = await cluster.attach();
      await reached(again, { n1: 'running', n2: 'running' });
      expect(again.nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2']);
      expect(told('n1').peers.split(','), 'the removed node remains an initial member').to.have.length(3);
    });

    it('forgets a node that the cluster rejects or has removed', async () => {
      const keeper = await cluster.up();
      cluster.conduct('n4', 'stranger');
      await refusal(keeper.add('n4', ''), 'NAME_TAKEN');
      expect(keeper.nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2', 'n3']);
      cluster.conduct('n3', 'removed');
      await refusal(keeper.control('restart', 'n3'), 'REMOVED');
      expect(nodeOf(keeper, 'n3')).to.include({ state: 'stopped' });
      await keeper.detach();
      expect((await cluster.attach()).nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2']);
    });

    it('rejects an invalid node name, and a node beyond the member limit', async () => {
      const keeper = await cluster.up();
      await refusal(keeper.add('../n4', ''), 'INVALID');
      for (let number = 4; number <= 9; number++) await keeper.add(`n${number}`, '');
      await refusal(keeper.add('n10', ''), 'MEMBER_LIMIT');
    });
  });

  describe('safety checks', () => {
    const taken: Server[] = [];

    afterEach(() => {
      for (const server of taken.splice(0)) server.close();
    });

    async function takePort(index: number): Promise<void> {
      const [host, port] = cluster.addresses[index]?.split(':') ?? [];
      const server = createServer();
      taken.push(server);
      await new Promise<void>((resolve) => server.listen({ host, port: Number(port) }, resolve));
    }

    it('starts no node if a port is in use, and identifies the process that uses it', async () => {
      await takePort(1);
      const error = await refusal(cluster.attach(), 'PORT_TAKEN');
      expect(error.message).to.contain(`(pid ${process.pid})`).and.contain('mocha');
      expect(error.details).to.include({ node: 'n2', pid: process.pid, address: cluster.addresses[1] });
      await cluster.gone();
    });

    it('does not start a node whose port was taken while it was down', async () => {
      const keeper = await cluster.up();
      await keeper.control('stop', 'n3');
      await takePort(2);
      const error = await refusal(keeper.control('start', 'n3'), 'PORT_TAKEN');
      expect(error.details).to.include({ pid: process.pid });
      expect(nodeOf(keeper, 'n3')).to.include({ state: 'failed', reason: error.message });
    });

    it('does not start a node whose data directory is lost, but starts the others', async () => {
      const first = await cluster.up();
      await first.control('stop', 'n2');
      rmSync(join(cluster.data, 'n2'), { recursive: true });
      const refused = await refusal(first.control('start', 'n2'), 'START_FAILED');
      expect(refused.message).to.contain(join(cluster.data, 'n2'));
      expect(existsSync(join(cluster.data, 'n2'))).to.equal(false);
      mkdirSync(join(cluster.data, 'n2'));
      writeFileSync(join(cluster.data, 'n2', 'node.log'), 'all that is left\n');
      await refusal(first.control('start', 'n2'), 'START_FAILED');
      await first.detach();

      const second = await cluster.attach();
      await reached(second, { n1: 'running', n2: 'failed', n3: 'running' });
      expect(nodeOf(second, 'n2').reason).to.equal(refused.message);
    });

    it('does not start a different cluster in a data directory that is already bootstrapped', async () => {
      const keeper = await cluster.up();
      await keeper.detach();
      cluster.configure(['n1', 'n2', 'n3'], 5000, 'other');
      await refusal(cluster.attach(), 'BAD_CONFIG');
    });

    it('rejects an invalid configuration file and reports the line', async () => {
      cluster.configure(['n1', 'n1']);
      const error = await refusal(cluster.attach(), 'BAD_CONFIG');
      expect(error.message).to.contain(`${cluster.config}, line 6`);
      await cluster.gone();
    });

    it("limits the size of a node's stderr log", async () => {
      cluster.conduct('n1', '');
      const log = join(cluster.data, 'n1', 'stderr.log');
      writeFileSync(log, Buffer.alloc((1 << 20) + 1, 'x'));
      await cluster.up();
      expect(readFileSync(log).length).to.be.lessThan(1024);
    });
  });
});
