/** Tests `concord run` as a process: the bundled batch files on temporary clusters, and error handling. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { expect } from 'chai';
import { resolveConfigFile } from '../../../tui/supervisor/locate.js';
import { startTestCluster } from '../../../tui/testing.js';
import { parseBatch } from '../../../tui/tools/batch/read.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

const BATCH_DIRECTORY = join(dirname(resolveConfigFile(null)), 'batches');
const DUPLICATE_INTERRUPT = import.meta.resolve('../../support/processes/duplicate-interrupt.js');
/** Overrides the deadlines that only an idle machine meets. The nightly workflow runs the files without overrides. */
const DEADLINE_OVERRIDES: Readonly<Record<string, readonly string[]>> = {
  'failover.yaml': ['recovery=60s'],
  'locks.yaml': ['recovery=60s', 'ttl=5s', 'granted=60s'],
  'tour.yaml': ['patience=60s'],
  'work.yaml': ['time=4s'],
};

interface RunResult {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

/** Runs `concord run` until it exits. `onOut` is called with the accumulated stdout whenever there is new output. */
function runBatch(
  args: readonly string[],
  onOut: (out: string, child: ChildProcess) => void = () => {},
  runtimeFlags: readonly string[] = [],
): Promise<RunResult> {
  const child = spawn(process.execPath, [...runtimeFlags, CLI_PROGRAM, 'run', ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let out = '';
  let err = '';
  child.stdout.on('data', (chunk) => {
    out += chunk;
    onOut(out, child);
  });
  child.stderr.on('data', (chunk) => {
    err += chunk;
  });
  return new Promise((resolve) => child.on('close', (code) => resolve({ code, out, err })));
}

function parseJsonLines(out: string): Record<string, unknown>[] {
  return out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));
}

describe('concord run', function () {
  this.timeout(180_000);
  // Redirect temporary clusters to a directory of this test, so that leftovers can be detected.
  const originalTmpdir = process.env['TMPDIR'];
  let home = '';

  beforeEach(() => {
    home = realpathSync(mkdtempSync(join(tmpdir(), 'batch-test-')));
    Object.assign(process.env, { TMPDIR: home });
  });

  afterEach(() => {
    if (originalTmpdir === undefined) delete process.env['TMPDIR'];
    else Object.assign(process.env, { TMPDIR: originalTmpdir });
    rmSync(home, { recursive: true });
  });

  /** Writes a batch file and returns its path. */
  function writeBatch(name: string, text: string): string {
    const path = join(home, name);
    writeFileSync(path, text);
    return path;
  }

  it('parses every bundled batch file without an error', () => {
    for (const name of readdirSync(BATCH_DIRECTORY)) {
      const path = join(BATCH_DIRECTORY, name);
      expect(() => parseBatch(readFileSync(path, 'utf8'), path, { set: new Map() })).to.not.throw();
    }
  });

  it('runs a scene by its name, and stops waiting for Enter at the end of standard input', async () => {
    const { code, out, err } = await runBatch(['deadlock', '--step', '--timeout', '30s']);
    expect(code, `${out}${err}`).to.equal(0);
    expect(err).to.match(/^next: alice acquires the lock left \(press Enter\)\nnext: bob acquires/);
    expect(out).to.include('the victim of a').and.not.include('barrier');
  });

  for (const name of readdirSync(BATCH_DIRECTORY))
    it(`passes the bundled ${name} on a temporary cluster and leaves no files`, async () => {
      const overrides = (DEADLINE_OVERRIDES[name] ?? []).flatMap((variable) => ['--set', variable]);
      const { code, out, err } = await runBatch([
        join(BATCH_DIRECTORY, name),
        '--temp',
        '--timeout',
        '30s',
        ...overrides,
      ]);
      expect(code, `${out}${err}`).to.equal(0);
      expect(err).to.equal('');
      expect(out).to.match(new RegExp(`^${basename(name).replace(/\..*/, '')}: all \\d+ steps .*passed`, 'm'));
      expect(readdirSync(home)).to.deep.equal([]);
    });

  it('prints the expected and actual result of a failed expectation and exits with code 1', async () => {
    const batch = writeBatch(
      'miss.yaml',
      'version: 1\ntemp: {nodes: 1}\nsteps:\n  - enqueue(5)\n  - run: dequeue\n    expect: 6\n',
    );
    const { code, out } = await runBatch([batch]);
    expect(code).to.equal(1);
    expect(out).to.contain(`MISS`).and.contain(`${batch}:5:5  step 2\n    - expected  + got\n    - 6\n    + 5\n`);
    const json = parseJsonLines((await runBatch([batch, '--json'])).out);
    expect(json.map(({ command, ok, end }) => [command, ok, end])).to.deep.equal([
      ['enqueue(5)', true, undefined],
      ['dequeue', false, undefined],
      [`run ${batch}`, false, true],
    ]);
  });

  it('runs against an existing cluster with --connect, where node control commands fail with NO_KEEPER', async () => {
    await using cluster = await startTestCluster({ nodes: 1 });
    const batch = writeBatch(
      'b.yaml',
      'version: 1\ntemp: true\nvars: {who: nobody}\nsteps:\n' +
        `  - enqueue("\${who}")\n  - run: sessions\n    expect: {match: '/"client":"main"/'}\n` +
        `  - run: dequeue\n    expect: somebody\n` +
        '  - run: kill n1\n    expect: {error: NO_KEEPER}\n' +
        '  - size\n',
    );
    const { code, out } = await runBatch([batch, '--connect', cluster.addresses.join(), '--set', 'who=somebody']);
    expect(code, out).to.equal(0);
  });

  it('runs the finally steps and cleans up when it is interrupted', async () => {
    const batch = writeBatch(
      'i.yaml',
      'version: 1\ntemp: {nodes: 1}\nsteps: [size, dequeue --wait 1h, size]\nfinally: [enqueue(5)]\n',
    );
    const interruptOnce = (output: string, child: ChildProcess) => {
      if (output.includes('size') && !child.killed) child.kill('SIGINT');
    };
    const { code, out } = await runBatch([batch], interruptOnce, ['--import', DUPLICATE_INTERRUPT]);
    expect(code).to.equal(130);
    expect(out)
      .to.match(/^stop .*dequeue --wait 1h$/m)
      .and.match(/^ok .*enqueue\(5\)/m);
    expect(readdirSync(home).filter((name) => name !== 'i.yaml')).to.deep.equal([]);
  });

  it('reports every error in an invalid batch file and runs nothing', async () => {
    const batch = writeBatch(
      'bad.yaml',
      'version: 1\ntemp: true\nsteps:\n  - enqueu(5)\n  - run: size\n    expet: 5\n',
    );
    const expectedErrors = [
      `${batch}:4:5: unknown command "enqueu"; did you mean enqueue?`,
      `${batch}:6:5: unexpected key expet; did you mean expect?`,
      '2 errors; nothing was run\n',
    ].join('\n');
    expect(await runBatch([batch])).to.deep.equal({ code: 2, out: '', err: expectedErrors });
    expect(await runBatch([batch, '--check'])).to.deep.equal({ code: 2, out: '', err: expectedErrors });
    const { code, out } = await runBatch([batch, '--json']);
    const [end = {}] = parseJsonLines(out);
    expect(code).to.equal(2);
    expect((end['error'] as { details: { mistakes: unknown } }).details.mistakes).to.deep.equal([
      { line: 4, column: 5, message: 'unknown command "enqueu"; did you mean enqueue?' },
      { line: 6, column: 5, message: 'unexpected key expet; did you mean expect?' },
    ]);
  });

  it('checks a valid file without a cluster, and exits with code 2 for misuse and 3 for an unreachable cluster', async () => {
    const batch = writeBatch('good.txt', 'size\n');
    expect(await runBatch([batch, '--check'])).to.deep.equal({
      code: 0,
      out: `${batch}: 1 step, no errors\n`,
      err: '',
    });
    expect(await runBatch([join(home, 'none.yaml')])).to.include({ code: 2, out: '' });
    expect(await runBatch([])).to.include({ code: 2, out: '' });
    expect(await runBatch([batch, '--set', 'x'])).to.include({ code: 2, out: '' });
    // No process can listen on port 0.
    expect(await runBatch([batch, '--connect', '127.0.0.1:0', '--timeout', '300ms'])).to.include({ code: 3 });
  });
});
