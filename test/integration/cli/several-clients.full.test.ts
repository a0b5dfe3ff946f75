/** Tests the named clients of piped scripts, batches and the TUI on real nodes. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { parseAddress } from '../../../protocol/platform/address.js';
import type { Reply } from '../../../tui/commands/runtime/reply.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { PseudoTerminal } from '../../support/tui/pseudo-terminal.js';

function readExample(page: string): string[] {
  const text = readFileSync(join(projectRoot(), page), 'utf8');
  const [, example = ''] = /# Several clients\n.*?```\w+\n(.*?)\n```/s.exec(text) ?? [];
  return example.split('\n');
}

describe('several clients at one prompt', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let terminal: PseudoTerminal | undefined;
  const options = () => ['--data', cluster.folder, '--timeout', '30s'];

  before(async () => {
    cluster = await startTestCluster({ faults: true });
  });
  afterEach(async () => {
    await terminal?.close();
    terminal = undefined;
    await cluster.heal();
  });
  after(() => cluster?.close());

  function pipe(lines: readonly string[], ...args: string[]) {
    return new Promise<{ code: number | null; out: string; err: string }>((resolve) => {
      const child = execFile(process.execPath, [CLI_PROGRAM, ...options(), ...args], (_, out, err) =>
        resolve({ code: child.exitCode, out, err }),
      );
      child.stdin?.end(`${lines.join('\n')}\n`);
    });
  }

  /** Returns the commands in the order of their replies, each with its error code if it has failed. */
  async function run(lines: readonly string[], ...args: string[]) {
    const { code, out } = await pipe(lines, '--json', ...args);
    const replies = out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Reply & { client: string | null });
    return {
      code,
      replies,
      order: replies.map(({ command, error }) => (error ? `${command} ${error.code}` : command)),
    };
  }

  it('runs the script of the manual, and names the client on each line of a reply', async () => {
    const { code, out } = await pipe(readExample('tui/docs/cli.md').slice(1, -1));
    expect(out).to.match(/^alice: .*report.*\n(?:(?!alice:|bob:).*\n)+alice: .*\nbob: .*\nbob: .*\n$/);
    expect(code).to.equal(0);
  });

  it('gives a deadlock the same replies in every run', async () => {
    const lines = [...readExample('tui/README.md'), 'bob: release right', 'alice: exit', 'bob: exit'];
    const { order, code, replies } = await run(Array.from({ length: 20 }, () => lines).flat());
    const [left, right, waiting, waits, victim, ...releases] = lines;
    const round = [left, right, waits, `${victim} DEADLOCK`, releases[0], waiting, ...releases.slice(1)];
    expect(order).to.deep.equal(Array.from({ length: 20 }, () => round).flat());
    expect(replies.slice(0, 3).map(({ client }) => client)).to.deep.equal(['alice', 'bob', null]);
    expect(code).to.equal(1);
  });

  for (const [setup, waiting, waking] of [
    ['size', 'bob: dequeue --wait 1m', 'enqueue 1'],
    ['size', 'consume mail --wait 1m', 'bob: produce mail 1'],
    ['sem s acquire --limit 1', 'bob: sem s acquire --limit 1', 'sem s release'],
    ['campaign e 1', 'bob: campaign e 2', 'resign e'],
    ['size', 'bob: watch k --n 1 --wait 1m', 'write k 1'],
  ] as const)
    it(`runs \`${waking}\` while \`${waiting}\` waits`, async () => {
      expect((await run([setup, waiting, waking])).order).to.deep.equal([setup, waking, waiting]);
    });

  it('runs later lines while a client waits for the result of a job', async () => {
    const lines = ['queue jobs set keep=1h', 'produce jobs 1 --key a', 'bob: result jobs --key a --wait 1m'];
    const { order } = await run([...lines, 'consume jobs --auto-ack']);
    expect(order).to.deep.equal([...lines.slice(0, 2), 'consume jobs --auto-ack', lines[2]]);
  });

  it('runs the next line of a client whose subscription has ended, and prints no empty reply', async () => {
    const { code, out } = await pipe(['campaign led 1', 'bob: observe led --n 1', 'bob: size']);
    expect(out).to.match(/^.*\nbob: .*led.*\nbob: \d+\n$/);
    expect(code).to.equal(0);
  });

  it("connects a client through the prompt's tunnel", async () => {
    let received = '';
    const tunnel = createServer((near) => {
      near.on('data', (bytes) => (received += bytes));
      pipeline(near, connect(parseAddress(cluster.addresses[0] as string)), near, () => {});
    });
    await once(tunnel.listen(0, '127.0.0.1'), 'listening');
    const address = `127.0.0.1:${(tunnel.address() as AddressInfo).port}`;
    const args = [CLI_PROGRAM, '--connect', address, '--timeout', '30s', 'exec', 'tunneled: size'];
    await promisify(execFile)(process.execPath, args).finally(() => tunnel.close());
    expect(received).to.include('tunneled');
  });

  it('keeps the order of the lines without a name', async () => {
    const { order } = await run(['bob: acquire a', 'acquire a', 'locks', 'bob: exit']);
    expect(order).to.deep.equal(['bob: acquire a', 'bob: exit', 'acquire a', 'locks']);
  });

  it('cancels a wait at the end of the input unless it has --wait, and every wait at `exit`', async () => {
    const ended = await run(['acquire a', 'bob: acquire a', 'bob: size', 'eve: acquire a --wait 1s']);
    const failed = ['eve: acquire a --wait 1s LOCK_TIMEOUT', 'bob: acquire a CANCELLED', 'bob: size CANCELLED'];
    expect(ended).to.deep.include({ code: 1, order: ['acquire a', ...failed] });
    const exited = await run(['acquire a', 'bob: acquire a --wait 1h', 'exit', 'eve: size']);
    expect(exited.order).to.deep.equal(['acquire a', 'exit', 'bob: acquire a --wait 1h CANCELLED']);
  });

  it('starts no further line after a failure with --stop-on-error', async () => {
    const { order } = await run(['acquire a', 'bob: acquire a', 'eve: try a', 'release a'], '--stop-on-error');
    expect(order).to.deep.equal(['acquire a', 'eve: try a WOULD_BLOCK', 'bob: acquire a CANCELLED']);
  });

  it('drops a killed client with its lines, and leaves its lock to the old session', async () => {
    const lines = ['acquire b', 'bob: acquire kept', 'bob: acquire b', 'bob: size', 'kill bob', 'kill bob'];
    const { order } = await run([...lines, 'bob: try kept']);
    expect(order.slice(2)).to.deep.equal([
      ...['kill bob', 'bob: acquire b CANCELLED', 'bob: size CANCELLED'],
      ...['kill bob NOT_RUNNING', 'bob: try kept WOULD_BLOCK'],
    ]);
  });

  it('cuts a client off until `heal`', async () => {
    const cutOff = 'bob: size --timeout 300ms';
    const { replies } = await run(['bob: size', 'partition bob', cutOff, 'heal bob', 'bob: size'], '--client-id', 'ci');
    expect(replies.map(({ ok }) => ok)).to.deep.equal([true, true, false, true, true]);
    expect(JSON.stringify(replies[1]?.result)).to.contain('"client":"ci-bob"');
  });

  it('heals the partition of a client at the end of its prompt, and releases its locks', async () => {
    expect((await run(['bob: acquire cut', 'partition bob'])).code).to.equal(0);
    const { replies, order } = await run(['faults', 'try cut']);
    expect(replies[0]?.result).to.deep.equal({ faults: [] });
    expect(order).to.deep.equal(['faults', 'try cut']);
  });

  it('prints a sentence for a killed client or app, which is not a node', async () => {
    expect((await pipe(['alice: size', 'kill alice'])).out).to.match(/^killed alice: /m);
    const file = join(cluster.folder, 'app.yaml');
    writeFileSync(file, JSON.stringify({ version: 1, apps: { api: { run: 'sleep 300' } }, steps: ['kill api'] }));
    expect((await pipe([], 'run', file)).out).to.match(/kill api +. killed api/);
  });

  it('refuses the name of a node, changes in read-only mode, and too many clients', async () => {
    const { order } = await run(['n1: size', 'bob: enqueue 1', 'kill bob', 'pause bob'], '--readonly');
    expect(order.map((each) => each.split(' ').at(-1))).to.deep.equal(['USAGE', 'NOT_ALLOWED', 'NOT_ALLOWED', 'USAGE']);
    const many = await run([...Array.from({ length: 33 }, (_, i) => `c${i}: help`), 'c0: exit', 'c32: help']);
    expect(many.order.slice(31)).to.deep.equal(['c31: help', 'c32: help USAGE', 'c0: exit', 'c32: help']);
  });

  for (const mode of ['run', 'drill'])
    it(`partitions, heals and kills a client in a ${mode === 'run' ? 'batch' : mode}`, async () => {
      const file = join(cluster.folder, 'clients.yaml');
      const fails = (line: string, error: string) => ({ run: line, expect: { error: error.split(' ') } });
      const steps = [
        ...[
          `acquire in-${mode}`,
          'partition bob',
          fails('size --timeout 300ms', 'DEADLINE UNREACHABLE TIMEOUT NO_LEADER'),
        ],
        ...['heal bob', 'size', 'kill bob', fails(`try in-${mode}`, 'WOULD_BLOCK')],
      ];
      writeFileSync(file, JSON.stringify({ version: 1, clients: [{ name: 'bob', ttl: '1m', steps }] }));
      const drillFlags = mode === 'drill' ? ['--recordings', cluster.folder] : [];
      const { code, out, err } = await pipe([], mode, file, ...drillFlags);
      expect(code, out + err).to.equal(0);
    });

  it('shows the deadlock of the manual in the TUI, and monitors while its own command waits', async () => {
    const screen = new PseudoTerminal(CLI_PROGRAM, options(), { columns: 120, rows: 50 });
    terminal = screen;
    const type = async (line: string, pattern: RegExp) => {
      screen.sendKeys(line);
      await screen.until(String(pattern), () => pattern.test(screen.text()));
    };
    await screen.waitForText(' AVAILABLE');
    await type(`${readExample('tui/README.md').join('\r')}\r`, /DEADLOCK/);
    await type('bob: release right\r', /released right.*\n.*alice: acquire right.*\n.*alice: release right/);
    await type('acquire left\rlock left\r', /has 1 waiter/);
    await type('bob: acquire right\r', /alice holds right/);
    await type('\u0003', /acquire left.*\n.*cancelled/);
    await type('\u0003', /bob: acquire right.*\n.*cancelled/);
    await type('bob: revoke left\r', /cannot be undone/);
    await type('y\r', /alice: lost the lock left/);
  });
});
