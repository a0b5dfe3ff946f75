/**
 * Uses Bull Board in headless Chromium, if `chromium` is on the PATH. If the environment variable SCREENSHOTS names a
 * directory, the test saves its screenshots there.
 */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { BaseAdapter } from '@bull-board/api/baseAdapter';
import { BullMQAdapter } from '@bull-board/api/bullMQAdapter';
import { Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { chromium } from 'playwright-core';
import { ConcordBoardAdapter } from '../../../protocol/client/adapters/bull-board.js';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { startTestCluster } from '../../../tui/testing.js';
import { startBoardServer } from '../../support/client/board-server.js';
import { canRun, itIf } from '../../support/conditional-tests.js';
import { until } from '../../support/until.js';

const { PATH = '', SCREENSHOTS } = process.env;
const CHROMIUM =
  PATH.split(delimiter)
    .map((directory) => join(directory, 'chromium'))
    .find(existsSync) ?? 'chromium';
const HAS_CHROMIUM = canRun(CHROMIUM, '--version');
const HTML = '<img id=injected src=x>';

/** Adds a job with one attempt to the queue `emails`, and starts a worker that calls `handler`. */
type QueueStarter = (
  cluster: Cluster,
  body: object,
  handler: () => Promise<void>,
) => Promise<AsyncDisposable & { readonly adapter: BaseAdapter }>;

const QUEUE_KINDS: Readonly<Record<string, QueueStarter>> = {
  async native(cluster, body, handler) {
    const queue = cluster.queue('emails');
    await queue.settings({ keep_completed: 10 });
    await queue.produce(body, { jobName: 'welcome', max_deliver: 1 });
    const worker = queue.work(handler, { onFailure: () => {} });
    return {
      adapter: new ConcordBoardAdapter(cluster, 'emails'),
      [Symbol.asyncDispose]: async () => void (await worker.close()),
    };
  },
  async BullMQ(cluster, body, handler) {
    const backend = createBullMQBackend(cluster);
    const queue = new Queue('emails', { connection: {} }, backend);
    await queue.add('welcome', body);
    const worker = new Worker('emails', handler, { connection: {} }, backend);
    return {
      // Bull Board declares only a queue with the default backend.
      adapter: new BullMQAdapter(queue as never),
      [Symbol.asyncDispose]: () => worker.close().then(() => queue.close()),
    };
  },
};

describe('Bull Board in Chromium', function () {
  this.timeout(180_000);

  for (const [kind, startQueue] of Object.entries(QUEUE_KINDS))
    itIf(
      { chromium: HAS_CHROMIUM },
      `shows the stack trace and HTML of a failed ${kind} job as text, and retries it`,
      async () => {
        await using nodes = await startTestCluster({ nodes: 1 });
        let runs = 0;
        async function sendWelcomeEmail(): Promise<void> {
          if (++runs === 1) throw new Error(`the mail server rejected ${HTML}`);
        }
        const cluster = await nodes.connect({ timeout_ms: 30_000 });
        await using queue = await startQueue(cluster, { to: 'ada@example.com', html: HTML }, sendWelcomeEmail);
        await using board = await startBoardServer();
        board.add(queue.adapter);
        const countOf = async (status: 'failed' | 'completed') => (await board.page('emails')).counts[status];
        await until('the job has failed', async () => (await countOf('failed')) === 1);

        await using browser = await chromium.launch({
          executablePath: CHROMIUM,
          args: ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update'],
        });
        const page = await browser.newPage({ viewport: { width: 1200, height: 560 }, locale: 'en-US' });
        page.setDefaultTimeout(60_000);
        const pageErrors: Error[] = [];
        page.on('pageerror', (error) => pageErrors.push(error));
        // The page links to web fonts.
        await page.route(
          (url) => url.origin !== board.url,
          (route) => route.abort(),
        );

        async function expectText(tab: string, ...texts: string[]): Promise<void> {
          await page.getByRole('tab', { name: tab }).click();
          for (const text of texts) await page.getByText(text).first().waitFor();
          expect(await page.locator('#injected').count()).to.equal(0);
          if (SCREENSHOTS) await page.screenshot({ path: join(SCREENSHOTS, `${kind}-${tab}.png`) });
        }

        await page.goto(`${board.url}/queue/emails?status=failed`);
        await expectText('Data', HTML);
        await expectText('Error', `the mail server rejected ${HTML}`, 'sendWelcomeEmail');
        // The job's buttons have no names. The first one retries it.
        await page.locator('[class*=jobActions] button').first().click();
        await page.getByRole('button', { name: 'Confirm' }).click();
        await until('the retried job has completed', async () => (await countOf('completed')) === 1);
        expect([runs, await countOf('failed'), pageErrors]).to.deep.equal([2, 0, []]);
      },
    );
});
