/** Tests the TUI's browser in a pseudo-terminal, on a real cluster. */

import { Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const [BROWSE, ENTER, TAB, ESC, DOWN, LEFT, F4] = ['\u0007', '\r', '\t', '\u001b', '\u001b[B', '\u001b[D', '\u001bOS'];

describe('the browser in a pseudo-terminal', function () {
  this.timeout(90_000);
  let nodes: TestCluster;
  let cluster: Cluster;
  let terminal: PseudoTerminal;
  let keyCount = 0;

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
    return terminal.until(String(expected), () => expected.test(terminal.text()));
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
    await press(LEFT, /\[completed 0\]/);
    await press(LEFT, /\[dead 1\].*\n.*\n.*ada@example.com.* mailbox is full/);
    await press(ENTER, /Error: mailbox is full.*\n.* at sendMail .*"to": "ada@example.com".* r retry/s);
    await press('r', /retry job 1 of queue mail\?/);
    await press('y', /state +ready.*retried job 1 of queue mail/s);
    expect(keyCount).to.be.below(10);
    expect(await cluster.queue('mail').get(id)).to.include({ state: 'ready', failures: 0 });

    // The rest of this input arrives together with the key that closes the browser.
    await press(`qsize billing${ENTER}`, /retried job 1 of queue mail.*› size billing.*✓/s);
  });

  for (const [columns, rows] of [
    [80, 24],
    [120, 40],
  ] as const) {
    it(`retries the five newest dead letters in under 15 keys at ${columns}x${rows}`, async () => {
      const queue = cluster.queue('mail');
      await queue.produceMany(Array.from({ length: 7 }, String));
      const messages = await queue.consume({ n: 7 });
      for (const id of [3, 6, 1, 7, 2, 5, 4]) await messages[id - 1]?.reject('bounced');
      await openTerminal(columns, rows);
      await press(BROWSE, /▸ mail/);
      await press(ENTER, /\[all 7\]/);
      await press(LEFT, /\[completed 0\]/);
      await press(LEFT, /\[dead 7\].*▸ +4 /s);
      for (let count = 1; count <= 5; count++) await press('m', new RegExp(`${count} marked`));
      await press('r', /retry 5 jobs of queue mail\? This cannot be undone/);
      expect(await queue.counts()).to.include({ dead: 7 });
      await press('y', /\[dead 2\].*retried 5 jobs of queue mail/s);
      expect(keyCount).to.be.below(15);
      expect((await queue.peek({ state: 'ready' })).map(({ id }) => id)).to.eql([1, 2, 4, 5, 7]);
      await press('s', /▸ +3 .*\n.* 6 [\s\S]*oldest first/);
    });

    it(`goes from a blocked parent to its dead child's stack in under five keys at ${columns}x${rows}`, async () => {
      const children = ['pack{shop}', 'pay{shop}'].map((queue) => ({ queue, body: 1, onDead: 'wait' as const }));
      await cluster.queue('pay{shop}').settings({ max_deliver: 1 });
      await cluster.flow({ queue: 'order{shop}', body: 7, children });
      const chargeCard = () => new Error('card declined');
      await (await cluster.queue('pay{shop}').consume())[0]?.nack({ error: chargeCard() });
      await openTerminal(columns, rows);
      await press(BROWSE, /▸ order/);
      await press(ENTER, /▸ +1 +blocked.*why: .*children.*command: job pay\{shop\} 1 retry/s);
      await press(ENTER, /state +blocked.*command +job pay\{shop\} 1 retry.*b blocker/s);
      await press('b', /pay\{shop\} › job 1.*Error: card declined.*at chargeCard/s);
      expect(keyCount).to.be.below(5);
      await press('u', /order\{shop\} › job 1.*c children/s);
      await press('c', /▸ pack\{shop\} +1 +ready/);
      await press(ENTER, /pack\{shop\} › job 1.*no worker/s);
      await press(ESC, /\[children\]/);
      await press(ESC, /state +blocked/);
      await press(ESC, /at chargeCard/);
      await press('ry', /retried job 1 of queue pay\{shop\}: it is ready/);
    });
  }

  it("shows a running job's name, key, worker, steps and log, and pauses and resumes its queue", async () => {
    const queue = cluster.queue('mail');
    await queue.settings({ keep_completed: 5 });
    await queue.produce('ada', { jobName: 'welcome', jobKey: 'user-7' });
    let finish = () => {};
    const finished = new Promise<void>((resolve) => {
      finish = resolve;
    });
    queue.work(async (_, task) => {
      await task.step('render', () => 'html');
      await task.log('connecting to smtp');
      await finished;
      return 'sent';
    });
    try {
      await openTerminal(120, 40);
      await press(BROWSE, /▸ mail/);
      await press(ENTER, /taken +welcome +user-7 +running \S+ +ada/);
      await press(
        ENTER,
        /name +welcome.*key +user-7.*worker +shop \(session \d+\).*created +2.*started +2.*"render": "html".*connecting to smtp/s,
      );
    } finally {
      finish();
    }
    await press(ESC, /completed 1/);
    await press('Py', /why: queue mail is paused.*command: queue mail resume/s);
    await press(LEFT, /\[completed 1\].*welcome.*sent/s);
    await press(ESC, /▸ mail .*paused/);
    await press('Py', /resumed queue mail/);
    expect(await queue.settings()).to.include({ paused: false });
  });

  it('shows the name, data, attempts and error of a BullMQ job that waits for a retry', async () => {
    const [options, backend] = [{ connection: {} }, createBullMQBackend(cluster)];
    const queue = new Queue('mail', options, backend);
    const worker = new Worker('mail', () => Promise.reject(new Error('smtp is down')), options, backend);
    try {
      await queue.add('welcome', { to: 'ada' }, { attempts: 3, backoff: 3_600_000 });
      await openTerminal(120, 60);
      await press(BROWSE, /▸ .*mail/);
      await press(ENTER, /delayed +welcome .* \{"?to"?: ?"?ada"?\}/);
      await press(ENTER, /1 failed.*smtp is down.*"to": "ada"/s);
      expect(terminal.text()).not.to.contain('"data"');
    } finally {
      await Promise.all([worker.close(), queue.close()]);
    }
  });

  it('lists a BullMQ job scheduler, and warns that its next job cannot be removed', async () => {
    const queue = new Queue('mail', { connection: {} }, createBullMQBackend(cluster));
    await queue.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' }).finally(() => queue.close());
    await cluster.queue('{bull}mail').schedule('zeta', 1, { every_ms: 3_600_000 });
    await openTerminal(120, 40);
    await press(BROWSE, /▸ .*mail/);
    await press(ENTER, /delayed +yearly/);
    await press('x', /scheduler yearly stays/);
    await press('n', /x remove/);
    await press(ESC, /\[queues\]/);
    await press(TAB.repeat(4), /1 of 2 .*zeta .*yearly +BullMQ scheduler/s);
    await press(DOWN + ENTER, /"pattern": "0 3 1 7 \*"/);
  });

  it("escapes control characters in a job's name and key", async () => {
    await cluster.queue('mail').produce(1, { jobName: 'a\u0007b', jobKey: 'c\u001b[31md' });
    await openTerminal(80, 24);
    await press(BROWSE, /▸ mail/);
    await press(ENTER, /a\\u0007b +c\\u001b\[31md/);
    await press(ENTER, /name +a\\u0007b.*key +c\\u001b\[31md/s);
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

  it('lists ephemeral keys, schedules, workers, elections and watchers', async () => {
    await cluster.cache().set('services/web', 1, { ephemeral: true });
    for (const queue of ['a b', 'reports'])
      await Promise.all(
        Array.from({ length: 60 }, (_, i) =>
          cluster.queue(queue).schedule(`run ${100 + i}`, 'pdf', { every_ms: 3_600_000 }),
        ),
      );
    await cluster.queue('mail').produceMany([1, 2]);
    await cluster.queue('mail').consume({ n: 2, visibility_ms: 600_000 });
    cluster.queue('sms').work(() => {});
    await cluster.lock('deploy').acquire({ note: 'release 7' });
    await cluster.election('scheduler').campaign('host-1');
    await cluster.cache().watchPrefix('services/').ready;
    await cluster.cache().watch('config').ready;
    await openTerminal(80, 24);
    await press(BROWSE + TAB + TAB, /services\/web .* with its session/);
    await press(ENTER, /bound to session \d+ shop/);
    await press(ESC, /\[keys\]/);
    await press(TAB + TAB, /▸ a b +run 100 +in .* every 1h +pdf/);
    await press(ENTER, /a b › run 100.*state +active.*pdf/s);
    await press(ESC, /\[schedules\]/);
    await press('G', /120 of 120.*▸ reports +run 159/s);
    await cluster.queue('reports').unschedule('run 159');
    await waitFor(/119 of 119/);
    await press(TAB, /mail +shop +\d+ +2 +busy.*sms +shop +\d+ +0 +waiting/s);
    await press(TAB, /1 of 1 .*scheduler +shop +\d+ +0 +host-1/s);
    await press(TAB, /1 of 2 .*prefix +services\/ +shop.*key +config +shop/s);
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

  it('promotes and removes jobs, follows changes, and lists completed jobs', async () => {
    const queue = cluster.queue('reports');
    await queue.settings({ keep_ms: 60_000 });
    await queue.produceMany(['daily', 'weekly', 'yearly'], { delay_ms: 600_000 });
    await openTerminal(80, 24);
    await press(`${BROWSE}/repo${ENTER}`, /▸ reports/);
    await press(ENTER, /▸ +1 +delayed/);
    await press('p', /promote job 1 of queue reports\?/);
    await press('y', /▸ +1 +ready.*promoted job 1/s);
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
    await cluster.cache().set('city', 'Oslo', { expire_ms: 600_000, durability: 'memory' });
    await cluster.cache().set('country', 'Norway', { durability: 'quorum' });
    await cluster.files.put('docs/a.txt', Buffer.from('hello'));
    const findOwnership = async (key: string) => ((await cluster.read('line.find', [], { key })).value as number[])[1];
    await openTerminal(80, 24);
    expect(terminal.text())
      .to.contain('list the queues')
      .and.not.match(/write city|kill leader/);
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
