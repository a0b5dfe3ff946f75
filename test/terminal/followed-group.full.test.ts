/** Tests on a real cluster that the node cards follow the commands, and that `leader` names the displayed leader. */

import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

describe('the displayed Raft group in a pseudo-terminal', () => {
  let terminal: PseudoTerminal | undefined;
  afterEach(() => terminal?.close());

  it('follows the last data command, and shows its leader cut off and replaced', async function () {
    this.timeout(90_000);
    const screen = new PseudoTerminal(CLI_PROGRAM, ['--temp'], { columns: 120, rows: 40 });
    terminal = screen;
    const waitFor = (pattern: RegExp) => screen.until(String(pattern), () => pattern.test(screen.text()));
    await waitFor(/✓ AVAILABLE[\s\S]*s3 \(queue default\)[\s\S]*kill leader/);
    screen.sendKeys('acquire deploy\r');
    await waitFor(/Raft group c \(locks\) +follows[\s\S]*you hold deploy/);
    screen.sendKeys('partition leader\r');
    await waitFor(/`leader` is n\d, the leader of c/);
    const leader = /`leader` is (n\d)/.exec(screen.text())?.[1];
    await waitFor(new RegExp(`${leader} ✖ ISOLATED[\\s\\S]*cut off from`));
    await waitFor(/n\d ★ LEADER/);
    screen.sendKeys(`produce jobs 1 --timeout 30s @${leader}\r`);
    await waitFor(new RegExp(`s1 \\(queue jobs\\)[\\s\\S]*redirected from ${leader} to n\\d`));
    screen.sendKeys('heal\rexit\r');
    await screen.exited;
  });
});
