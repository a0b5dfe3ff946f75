/**
 * Tests the dashboard in a pseudo-terminal: it is readable on any background and at any size, and restores the
 * terminal.
 */
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { PseudoTerminal, type PseudoTerminalOptions } from '../support/tui/pseudo-terminal.js';

const DASHBOARD_FIXTURE_PATH = fileURLToPath(new URL('../support/tui/fixture-dashboard.js', import.meta.url));

describe('the dashboard in a terminal', () => {
  let terminals: PseudoTerminal[] = [];
  afterEach(async () => {
    await Promise.all(terminals.map((screen) => screen.close()));
    terminals = [];
  });

  async function startDashboard(size: PseudoTerminalOptions, ...args: string[]): Promise<PseudoTerminal> {
    const terminal = new PseudoTerminal(DASHBOARD_FIXTURE_PATH, args, size);
    terminals.push(terminal);
    await terminal.waitForText('n1 leads');
    return terminal;
  }

  for (const size of [
    { columns: 120, rows: 40 },
    { columns: 80, rows: 24 },
  ])
    it(`uses colours for light and dark backgrounds, and draws cache line states as bars, at ${size.columns} columns`, async () => {
      const terminal = await startDashboard(size);
      expect(terminal.foregroundColours.has(null), 'uses the default foreground colour').to.equal(true);
      expect([...terminal.foregroundColours])
        .not.to.include(7)
        .and.not.to.include(15);
      const bars = ['M', 'E', 'S', 'I'].map(
        (state) => new RegExp(`│${state} (▇*) *\\d+│`).exec(terminal.text())?.[1]?.length,
      );
      expect(bars).to.deep.equal([2, 0, 13, 7]);
    });

  it('draws its charts in ASCII with --ascii', async () => {
    const terminal = await startDashboard({ columns: 80, rows: 24, env: { LANG: 'C' } }, '--ascii');
    expect(terminal.text()).to.include("'::").and.not.to.include('?');
  });

  it('writes no colours with NO_COLOR, and only ASCII in a non-Unicode locale', async () => {
    const terminal = await startDashboard({ columns: 60, rows: 20, env: { NO_COLOR: '1', LANG: 'C' } });
    expect([...terminal.foregroundColours]).to.deep.equal([null]);
    expect(terminal.rawOutput).not.to.match(/\P{ASCII}/u);
    expect(terminal.text()).to.include('+- nodes -').and.not.to.include('?');
  });

  for (const [name, end] of [
    ['Ctrl-D', (terminal: PseudoTerminal) => terminal.sendKeys('\u0004')],
    ['SIGHUP', (terminal: PseudoTerminal) => terminal.signal('SIGHUP')],
  ] as const)
    it(`restores the terminal and exits on ${name}`, async () => {
      const terminal = await startDashboard({});
      end(terminal);
      await terminal.until('the main screen', (screen) => !screen.isAlternateScreen);
      expect(await terminal.exited).to.equal(0);
    });

  it('prints no warning of Node.js over its charts', async () => {
    const terminal = await startDashboard({});
    terminal.sendKeys('q');
    await terminal.exited;
    expect(terminal.rawOutput.match(/\w*Warning: .*/g)).to.equal(null);
  });

  it('returns to the shell on Ctrl-Z and on quit, resumes at the new size, and never changes the window title', async () => {
    const env = { PS1: 'READY> ', ENV: '' };
    const terminal = new PseudoTerminal('-i', [], { program: 'sh', columns: 100, env });
    terminals.push(terminal);
    await terminal.waitForText('READY>');
    terminal.sendKeys(`sh -c '"${process.execPath}" "${DASHBOARD_FIXTURE_PATH}"; :'\r`);
    await terminal.waitForText('n1 leads');
    terminal.sendKeys('\u001a');
    await terminal.until(
      'the shell',
      (screen) => !screen.isAlternateScreen && screen.text().trimEnd().endsWith('READY>'),
    );
    terminal.resize(120, 40);
    terminal.sendKeys('fg\r');
    await terminal.until('the size that was set meanwhile', (screen) => screen.rows()[39]?.length === 120);
    terminal.sendKeys('q');
    await terminal.until(
      'the shell',
      (screen) => !screen.isAlternateScreen && screen.text().trimEnd().endsWith('READY>'),
    );
    for (const kind of '012') expect(terminal.rawOutput, 'a title is set').not.to.include(`\u001b]${kind};`);
  });
});
