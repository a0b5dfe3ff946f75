/**
 * Tests the TUI's browser in a pseudo-terminal, on a real cluster. `simulation/screen/browser.ci.test.ts` tests the
 * contents of its lists and details.
 */

import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const [BROWSE, ENTER, ESC, DOWN, F4] = ['\u0007', '\r', '\u001b', '\u001b[B', '\u001bOS'];

describe('the browser in a pseudo-terminal', function () {
  this.timeout(90_000);
  let nodes: TestCluster;
  let cluster: Cluster;
  let terminal: PseudoTerminal;

  beforeEach(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ clientId: 'shop' });
  });
  afterEach(async () => {
    await terminal.close();
    await nodes.close();
  });

  async function openTerminal(columns: number, rows: number, ...flags: string[]): Promise<void> {
    terminal = new PseudoTerminal(CLI_PROGRAM, ['--connect', nodes.addresses.join(','), ...flags], { columns, rows });
    await terminal.waitForText('^G browse');
  }

  /** Presses a key, and waits until a complete frame matches `expected`. */
  async function press(key: string, expected: RegExp): Promise<void> {
    terminal.sendKeys(key);
    await terminal.until(String(expected), () => expected.test(terminal.text()));
  }

  async function produceDeadLetter(name: string): Promise<number> {
    const queue = cluster.queue(name);
    await queue.settings({ max_deliver: 1 });
    const { id } = await queue.produce({ to: 'ada@example.com' });
    const [message] = await queue.consume();
    await message?.nack({
      error: (function sendMail() {
        return new Error('mailbox is full');
      })(),
    });
    return id;
  }

  it('retries a dead letter, and passes the input that follows the closing key to the command line', async () => {
    await cluster.queue('billing').produce('invoice');
    const id = await produceDeadLetter('mail');
    await openTerminal(120, 40);
    await press(BROWSE, /▸ billing/);
    await press(DOWN, /▸ mail/);
    await press(ENTER, /▸ +1 +dead/);
    await press('r', /retry job 1/);
    await press('y', /retried job 1/);
    expect(await cluster.queue('mail').get(id)).to.include({ state: 'ready' });
    await press(`qsize billing${ENTER}`, /retried job 1.*› size billing.*✓/s);
  });

  it('counts the jobs in the confirmation of a typed purge or queue deletion', async () => {
    await produceDeadLetter('mail');
    await cluster.queue('mail').produceMany([1, 2, 3]);
    await cluster.queue('mail').consume({ visibility_ms: 600_000 });
    await openTerminal(80, 24);
    for (const [line, count] of Object.entries({
      'purge mail': '3 jobs',
      'purge mail dead': '1 job',
      'purge mail ready --older-than 1h': 'up to 2 jobs',
      'queue mail delete': '4 jobs',
    })) {
      await press(line + ENTER, new RegExp(`${line}: deletes ${count};`));
      await press(ESC, /\^G browse/);
    }
    expect(await cluster.queue('mail').counts()).to.include({ ready: 2, taken: 1, dead: 1 });
  });

  it('shows a dead letter at 80x24 with --readonly, but neither offers nor performs an action', async () => {
    const id = await produceDeadLetter('audit');
    await openTerminal(80, 24, '--readonly');
    expect(terminal.text()).not.to.contain('enqueue 5');
    await press(BROWSE, /▸ audit/);
    await press(ENTER, /▸ +1 +dead/);
    expect(terminal.text()).not.to.match(/r retry|x remove/);
    await press(ENTER, /at sendMail/);
    expect(terminal.text()).not.to.match(/r retry|x remove/);
    await press('x', /Jobs cannot be changed in read-only mode/);
    await press('y', /Typed text is ignored/);
    expect(await cluster.queue('audit').get(id)).to.include({ state: 'dead' });
  });

  it('opens from a panel, and fits a resized terminal', async () => {
    await cluster.lock('deploy').acquire();
    await openTerminal(80, 24);
    await press(F4, /Esc close/);
    await press(BROWSE, /▸ deploy/);
    await press(ENTER, /Esc back/);
    terminal.resize(120, 40);
    await terminal.until('the keys in the last row', () => terminal.rows()[39]?.includes('Esc back') === true);
  });
});
