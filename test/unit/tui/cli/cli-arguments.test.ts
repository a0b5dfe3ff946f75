/**
 * Tests the `concord` command line: options before and after a command, and arguments that reach the parser unchanged.
 */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { CommanderError } from 'commander';
import { runProgram, toExecLines } from '../../../../tui/cli/program.js';
import { parseCommand } from '../../../../tui/commands/parser/index.js';
import { DEFAULT_OPTIONS, faultModeOf, type GlobalOptions } from '../../../../tui/config/global-options.js';
import { WITH_LOCK_DEFAULTS } from '../../../../tui/tools/with-lock/options.js';

interface ActionInvocation {
  readonly action: string;
  readonly commandLines: readonly string[];
  readonly options: GlobalOptions;
}

/** Accumulated error output about invalid arguments. */
let errorOutput = '';
/** The place of the last action, which is checked apart from the parsed options. */
let place = DEFAULT_OPTIONS.place;

/** Runs the CLI with stub actions, and returns the one action that the arguments select. */
async function runCli(...args: string[]): Promise<ActionInvocation> {
  const invocations: ActionInvocation[] = [];
  const stubAction =
    (action: string) =>
    async (...actionArgs: [GlobalOptions] | [readonly string[], GlobalOptions]): Promise<number> => {
      const options = actionArgs.at(-1) as GlobalOptions;
      place = options.place;
      const commandLines = actionArgs.length === 2 ? actionArgs[0] : [];
      invocations.push({ action, commandLines, options: { ...options, place: DEFAULT_OPTIONS.place } });
      return 7;
    };
  const actions = {
    runInteractive: stubAction('interact'),
    runLines: stubAction('run'),
    up: stubAction('up'),
    down: stubAction('down'),
    invite: stubAction('invite'),
    createCerts: (directory: string, options: GlobalOptions) => stubAction('certs')([directory], options),
    renewCerts: stubAction('renew'),
    gateway: (options: GlobalOptions) => stubAction('gateway')([], options),
    copyBullMQ: (verb: string, url: string, options: GlobalOptions) => stubAction(verb)([url], options),
    doctor: stubAction('doctor'),
    dashboard: stubAction('dashboard'),
    bench: (kind: string, options: GlobalOptions) => stubAction('bench')([kind], options),
    batch: stubAction('batch'),
    drill: (files: readonly string[], options: GlobalOptions) => stubAction('drill')(files, options),
    replay: (file: string, options: GlobalOptions) => stubAction('replay')([file], options),
    withLock: (lock: string, program: readonly string[], options: GlobalOptions) =>
      stubAction('with-lock')([lock, ...program], options),
  };
  const writeError = (text: string) => {
    errorOutput += text;
  };
  expect(await runProgram(args, () => '1.2.3', actions, writeError)).to.equal(7);
  expect(invocations).to.have.length(1);
  return invocations[0] as ActionInvocation;
}

describe('concord command line', () => {
  it('prints the help of a subcommand that exists only in a shell for `help`', function () {
    this.timeout(20_000);
    const main = fileURLToPath(new URL('../../../../tui/main.js', import.meta.url));
    const text = execFileSync(process.execPath, [main, 'help', 'doctor'], { encoding: 'utf8' });
    expect(text).to.include('Usage: concord doctor').and.include('Exit codes').and.include('Examples:');
  });

  it('passes the place of suggested commands to the action', async () => {
    await runCli('health', '--connect', 'a:1');
    expect(place).to.deep.include({ kind: 'shell', clusterOptions: ['--connect', 'a:1'], isRemote: true });
    await runCli('--temp', '--readonly');
    expect(place).to.deep.include({ kind: 'prompt', clusterOptions: ['--temp'], isRemote: false, isReadonly: true });
  });

  it('starts the TUI or line mode if no command is given', async () => {
    expect(await runCli()).to.deep.equal({ action: 'interact', commandLines: [], options: DEFAULT_OPTIONS });
    const { options } = await runCli('--json', '--connect', 'a:1,[::1]:2', '--no-follow', '--timeout', '200ms');
    expect(options).to.deep.equal({
      ...DEFAULT_OPTIONS,
      json: true,
      connect: ['a:1', '[::1]:2'],
      follow: false,
      timeout: 200,
    });
    expect((await runCli('--temp')).options.temp).to.equal(true);
  });

  it('parses the fault injection options --faults and --faults-hold-writes', async () => {
    const faults = async (...args: string[]) => faultModeOf((await runCli(...args)).options);
    expect(await faults()).to.equal(undefined);
    expect(await faults('--faults')).to.equal('on');
    expect(await faults('up', '--faults')).to.equal('on');
    expect(await faults('--faults-hold-writes')).to.equal('hold-writes');
  });

  it('parses --config and --data for the local cluster', async () => {
    const { options } = await runCli('--config', 'a.yaml', 'size', '--data', '/data');
    expect(options).to.deep.equal({ ...DEFAULT_OPTIONS, config: 'a.yaml', data: '/data', isSingleCommand: true });
  });

  it('accepts options both before and after a subcommand', async () => {
    const before = await runCli('--connect', 'a:1', '--json', 'log', '5', '--from', '3', '@n2');
    const after = await runCli('log', '5', '--connect', 'a:1', '--from', '3', '@n2', '--json');
    expect(before).to.deep.equal(after);
    expect(before.commandLines).to.deep.equal(['log 5 --from 3 @n2']);
    expect(before.options).to.deep.include({ connect: ['a:1'], json: true });
    expect((await runCli('--no-follow', 'size', '--temp')).options).to.deep.include({ follow: false, temp: true });
    expect((await runCli('quit')).commandLines).to.deep.equal(['exit']);
  });

  it('sets an explicit timeout for a long-running command such as `remove` only if --timeout is given', async () => {
    expect((await runCli('remove', 'n4', '--timeout', '20s')).options).to.deep.include({ explicitTimeout: 20_000 });
    expect((await runCli('--timeout', '20s', 'remove', 'n4')).options).to.deep.include({ explicitTimeout: 20_000 });
    expect((await runCli('remove', 'n4')).options).not.to.have.property('explicitTimeout');
  });

  it('passes values to the command parser unchanged', async () => {
    const value = async (...args: string[]) => {
      const { commandLines } = await runCli('enqueue', ...args);
      return (parseCommand(commandLines[0] ?? '').arguments as { x: unknown }).x;
    };
    expect(await value('-5')).to.equal(-5);
    expect(await value('-x')).to.equal('-x');
    expect(await value('hello world')).to.equal('hello world');
    expect(await value('--', '--json')).to.equal('--json');
    expect(await value('--temp', '--', '--json')).to.equal('--json');
    expect(await value('{a: 1}')).to.deep.equal({ a: 1 });
    expect(await value('-hello')).to.equal('-hello');
  });

  it('accepts a whole command as a single shell argument', async () => {
    expect((await runCli('enqueue(5)', '--json')).commandLines).to.deep.equal(['enqueue(5)']);
    expect((await runCli('nonsense')).commandLines).to.deep.equal(['nonsense']);
  });

  it('parses the arguments of `exec` as several commands or as one split command', () => {
    expect(toExecLines(['enqueue(5)', 'dequeue --wait 5s'])).to.deep.equal(['enqueue(5)', 'dequeue --wait 5s']);
    expect(toExecLines(['status', 'nodes'])).to.deep.equal(['status', 'nodes']);
    expect(toExecLines(['enqueue', '5'])).to.deep.equal(['enqueue 5']);
    expect(toExecLines(['dequeue', '--wait', '5s'])).to.deep.equal(['dequeue --wait 5s']);
    expect(toExecLines(['enqueue', 'hello world'])).to.deep.equal(['enqueue "hello world"']);
    expect(toExecLines(['acquire a', 'typo b'])).to.deep.equal(['acquire a', 'typo b']);
    expect(toExecLines(['write k', 'typo b'])).to.deep.equal(['write k', 'typo b']);
    expect(toExecLines(['write k v', '--expire', '5s'])).to.deep.equal(['write k v --expire 5s']);
    expect(toExecLines(['status', 'nonsense('])).to.deep.equal(['status', 'nonsense(']);
  });

  it('applies `exec --raw` to all of several commands', async () => {
    const { commandLines, options } = await runCli('exec', 'read a', 'read b', '--raw');
    expect([commandLines, options.raw]).to.deep.equal([['read a', 'read b'], true]);
  });

  it('accepts global options for `exec`, `up` and `down`', async () => {
    const exec = await runCli('exec', 'dequeue', '--wait', '5s', '--json');
    expect([exec.commandLines, exec.options.json]).to.deep.equal([['dequeue --wait 5s'], true]);
    expect(await runCli('up', '--json')).to.deep.include({
      action: 'up',
      options: { ...DEFAULT_OPTIONS, json: true },
    });
    expect(await runCli('down')).to.deep.include({ action: 'down' });
  });

  it('accepts benchmark options for `bench` in addition to global options', async () => {
    const queue = [
      'bench',
      'queue',
      '--in-flight',
      '1,64',
      '--json',
      '--clients',
      '2',
      '--slow-disk',
      '2ms',
      '--queues',
      '16',
    ];
    const { action, commandLines, options } = await runCli(...queue);
    expect([action, commandLines]).to.deep.equal(['bench', ['queue']]);
    const benchOptions = { inFlight: [1, 64], clients: 2, slowDisk: 2, queues: 16 };
    expect(options).to.deep.equal({ ...DEFAULT_OPTIONS, json: true, ...benchOptions });
    expect((await runCli('bench', 'failover', '--trials', '3')).options).to.deep.equal({
      ...DEFAULT_OPTIONS,
      trials: 3,
    });
    expect((await runCli('bench', 'cache', '--seconds', '3')).commandLines).to.deep.equal(['cache']);
    expect((await runCli('--connect', 'a:1', 'bench', 'queue')).options).to.deep.equal({
      ...DEFAULT_OPTIONS,
      connect: ['a:1'],
    });
  });

  it('accepts files and a JUnit report path for `drill`', async () => {
    const { action, commandLines, options } = await runCli('drill', 'a.yaml', 'b.yaml', '--junit', 'x.xml', '--json');
    expect([action, commandLines]).to.deep.equal(['drill', ['a.yaml', 'b.yaml']]);
    expect(options).to.deep.equal({
      ...DEFAULT_OPTIONS,
      json: true,
      junit: 'x.xml',
      recordings: '.',
      watch: false,
      set: new Map(),
    });
  });

  it("treats --raw as a global option before the command, and as the command's flag after it", async () => {
    expect(await runCli('--raw', 'read', 'k')).to.deep.include({
      commandLines: ['read k'],
      options: { ...DEFAULT_OPTIONS, raw: true, isSingleCommand: true },
    });
    expect(await runCli('read', 'k', '--raw')).to.deep.include({
      commandLines: ['read k --raw'],
      options: { ...DEFAULT_OPTIONS, isSingleCommand: true },
    });
  });

  it('accepts files, --set variables and --check for `run`', async () => {
    const { action, commandLines, options } = await runCli(
      'run',
      '--set',
      'n=5',
      'a.txt',
      'b.yaml',
      '--set',
      'x=a b=c',
      '--temp',
    );
    expect([action, commandLines]).to.deep.equal(['batch', ['a.txt', 'b.yaml']]);
    expect(options).to.deep.include({
      temp: true,
      set: new Map<string, unknown>([
        ['n', 5],
        ['x', 'a b=c'],
      ]),
    });
    expect((await runCli('--json', 'run', 'b.yaml', '--check')).options).to.deep.include({ json: true, check: true });
  });

  it('accepts a lock, options, and a program with its own flags for `with-lock`', async () => {
    const args = ['with-lock', 'build', '--wait', '5s', '--mode', 's', '--', 'make', '-j2', '--', '--json'];
    const { action, commandLines, options } = await runCli('--connect', 'a:1', ...args);
    expect([action, commandLines]).to.deep.equal(['with-lock', ['build', 'make', '-j2', '--', '--json']]);
    expect(options).to.deep.equal({
      ...DEFAULT_OPTIONS,
      ...WITH_LOCK_DEFAULTS,
      connect: ['a:1'],
      wait: 5000,
      mode: 's',
    });
  });

  it('refuses a wait above the maximum timer duration, and names the maximum', async () => {
    for (const flag of ['--wait', '--kill-after', '--timeout']) {
      errorOutput = '';
      await runCli('with-lock', 'build', flag, '25d', '--', 'make').catch(() => {});
      expect(errorOutput, flag).to.contain('at most 24d');
    }
  });

  it('uses the last value if a duration option of `with-lock` is repeated', async () => {
    const flags = ['--wait', '--hold', '--delay', '--kill-after'].flatMap((flag) => [flag, '1s', flag, '2s']);
    const { options } = await runCli('with-lock', 'build', ...flags, '--', 'make');
    expect(options).to.include({ wait: 2000, hold: 2000, delay: 2000, killAfter: 2000 });
  });

  it('fails with exit code 1 and an error message for invalid options or arguments', async () => {
    for (const args of [
      ['--nonsense'],
      ['--connect', 'nowhere'],
      ['--timeout', '5'],
      ['size', '--timeout', '0'],
      ['--connect'],
      ['--connect', 'a:1', 'size', '--data', '/data'],
      ['bench'],
      ['bench', 'nonsense'],
      ['bench', 'queue', '--in-flight', '1,x'],
      ['bench', 'queue', '--seconds', '0'],
      ['bench', 'queue', '--slow-disk', '0'],
      ['bench', 'cache', '--in-flight', '1'],
      ['run'],
      ['with-lock'],
      ['with-lock', 'build'],
      ['with-lock', '--', 'nice', './job.sh'],
      ['with-lock', '', '--', 'make'],
      ['with-lock', 'build', 'ls', '-l'],
      ['with-lock', 'build', 'git', 'log', '--', 'file'],
      ['--raw', 'doctor'],
      ['size', '--temp', '--connect', 'a:1'],
      ['with-lock', 'build', '--mode', 'y', '--', 'make'],
      ['with-lock', 'build', '--wait', '5', '--', 'make'],
      ['with-lock', 'build', '--note', 'x'.repeat(256), '--', 'make'],
      // A node name after these commands is an error, so that `down n1` cannot stop all nodes by accident.
      ['down', 'n1'],
      ['up', 'n1'],
      ['dashboard', 'n1'],
      ['bench', 'cache', 'n1'],
      ['run', 'a.yaml', '--set', '5=n'],
      ['run', 'a.yaml', '--set', 'n=hex:0'],
    ]) {
      const error = await runCli(...args).catch((caught: unknown) => caught);
      expect(error, args.join(' ')).to.be.instanceOf(CommanderError).and.have.property('exitCode', 1);
    }
    expect(errorOutput)
      .to.contain("unknown option '--nonsense'")
      .and.contain('put -- between the lock and the program')
      .and.contain('"nowhere" is neither a host:port address');
  });
});
