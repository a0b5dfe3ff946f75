/** Types the manual's commands for drills, batches and logs into the real TUI, on real nodes. */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { connect } from '../../protocol/client/index.js';
import { stopLocalCluster } from '../../tui/supervisor/attach.js';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { readCommandLine } from '../../tui/supervisor/processes.js';
import { startTestCluster } from '../../tui/testing.js';
import { expectRejection } from '../support/processes/local-cluster.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const [CTRL_C, CTRL_D, END, RIGHT] = ['\u0003', '\u0004', '\u001b[F', '\u001b[C'];
/** The background load of a drill can add appends before the election. */
const MESSAGE_STEPS_MAX = 300;

/** Returns the first code block of `language` after a heading of a page in tui/docs. */
function readExample(page: string, heading: string, language: string): string {
  const text = readFileSync(new URL(`../../../tui/docs/${page}`, import.meta.url), 'utf8');
  const [, block] = new RegExp(`# ${heading}\\n[^]*?\`\`\`${language}\\n([^]*?)\\n\`\`\``).exec(text) ?? [];
  return block ?? expect.fail(`${page} has no example under "${heading}"`);
}

describe("the manual's recipe for forcing an election", () => {
  it('elects a follower of the paused leader', async function () {
    this.timeout(120_000);
    const cluster = await startTestCluster({ faults: true, settings: { election_ms: 60_000 } });
    try {
      const recipe = readExample('drills.md', 'Forcing an election', 'text');
      const run = promisify(execFile)(process.execPath, [CLI_PROGRAM, '--data', cluster.folder, '--timeout', '20s']);
      run.child.stdin?.end(`transfer n1 --group c\ntransfer n1 --group s0\n${recipe}\n`);
      expect((await run).stdout).to.match(/n[23] .*won term \d+/);
    } finally {
      await cluster.close();
    }
  });
});

describe('drills and batches in the TUI', function () {
  this.timeout(180_000);
  let directory: string;
  let terminal: PseudoTerminal;
  const temporaryClusters = () => readdirSync(join(directory, 'tmp')).filter((name) => name.startsWith('concord-temp'));
  const open = (...args: string[]) => {
    const env = { TMPDIR: join(directory, 'tmp'), CONCORD_CONNECT: '', HOME: directory, XDG_CONFIG_HOME: directory };
    terminal = new PseudoTerminal(CLI_PROGRAM, args, { columns: 80, rows: 24, cwd: directory, env });
  };
  const type = (line: string, expected: string) => {
    terminal.sendKeys(`${line}\r`);
    return terminal.waitForText(expected);
  };
  const writeBatch = (name: string, batch: object) =>
    writeFileSync(join(directory, name), JSON.stringify({ version: 1, ...batch }));
  const openLocalCluster = async (...args: string[]) => {
    const [n1] = await findFreeAddresses(1);
    writeBatch('local.yaml', { cluster: 'mine', data: './data', nodes: { n1 } });
    open('--config', 'local.yaml', ...args);
    await terminal.waitForText('AVAILABLE');
  };

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-watch-'));
    mkdirSync(join(directory, 'tmp'));
  });

  afterEach(async () => {
    await terminal.close();
    await stopLocalCluster({ config: null, data: join(directory, 'data') });
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  });

  it("shows the manual's drill on a temporary cluster, and then its report on the user's cluster", async () => {
    const [drill = '', panel = '', tail = ''] = readExample('drills.md', 'Watching a drill', 'text').split('\n');
    await openLocalCluster();
    await type(drill, 'concord  drill leader-killed');
    await terminal.waitForText('transfer leader');
    expect(temporaryClusters()).to.have.lengthOf(1);
    // A rewind holds the drill's view, however slow this test is.
    await type('rewind', 'now ');
    await type(panel, '─ Raft');
    await type(tail, 'all nodes: group');
    await type(`${tail} --raw`, 'all nodes: log files');
    await terminal.until('a log line', () => /\d\d:\d\d:\d\d\.\d n\d role /.test(terminal.text()));
    await type('panel', 'Your own cluster returns');
    await type('rewind', 'concord  mine');
    await terminal.waitForText('replay (saved as leader-killed.recording)');
    expect(terminal.text()).to.match(/leader-killed: (passed|FAILED)[\s\S]*nothing lost +ok/);
    expect(temporaryClusters()).to.deep.equal([]);
  });

  it("plays the manual's scene one step per Enter, and accepts commands while it waits", async () => {
    const [panel = '', run = ''] = readExample('scenes.md', 'Scenes for a class or a game day', 'text').split('\n');
    await openLocalCluster();
    await type(panel, '─ locks');
    await type(run, 'alice acquires the lock left');
    await type('', 'bob acquires the lock right');
    await type('', 'alice asks for the lock right');
    await type('', 'bob asks for left');
    await terminal.until("alice's wait", () => /right +exclusive .*bob.*alice/.test(terminal.text()));
    await type('enqueue 5', 'added message');
    expect(terminal.text()).to.not.include('bob releases right');
    await type('', 'bob releases right');
    expect(terminal.text()).to.match(/acquire left: failed as the step expects.*held.*held.*by.*bob/s);
    await type('', 'Enter closes the temporary cluster');
    expect(temporaryClusters()).to.have.lengthOf(1);
    await type('', 'concord  mine');
    await terminal.waitForText('deadlock: all');
  });

  it("displays the group of a step's command or `focus`, and then restores the user's focus", async () => {
    const steps = ['acquire a', 'focus s1', 'release a', 'size'].map((run, i) => ({ name: `step ${i}`, run }));
    writeBatch('groups.yaml', { steps });
    await openLocalCluster();
    await type('run groups.yaml --step', 'step 0');
    await type('', 'step 1');
    await terminal.waitForText('Raft group c');
    await type('', 'step 2');
    await type('', 'step 3');
    await terminal.waitForText('Raft group s1');
    await type('', 'groups: all');
    await type('acquire b', 'Raft group c');
  });

  it("keeps the panel that was opened on a batch's temporary cluster", async () => {
    writeBatch('one.yaml', { temp: { nodes: 1 }, steps: ['size'] });
    await openLocalCluster();
    await type('run one.yaml --step', 'Enter runs this step');
    await type('panel locks', '─ locks');
    await type('', 'Enter closes the temporary cluster');
    await type('', 'one: 1 step passed');
    await terminal.until('the panel', () => /concord {2}mine[\s\S]*─ locks/.test(terminal.text()));
  });

  it('shows the vote and the win of leader-killed in the panes of their nodes, also in its replay', async () => {
    const columnsOf = (title: RegExp) => {
      const rows = terminal.rows();
      const top = rows.findIndex((row) => title.test(row));
      const inside = rows.slice(top + 1, top + rows.slice(top).findIndex((row) => row.startsWith('╰')));
      return [...(rows[top] ?? '').matchAll(/╭─ (n\d).*?╮/g)].map(({ 0: border, 1: id, index }) => ({
        id,
        text: inside.map((row) => row.slice(index + 1, index + border.length - 1).trim()).join(' '),
      }));
    };
    const hasFailover = () => {
      const panes = columnsOf(/╭─ n1: group s\d/);
      const killed = panes.find(({ text }) => text.includes('killed'));
      return panes.some(({ id, text }) => {
        const [, term, voter] =
          new RegExp(`lost contact with ${killed?.id}.* won term (\\d+), with (n\\d)'s vote`).exec(text) ?? [];
        const voterText = panes.find((pane) => pane.id === voter)?.text ?? '';
        return voter !== killed?.id && voterText.includes(`voted for ${id} in term ${term}`);
      });
    };
    await openLocalCluster();
    terminal.resize(120, 40);
    await type('tail', 'n1: group');
    await type('drill leader-killed', 'concord  drill leader-killed');
    await terminal.until('the failover in the panes', hasFailover);
    await terminal.waitForText('replay (saved as');
    await type('replay', 'RECORDING');
    await type('tail', 'n1: group');
    expect(hasFailover(), 'before the first step').to.equal(false);
    terminal.sendKeys(END);
    await terminal.until('the failover in the replay', hasFailover);
  });

  it("keeps the messages of the open Raft panel in a drill's recording, and steps through them", async () => {
    const steps = [{ sleep: '1s' }, { run: 'kill leader' }, { sleep: '2s' }, { run: 'start leader' }];
    writeBatch('failover.yaml', { steps });
    await openLocalCluster();
    await type('panel raft', 'election timeout');
    await type('drill failover.yaml', 'concord  drill failover');
    await terminal.until('the report', () => /concord {2}mine[\s\S]*replay \(saved as/.test(terminal.text()));
    await type('replay', 'RECORDING');
    await type('panel raft', 'Left Right messages');
    const hasWon = () => /vote reply +term \d+ granted, n\d is leader/.test(terminal.text());
    expect(hasWon(), 'before the first step').to.equal(false);
    for (let step = 0; step < MESSAGE_STEPS_MAX && !hasWon(); step++) {
      const frames = terminal.frameCount;
      terminal.sendKeys(RIGHT);
      await terminal.until('the next message', () => terminal.frameCount > frames);
    }
    expect(hasWon(), terminal.text()).to.equal(true);
  });

  it("runs the manual's batch, with the difference of its failed step", async () => {
    writeFileSync(join(directory, 'jobs.yaml'), readExample('batches.md', 'Batch files', 'yaml'));
    await openLocalCluster();
    await type(readExample('batches.md', 'Running a batch in the TUI', 'text'), 'concord  run jobs');
    await terminal.until('the report', () => /concord {2}mine[\s\S]*5 of 6 steps/.test(terminal.text()));
    expect(terminal.text()).to.include('+ 6');
  });

  it("shows an app's output in `tail`, without the TUI's NODE_ENV, and ends the app after Ctrl-C", async () => {
    const run = `printf '\\033[2Jmode=%s.\\n' "$NODE_ENV"; echo $$ > pid; sleep 300`;
    writeBatch('app.yaml', { apps: { api: { run } }, steps: [{ sleep: '5m' }] });
    await openLocalCluster();
    await type('run app.yaml', 'sleep 300000ms');
    await type('tail api', 'api: output');
    await terminal.waitForText(`api mode=${process.env['NODE_ENV'] ?? ''}.`);
    await type('panel', 'sleep 300000ms');
    terminal.sendKeys(CTRL_C);
    await terminal.waitForText('0 of 1 step passed');
    expect(readCommandLine(Number(readFileSync(join(directory, 'pid'), 'utf8')))).to.equal(null);
  });

  it('cuts off a client at the prompt, and reconnects it', async () => {
    await openLocalCluster('--faults');
    const { n1 } = JSON.parse(readFileSync(join(directory, 'local.yaml'), 'utf8')).nodes;
    await using app = await connect({ nodes: [n1], clientId: 'app', timeout_ms: 30_000 });
    await type('partition --client app', 'client app partitioned from all nodes');
    await expectRejection(app.queue('q').size({ timeout_ms: 500 }), 'DEADLINE');
    await type('heal --client app', 'no active faults');
    expect(await app.queue('q').size()).to.equal(0);
  });

  it('injects faults without --faults, and runs the finally steps after Ctrl-C and after quitting', async () => {
    writeBatch('slow.yaml', {
      steps: ['slow n1 1ms --disk', { sleep: '5m' }],
      finally: ['increment cleanups', 'heal'],
    });
    await openLocalCluster();
    await type('run slow.yaml', 'sleep 300000ms');
    terminal.sendKeys(CTRL_C);
    await terminal.waitForText('slow: 3 of 4 steps passed');
    terminal.sendKeys('clear\r');
    await terminal.until('an empty output', () => !terminal.text().includes('sleep'));
    await type('run slow.yaml', 'sleep 300000ms');
    terminal.signal('SIGTERM');
    await terminal.exited;
    await terminal.close();
    open('--config', 'local.yaml', 'read', 'cleanups', '--raw');
    await terminal.until('the second cleanup', () => /^2$/m.test(terminal.text()));
  });

  it("sends a line that is typed with a drill to the drill's cluster, and replays the drill", async () => {
    writeBatch('short.yaml', { temp: { nodes: 1 }, steps: [{ run: 'read probe', expect: 7, within: '60s' }] });
    await openLocalCluster();
    await type('drill short.yaml\rwrite probe 7', 'concord  drill short');
    await terminal.until('the report', () => /concord {2}mine[\s\S]*short: passed/.test(terminal.text()));
    await type('replay', 'Esc returns to mine');
    await type('exit', 'closed the recording of short');
    terminal.sendKeys('read probe\r');
    await terminal.until('a missing key', () => /› read probe.*\n.*key probe does not exist/.test(terminal.text()));
  });

  it('names the selected cluster, and asks before it runs a batch for another address there', async () => {
    const cluster = await startTestCluster({ nodes: 1 });
    try {
      const client = await cluster.connect();
      const [own] = client.members.map(({ address }) => address);
      const [other] = await findFreeAddresses(1);
      mkdirSync(join(directory, 'concord'));
      writeFileSync(join(directory, 'concord', 'clusters.yaml'), `prod: ${own}`);
      writeBatch('own.yaml', { connect: own, steps: ['enqueue 1'] });
      writeBatch('other.yaml', { connect: other, steps: ['purge default --yes'] });
      open('--connect', 'prod');
      await terminal.until('the header', () => /concord {2}prod +. AVAILABLE/.test(terminal.text()));
      await type('run ~/own.yaml', 'own: 1 step passed');
      await type('run other.yaml', `Run other.yaml on prod? The file is for ${other}.`);
      await type('no', 'cancelled');
      expect((await client.queue('default').dequeue())?.body).to.equal(1);
    } finally {
      await cluster.close();
    }
  });

  it('rejects a drill and the changes of a batch with --readonly', async () => {
    writeBatch('write.yaml', { steps: ['enqueue 5'] });
    await openLocalCluster('--readonly');
    await type('drill leader-killed', 'drill is not allowed in read-only mode');
    await type('run write.yaml', '0 of 1 step passed');
    expect(terminal.text()).to.include('NOT_ALLOWED');
  });

  it("exits --watch with the drill's exit code, and uses a temporary cluster if the file names none", async () => {
    writeBatch('wrong.yaml', { steps: [{ run: 'size', expect: 7 }] });
    open('drill', '--watch', 'wrong.yaml');
    await terminal.waitForText('wrong: FAILED');
    expect(temporaryClusters()).to.have.lengthOf(1);
    terminal.sendKeys(CTRL_D);
    expect(await terminal.exited).to.equal(1);
    expect(temporaryClusters()).to.deep.equal([]);
  });

  it('leaves no temporary cluster if the user quits during a drill', async () => {
    writeBatch('long.yaml', { temp: { nodes: 1 }, steps: [{ sleep: '5m' }] });
    await openLocalCluster();
    await type('drill long.yaml', 'sleep 300000ms');
    terminal.sendKeys(CTRL_D);
    expect(await terminal.exited).to.equal(0);
    expect(temporaryClusters()).to.deep.equal([]);
  });
});
