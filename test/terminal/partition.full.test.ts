/** Tests on a real cluster of five nodes that the TUI shows the sides of a partition. */
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';
import { until } from '../support/until.js';

describe('a split of five nodes in a pseudo-terminal', () => {
  let cluster: TestCluster | undefined;
  let terminal: PseudoTerminal | undefined;
  afterEach(async () => {
    await terminal?.close();
    await cluster?.close();
  });

  it('shows the groups that each side serves, at 120x40 and at 80x24, until the partition ends', async function () {
    this.timeout(90_000);
    cluster = await startTestCluster({ nodes: 5, faults: true });
    const screen = new PseudoTerminal(CLI_PROGRAM, ['--data', cluster.folder], { columns: 120, rows: 40 });
    terminal = screen;
    const waitFor = (pattern: RegExp) => screen.until(String(pattern), () => pattern.test(screen.text()));
    const sides = /side n1 n2 +serves .*\n side n3 n4 n5 +serves .* c \(locks\).*\n most commands work.*\n without c/;
    await waitFor(/✓ AVAILABLE/);
    // Fills all panels, which must make room for the sides.
    const client = await cluster.connect({ timeout_ms: 30_000 });
    for (const name of ['a', 'b', 'c', 'd']) {
      await Promise.all([client.queue(name).enqueue(1), client.lock(name).acquire(), client.cache().set(name, 1)]);
      await client.files.put(name, Buffer.from(name));
    }
    await cluster.partition(['n1', 'n2']);
    await waitFor(/ AVAILABLE, but the network is split into n1 n2 \| n3 n4 n5: heal/);
    await waitFor(sides);
    // Includes a shard on the side without group c, which serves only the sessions from before the partition.
    const [, shard] = /without c, (s\d+)/.exec(screen.text()) ?? [];
    const queue = Array.from({ length: 200 }, (_, i) => `q${i}`).find((name) => client.groupOf(name) === shard);
    screen.sendKeys(`produce ${queue} 1 --timeout 30s\r`);
    await until('the job is stored', async () => (await client.queue(queue as string).size()) === 1);
    screen.resize(80, 24);
    await waitFor(/\n n1 .*cut off from n3 n4 n5/);
    await waitFor(sides);
    expect(screen.text()).not.to.match(/UNAVAILABLE|NO RESPONSE|ISOLATED/);
    await cluster.heal();
    await screen.until('the end of the partition', () => !/ side n|cut off/.test(screen.text()));
    await waitFor(/✓ AVAILABLE/);
  });
});
