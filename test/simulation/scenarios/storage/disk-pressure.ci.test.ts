/** Tests that accepted jobs finish on full disks: history gives way first, and deliveries stop as the last resort. */

import { expect } from 'chai';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import {
  DISK_BYTES,
  expectResultsToReplaceOldest,
  JOB_COUNT,
  JOBS,
  OTHER,
  RESERVE_BYTES,
  SMALL_FOLLOWER_DISKS,
  startWithDisks,
  VALUE,
} from './disk-pressure-fixture.js';

const SEED = 47;

type Fixture = Awaited<ReturnType<typeof startWithDisks>>;
type Job = ResultOf<'queue.work'>[number];

describe('jobs on full disks', () => {
  let cluster: Fixture['cluster'];
  let client: Fixture['client'];
  let fillOtherQueue: Fixture['fillOtherQueue'];
  let drain: Fixture['drain'];
  let completeAll: Fixture['completeAll'];
  let countsOf: Fixture['countsOf'];

  async function start(...sizes: readonly number[]): Promise<void> {
    ({ cluster, client, fillOtherQueue, drain, completeAll, countsOf } = await startWithDisks(SEED, sizes));
  }

  const failAll = () =>
    drain(JOBS, (id, delivery) =>
      client.command(
        'queue.update',
        [
          ['id', id],
          ['delivery', delivery],
          ['state', [['stack', VALUE]]],
          ['reject', ['failed', '']],
        ],
        { queue: JOBS },
      ),
    );

  for (const [disks, sizes] of Object.entries({
    'one disk': [DISK_BYTES],
    'the disks of both followers': SMALL_FOLLOWER_DISKS,
  }))
    it(`stores large results in place of the oldest ones, on ${disks}`, () =>
      expectResultsToReplaceOldest(SEED, sizes));

  it('drops the chunked results of removed jobs, and keeps the retained jobs of other queues', async () => {
    await start(4 * DISK_BYTES);
    await completeAll(JOBS, null);
    const queue = client.queue(OTHER);
    await cluster.result(queue.settings({ keep_ms: 600_000 }));
    for (let n = 0; n < 100; n++) await cluster.result(queue.produce(n, { keep_completed: 0 }));
    const failures: unknown[] = [];
    const result = Buffer.alloc(400_000, 1);
    const worker = queue.work(() => result, { signals: false, onFailure: ({ error }) => void failures.push(error) });
    for (let i = 0; i < 30 && worker.progress.done < 100; i++) await cluster.advance(1000);
    expect([worker.progress.done, failures, (await countsOf(JOBS)).completed]).to.eql([100, [], JOB_COUNT]);
    await cluster.advance(5000);
    await cluster.result(client.queue(JOBS).enqueue('accepted'));
  });

  /** Completes the jobs with large results, and fetches up to `count` further jobs in the same command. */
  async function work(finished: readonly Job[], count: number): Promise<Job[]> {
    const acks = finished.map(([id, , delivery]) => [id, delivery, VALUE] as const);
    return (await client.command('queue.work', [acks, count, 0, 0, false], { queue: JOBS })).value;
  }

  it('logs each result once if the results of a worker outrun the checkpoints', async () => {
    await start(DISK_BYTES);
    const jobs = await cluster.result(work([], 7));
    await fillOtherQueue();
    const loggedBytes = () => cluster.replica('n1', 's0')?.appliedBytes ?? 0;
    const before = loggedBytes();
    await cluster.result(Promise.all(jobs.map((job) => work([job], 1))));
    expect(Math.floor((loggedBytes() - before) / VALUE.length)).to.equal(jobs.length);
  });

  it('delays a result instead of refusing it if the reserve is exhausted only briefly, each time', async () => {
    await start(DISK_BYTES);
    await fillOtherQueue();
    const { faults } = cluster.disk('n1');
    for (const job of await cluster.result(work([], 2))) {
      await cluster.advance(5000);
      const { free_bytes } = faults;
      faults.setFreeSpace(0);
      await cluster.until(() => cluster.node('n1').state().pressure?.stopped.includes('s0') === true, 5000);
      const outcome = work([job], 0).catch(({ code }: ConcordError) => code);
      await cluster.advance(200);
      faults.setFreeSpace(free_bytes);
      expect(await cluster.result(outcome)).to.deep.equal([]);
    }
  });

  it('stores the result of a worker once another program has freed the disk', async () => {
    await start(DISK_BYTES);
    const { faults } = cluster.disk('n1');
    const queue = client.queue(OTHER);
    const { id } = await cluster.result(queue.produce(1));
    const handler = async () => {
      faults.setFreeSpace(RESERVE_BYTES / 8);
      await new Promise<void>((resolve) => cluster.time.schedule(20_000, resolve, cluster.testProcess));
      return VALUE;
    };
    const worker = queue.work(handler, { signals: false });
    await cluster.advance(40_000);
    const { done } = worker.progress;
    faults.setFreeSpace(DISK_BYTES / 2);
    await cluster.advance(10_000);
    expect(await cluster.result(queue.get(id))).to.deep.include({ result: VALUE, deliveries: 1 });
    expect(done).to.equal(0);
  });

  it('drops only as much history of another shard as the dead letters need, and reports it', async () => {
    await start(DISK_BYTES, DISK_BYTES, DISK_BYTES);
    await fillOtherQueue();
    const completed = await completeAll(OTHER, null);
    expect(await failAll()).to.equal(JOB_COUNT);
    expect(await countsOf(JOBS)).to.include({ dead: JOB_COUNT });
    expect((await countsOf(OTHER)).completed).to.be.within(completed - JOB_COUNT - 5, completed - 1);
    expect(cluster.node('n1').state().pressure?.dropped).to.be.above(0);
  });

  it('stops deliveries if no history is left, also across a restart, until dead letters are purged', async () => {
    await start(DISK_BYTES, DISK_BYTES, DISK_BYTES);
    await fillOtherQueue();
    const dead = await failAll();
    expect(dead).to.be.within(1, JOB_COUNT - 1);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.start(...cluster.ids);
    await cluster.advance(5000);
    expect(await countsOf(JOBS)).to.include({ dead, ready: JOB_COUNT - dead });
    expect(await cluster.result(client.queue(JOBS).why())).to.include({ cause: 'disk-full' });
    expect(cluster.ids.flatMap((id) => cluster.node(id).state().pressure?.stopped)).to.include('s0');
    await cluster.result(client.lock('deploy').acquire());
    await cluster.result(client.queue(JOBS).purge({ state: 'dead' }));
    expect(await completeAll(JOBS, null)).to.equal(JOB_COUNT - dead);
  });

  it('lets a purge wait for checkpoints, because deleted rows need space until they are stored', async () => {
    await start(DISK_BYTES);
    const queue = client.queue(JOBS);
    const count = 4000;
    await cluster.result(queue.settings({ keep_completed: 2 * count }));
    await cluster.result(Promise.all(Array.from({ length: count }, () => queue.enqueue(0))));
    while ((await countsOf(JOBS)).ready > 0)
      await cluster.result(client.command('queue.consume', [500, 0, 0, true], { queue: JOBS }));
    await fillOtherQueue();
    let [isPurged, dirtyBytes] = [false, 0];
    const purging = queue.purge({ state: 'completed' }).finally(() => {
      isPurged = true;
    });
    await cluster.until(() => {
      dirtyBytes = Math.max(dirtyBytes, cluster.replica('n1', 's0')?.machine.dirtyBytes ?? 0);
      return isPurged;
    }, 60_000);
    expect(await purging).to.equal(count + JOB_COUNT);
    expect(dirtyBytes).to.be.below(RESERVE_BYTES / 2);
  });

  it('keeps the history if another program has filled the disk, because dropping it would not help', async () => {
    await start(8 * DISK_BYTES);
    await completeAll(JOBS, null);
    await cluster.result(client.queue(JOBS).enqueue('waiting'));
    cluster.disk('n1').faults.setFreeSpace(0);
    await cluster.advance(15_000);
    expect(await countsOf(JOBS)).to.include({ completed: JOB_COUNT });
  });
});
