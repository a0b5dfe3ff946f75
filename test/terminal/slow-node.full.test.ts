/** Tests on a real cluster that the TUI shows how work leaves a slow or drained node, and returns to it. */
import { expect } from 'chai';
import type { NodeState } from '../../protocol/schema/node-state.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';
import { until } from '../support/until.js';

const RECOVERY_TIMEOUT_MS = 120_000;

describe('a slow or drained node in a pseudo-terminal', function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let screen: PseudoTerminal;
  let countLedGroups: (node: string) => Promise<number>;
  const waitFor = (pattern: RegExp) => screen.until(String(pattern), () => pattern.test(screen.text()));
  const awaitReturn = (node: string) =>
    until(`${node} leads again`, async () => (await countLedGroups(node)) > 0, undefined, RECOVERY_TIMEOUT_MS);

  beforeEach(async () => {
    cluster = await startTestCluster({ nodes: 3, faults: true });
    const client = await cluster.connect({ timeout_ms: 30_000 });
    countLedGroups = async (node) => ((await client.admin('status', null, { node })).value as NodeState).leads;
    screen = new PseudoTerminal(CLI_PROGRAM, ['--data', cluster.folder], { columns: 120, rows: 40 });
    await waitFor(/✓ AVAILABLE/);
  });

  afterEach(async () => {
    await screen.close();
    await cluster.close();
  });

  it('marks the card after `slow leader 200ms`, moves the leaderships, and returns them after `heal`', async () => {
    screen.sendKeys('slow leader 200ms\r');
    await waitFor(/│.* slow \(\d+ms\), fault/);
    const [, node = ''] = /`leader` is (n\d)/.exec(screen.text()) ?? [];
    await waitFor(new RegExp(`took over .*because ${node} is slow`));
    await until(`${node} leads nothing`, async () => (await countLedGroups(node)) === 0);
    screen.resize(80, 24);
    await waitFor(/⚑ slow \(\d+ms\)/);
    screen.resize(120, 40);
    screen.sendKeys('heal\r');
    await awaitReturn(node);
    await waitFor(new RegExp(`${node} is no longer slow`));
    await waitFor(/✓ AVAILABLE/);
  });

  it('marks the card after `drain`, which has moved the leaderships, and returns them after `undrain`', async () => {
    screen.sendKeys('transfer n1 --all\rdrain n1\r');
    await waitFor(/n1 is drained, and leads no group/);
    expect(await countLedGroups('n1')).to.equal(0);
    await waitFor(/│.* drained: undrain n1/);
    screen.sendKeys('undrain n1\r');
    await awaitReturn('n1');
  });
});
