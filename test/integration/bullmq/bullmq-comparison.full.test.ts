/** Runs the comparison with BullMQ as a program, against real servers. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  mkdtempDisposableSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { FlowProducer, Queue } from 'bullmq';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { tryOr } from '../../../tui/platform/control-flow.js';
import { ARRIVAL_LOADS, CALL_LOADS } from '../../bench/bullmq/arrival-loads.js';
import { createMajorityBackend } from '../../bench/bullmq/majority-backend.js';
import { SYSTEM_IDS } from '../../bench/bullmq/systems.js';
import { THROUGHPUT_LOADS } from '../../bench/bullmq/throughput-loads.js';
import { canRun, describeIf, LINUX } from '../../support/conditional-tests.js';
import { SYNC_EVERY_WRITE, startRedis } from '../../support/processes/redis.js';
import { ServerProcesses } from '../../support/processes/server-processes.js';
import { until } from '../../support/until.js';

const PROGRAM = fileURLToPath(new URL('../../bench/bullmq/main.js', import.meta.url));
const START_TIMEOUT_MS = 120_000;
const POSITIVE_NUMBER = '(0\\.0*)?[1-9][\\d,.]*';
const REDIS_WITH_WAITAOF = {
  'redis-server 7.2': canRun('sh', '-c', 'redis-server --version | grep -Eqv " v=([0-6]|7.[01])[.]"'),
};
const QUICK = ['--seconds', '0.05', '--warm-up', '0', '--instances', '2', '--queues', '2', '--fleet-seconds', '1'];

describe('comparison with BullMQ', () => {
  function runWithoutInstalledServers(systems: string, PATH = '/nowhere') {
    const args = [PROGRAM, '--systems', systems, '--only', 'add, one', '--runs', '1', ...QUICK, '--warm-up', '1'];
    return spawnSync(process.execPath, args, { env: { PATH }, encoding: 'utf8' });
  }

  it('explains how to install a missing server, and measures the other systems', () => {
    const { status, stdout, stderr } = runWithoutInstalledServers('concord-single,bullmq-postgres,bullmq-redis');
    expect(stderr).to.match(/Skipping bullmq-postgres: .*apt install postgresql/);
    expect(stderr).to.match(/Skipping bullmq-redis: .*apt install redis/);
    expect(stdout).to.include('| Jobs per second | Concord, 1 node |\n');
    expect(status).to.equal(0);
  });

  it('fails if none of the selected systems is installed', () => {
    const { status, stderr } = runWithoutInstalledServers('bullmq-postgres');
    expect(stderr).to.include('none of the selected systems is installed');
    expect(status).to.equal(1);
  });

  it('refuses to measure majority writes on a Redis without WAITAOF', () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'old-redis-'));
    writeFileSync(join(directory.path, 'redis-server'), '#!/bin/sh\necho Redis server v=7.0.15\n', { mode: 0o755 });
    const { status, stderr } = runWithoutInstalledServers('bullmq-redis-majority', directory.path);
    expect(stderr).to.include('needs Redis 7.2 or later, but PATH has Redis 7.0.15');
    expect(status).to.equal(1);
  });

  describeIf(REDIS_WITH_WAITAOF, 'majority writes on Redis', () => {
    const processes = new ServerProcesses();
    after(() => processes.stopAndDeleteData());

    it('wait once for each add, bulk add and flow, and never for a read', async () => {
      const { address: connection } = await startRedis(processes, 'redis', SYNC_EVERY_WRITE, 2);
      const observer = new Redis(connection);
      const queue = new Queue('jobs', { connection }, createMajorityBackend);
      const flows = new FlowProducer({ connection }, createMajorityBackend);
      const job = { name: 'job', queueName: 'jobs', data: {} };
      const countWaits = async (call: () => Promise<unknown>) => {
        await observer.config('RESETSTAT');
        await call();
        return Number(/cmdstat_waitaof:calls=(\d+)/.exec(await observer.info('commandstats'))?.[1] ?? 0);
      };
      try {
        expect({
          add: await countWaits(() => queue.add('job', {})),
          concurrentAdds: await countWaits(() => Promise.all([queue.add('job', {}), queue.add('job', {})])),
          bulk: await countWaits(() => queue.addBulk([job, job])),
          flow: await countWaits(() => flows.add({ ...job, children: [job] })),
          read: await countWaits(() => queue.getJob('1')),
          readScript: await countWaits(() => queue.getBackend().isFinished('1', true)),
        }).to.deep.equal({ add: 1, concurrentAdds: 1, bulk: 1, flow: 1, read: 0, readScript: 0 });
      } finally {
        observer.disconnect();
        await Promise.all([queue.close(), flows.close()]);
      }
    });
  });

  const requirements = {
    ...LINUX,
    ...REDIS_WITH_WAITAOF,
    postgres: canRun('sh', '-c', '"$(pg_config --bindir)/postgres" --version'),
  };

  describeIf(requirements, 'with Redis and PostgreSQL installed', function () {
    this.timeout(360_000);
    /** The benchmark's TMPDIR. Every server has its data and its working directory in it. */
    let directory: string;

    beforeEach(() => {
      directory = realpathSync(mkdtempSync(join(tmpdir(), 'bullmq-')));
      // If the tests run as root, PostgreSQL runs as another user.
      chmodSync(directory, 0o711);
    });
    afterEach(() => rmSync(directory, { recursive: true, force: true }));

    function startBenchmark(...args: string[]) {
      const env = { ...process.env, TMPDIR: directory };
      const child = spawn(process.execPath, [PROGRAM, ...args], { env, detached: true });
      const output = { stdout: '', stderr: '' };
      for (const name of ['stdout', 'stderr'] as const) child[name].on('data', (text) => (output[name] += text));
      return { pid: Number(child.pid), output, exitCode: once(child, 'close').then(([code]) => code) };
    }

    function listServerCommands(): string[] {
      return readdirSync('/proc')
        .filter((pid) => tryOr(() => readlinkSync(`/proc/${pid}/cwd`), '').startsWith(directory))
        .map((pid) => tryOr(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8'), ''));
    }

    async function expectNoServersOrData(): Promise<void> {
      await until(
        'the servers have exited',
        () => listServerCommands().length === 0,
        () => listServerCommands().join(),
      );
      expect(readdirSync(directory).filter((name) => /^concord-(temp|compare)-/.test(name))).to.deep.equal([]);
    }

    it('prints a result for every load on every system, and leaves no server or data behind', async () => {
      const { output, exitCode } = startBenchmark('--runs', '1', ...QUICK);
      expect(await exitCode, output.stderr).to.equal(0);
      for (const { title, excludes } of THROUGHPUT_LOADS) {
        const rates = SYSTEM_IDS.map((system) => (system === excludes ? '-' : POSITIVE_NUMBER)).join(' \\| ');
        const ratio = excludes ? '([\\d.]+|-)' : '[\\d.]+';
        expect(output.stdout).to.match(new RegExp(`^\\| ${title} \\| ${rates}( \\| ${ratio}){7} \\|$`, 'm'));
      }
      for (const { title } of [...ARRIVAL_LOADS, ...CALL_LOADS])
        expect(output.stdout).to.match(
          new RegExp(`^\\| ${title}( \\| [\\d,.]+ / [\\d,.]+){${SYSTEM_IDS.length}} \\|$`, 'm'),
        );
      expect(output.stdout).to.match(/^\| 20 jobs\/s: log entries per job \| [1-9][\d.]*( \| -){4} \|$/m);
      for (const title of ['Idle: server CPU, ms/s', '20 jobs/s: median ms from add to handler'])
        expect(output.stdout).to.match(new RegExp(`^\\| ${title}( \\| [\\d,.]+){5} \\|$`, 'm'));
      await expectNoServersOrData();
    });

    for (const receiver of ['process group', 'process'])
      it(`stops the servers and deletes their data if its ${receiver} gets SIGINT during a load`, async () => {
        const { pid, output, exitCode } = startBenchmark(
          '--systems',
          'concord-single,bullmq-postgres,bullmq-redis-replicated',
          '--only',
          'concurrency 10',
          '--runs',
          '50',
          ...QUICK,
        );
        await until(
          'a load is running',
          () => output.stderr.includes('Measuring'),
          () => output.stderr,
          START_TIMEOUT_MS,
        );
        const commands = listServerCommands().join('\n');
        process.kill(receiver === 'process' ? pid : -pid, 'SIGINT');
        expect(await exitCode, output.stderr).to.equal(130);
        expect(commands.match(/^\S*redis-server/gm)).to.have.length(3);
        expect(commands).to.match(/postgres: walreceiver/);
        await expectNoServersOrData();
      });
  });
});
