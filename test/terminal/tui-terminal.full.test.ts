/** Tests the TUI in a pseudo-terminal on a fake cluster: no input is lost, and the terminal is always restored. */
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal, type PseudoTerminalOptions } from '../support/tui/pseudo-terminal.js';

const SCREEN_FIXTURE_PATH = fileURLToPath(new URL('../support/tui/fixture-screen.js', import.meta.url));
const BACKSPACE = '\u007f';
const ESC = '\u001b';

describe('the TUI in a pseudo-terminal', () => {
  let directory = '';
  let terminals: PseudoTerminal[] = [];

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-screen-'));
  });

  afterEach(async () => {
    await Promise.all(terminals.map((screen) => screen.close()));
    terminals = [];
    rmSync(directory, { recursive: true, force: true });
  });

  /** Starts the TUI fixture process and waits until it accepts input. */
  async function startFixture(options: PseudoTerminalOptions = {}): Promise<PseudoTerminal> {
    const env = { FIXTURE_LEFT: join(directory, 'left'), ...options.env };
    const terminal = new PseudoTerminal(SCREEN_FIXTURE_PATH, [], { ...options, env });
    terminals.push(terminal);
    await terminal.until(
      'the prompt',
      (screen) => /[›>] *(│|\|)?$/m.test(screen.text()) && screen.text().includes(' AVAILABLE'),
    );
    return terminal;
  }

  /** Returns the actions that the fixture has logged, in order. */
  function loggedActions(): string[] {
    const file = join(directory, 'left');
    return existsSync(file) ? readFileSync(file, 'utf8').trimEnd().split('\n') : [];
  }

  it('loses no input, whether it arrives key by key or in bursts', async () => {
    const terminal = await startFixture();
    for (const character of 'hello') terminal.sendKeys(character);
    terminal.sendKeys(`abc\rsecond${BACKSPACE}${BACKSPACE}`);
    const bytes = 'é👩‍💻';
    terminal.sendKeys(bytes.slice(0, 1));
    terminal.sendKeys(`${bytes.slice(1)}${BACKSPACE}`);
    await terminal.waitForText('› secoé');
    await terminal.waitForText('there is no command helloabc');
    terminal.sendKeys(`\u0015${'enqueue(1)\r'.repeat(40)}`);
    await terminal.until(
      'all lines run',
      () => loggedActions().filter((line) => line === 'run enqueue(1)').length === 40,
    );
    await terminal.until(
      'an empty line',
      (screen) => /› *│?$/m.test(screen.text()) && !screen.text().includes('› secoé'),
    );
  });

  it('shows the address that it is waiting for while no node responds', async () => {
    const silent = createServer().listen(0, '127.0.0.1');
    await once(silent, 'listening');
    const address = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const terminal = new PseudoTerminal(CLI_PROGRAM, ['--connect', address]);
    terminals.push(terminal);
    await terminal.waitForText(`no response from ${address} yet; press Ctrl-C to cancel`);
    terminal.sendKeys('\u0003');
    await terminal.exited;
    silent.close();
  });

  it('places the cursor after the typed text, counting wide characters', async () => {
    const terminal = await startFixture({ columns: 80, rows: 24 });
    terminal.sendKeys('enq宽');
    await terminal.waitForText('› enq宽');
    await terminal.until('the cursor', (screen) => screen.cursor.row === 22 && screen.cursor.column === 9);
  });

  it('treats a paste as one input, and asks for confirmation before running several lines', async () => {
    const terminal = await startFixture();
    terminal.sendKeys(`${ESC}[200~enqueue(1)\nlog\n${ESC}[201~`);
    await terminal.waitForText('Run 2 pasted lines?');
    expect(loggedActions()).to.deep.equal([]);
    terminal.sendKeys('y');
    await terminal.until('both lines', () => loggedActions().includes('run log'));
    expect(loggedActions()).to.deep.equal(['history enqueue(1)', 'history log', 'run enqueue(1)', 'run log']);
  });

  it('keeps lines that are typed across a confirmation, and names the keys that answer it', async () => {
    const terminal = await startFixture({ columns: 80, rows: 24 });
    const listRuns = () => loggedActions().filter((line) => line.startsWith('run '));
    terminal.sendKeys('log\rkill n1\renqueue(cit');
    await terminal.waitForText('Enter queue the line');
    terminal.sendKeys('y');
    await terminal.waitForText('› enqueue(city');
    terminal.sendKeys(')\rn');
    await terminal.waitForText('Enter no');
    terminal.sendKeys('odes\r');
    await terminal.waitForText('y Enter yes  Esc no');
    expect(listRuns()).to.deep.equal(['run log']);
    terminal.sendKeys('y\r');
    await terminal.until('the last line', () => listRuns().includes('run nodes'));
    expect(listRuns()).to.deep.equal(['run log', 'run kill n1', 'run enqueue(city)', 'run nodes']);
  });

  it('rejects a paste of more than 1 MiB and keeps working', async () => {
    const terminal = await startFixture();
    terminal.sendKeys(`${ESC}[200~${'x'.repeat((1 << 20) + 1)}${ESC}[201~`);
    await terminal.waitForText('Input rejected');
    terminal.sendKeys('\u0015log\r');
    await terminal.until('the next command', () => loggedActions().includes('run log'));
  });

  it('cancels a waiting command on Ctrl-C and accepts the next one', async () => {
    const terminal = await startFixture();
    terminal.sendKeys('dequeue --wait 10s\r');
    await terminal.waitForText('^C to cancel');
    terminal.sendKeys('\u0003');
    await terminal.waitForText('cancelled');
    terminal.sendKeys('log\r');
    await terminal.until('the next command', () => loggedActions().includes('run log'));
  });

  it('redraws completely after rapid resizes, including to 1x1', async () => {
    const terminal = await startFixture({ columns: 120, rows: 40, env: { FIXTURE_BUSY: '1' } });
    const sizes = [
      [80, 24],
      [120, 40],
      [60, 24],
      [30, 5],
      [100, 30],
      [1, 1],
      [120, 20],
      [200, 60],
      [120, 40],
    ] as const;
    for (const [columns, rows] of [...sizes, ...sizes]) {
      terminal.resize(columns, rows);
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    const isComplete = (text: string) => /^ concord {2}demo[\s\S]*\n╰─.*─╯$/.test(text);
    await terminal.until('the whole screen', (screen) => isComplete(screen.text()));
    const rows = terminal.rows();
    expect(rows.filter((row) => row.includes(' concord '))).to.have.lengthOf(1);
    expect(rows.filter((row) => row.includes('─ events '))).to.have.lengthOf(1);
    for (const row of rows.slice(2)) expect(row, 'a row with both borders').to.match(/^[╭│├╰].*[╮│┤╯]$/u);
    for (const row of rows.slice(2)) expect(row).to.have.lengthOf(120);
  });

  it('never shows a torn frame while the cluster is busy', async () => {
    const terminal = await startFixture({ columns: 120, rows: 40, env: { FIXTURE_BUSY: '1' } });
    for (let sample = 0; sample < 300; sample++) {
      await new Promise((resolve) => setTimeout(resolve, 5));
      const [header, , ...rows] = terminal.rows();
      expect(header).to.match(/^ concord {2}demo/);
      for (const row of rows) expect(row).to.match(/^[╭│├╰].{118}[╮│┤╯]$/u);
    }
  });

  it('keeps escape sequences in command output from breaking the layout', async () => {
    const terminal = await startFixture({ columns: 120, rows: 40 });
    terminal.sendKeys('evil\r');
    await terminal.waitForText('宽字');
    for (const row of terminal.rows().slice(2)) expect(row).to.match(/^[╭│├╰].*[╮│┤╯]$/u);
    expect(terminal.rawOutput).not.to.include('\u202e');
  });

  for (const [signal, code] of [
    ['SIGTERM', 143],
    ['SIGHUP', 129],
    ['SIGINT', 130],
    ['SIGQUIT', 131],
  ] as const) {
    it(`restores the terminal on ${signal}, disconnects, and leaves the last output visible`, async () => {
      const terminal = await startFixture();
      terminal.sendKeys('enqueue(41)\r');
      await terminal.waitForText('added message 1');
      expect(terminal.isAlternateScreen).to.equal(true);
      terminal.signal(signal);
      expect(await terminal.exited).to.equal(code);
      await terminal.until(
        'the main screen',
        (screen) => !screen.isAlternateScreen && screen.text().includes('added message 1'),
      );
      expect(terminal.text()).to.include('› enqueue(41)');
      expect(finalTerminalModes(terminal.rawOutput)).to.deep.equal({ '1049': 'l', '7': 'h', '2004': 'l', '25': 'h' });
      expect(loggedActions().slice(-2)).to.deep.equal(['left', `code ${code}`]);
    });
  }

  it('restores the terminal on Ctrl-D', async () => {
    const terminal = await startFixture();
    terminal.sendKeys('\u0004');
    expect(await terminal.exited).to.equal(0);
    expect(finalTerminalModes(terminal.rawOutput)).to.deep.equal({ '1049': 'l', '7': 'h', '2004': 'l', '25': 'h' });
    expect(loggedActions()).to.deep.equal(['left', 'code 0']);
  });

  it('restores the terminal before it prints a crash, and defers stderr warnings until then', async () => {
    const terminal = await startFixture();
    terminal.sendKeys('warn\rcrash\r');
    expect(await terminal.exited).not.to.equal(0);
    await terminal.until('the defect', (screen) => !screen.isAlternateScreen && screen.text().includes('a defect'));
    const [before = '', after = ''] = terminal.rawOutput.split(`${ESC}[?1049l`);
    expect(before).not.to.include('a stray warning');
    expect(after).to.include('a stray warning').and.include('a defect');
  });

  it('restores the terminal on SIGTSTP and redraws on SIGCONT', async () => {
    const terminal = await startFixture();
    terminal.sendKeys('enqueue(41)\r');
    await terminal.waitForText('added message 1');
    terminal.signal('SIGTSTP');
    await terminal.until('the main screen', (screen) => !screen.isAlternateScreen && screen.isStopped);
    terminal.signal('SIGCONT');
    await terminal.until(
      'the screen again',
      (screen) => screen.isAlternateScreen && screen.text().includes('added message 1'),
    );
    terminal.sendKeys('log\r');
    await terminal.until('the next command', () => loggedActions().includes('run log'));
  });

  it('returns to the shell on Ctrl-Z and resumes with fg, even under a wrapper process such as npm', async () => {
    const env = { FIXTURE_LEFT: join(directory, 'left'), PS1: 'READY> ', ENV: '' };
    const terminal = new PseudoTerminal('-i', [], { program: 'sh', env });
    terminals.push(terminal);
    await terminal.waitForText('READY>');
    terminal.sendKeys(`sh -c '"${process.execPath}" "${SCREEN_FIXTURE_PATH}"; :'\r`);
    await terminal.until('the screen', (screen) => screen.isAlternateScreen && screen.text().includes(' AVAILABLE'));
    terminal.sendKeys('\u001a');
    await terminal.until(
      'the shell',
      (screen) => !screen.isAlternateScreen && screen.text().trimEnd().endsWith('READY>'),
    );
    terminal.sendKeys('fg\r');
    await terminal.until(
      'the screen again',
      (screen) => screen.isAlternateScreen && screen.text().includes(' AVAILABLE'),
    );
    terminal.sendKeys('log\r');
    await terminal.until('the next command', () => loggedActions().includes('run log'));
  });

  /** Stalls the terminal, and runs commands whose output is due over several frames. */
  async function runWhileStalled(terminal: PseudoTerminal): Promise<void> {
    terminal.stallOutput();
    for (const value of [1, 2, 3]) {
      terminal.sendKeys(`enqueue(${value})\r`);
      await terminal.until('the command', () => loggedActions().includes(`run enqueue(${value})`));
      await sleep(100);
    }
    expect(terminal.text()).not.to.include('added message 3');
  }

  it('keeps running while the terminal is stalled, and then shows the newest frame', async () => {
    const terminal = await startFixture();
    await runWhileStalled(terminal);
    terminal.resumeOutput();
    await terminal.waitForText('added message 3');
  });

  it('suspends only after a stalled terminal has been restored, and paints nothing on the main screen', async () => {
    const terminal = await startFixture({ env: { FIXTURE_BUSY: '1' } });
    await runWhileStalled(terminal);
    terminal.signal('SIGTSTP');
    await sleep(300);
    expect(terminal.isStopped).to.equal(false);
    terminal.resumeOutput();
    await terminal.until('the main screen', (screen) => !screen.isAlternateScreen && screen.isStopped);
    expect(terminal.text().trim()).to.equal('');
    terminal.signal('SIGCONT');
    await terminal.waitForText('added message 3');
  });

  it('ignores Ctrl-Z if there is no shell with job control', async () => {
    const terminal = await startFixture();
    terminal.sendKeys('\u001alog\r');
    await terminal.until('the next command', () => loggedActions().includes('run log'));
    expect(terminal.isAlternateScreen).to.equal(true);
  });

  it('never enables mouse reporting or clears the scrollback', async () => {
    const terminal = await startFixture();
    terminal.sendKeys('log\r');
    await terminal.waitForText('INDEX');
    terminal.sendKeys('\u0004');
    await terminal.exited;
    for (const mode of ['9', '1000', '1002', '1003', '1005', '1006', '1015', '1016']) {
      expect(terminal.rawOutput).not.to.include(`${ESC}[?${mode}h`);
    }
    expect(terminal.rawOutput).not.to.include(`${ESC}[3J`);
  });

  it('writes no colours with NO_COLOR, and only ASCII in a non-Unicode locale', async () => {
    const terminal = await startFixture({ env: { NO_COLOR: '1', LANG: 'C' } });
    terminal.sendKeys('nodes\r');
    await terminal.waitForText('ADDRESS');
    expect(Buffer.from(terminal.rawOutput).every((byte) => byte < 0x80)).to.equal(true);
    expect(terminal.rawOutput).not.to.match(/\[(?:[\d;]*;)?(?:3\d|4\d|9\d)m/);
    expect(terminal.text()).to.include('* LEADER').and.include('o follower');
  });
});

/** Returns the final setting of each terminal mode that the TUI changes. */
function finalTerminalModes(raw: string): Record<string, string> {
  const last: Record<string, string> = {};
  for (const [, mode = '', set = ''] of raw.matchAll(new RegExp(`${ESC}\\[\\?(1049|7|2004|25)([hl])`, 'g')))
    last[mode] = set;
  return last;
}
