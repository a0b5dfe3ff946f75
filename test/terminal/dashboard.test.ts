/** The dashboard in a pseudo-terminal: readable on every ground and at every size, and gone without a trace. */
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { PseudoTerminal, type PseudoTerminalOptions } from './pseudo-terminal.js';

const FIXTURE = fileURLToPath(new URL('./fixture-dashboard.js', import.meta.url));

describe('the dashboard in a terminal', () => {
  let open: PseudoTerminal[] = [];
  afterEach(async () => {
    await Promise.all(open.map((each) => each.close()));
    open = [];
  });

  async function started(size: PseudoTerminalOptions, ...words: string[]): Promise<PseudoTerminal> {
    const terminal = new PseudoTerminal(FIXTURE, words, size);
    open.push(terminal);
    await terminal.shows('n1 leads');
    return terminal;
  }

  for (const size of [
    { columns: 120, rows: 40 },
    { columns: 80, rows: 24 },
  ])
    it(`uses colours for light and dark backgrounds, and draws cache line states as bars, at ${size.columns} columns`, async () => {
      const terminal = await started(size);
      expect(terminal.inks.has(null), 'uses the default foreground colour').to.equal(true);
      expect([...terminal.inks])
        .not.to.include(7)
        .and.not.to.include(15);
      const bars = ['M', 'E', 'S', 'I'].map(
        (state) => new RegExp(`│${state} (▇*) *\\d+│`).exec(terminal.text())?.[1]?.length,
      );
      expect(bars).to.deep.equal([2, 0, 13, 7]);
    });

  it('draws its charts in ASCII with --ascii', async () => {
    const terminal = await started({ columns: 80, rows: 24, env: { LANG: 'C' } }, '--ascii');
    expect(terminal.text()).to.include("'::").and.not.to.include('?');
  });

  it('returns to the shell on Ctrl-Z and on quit, and never changes the window title', async () => {
    const env = { PS1: 'READY> ', ENV: '' };
    const terminal = new PseudoTerminal('-i', [], { program: 'sh', columns: 100, env });
    open.push(terminal);
    await terminal.shows('READY>');
    terminal.keys(`sh -c '"${process.execPath}" "${FIXTURE}"; :'\r`);
    await terminal.shows('n1 leads');
    terminal.keys('\u001a');
    await terminal.until('the shell', (each) => !each.isAlternate && each.text().trimEnd().endsWith('READY>'));
    terminal.keys('fg\r');
    await terminal.shows('n1 leads');
    terminal.keys('q');
    await terminal.until('the shell', (each) => !each.isAlternate && each.text().trimEnd().endsWith('READY>'));
    for (const kind of '012') expect(terminal.raw, 'a title is set').not.to.include(`\u001b]${kind};`);
  });
});
