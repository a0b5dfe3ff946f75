/** Tests the `concord` executable in line mode, with real processes, pipes, signals and exit codes. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { SHARDS_DEFAULT } from '../../../protocol/schema/shards.js';
import type { Reply } from '../../../tui/commands/runtime/reply.js';
import { startTestCluster } from '../../../tui/testing.js';
import { itIf, LINUX } from '../../support/conditional-tests.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

interface CliResult {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

/** Starts `concord` with the given arguments. */
function startCli(...args: string[]): {
  child: ChildProcess;
  ended: Promise<CliResult>;
  waitForOutput(text: string): Promise<void>;
} {
  const child = spawn(process.execPath, [CLI_PROGRAM, ...args], { stdio: 'pipe' });
  let out = '';
  let err = '';
  child.stdout?.on('data', (chunk) => {
    out += chunk;
  });
  child.stderr?.on('data', (chunk) => {
    err += chunk;
  });
  // Ignore write errors, because a process that exits early does not read the rest of its input.
  child.stdin?.on('error', () => {});
  const ended = new Promise<CliResult>((resolve) => child.on('close', (code) => resolve({ code, out, err })));
  const waitForOutput = async (text: string) => {
    while (!out.includes(text)) await new Promise((resolve) => child.stdout?.once('data', resolve));
  };
  return { child, ended, waitForOutput };
}

/** Runs `concord` with the given stdin until it exits. */
function runCli(input: string, ...args: string[]): Promise<CliResult> {
  const { child, ended } = startCli(...args);
  child.stdin?.end(input);
  return ended;
}

/** Runs a shell command line in which `"$0" "$1"` invokes `concord`. */
function runShell(line: string): Promise<CliResult> {
  return new Promise((resolve) => {
    const child = execFile('sh', ['-c', line, process.execPath, CLI_PROGRAM], (_, out, err) =>
      resolve({ code: child.exitCode, out, err }),
    );
  });
}

function parseReplies(out: string): Reply[] {
  return out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Reply);
}

/** Returns an address on which no process listens. */
async function unusedAddress(): Promise<string> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as { port: number };
  await new Promise((resolve) => server.close(resolve));
  return `127.0.0.1:${port}`;
}

describe('line mode without a cluster', () => {
  it('prints help and the version, and exits with code 2 on misuse', async () => {
    expect(await runCli('', 'help', 'enqueue')).to.deep.include({ code: 0, err: '' });
    expect(await runCli('', 'exec', 'help log', 'help size')).to.include({ code: 0 });
    const unknown = await runCli('', 'nonsense', '--json');
    expect(unknown).to.include({ code: 2, err: '' });
    expect(parseReplies(unknown.out)[0]?.error?.code).to.equal('UNKNOWN_WORD');
    const misuse = await runCli('', '--nonsense');
    expect(misuse).to.include({ code: 2, out: '' });
    expect(misuse.err).to.contain("unknown option '--nonsense'");
    expect((await runCli('', '--version')).out).to.match(/^\d+\.\d+\.\d+\n$/);
  });

  it('exits with code 3 if the cluster is unreachable', async () => {
    const { code, out } = await runCli('', 'size', '--json', '--timeout', '300ms', '--connect', await unusedAddress());
    expect(code).to.equal(3);
    expect(parseReplies(out)[0]?.error).to.include({ code: 'UNREACHABLE', definite: true });
  });

  it('exits quietly if stdout is closed', async () => {
    const { child, ended } = startCli('exec', ...Array(200).fill('help'));
    child.stdout?.destroy();
    expect(await ended).to.include({ code: 0, err: '' });
  });

  it('fails and prints the reply to stderr if writing the reply to stdout fails partway', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'output-test-'));
    try {
      const file = join(directory, 'out');
      const { code, err } = await runShell(`ulimit -f 1; "$0" "$1" help > '${file}'`);
      const written = readFileSync(file, 'utf8');
      expect(code).to.equal(1);
      expect(err)
        .to.match(/^error: cannot write to standard output: EFBIG/)
        .and.to.contain(written);
      expect(written).to.match(/^Queues:\n/);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  itIf(LINUX, 'rejects an argument that is not valid UTF-8', async () => {
    const { code, err } = await runShell(`"$0" "$1" help "$(printf 'caf\\351')"`);
    expect(code).to.equal(2);
    expect(err).to.contain('not valid UTF-8');
  });

  it('cancels the running command and exits with code 130 on SIGINT', async () => {
    // A server that accepts connections and never responds.
    const silent = createServer(() => {});
    await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve));
    const { port } = silent.address() as { port: number };
    const { child, ended, waitForOutput } = startCli('--json', '--timeout', '1m', '--connect', `127.0.0.1:${port}`);
    child.stdin?.write('help\nsize\nsize\n');
    await waitForOutput('"command":"help"');
    child.kill('SIGINT');
    const { code, out } = await ended;
    silent.close();
    expect(code).to.equal(130);
    expect(parseReplies(out).map((reply) => reply.error?.code ?? 'ok')).to.deep.equal(['ok', 'CANCELLED']);
  });
});

describe('line mode with a cluster', () => {
  it('prints one JSON object per command and exits with code 0', async () => {
    const { code, out, err } = await runCli('enqueue(5)\nenqueue(7)\ndequeue\n', '--temp', '--json');
    expect({ code, err }).to.deep.equal({ code: 0, err: '' });
    const [first, second, third, ...more] = parseReplies(out);
    expect(more).to.be.empty;
    expect(first).to.deep.include({
      command: 'enqueue(5)',
      ok: true,
      result: { queue: 'default', id: 1 },
      group: routeQueue('', SHARDS_DEFAULT).group,
    });
    expect(second).to.deep.include({ result: { queue: 'default', id: 2 } });
    expect(third).to.deep.include({ result: 5, error: null });
    expect(Object.keys(first ?? {}).join(' ')).to.equal('command ok result error node group term index ms client');
  });

  it('round-trips bytes, objects and long strings, and ends the input at an oversized line', async () => {
    const long = 'x'.repeat(900_000);
    const values = ['hex:00ff', '{a: [1, null], "b c": true}', '"5"', `"${long}"`];
    const input = [
      ...values.map((value) => `enqueue(${value})`),
      ...values.map(() => 'dequeue'),
      `enqueue ${'y'.repeat(2 << 20)}`,
      'size',
    ];
    await using cluster = await startTestCluster({ nodes: 1 });
    const { code, out } = await runCli(input.join('\n'), '--connect', cluster.addresses.join(), '--json');
    const results = parseReplies(out).slice(values.length);
    expect(results.map((reply) => reply.result)).to.deep.equal([
      { $bytes: 'AP8=' },
      { a: [1, null], 'b c': true },
      '5',
      long,
      null,
    ]);
    expect(results.map((reply) => reply.error?.code ?? null)).to.deep.equal([null, null, null, null, 'USAGE']);
    expect(await (await cluster.connect()).queue().size()).to.equal(0);
    expect(code).to.equal(2);
  });

  it('reports a killed node and keeps serving commands', async () => {
    const { code, out } = await runCli(
      'enqueue(5)\nkill n2\nhealth\nnode n2\nstart n2\ndequeue --timeout 20s\n',
      '--temp',
      '--json',
    );
    const [, killed, health, node, started, dequeued] = parseReplies(out).map((reply) => reply.result);
    expect(killed).to.deep.equal({ node: 'n2', state: 'killed', pid: null });
    expect(health).to.deep.include({ healthy: false });
    expect(node).to.include({ id: 'n2', state: 'down', role: null });
    expect(started).to.include({ node: 'n2', state: 'running' });
    expect(dequeued).to.equal(5);
    expect(code).to.equal(1);
  });
});
