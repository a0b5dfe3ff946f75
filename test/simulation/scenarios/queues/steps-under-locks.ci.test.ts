/** Tests the locks of a `withLock()` whose function a step leaves unfinished. */
import { expect } from 'chai';
import type { Cluster, Handler, Task, WorkOptions } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;

describe('a step inside withLock()', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let name: string;
  let count = 0;

  before(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('worker'));
  });
  beforeEach(async () => {
    name = `payments${++count}`;
    await cluster.result(client.queue(name).produce(1, { max_deliver: 1 }));
  });
  after(() => cluster.result(client.close()));

  const wait = (ms: number) => new Promise<void>((resolve) => cluster.testProcess.after(ms, resolve));
  const work = (handler: Handler<unknown>, options?: WorkOptions) =>
    void client
      .queue(name)
      .work(handler, { signals: false, onFailure() {}, ...options })
      .catch(() => {});
  async function countHoldersAfter(ms: number): Promise<number> {
    await cluster.advance(ms);
    return (await cluster.result(client.lock(name).holders())).length;
  }

  const backOff = (task: Task<unknown>) =>
    task.step('charge', () => Promise.reject(new Error()), { max_deliver: 2, backoff_ms: 60_000 });
  const waits: Record<string, (task: Task<unknown>) => Promise<unknown>> = {
    'a sleep': (task) => task.sleep('nap', HOUR_MS),
    'a backoff': backOff,
    children: (task) => task.runChildren('parts', [{ queue: task.queue, body: 2, delay_ms: HOUR_MS }]),
    'a sleep that is refused inside a step': (task) => task.step('outer', async () => await task.sleep('nap', 1)),
  };
  for (const [kind, begin] of Object.entries(waits))
    it(`releases nested locks and aborts their signal at ${kind}`, async () => {
      let signal: AbortSignal | undefined;
      work((_, task) =>
        client.withLock(name, (lock) => {
          signal = lock.signal;
          return client.withLock(name, () => begin(task), { context: lock.context });
        }),
      );
      expect([await countHoldersAfter(1000), signal?.aborted]).to.deep.equal([0, true]);
    });

  it('keeps the lock until a parallel step has ended', async () => {
    work((_, task) =>
      client.withLock(name, () => Promise.all([task.sleep('nap', HOUR_MS), task.step('slow', () => wait(2000))])),
    );
    expect([await countHoldersAfter(1000), await countHoldersAfter(2000)]).to.deep.equal([1, 0]);
  });

  it('keeps the lock only for a parallel step if a sleep inside another step fails the attempt', async () => {
    work((_, task) =>
      client.withLock(name, () =>
        Promise.all([task.step('slow', () => wait(2000)), task.step('outer', async () => await task.sleep('nap', 1))]),
      ),
    );
    expect([await countHoldersAfter(1000), await countHoldersAfter(2000)]).to.deep.equal([1, 0]);
  });

  it('releases the lock if the attempt times out during the backoff of a nested step', async () => {
    work((_, task) => client.withLock(name, () => task.step('outer', async () => await backOff(task))), {
      limit_ms: 2000,
    });
    expect([await countHoldersAfter(1000), await countHoldersAfter(2000)]).to.deep.equal([1, 0]);
  });

  it('keeps the lock under which the worker was started', async () => {
    const running = client.withLock(name, () => {
      work((_, task) => task.sleep('nap', HOUR_MS));
      return wait(2000);
    });
    expect(await countHoldersAfter(1000)).to.equal(1);
    await cluster.result(running);
  });
});
