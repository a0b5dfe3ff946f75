/** Tests the TUI's browser in a pseudo-terminal, on a real cluster. */
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const CLI_PROGRAM = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const [BROWSE, ENTER, TAB, ESC, DOWN, LEFT, F4] = ['\u0007', '\r', '\t', '\u001b', '\u001b[B', '\u001b[D', '\u001bOS'];

describe('the browser in a pseudo-terminal', function () {
  this.timeout(90_000);
  let nodes: TestCluster;
  let cluster: Cluster;
  let terminal: PseudoTerminal;
  let keyCount = 0;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ clientId: 'shop' });
  });
  afterEach(() => terminal.close());
  after(() => nodes.close());

  async function openTerminal(columns: number, rows: number, ...flags: string[]): Promise<void> {
    terminal = new PseudoTerminal(CLI_PROGRAM, ['--connect', nodes.addresses.join(','), ...flags], { columns, rows });
    keyCount = 0;
    await terminal.waitForText('^G browse');
  }

  /** Presses a key, and waits until a complete frame matches `expected`. */
  async function press(key: string, expected: RegExp): Promise<void> {
    keyCount++;
    terminal.sendKeys(key);
    await waitFor(expected);
  }

  function waitFor(expected: RegExp): Promise<void> {
    return terminal.until(String(expected), () => !terminal.isPainting && expected.test(terminal.text()));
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

  it('finds a dead letter among other queues and jobs, shows its stack, and retries it in under ten keys', async () => {
    await cluster.queue('billing').produce('invoice');
    const id = await produceDeadLetter('mail');
    await cluster.queue('mail').produceMany(Array.from({ length: 200 }, String), { priority: 9 });
    await openTerminal(120, 40);
    await press(BROWSE, /▸ billing .*\n.* mail +200 +0 +0 +0 +1!/);
    await press(DOWN, /▸ mail/);
    await press(ENTER, /\[all 201\].* dead 1/);
    await press(LEFT, /\[completed\]/);
    await press(LEFT, /\[dead 1\].*\n.*\n.*ada@example.com.* mailbox is full/);
    await press(ENTER, /Error: mailbox is full.*\n.* at sendMail .*"to": "ada@example.com".* r retry/s);
    await press('r', /state +ready.*retried job 1 of queue mail/s);
    expect(keyCount).to.be.below(10);
    expect(await cluster.queue('mail').get(id)).to.include({ state: 'ready', failures: 0 });

    // The rest of this input arrives together with the key that closes the browser.
    await press(`qsize billing${ENTER}`, /retried job 1 of queue mail.*› size billing.*✓/s);
  });

  it('shows a dead letter at 80x24 with --readonly, but neither offers nor performs an action', async () => {
    const id = await produceDeadLetter('audit');
    await openTerminal(80, 24, '--readonly');
    await press(BROWSE, /▸ audit/);
    await press(ENTER, /▸ +1 +dead/);
    expect(terminal.text()).not.to.match(/retry|remove/);
    await press(ENTER, /at sendMail/);
    expect(terminal.text()).not.to.match(/retry|remove/);
    await press('xyr', /Jobs cannot be changed in read-only mode/);
    expect(await cluster.queue('audit').get(id)).to.include({ state: 'dead' });
  });

  it('promotes and removes jobs, follows changes, and lists completed jobs', async () => {
    const queue = cluster.queue('reports');
    await queue.settings({ keep_ms: 60_000 });
    await queue.produceMany(['daily', 'weekly', 'yearly'], { delay_ms: 600_000 });
    await openTerminal(80, 24);
    await press(`${BROWSE}/repo${ENTER}`, /▸ reports/);
    await press(ENTER, /▸ +1 +delayed/);
    await press('p', /▸ +1 +ready.*promoted job 1/s);
    await press(`${DOWN}x`, /remove job 2 of queue reports\?/);
    await press('y', /▸ +3 .*removed job 2/s);
    expect(await queue.get(2)).to.equal(undefined);
    await press(ENTER, /yearly/);
    await queue.cancel(3);
    await waitFor(/job 3 of queue reports no longer exists/);
    await (await queue.consume())[0]?.ack({ result: 'sent' });
    await press(ESC, /No job is in this queue/);
    await press(LEFT, /▸ +1 .*daily +sent/);
    terminal.resize(120, 40);
    await terminal.until('the keys in the last row', () => terminal.rows()[39]?.includes('Esc back') === true);
  });

  it('shows locks, keys and files, and changes no cache line', async () => {
    const lock = await cluster.lock('deploy').acquire({ note: 'release 7' });
    await cluster.cache().set('city', 'Oslo', { expire_ms: 600_000 });
    await cluster.cache().set('country', 'Norway', { durability: 'quorum' });
    await cluster.files.put('docs/a.txt', Buffer.from('hello'));
    const findOwnership = async (key: string) => ((await cluster.read('line.find', [], { key })).value as number[])[1];
    await openTerminal(80, 24);
    await press(F4, /Esc close/);
    await press(BROWSE, new RegExp(`▸ deploy +exclusive +${lock.token} +1 +0`));
    await press(ENTER, /shop +\d+ +exclusive .*release 7/);
    await press(ESC, /\[locks\]/);
    await press(TAB, /▸ city .* in \d+m .*\n.* country .* never/);
    const before = [await findOwnership('city'), await findOwnership('country')];
    await press(ENTER, /Value.*\n.*Oslo/);
    await press(ESC, /\[keys\]/);
    await press(DOWN + ENTER, /Value.*\n.*Norway/);
    expect([await findOwnership('city'), await findOwnership('country')]).to.eql(before);
    expect(before[0]).not.to.equal(before[1]);
    await press(ESC, /\[keys\]/);
    await press(TAB, /▸ docs\/a.txt +5 B +\d+ +\d+s +n1/);
    await press(ENTER, /replicas +n1.*sha256 +2cf24dba/s);
  });
});
