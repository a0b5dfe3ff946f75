/** The expected contents of the data directories and the backup of release 0.5.0. */
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Queue, Task } from '../../../protocol/client/index.js';
import { errorOf, namesOf, ScenarioApp, TOKEN } from '../client/bullmq/scenario.js';
import { until } from '../until.js';
import type { ReleasedCluster } from './clusters.js';

/** Returns the first result of `handler` on a job of the queue. */
async function handleOneJob<T, R>(
  queue: Queue<T>,
  handler: (body: T, task: Task<T>) => Promise<R>,
): Promise<R | undefined> {
  const results: R[] = [];
  const worker = queue.work(async (body, task) => results.push(await handler(body, task)), { signals: false });
  try {
    await until('the handler has returned', () => results.length > 0);
  } finally {
    await worker.close();
  }
  return results[0];
}

/** Registers the tests of release 0.5.0's data. Its archive and its backup come from one cluster. */
export function testContentsOfRelease050(released: ReleasedCluster): void {
  it("preserves a queue's message limit and its messages", async () => {
    const small = released.cluster.queue('small');
    expect(await small.settings()).to.include({ max_messages: 2 });
    expect(await small.size()).to.equal(2);
  });

  it("replays a step's caught failure and the step after it, without running either", async () => {
    const payments = released.cluster.queue('payments');
    await payments.promote({ key: 'order 8' });
    const outcomes = await handleOneJob(payments, async (_, task) => [
      await errorOf(task.step('card', () => 'ran again', { max_deliver: 1 })),
      await task.step('invoice', () => 'ran again'),
    ]);
    expect(outcomes).to.deep.equal(['declined', 'invoice 12']);
  });

  it('continues a job in runChildren() when its last child completes', async () => {
    const [child] = await released.cluster.queue('pages{crawl}').consume();
    await child?.ack({ result: 6 });
    const sites = released.cluster.queue<{ pages: unknown[] }>('sites{crawl}');
    const children = await handleOneJob(sites, ({ pages }, task) =>
      task.runChildren(
        'fetch',
        pages.map((body) => ({ queue: 'pages{crawl}', body })),
      ),
    );
    expect(children?.map((outcome) => Reflect.get(outcome, 'value'))).to.deep.equal([1, 6]);
  });

  it('preserves keys and a file', async () => {
    for (const n of [0, 3000, 5999]) expect(await released.cluster.cache().get(`k{t}:${n}`)).to.equal(n);
    expect(await released.cluster.files.stat('notes/a.txt')).to.include({ size: 6 });
  });

  describe('through BullMQ', () => testBullMQContents(released));
}

function testBullMQContents(released: ReleasedCluster): void {
  let app: ScenarioApp;
  const takeFrom = (queue: string) => app.worker(null, {}, queue).getNextJob(TOKEN);

  before(() => {
    app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(released.cluster), connection: {} });
  });
  after(() => app.close());

  it('preserves a large result', async () => {
    const job = await app.openQueue('mail').getJob('large-1');
    expect(job?.returnvalue === 'r'.repeat(300_000), 'the result is unchanged').to.equal(true);
  });

  it('preserves a delayed job and a deduplication id', async () => {
    const mail = app.openQueue('mail');
    expect(namesOf(await mail.getDelayed())).to.deep.equal(['later']);
    const counts = await mail.getJobCounts();
    await mail.add('duplicate', {}, { deduplication: { id: 'single' } });
    expect(await mail.getJobCounts()).to.deep.equal(counts);
  });

  it('keeps the positions of stored jobs, and orders a new priority among them', async () => {
    await app.openQueue('mail').add('priority 100', {}, { priority: 100 });
    for (const name of ['lifo', 'plain', 'priority 20', 'priority 100', 'priority 500', 'priority 2000000'])
      expect(await takeFrom('mail')).to.include({ name });
  });

  it("keeps a second database's queue apart from the queue of the same name", async () => {
    // Only a backend that has its own client separates databases.
    const factory = createBullMQBackend(released.connectOptions);
    const other = new ScenarioApp({ library: bullmq, factory, connection: { db: 2 } });
    try {
      expect(namesOf(await other.openQueue('mail').getWaiting())).to.deep.equal(['other database']);
    } finally {
      await other.close();
    }
  });

  it('finishes an open flow', async () => {
    expect(await app.openQueue('video').getJobState('video-1')).to.equal('waiting-children');
    await (await takeFrom('parts'))?.moveToCompleted('second', TOKEN, false);
    const values = await (await takeFrom('video'))?.getChildrenValues();
    expect(Object.values(values ?? {})).to.have.members(['first', 'second']);
  });

  it('preserves all children of a flow that was added in stages', async () => {
    const parent = await app.openQueue('index').getJob('index-1');
    expect(await parent?.getDependenciesCount()).to.include({ unprocessed: 1200 });
  });

  it('continues a job scheduler', async () => {
    const digest = app.openQueue('digest');
    await digest.promoteJobs();
    expect((await takeFrom('digest'))?.data).to.deep.equal({ n: 1 });
    expect(await digest.getDelayedCount()).to.equal(1);
  });
}
