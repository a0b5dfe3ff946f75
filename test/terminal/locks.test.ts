/** Two terminals and a lock: one holds it, the other sees that and takes it away, and the first is told. */
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { PseudoTerminal } from './pseudo-terminal.js';

const MAIN = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const CONTROL_D = '\u0004';

describe('a lock shared between the TUI and a line-mode terminal', function () {
  this.timeout(90_000);
  let home = '';
  const open: PseudoTerminal[] = [];

  beforeEach(() => {
    home = realpathSync(mkdtempSync(join(tmpdir(), 'concord-locks-')));
  });

  afterEach(async () => {
    await Promise.all(open.splice(0).map((each) => each.close()));
    rmSync(home, { recursive: true, force: true });
  });

  function terminal(words: string[], env: Record<string, string> = {}): PseudoTerminal {
    const one = new PseudoTerminal(MAIN, words, { columns: 120, rows: 40, env: { TMPDIR: home, ...env } });
    open.push(one);
    return one;
  }

  it('is visible in both, and its holder is notified immediately of a revocation', async () => {
    const first = terminal(['--temp']);
    await first.shows('any one node can fail');
    first.keys('acquire build --note nightly\r');
    await first.shows('you hold build exclusively');
    await first.until('the lock in the locks panel', (each) => /build +you /.test(each.text()));
    first.keys('nodes\r');
    await first.shows('ADDRESS');
    const addresses = [...new Set([...first.text().matchAll(/127\.0\.0\.1:\d+/g)].map(([address]) => address))];
    expect(addresses).to.have.length(3);

    // Where no cursor can be moved there are lines.
    const second = terminal(['--connect', addresses.join(',')], { TERM: 'dumb' });
    await second.shows('concord>');
    second.keys('locks\r');
    await second.until('the lock', (each) => /^build +x +1 +0 /m.test(each.text()));
    second.keys('lock build\r');
    await second.shows('nightly');
    second.keys('revoke build\r');
    await second.shows('error CONFIRM');
    expect(first.text()).not.to.contain('lost the lock');
    second.keys('revoke build --yes\r');
    await first.shows('lost the lock build: it was revoked');
    await first.until('a screen without the lock', (each) => !/build +you /.test(each.text()));

    second.keys('acquire build\r');
    await second.until('the lock', (each) => /lock build {2}mode x {2}token \d+/.test(each.text()));
    first.keys('revoke build\ry\r');
    await second.shows('! lost the lock build: it was revoked');
    await second.until('a new prompt', (each) => /lost the lock.*\n(?:.*\n)*concord> *$/.test(each.text().trimEnd()));
    second.keys('exit\r');
    expect(await second.exited).to.equal(2);
    expect(second.raw).not.to.contain('\u001b');
    // While another program is connected, leaving asks first.
    await first.until('no other connected client', (each) => each.text().includes('1 client'));
    first.keys(CONTROL_D);
    expect(await first.exited).to.equal(0);
  });
});
