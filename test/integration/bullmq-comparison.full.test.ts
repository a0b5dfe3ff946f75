/** Runs the comparison with BullMQ as a program, against real servers. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, readlinkSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { tryOr } from '../../tui/platform/control-flow.js';
import { ARRIVAL_LOADS } from '../bench/bullmq/arrival-loads.js';
import { THROUGHPUT_LOADS } from '../bench/bullmq/throughput-loads.js';
import { canRun } from '../support/conditional-tests.js';
import { until } from '../support/until.js';

const PROGRAM = fileURLToPath(new URL('../bench/bullmq/main.js', import.meta.url));

describe('comparison with BullMQ', () => {
  it('explains how to install Redis if redis-server is missing', () => {
    const { status, stderr } = spawnSync(process.execPath, [PROGRAM], { env: { PATH: '/nowhere' }, encoding: 'utf8' });
    expect(stderr).to.match(/`redis-server` is not in PATH.*apt install redis-server/);
    expect(status).to.equal(1);
  });

  if (process.platform !== 'linux' || !canRun('redis-server', '--version')) return;

  describe('with Redis installed', () => {
    /** The benchmark's TMPDIR. Every server has its data and its working directory in it. */
    let directory: string;

    beforeEach(() => {
      directory = realpathSync(mkdtempSync(join(tmpdir(), 'bullmq-')));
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
      const { output, exitCode } = startBenchmark('--runs', '1', '--seconds', '0.1');
      expect(await exitCode, output.stderr).to.equal(0);
      for (const { title } of THROUGHPUT_LOADS)
        expect(output.stdout).to.match(new RegExp(`^\\| ${title}( \\| [1-9][\\d,.]*){4}( \\| [\\d.]+){3} \\|$`, 'm'));
      for (const { title } of ARRIVAL_LOADS)
        expect(output.stdout).to.match(new RegExp(`^\\| ${title}( \\| [\\d.]+ / [\\d.]+){4} \\|$`, 'm'));
      await expectNoServersOrData();
    });

    for (const receiver of ['process group', 'process'])
      it(`stops the servers and deletes their data if its ${receiver} gets SIGINT during a load`, async () => {
        const { pid, output, exitCode } = startBenchmark(
          '--only',
          'concurrency 10',
          '--seconds',
          '0.1',
          '--runs',
          '50',
        );
        await until(
          'a load is running',
          () => output.stderr.includes('Measuring'),
          () => output.stderr,
        );
        const redisServers = listServerCommands().filter((command) => command.includes('redis-server'));
        process.kill(receiver === 'process' ? pid : -pid, 'SIGINT');
        expect(await exitCode, output.stderr).to.equal(130);
        expect(redisServers).to.have.lengthOf(2);
        await expectNoServersOrData();
      });
  });
});
