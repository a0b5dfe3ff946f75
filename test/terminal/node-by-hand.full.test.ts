/** Tests what `concord-node` prints if it is started by hand. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../protocol/client/index.js';
import { NODE_PROGRAM } from '../../tui/supervisor/attach.js';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';
import { until } from '../support/until.js';

describe('a node that is started by hand', function () {
  this.timeout(120_000);
  const terminals: PseudoTerminal[] = [];
  let directory = '';
  let [first, second] = ['', ''];

  beforeEach(async () => {
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'by-hand-')));
    [first = '', second = ''] = await findFreeAddresses(2);
  });
  afterEach(async () => {
    await Promise.all(terminals.splice(0).map((terminal) => terminal.close()));
    rmSync(directory, { recursive: true, force: true });
  });

  const argsOf = (id: string, address: string) => ['--id', id, '--listen', address, '--data', id];
  const singleNodeArgs = () => [...argsOf('n1', first), '--peers', `n1=${first}`];

  function startInTerminal(args: readonly string[]): PseudoTerminal {
    const terminal = new PseudoTerminal(NODE_PROGRAM, args, { cwd: directory, columns: 200 });
    terminals.push(terminal);
    return terminal;
  }

  async function expectToServe(address: string): Promise<void> {
    await using cluster = await connect({ nodes: [address], timeout_ms: 30_000 });
    expect(await cluster.queue().enqueue('job')).to.equal(1);
  }

  it('prints its log, its address, its wait, elections, a join and its stop in a terminal', async () => {
    const joiner = startInTerminal([...argsOf('n2', second), '--join', first]);
    await joiner.waitForText(`waiting to join the cluster through ${first}`);
    const founder = startInTerminal(singleNodeArgs());
    for (const text of [join(directory, 'n1/node.log'), `listening on ${first}`, 'won the election in groups c, s0'])
      await founder.waitForText(text);
    await founder.waitForText('n2 joined the cluster');
    await joiner.waitForText('follows n1 in');
    // The summary compares periodic samples, so it reports only the loss of a connection that it has seen.
    await founder.waitForText('connected to n2');
    joiner.sendKeys('\u0003');
    expect(await joiner.exited).to.equal(0);
    expect(joiner.text()).to.match(/stopping \(SIGINT\)\n\S+ stopped$/m);
    await founder.waitForText('lost contact with n2');
  });

  it('prints a fatal error once, after the earlier lines', async () => {
    await startInTerminal([...argsOf('n1', first), '--peers', `n1=${first},n2=${second}`]).waitForText(
      'waiting for n2',
    );
    const terminal = startInTerminal([...argsOf('n3', first), '--peers', `n3=${first}`]);
    expect(await terminal.exited).to.equal(1);
    expect(terminal.text().trim()).to.match(/^\S+ starting .*\nconcord-node n3: \S+ is in use by another process$/);
  });

  it('serves and stops while its terminal is stalled', async () => {
    // The address of the HTTP server is not available, so the node also has a line for standard error.
    await startInTerminal([...argsOf('n2', second), '--peers', `n2=${second}`]).waitForText('listening');
    const terminal = startInTerminal([...singleNodeArgs(), '--http', second]);
    terminal.stallOutput();
    await expectToServe(first);
    terminal.signal('SIGTERM');
    expect(await terminal.exited).to.equal(0);
  });

  it('serves and stops after its terminal was closed', async () => {
    const script = '"$0" "$@" & echo "pid $!"; wait';
    const args = [script, process.execPath, NODE_PROGRAM, ...singleNodeArgs()];
    const shell = new PseudoTerminal('-c', args, { program: '/bin/sh', cwd: directory });
    await shell.waitForText('listening').finally(() => shell.close());
    const pid = Number(/pid (\d+)/.exec(shell.rawOutput)?.[1]);
    await expectToServe(first).finally(() => process.kill(pid, 'SIGTERM'));
    const readLog = () => readFileSync(join(directory, 'n1/node.log'), 'utf8');
    await until('the node has logged its stop', () => readLog().includes('"stopped"'));
  });

  it('prints nothing to a pipe', async () => {
    const child = spawn(process.execPath, [NODE_PROGRAM, ...singleNodeArgs()], { cwd: directory });
    const output: Buffer[] = [];
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (bytes) => output.push(bytes));
    const closed = once(child, 'close');
    await expectToServe(first).finally(() => child.kill('SIGTERM'));
    await closed;
    expect(Buffer.concat(output).toString()).to.equal('');
  });
});
