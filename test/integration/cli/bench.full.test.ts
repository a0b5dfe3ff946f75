/** Tests `concord bench` as a process, with short loads. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { until } from '../../support/processes/local-cluster.js';
import { findProcesses, inspectProcess } from '../../support/processes/process-table.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

interface BenchOutput {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

interface OutputListeners {
  /** Called with each chunk of progress output on stderr. */
  onStderr?(text: string, child: ChildProcess): void;
  /** Called with each chunk of results on stdout. */
  onStdout?(text: string, child: ChildProcess): void;
}

/** Runs `concord bench` until it exits. */
function runBench(args: readonly string[], listeners: OutputListeners = {}): Promise<BenchOutput> {
  const child = spawn(process.execPath, [CLI_PROGRAM, 'bench', ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
  let out = '';
  let err = '';
  child.stdout.on('data', (chunk) => {
    out += chunk;
    listeners.onStdout?.(String(chunk), child);
  });
  child.stderr.on('data', (chunk) => {
    err += chunk;
    listeners.onStderr?.(String(chunk), child);
  });
  return new Promise((resolve) => child.on('close', (code) => resolve({ code, out, err })));
}

/** Parses the results from JSON lines, and asserts that none reports an error. */
function parseResults(out: string): Record<string, unknown>[] {
  const replies = out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));
  for (const { ok, error } of replies) expect([ok, error]).to.deep.equal([true, null]);
  return replies.map(({ result }) => result);
}

/** Returns the process IDs of the load generators that a benchmark process has started. */
function findLoadProcesses(parent: number): number[] {
  return findProcesses('load-main.js').flatMap((info) => (info.parent === parent ? [info.pid] : []));
}

function isAlive(pid: number): boolean {
  return inspectProcess(pid) !== undefined;
}

const NODE_IDS = ['n1', 'n2', 'n3'];

describe('concord bench', function () {
  this.timeout(90_000);
  // Redirect temporary clusters to a directory of this test, so that leftovers can be detected.
  const originalTmpdir = process.env['TMPDIR'];
  let home = '';

  beforeEach(() => {
    home = realpathSync(mkdtempSync(join(tmpdir(), 'bench-test-')));
    Object.assign(process.env, { TMPDIR: home });
  });

  afterEach(() => {
    if (originalTmpdir === undefined) delete process.env['TMPDIR'];
    else Object.assign(process.env, { TMPDIR: originalTmpdir });
    rmSync(home, { recursive: true });
  });

  it('runs the queue benchmark at each in-flight depth on a temporary cluster and leaves no files', async () => {
    const args = ['--in-flight', '1,32', '--clients', '2', '--seconds', '0.2', '--size', '100'];
    const { code, out, err } = await runBench(['queue', ...args]);
    expect(code, err).to.equal(0);
    const lines = out.split('\n');
    expect(lines[0]).to.contain('100 B').and.contain('2 clients');
    expect(lines[1]).to.match(/^in flight +commands\/s +p50 ms/);
    expect(lines[2]).to.match(/^ +1 +[1-9]\d* /);
    expect(lines[3]).to.match(/^ +32 +[1-9]\d* /);
    expect(readdirSync(home)).to.deep.equal([]);
  });

  it('runs the file benchmark with a size that ends in a piece of one byte', async () => {
    const { code, err } = await runBench(['file', '--size', '65537', '--files', '1', '--json']);
    expect(code, err).to.equal(0);
  });

  it('kills and pauses leaders in the failover benchmark and leaves no files', async () => {
    const { code, out } = await runBench(['failover', '--trials', '1', '--json']);
    expect(code).to.equal(0);
    const measurements = parseResults(out);
    expect(measurements.map(({ fault, trials, errors }) => [fault, trials, errors])).to.deep.equal([
      ['kill', 1, 0],
      ['pause', 1, 0],
    ]);
    for (const { gaps_ms, median_ms } of measurements) {
      expect(median_ms).to.be.greaterThan(0);
      expect(gaps_ms).to.deep.equal([median_ms]);
    }
    expect(readdirSync(home)).to.deep.equal([]);
  });

  it('starts the nodes of its temporary cluster with the shard count of --shards', async () => {
    let processes = '';
    await runBench(['read', '--shards', '3'], {
      onStderr(text, child) {
        if (!text.includes('64 in flight')) return;
        processes = execFileSync('ps', ['-Awwo', 'args'], { encoding: 'utf8' });
        child.kill('SIGINT');
      },
    });
    const nodes = processes.split('\n').filter((line) => line.includes(home) && line.includes('--keeper-fd'));
    expect(nodes.map((line) => /--shards[ =](\d+)/.exec(line)?.[1])).to.deep.equal(['3', '3', '3']);
  });

  it('exits with code 2 on invalid arguments', async () => {
    expect(await runBench(['queue', '--in-flight', '0'])).to.include({ code: 2, out: '' });
    expect(await runBench(['queue', '--in-flight', '1025', '--clients', '1'])).to.include({ code: 2, out: '' });
    expect(await runBench(['queue', '--size', '1e9'])).to.include({ code: 2, out: '' });
    expect(await runBench(['failover', '--connect', '127.0.0.1:1'])).to.include({ code: 2, out: '' });
    expect(await runBench(['queue', '--shards', '65'])).to.include({ code: 2, out: '' });
    expect(await runBench([])).to.include({ code: 2, out: '' });
  });

  describe('on an existing cluster', () => {
    let existing: TestCluster;
    const withConnect = (...args: string[]) => [...args, '--connect', existing.addresses.join()];

    before(async () => {
      existing = await startTestCluster({ faults: true });
    });

    after(() => existing?.close());

    it('leaves the queue empty after the queue benchmark, and refuses to run on a queue that has messages', async () => {
      const { code, out } = await runBench(withConnect('queue', '--seconds', '0.2', '--json'));
      expect(code).to.equal(0);
      const [measurements] = parseResults(out);
      expect(measurements).to.include({ in_flight: 64, size: 256, clients: 8 });
      expect(measurements?.['leader']).to.be.oneOf(NODE_IDS);
      const followers = NODE_IDS.filter((id) => id !== measurements?.['leader']);
      expect(measurements).to.have.property('cpu_us').with.property('followers').that.has.all.keys(followers);

      const cluster = await existing.connect();
      expect(await cluster.queue().size()).to.equal(0);
      await cluster.queue().enqueue('somebody else’s');
      const rejected = await runBench(withConnect('queue', '--seconds', '1'));
      expect(rejected).to.include({ code: 1, out: '' });
      expect(rejected.err).to.contain('holds 1 messages');
      expect(await cluster.queue().dequeue()).to.have.property('body', 'somebody else’s');
    });

    it('rejects --shards, because the shard count is fixed', async () => {
      const { code, err } = await runBench(withConnect('queue', '--shards', '1'));
      expect(code).to.equal(2);
      expect(err).to.contain('--shards cannot be combined with --connect');
    });

    it('prints the results of the read benchmark as one JSON object', async () => {
      const { code, out } = await runBench(withConnect('read', '--seconds', '0.2', '--in-flight', '16', '--json'));
      expect(code).to.equal(0);
      const [measurements, ...more] = parseResults(out);
      expect(more).to.deep.equal([]);
      expect(measurements).to.deep.include({
        bench: 'read',
        in_flight: 16,
        clients: 8,
        errors: 0,
        interrupted: false,
      });
      expect(measurements?.['per_second']).to.be.greaterThan(0);
      expect(measurements?.['syncs_per_s']).to.have.all.keys(NODE_IDS);
    });

    it('prints the completed results when it is interrupted', async () => {
      const args = withConnect('queue', '--in-flight', '2,4', '--seconds', '0.2', '--json');
      const interrupt = (_: string, child: ChildProcess) => child.kill('SIGINT');
      let first = true;
      const { code, out } = await runBench(args, {
        onStdout(text, child) {
          if (first) interrupt(text, child);
          first = false;
        },
      });
      expect(code).to.equal(130);
      const replies = out.trimEnd().split('\n');
      expect(parseResults(replies[0] ?? '')[0]).to.include({ in_flight: 2, interrupted: false });
      expect(JSON.parse(replies.at(-1) ?? '')).to.have.nested.property('error.code', 'CANCELLED');
    });

    it('removes its slow-disk fault and empties the queue when it is interrupted', async () => {
      const cluster = await existing.connect();
      const activeFaults = async () => {
        const responses = await Promise.all(NODE_IDS.map((node) => cluster.admin('faults', null, { node })));
        return responses.map(({ value }) => (value as { readonly faults: readonly { ms: number }[] }).faults);
      };
      let delaysDuringRun: unknown;
      const interrupted = await runBench(withConnect('queue', '--seconds', '60', '--slow-disk', '20ms'), {
        onStderr(text, child) {
          if (!text.includes('64 in flight')) return;
          void activeFaults().then((faults) => {
            delaysDuringRun = faults.map(([fault]) => fault?.ms);
            child.kill('SIGINT');
          });
        },
      });
      expect(interrupted).to.include({ code: 130, out: '' });
      expect(delaysDuringRun).to.deep.equal([20, 20, 20]);
      expect(await activeFaults()).to.deep.equal([[], [], []]);
      expect(await cluster.queue().size()).to.equal(0);
    });

    it('generates load in a child process that exits when the benchmark is killed', async () => {
      let loads: number[] = [];
      await new Promise((resolve) => {
        void runBench(withConnect('read', '--seconds', '60'), {
          onStderr(text, child) {
            if (!text.includes('64 in flight')) return;
            loads = findLoadProcesses(child.pid ?? 0);
            child.once('exit', resolve);
            child.kill('SIGKILL');
          },
        });
      });
      try {
        expect(loads).to.have.length(1);
        await until('the load process is gone', () => !loads.some(isAlive));
      } finally {
        for (const pid of loads.filter(isAlive)) process.kill(pid, 'SIGKILL');
      }
    });
  });
});
