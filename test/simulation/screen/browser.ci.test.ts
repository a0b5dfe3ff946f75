/** Tests the lists and details of the TUI's browser, with a real client on a simulated node. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { BrowserLoader } from '../../../tui/screen/browser-loader.js';
import type { ScreenStore } from '../../../tui/screen/command-runner.js';
import { toBrowserAction } from '../../../tui/screen/state/browser-input.js';
import { browserRows, browserScrollRange } from '../../../tui/screen/view/browser-rows.js';
import { rowText } from '../../../tui/screen/view/row.js';
import { createTheme } from '../../../tui/screen/view/theme.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { sleep } from '../scenarios/large-jobs/interference.js';
import { startCluster } from '../scenarios/scenario-helpers.js';
import { loadBullMQ } from '../workloads/features/bullmq-backend-loader.js';
import { SimulatedScreen } from './simulated-screen.js';

/** Each special key is one character, so that a string is a sequence of keys. */
const [BROWSE, ENTER, TAB, ESC, DOWN, LEFT] = ['⌕', '⏎', '⇥', '⎋', '↓', '←'];
const KEY_NAMES = { [ENTER]: 'enter', [TAB]: 'tab', [ESC]: 'escape', [DOWN]: 'down', [LEFT]: 'left' };
const THEME = createTheme({ ascii: false, colour: false });
/** Lasts for several refreshes of the browser. */
const WAIT_MS = 5000;
const POLL_INTERVAL_MS = 50;

describe('the browser on a simulated cluster', () => {
  let nodes: SimulatedCluster;
  let cluster: Cluster;
  let store: ScreenStore;
  let keyCount = 0;

  beforeEach(async () => {
    nodes = await startCluster({ nodeIds: ['n1'], shards: 1 });
    cluster = await nodes.result(nodes.client('shop'));
  });

  const itInSimulation = (title: string, run: () => Promise<void>) => it(title, () => nodes.result(run()));
  const screenText = () =>
    browserRows(store.get(), THEME)
      .map((row) => rowText(row, THEME))
      .join('\n');

  async function openScreen(columns: number, rows: number): Promise<void> {
    const client = await nodes.client('tui');
    const screen = new SimulatedScreen(nodes, client, false);
    store = screen.store;
    store.dispatch({ kind: 'resize', columns, rows });
    new BrowserLoader(async () => client, store, screen.clock);
    keyCount = 0;
  }

  /** Presses the keys, and waits until the screen matches `expected`. */
  async function press(keys: string, expected: RegExp): Promise<void> {
    for (const key of keys) {
      keyCount++;
      const name = KEY_NAMES[key];
      const event = name === undefined ? ({ kind: 'text', text: key } as const) : ({ kind: 'key', name } as const);
      const action =
        key === BROWSE
          ? ({ do: 'open' } as const)
          : toBrowserAction(store.get().browser, event, () => browserScrollRange(store.get(), THEME));
      if (action !== null) store.dispatch({ kind: 'browser', action });
    }
    await waitFor(expected);
  }

  async function waitFor(expected: RegExp): Promise<void> {
    const end = nodes.time.now() + WAIT_MS;
    do await sleep(nodes, POLL_INTERVAL_MS);
    while (!expected.test(screenText()) && nodes.time.now() < end);
    expect(expected.test(screenText()), `${expected} on this screen:\n${screenText()}\n`).to.equal(true);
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

  itInSimulation(
    'finds a dead letter among other queues and jobs, shows its stack, and retries it in under ten keys',
    async () => {
      await cluster.queue('billing').produce('invoice');
      const id = await produceDeadLetter('mail');
      await cluster.queue('mail').produceMany(Array.from({ length: 200 }, String), { priority: 9 });
      await openScreen(120, 40);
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
    },
  );

  for (const [columns, rows] of [
    [80, 24],
    [120, 40],
  ] as const) {
    itInSimulation(`retries the five newest dead letters in under 15 keys at ${columns}x${rows}`, async () => {
      const queue = cluster.queue('mail');
      await queue.produceMany(Array.from({ length: 7 }, String));
      const messages = await queue.consume({ n: 7 });
      for (const id of [3, 6, 1, 7, 2, 5, 4]) await messages[id - 1]?.reject('bounced');
      await openScreen(columns, rows);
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

    itInSimulation(
      `goes from a blocked parent to its dead child's stack in under five keys at ${columns}x${rows}`,
      async () => {
        const children = ['pack{shop}', 'pay{shop}'].map((queue) => ({ queue, body: 1, onDead: 'wait' as const }));
        await cluster.queue('pay{shop}').settings({ max_deliver: 1 });
        await cluster.flow({ queue: 'order{shop}', body: 7, children });
        const chargeCard = () => new Error('card declined');
        await (await cluster.queue('pay{shop}').consume())[0]?.nack({ error: chargeCard() });
        await openScreen(columns, rows);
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
      },
    );
  }

  itInSimulation(
    "shows a running job's name, key, worker, steps and log, and pauses and resumes its queue",
    async () => {
      const queue = cluster.queue('mail');
      await queue.settings({ keep_completed: 5 });
      await queue.produce('ada', { jobName: 'welcome', jobKey: 'user-7' });
      let finish = () => {};
      const finished = new Promise<void>((resolve) => {
        finish = resolve;
      });
      void queue.work(
        async (_, task) => {
          await task.step('render', () => 'html');
          await task.log('connecting to smtp');
          await finished;
          return 'sent';
        },
        { signals: false },
      );
      try {
        await openScreen(120, 40);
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
    },
  );

  itInSimulation('shows the name, data, attempts and error of a BullMQ job that waits for a retry', async () => {
    const { Queue, Worker } = loadBullMQ(nodes, cluster);
    const options = { connection: {} };
    const queue = new Queue('mail', options);
    const worker = new Worker('mail', () => Promise.reject(new Error('smtp is down')), options);
    try {
      await queue.add('welcome', { to: 'ada' }, { attempts: 3, backoff: 3_600_000 });
      await openScreen(120, 60);
      await press(BROWSE, /▸ .*mail/);
      await press(ENTER, /delayed +welcome .* \{"?to"?: ?"?ada"?\}/);
      await press(ENTER, /1 failed.*smtp is down.*"to": "ada"/s);
      expect(screenText()).not.to.contain('"data"');
    } finally {
      await Promise.all([worker.close(), queue.close()]);
    }
  });

  itInSimulation('lists a BullMQ job scheduler, and warns that its next job cannot be removed', async () => {
    const queue = new (loadBullMQ(nodes, cluster).Queue)('mail', { connection: {} });
    await queue.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' }).finally(() => queue.close());
    await cluster.queue('{bull}mail').schedule('zeta', 1, { every_ms: 3_600_000 });
    await openScreen(120, 40);
    await press(BROWSE, /▸ .*mail/);
    await press(ENTER, /delayed +yearly/);
    await press('x', /scheduler yearly stays/);
    await press('n', /x remove/);
    await press(ESC, /\[queues\]/);
    await press(TAB.repeat(4), /1 of 2 .*zeta .*yearly +BullMQ scheduler/s);
    await press(DOWN + ENTER, /"pattern": "0 3 1 7 \*"/);
  });

  itInSimulation("escapes control characters in a job's name and key", async () => {
    await cluster.queue('mail').produce(1, { jobName: 'a\u0007b', jobKey: 'c\u001b[31md' });
    await openScreen(80, 24);
    await press(BROWSE, /▸ mail/);
    await press(ENTER, /a\\u0007b +c\\u001b\[31md/);
    await press(ENTER, /name +a\\u0007b.*key +c\\u001b\[31md/s);
  });

  itInSimulation('lists ephemeral keys, schedules, workers, elections and watchers', async () => {
    await cluster.cache().set('services/web', 1, { ephemeral: true });
    for (const queue of ['a b', 'reports'])
      await Promise.all(
        Array.from({ length: 60 }, (_, i) =>
          cluster.queue(queue).schedule(`run ${100 + i}`, 'pdf', { every_ms: 3_600_000 }),
        ),
      );
    await cluster.queue('mail').produceMany([1, 2]);
    await cluster.queue('mail').consume({ n: 2, visibility_ms: 600_000 });
    void cluster.queue('sms').work(() => {}, { signals: false });
    await cluster.lock('deploy').acquire({ note: 'release 7' });
    await cluster.election('scheduler').campaign('host-1');
    await cluster.cache().watchPrefix('services/').ready;
    await cluster.cache().watch('config').ready;
    await openScreen(80, 24);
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

  itInSimulation('promotes and removes jobs, follows changes, and lists completed jobs', async () => {
    const queue = cluster.queue('reports');
    await queue.settings({ keep_ms: 60_000 });
    await queue.produceMany(['daily', 'weekly', 'yearly'], { delay_ms: 600_000 });
    await openScreen(80, 24);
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
  });

  itInSimulation('shows locks, keys and files, and changes no cache line', async () => {
    const lock = await cluster.lock('deploy').acquire({ note: 'release 7' });
    await cluster.cache().set('city', 'Oslo', { expire_ms: 600_000, durability: 'memory' });
    await cluster.cache().set('country', 'Norway', { durability: 'quorum' });
    await cluster.files.put('docs/a.txt', Buffer.from('hello'));
    const findOwnership = async (key: string) => (await cluster.read('line.find', [], { key })).value?.[1];
    await openScreen(80, 24);
    await press(BROWSE + TAB, new RegExp(`▸ deploy +exclusive +${lock.token} +1 +0`));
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
