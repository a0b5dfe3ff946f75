/** Tests the public `startTestCluster` API: real nodes that stop when the process that started them exits. */
import { existsSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import type { JobEvent } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster, type TestClusterOptions } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const TESTING_MODULE = fileURLToPath(new URL('../../../tui/testing.js', import.meta.url));
/** Longer than the timeouts of the handshake with a new supervisor. */
const STALL_MS = 13_000;

function isListening(address: string): Promise<boolean> {
  const [host = '', port = ''] = address.split(':');
  return new Promise((resolve) => {
    const socket = connect(Number(port), host);
    const settleWith = (isOpen: boolean) => () => {
      socket.destroy();
      resolve(isOpen);
    };
    socket.once('connect', settleWith(true)).once('error', settleWith(false));
  });
}

describe('startTestCluster', function () {
  this.timeout(120_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await startTestCluster();
  });

  after(() => cluster?.close());

  it('lets a test kill, pause and restart nodes while a client keeps working', async () => {
    const client = await cluster.connect({ timeout_ms: 30_000 });
    const jobs = client.queue<number>('jobs');
    await jobs.enqueue(1);
    await cluster.kill('n1');
    await jobs.enqueue(2);
    await cluster.start('n1');
    await cluster.pause('n2');
    await jobs.enqueue(3);
    await cluster.resume('n2');
    expect(await jobs.size()).to.equal(3);
  });

  it('starts nodes whose status has only keys that the protocol documentation lists', async () => {
    const client = await cluster.connect();
    const page = readFileSync(join(projectRoot(), 'protocol/client/docs/api/node-state.md'), 'utf8');
    const section = page.split(/^## /m).find((text) => text.startsWith('NodeState\n'));
    const { value } = await client.admin('status', {});
    for (const key of Object.keys(value as object)) expect(section).to.match(new RegExp(`^\\| \`${key}\\??\``, 'm'));
  });

  it("delivers the events of 1,000 jobs exactly once while the shard's leader is killed twice", () =>
    expectEventsOnce(1000));

  it("delivers the events of 10,000 jobs exactly once while the shard's leader is killed twice", () =>
    expectEventsOnce(10_000));

  async function expectEventsOnce(count: number) {
    const client = await cluster.connect({ timeout_ms: 30_000 });
    const jobs = client.queue<number>(`heard-${count}`);
    await jobs.settings({ keep_ms: 600_000 });
    const events: JobEvent[] = [];
    await jobs.listen((event) => events.push(event));
    const stop = new AbortController();
    const working = jobs.work((job) => job, { concurrency: 500, signal: stop.signal, signals: false });
    const produced: number[] = [];
    for (let part = 0; part < 10; part++) {
      const many = await jobs.produceMany(Array.from({ length: count / 10 }, (_, i) => i));
      produced.push(...many.map(({ id }) => id));
      if (part !== 3 && part !== 6) continue;
      const node = await cluster.leaderOfQueue(`heard-${count}`);
      await cluster.kill(node);
      await cluster.start(node);
    }
    await until(
      'all job events have arrived',
      () => events.length >= produced.length,
      () => `${events.length}`,
      60_000,
    );
    stop.abort();
    await working;
    const done = events.map((event) => (event.kind === 'completed' ? event.id : event.kind));
    expect([...done].sort((a, b) => Number(a) - Number(b))).to.deep.equal(produced);
  }

  it('runs a cron schedule, and rejects an expression that never matches', async () => {
    const client = await cluster.connect({ timeout_ms: 30_000 });
    const pulse = client.queue<string>('pulse');
    await pulse.schedule('each second', 'beat', { cron: '* * * * * *', timezone: 'Asia/Tokyo' });
    for (let i = 0; i < 2; i++) expect((await pulse.dequeue({ wait_ms: 20_000 }))?.body).to.equal('beat');
    const error = await pulse.schedule('never', 'beat', { cron: '0 0 30 2 *' }).catch((error) => error);
    expect(error).to.include({ code: 'INVALID', definite: true });
    expect((await pulse.schedules()).map(({ name }) => name)).to.deep.equal(['each second']);
    await pulse.unschedule('each second');
  });

  describe('in a process that stalls', () => {
    /** Blocks the event loop once, just after the first call of `method`, and returns the outcome of the start. */
    async function startWithStall(method: string, options: TestClusterOptions): Promise<string> {
      const program = ChildProgram.fromSource(`
        import { ChildProcess } from 'node:child_process';
        import { Socket } from 'node:net';
        import { startTestCluster } from ${JSON.stringify(TESTING_MODULE)};
        const original = ${method};
        ${method} = function (...args) {
          ${method} = original;
          setImmediate(compute, ${STALL_MS});
          return original.apply(this, args);
        };
        const started = startTestCluster(${JSON.stringify(options)});
        console.log(await started.then((cluster) => cluster.close().then(() => 'started'), (error) => error.message));`);
      await program.ended;
      return `${program.stdout}${program.stderr}`.trim();
    }

    it('starts, whether the stall follows the spawn of the supervisor, the connect or the hello', async () => {
      const methods = ['ChildProcess.prototype.spawn', 'Socket.prototype.connect', 'Socket.prototype.write'];
      const outcomes = await Promise.all(methods.map((method) => startWithStall(method, { nodes: 1 })));
      expect(outcomes).to.deep.equal(methods.map(() => 'started'));
    });

    it('reports why a node failed during the stall', async () => {
      const outcome = await startWithStall('Socket.prototype.write', { nodes: 1, settings: { election_ms: 100 } });
      expect(outcome).to.match(/^n1 failed to start: .*heartbeat_ms must be at most/);
    });
  });

  it('removes the cluster if the process is killed before it has attached to the supervisor', async () => {
    const program = ChildProgram.fromSource(`
      import { Socket } from 'node:net';
      import { startTestCluster } from ${JSON.stringify(TESTING_MODULE)};
      Socket.prototype.connect = ([{ path }]) => {
        console.log(path);
        process.kill(process.pid, 'SIGKILL');
      };
      await startTestCluster({ nodes: 1 });`);
    await program.ended;
    const [socket = ''] = program.lines;
    expect(existsSync(socket), program.stderr).to.equal(true);
    await until('the supervisor has stopped', () => !existsSync(socket));
  });

  it('stops its nodes if the process that started them is killed', async () => {
    const program = new ChildProgram(
      '--input-type=module',
      '--eval',
      `import { startTestCluster } from ${JSON.stringify(TESTING_MODULE)};
       const { addresses } = await startTestCluster({ nodes: 1 });
       console.log(addresses[0]);
       setInterval(() => {}, 1000);`,
    );
    await program.waitForOutput('127.0.0.1:');
    const [address = ''] = program.lines;
    expect(await isListening(address)).to.equal(true);
    program.process.kill('SIGKILL');
    await until('the node has stopped listening', async () => !(await isListening(address)));
  });
});
