/** Tests that the tests' terminal shows what a real one would show, wherever the system splits the output. */
import { expect } from 'chai';
import { PseudoTerminal } from '../../support/tui/pseudo-terminal.js';

describe('the pseudo-terminal of the tests', () => {
  let terminal: PseudoTerminal;
  afterEach(() => terminal.close());

  function runShell(script: string): void {
    terminal = new PseudoTerminal('-c', [script], { program: 'sh' });
  }

  it('shows a synchronized frame only when all of it has arrived', async () => {
    runShell(String.raw`stty -echo; printf 'prompt\033[?2026h first'; read _; printf ' second\033[?2026l'; read _`);
    await terminal.until('half a frame', () => terminal.rawOutput.includes('first'));
    await terminal.waitForText('prompt');
    expect([terminal.rows()[0], terminal.frameCount]).to.deep.equal(['prompt', 0]);
    terminal.sendKeys('\r');
    await terminal.waitForText('first');
    expect([terminal.rows()[0], terminal.frameCount]).to.deep.equal(['prompt first second', 1]);
  });

  it('shows the last output of a process by the time that it reports the exit', async () => {
    runShell('printf last');
    await terminal.exited;
    expect(terminal.rows()[0]).to.equal('last');
  });
});
