/** Tests the text that a test cluster's `describe()` returns, on real nodes. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { pollUntil } from '../../../tui/platform/control-flow.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { expectRejection } from '../../support/processes/local-cluster.js';

describe('the description of a test cluster', function () {
  this.timeout(180_000);
  let testCluster: TestCluster;
  let app: Cluster;

  before(async () => {
    testCluster = await startTestCluster();
    app = await testCluster.connect({ clientId: 'app', ttl_ms: 60_000, timeout_ms: 30_000 });
  });
  after(() => testCluster?.close());

  /** Repeats the call, because a section can time out on a busy machine. */
  async function expectDescription(...patterns: RegExp[]): Promise<string> {
    let text = '';
    const matches = async () => {
      text = await testCluster.describe();
      return patterns.every((pattern) => pattern.test(text));
    };
    expect(await pollUntil(matches, 30_000, 100), text).to.equal(true);
    return text;
  }

  it('reports an idle cluster in one line per section', async () => {
    await expectDescription(/^health: healthy\n(.*: none\n){3}latest node events:\n/);
  });

  it('names an unserved queue, the parties of a lock and a semaphore, and the latest dead letters', async () => {
    const rival = await testCluster.connect({ clientId: 'rival', ttl_ms: 60_000, timeout_ms: 30_000 });
    await app.queue('mail').enqueue(1);
    for (let i = 1; i <= 4; i++) {
      await app.queue('orders').enqueue(i);
      await (await app.queue('orders').consume())[0]?.reject(`no stock\n\u001b[2J${i}`);
    }
    await app.lock('billing').acquire();
    await app.semaphore('exports').acquire(1, { limit: 1 });
    rival
      .lock('billing')
      .acquire({ wait_ms: 120_000 })
      .catch(() => {});
    const text = await expectDescription(
      /mail: 1 ready.*\n +no-workers: /,
      /lock billing: held by app \(exclusive.*\n +awaited by rival/,
      /semaphore exports: 1 of 1 permits held by app/,
      /orders: 4 dead\n +job 4 4: no stock.*4\n.*3\n.*2\nlatest/,
    );
    expect(text).not.to.include('\u001b');
    await rival.close();
  });

  it('stays short with many queues and locks, and with long names', async () => {
    const names = Array.from({ length: 50 }, (_, i) => `${i}`.padEnd(250, 'x'));
    await Promise.all(names.flatMap((name) => [app.queue(name).enqueue(1), app.lock(name).acquire()]));
    const lines = (await expectDescription(/and 43 more\nlocks/, /and 43 more\n +semaphore/)).split('\n');
    expect(lines.length).to.be.below(60);
    expect(lines.filter((line) => line.length > 250)).to.deep.equal([]);
  });

  it('explains a lost quorum, and a cluster without a running node', async () => {
    await testCluster.kill('n1');
    await testCluster.pause('n2');
    await expectDescription(/n1 is down/, /n2 is paused/, /no majority/, /jobs: unknown/, /n3 warning peer/);
    await testCluster.kill('n3');
    await expectDescription(/n1: killed\n +n2: paused\n +n3: killed\nlatest node events/);
  });

  it('fails after close()', async () => {
    await testCluster.close();
    await expectRejection(testCluster.describe(), 'CLOSED');
  });
});
