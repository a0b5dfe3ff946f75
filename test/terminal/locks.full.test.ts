/** Tests a lock between two terminals: one holds it, the other lists and revokes it, and the holder is notified. */
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const CONTROL_D = '\u0004';

describe('a lock shared between the TUI and a line-mode terminal', function () {
  this.timeout(180_000);
  let home = '';
  const terminals: PseudoTerminal[] = [];

  beforeEach(() => {
    home = realpathSync(mkdtempSync(join(tmpdir(), 'concord-locks-')));
  });

  afterEach(async () => {
    await Promise.all(terminals.splice(0).map((screen) => screen.close()));
    rmSync(home, { recursive: true, force: true });
  });

  function openTerminal(args: string[], env: Record<string, string> = {}): PseudoTerminal {
    const opened = new PseudoTerminal(CLI_PROGRAM, args, { columns: 120, rows: 40, env: { TMPDIR: home, ...env } });
    terminals.push(opened);
    return opened;
  }

  it('is visible in both terminals, and its holder is notified immediately of a revocation', async () => {
    const first = openTerminal(['--temp']);
    await first.waitForText('any one node can fail');
    first.sendKeys('acquire build --note nightly\r');
    await first.waitForText('you hold build exclusively');
    await first.until('the lock in the locks panel', (screen) => /build +exclusive +you /.test(screen.text()));
    first.sendKeys('nodes\r');
    await first.waitForText('ADDRESS');
    const addresses = [...new Set([...first.text().matchAll(/127\.0\.0\.1:\d+/g)].map(([address]) => address))];
    expect(addresses).to.have.length(3);

    // A dumb terminal makes the CLI use line mode.
    const second = openTerminal(['--connect', addresses.join(',')], { TERM: 'dumb' });
    await second.waitForText('concord>');
    second.sendKeys('locks\r');
    await second.until('the lock', (screen) => /^build +x +1 +0 /m.test(screen.text()));
    second.sendKeys('lock build\r');
    await second.waitForText('nightly');
    second.sendKeys('revoke build\r');
    await second.waitForText('error CONFIRM');
    expect(first.text()).not.to.contain('lost the lock');
    second.sendKeys('revoke build --yes\r');
    await first.waitForText('lost the lock build: it was revoked');
    await first.until('a screen without the lock', (screen) => !/build +exclusive +you /.test(screen.text()));

    second.sendKeys('acquire build\r');
    await second.until('the lock', (screen) => /lock build {2}mode x {2}token \d+/.test(screen.text()));
    first.sendKeys('revoke build\r');
    await first.waitForText('for yes');
    first.sendKeys('y\r');
    await second.waitForText('! lost the lock build: it was revoked');
    await second.until('a new prompt', (screen) =>
      /lost the lock.*\n(?:.*\n)*concord> *$/.test(screen.text().trimEnd()),
    );
    second.sendKeys('exit\r');
    expect(await second.exited).to.equal(2);
    expect(second.rawOutput).not.to.contain('\u001b');
    // Quitting the TUI asks for confirmation while another client is connected, so wait until the line-mode client is
    // gone.
    await first.until('no other connected client', (screen) => screen.text().includes('1 client'));
    first.sendKeys(CONTROL_D);
    expect(await first.exited).to.equal(0);
  });
});
