/** Tests that the TUI explains the deadlocks and cache traffic of a real cluster, in a small pseudo-terminal. */

import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

describe('locks and the cache on the screen at 80x24', function () {
  this.timeout(90_000);
  let nodes: TestCluster;
  let terminal: PseudoTerminal;

  before(async () => {
    nodes = await startTestCluster({ nodes: 3 });
    terminal = new PseudoTerminal(CLI_PROGRAM, ['--connect', nodes.addresses.join(',')], { columns: 80, rows: 24 });
    await terminal.waitForText('groups have a leader');
  });
  after(async () => {
    await terminal?.close();
    await nodes?.close();
  });

  function waitFor(expected: RegExp): Promise<void> {
    return terminal.until(String(expected), () => expected.test(terminal.text().replace(/\s+/g, ' ')));
  }

  function run(line: string, expected: RegExp): Promise<void> {
    terminal.sendKeys(`${line}\r`);
    return waitFor(expected);
  }

  it('shows the modes, the cycle and the victim of a deadlock between other clients', async () => {
    const ann = (await nodes.connect({ clientId: 'ann' })).lockContext();
    const ben = (await nodes.connect({ clientId: 'ben' })).lockContext();
    await ann.acquire('red', { mode: 'shared' });
    const [blue] = await ben.acquire('blue', { mode: 'exclusive' });
    const waiting = ann.acquire([['blue', 'update']]);
    await waitFor(/blue exclusive ben \d+ \S+ ann \(update\) red shared ann/);
    expect(await ben.acquire('red').catch(({ code }) => code)).to.equal('DEADLOCK');
    await waitFor(/victim: ben.* for red \(exclusive\) held by ann; ann waits for blue \(update\) held by ben/);
    await blue?.convert('shared');
    expect([blue?.mode, (await waiting)[0]?.mode]).to.deep.equal(['s', 'u']);
  });

  it('shows a miss, a hit, an invalidation and an eviction', async () => {
    await run('write city Oslo @n1', /no other cache had a copy/);
    await run('read city @n2', /cache miss: n2 fetched it from shard s\d/);
    await run('read city @n2', /cache hit: n2 has it in state S/);
    await run('write city Rome @n1', /invalidated the copy on n2/);
    await run('cache capacity 1 @n2', /set the cache capacity to 1 on n2/);
    await run('read city @n2', /"Rome" cache miss/);
    await run('read seat @n2', /n2 dropped its clean copy of city \(S\), no write-back: cache full/);
  });
});
