/** Tests that waiting causes neither log entries nor reads, and that the waiting calls still notice their events. */
import { expect } from 'chai';
import type { WorkOptions } from '../../../../protocol/client/queues/types.js';
import { PREFETCH_TIMES_MS } from '../../../../protocol/client/queues/workers/prefetched-jobs.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { patch } from '../../../support/stub.js';
import { expectFailure, waitForLeader } from '../scenario-helpers.js';
import { DisruptedCluster, ErrorLog } from './long-running-fixture.js';

/** Long enough for every client to have opened its waits and subscriptions. */
const SETTLE_MS = 10_000;
const IDLE_MS = 130_000;
const COUNT = 300;

describe('the cost of waiting', () => {
  let cluster: DisruptedCluster;
  let client: Cluster;
  let errors: ErrorLog;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const many = <T>(start: (name: string) => T) => Array.from({ length: COUNT }, (_, i) => start(`name${i}`));

  function totals() {
    const nodes = cluster.ids.filter((id) => cluster.isUp(id));
    const applied = (group: string) => Math.max(...nodes.map((id) => cluster.replica(id, group)?.applied ?? 0));
    const reads = nodes.flatMap((id) => cluster.node(id).groups.readCounts.rows());
    return {
      entries: cluster.groups.reduce((sum, group) => sum + applied(group), 0),
      reads: reads.reduce((sum, { count }) => sum + count, 0),
    };
  }

  /** Returns the log entries and reads of the whole cluster from the start of `action` until `ms` after its end. */
  async function costOf(ms: number, action: () => unknown = () => {}) {
    const before = totals();
    await action();
    await cluster.advance(ms);
    const after = totals();
    return { entries: after.entries - before.entries, reads: after.reads - before.reads };
  }

  async function expectNoIdleCost(): Promise<void> {
    await cluster.advance(SETTLE_MS);
    expect(await costOf(IDLE_MS)).to.deep.equal({ entries: 0, reads: 0 });
    expect(errors.codes).to.deep.equal([]);
  }

  beforeEach(async () => {
    cluster = await DisruptedCluster.open();
    client = await cluster.connectAsAnn();
    errors = new ErrorLog();
  });
  afterEach(() => cluster.closeWorkers());

  describe('of registered keys', () => {
    const register = () =>
      run(Promise.all(many((key) => client.cache().register(key, 1, { onError: errors.onError }))));
    const deleteKey = () => run(cluster.operator.cache().delete('name7'));

    it('is zero', async () => {
      await register();
      await expectNoIdleCost();
    });

    it('is zero for long keys, and keeps the connections open', async () => {
      const padding = '€'.repeat(100);
      await run(Promise.all(many((key) => client.cache().register(key + padding, 1, { onError: errors.onError }))));
      await expectNoIdleCost();
    });

    it('is one subscription per 256 keys after a failover, which still reports a deleted key', async () => {
      await register();
      await cluster.advance(SETTLE_MS);
      cluster.kill('n1');
      const before = totals().reads;
      await waitForLeader(cluster);
      await cluster.advance(SETTLE_MS);
      // Nodes reject the attempts to reopen until the election has ended.
      expect(totals().reads - before).to.be.below(30);
      await deleteKey();
      await cluster.until(() => errors.codes.length > 0, SETTLE_MS);
      expect(errors.codes).to.deep.equal(['CONFLICT']);
    });

    it('does not delay the report of a second deletion for a client with many keys', async () => {
      await register();
      await run(Promise.all(many((key) => client.cache().register(`${key}b`, 1))));
      await cluster.advance(SETTLE_MS);
      for (let i = 1; i <= 4; i++) {
        await run(cluster.operator.cache().delete(`name${i}`));
        await cluster.until(() => errors.codes.length === i, 3100);
      }
    });

    it('is one check if one key is deleted, and none if a key is updated or closed', async () => {
      const [updated, closed] = await register();
      await cluster.advance(SETTLE_MS);
      expect((await costOf(SETTLE_MS, () => run(Promise.resolve(updated?.update(2))))).reads).to.equal(0);
      expect((await costOf(SETTLE_MS, () => run(Promise.resolve(closed?.close())))).reads).to.equal(2);
      expect((await costOf(SETTLE_MS, deleteKey)).reads).to.equal(3);
      expect(errors.codes).to.deep.equal(['CONFLICT']);
    });

    it('includes no check of the keys that the close of their client deletes', async () => {
      await register();
      await cluster.advance(SETTLE_MS);
      expect((await costOf(SETTLE_MS, () => run(client.close()))).reads).to.equal(0);
      expect(errors.codes).to.deep.equal([]);
    });

    it('is zero for the other keys after the permission for one is revoked', async () => {
      await run(client.cache().register('other', 1, { onError: errors.onError }));
      await register();
      await cluster.advance(SETTLE_MS);
      await cluster.grant([['write', 'key', 'name*']]);
      await cluster.until(() => errors.codes.length > 0, SETTLE_MS);
      await cluster.advance(SETTLE_MS);
      expect([errors.distinctCodes, (await costOf(SETTLE_MS)).reads]).to.deep.equal([['FORBIDDEN'], 0]);
    });

    it('is a periodic read on a node without the subscription, which reports a deleted key', async () => {
      const machine = cluster.replica('n1', 's0')?.machine;
      if (machine !== undefined) patch(machine, { changeFeedOf: () => undefined });
      await register();
      await cluster.advance(SETTLE_MS);
      expect((await costOf(SETTLE_MS)).reads).to.be.within(COUNT, 3 * COUNT);
      await deleteKey();
      await cluster.until(() => errors.codes.length > 0, SETTLE_MS);
      expect(errors.codes).to.deep.equal(['CONFLICT']);
    });

    it('uses a read that fails in a log entry, as it does on a replica of release 0.6.0', async () => {
      const { fence } = await run(client.lock('fence').acquire());
      const read = client.read('line.unbound', [1, ['k']], { group: 's0', fence });
      expect((await expectFailure(cluster, read)).code).to.equal('UNKNOWN_COMMAND');
    });
  });

  describe('of workers', () => {
    let handled: unknown[];
    const work = (
      name: string,
      options: Partial<WorkOptions> = {},
      handler = (job: unknown): unknown => void handled.push(job),
    ) =>
      client.queue(name).work(handler, { signals: false, onFailure: ({ error }) => errors.onError(error), ...options });
    const produce = (job = 'job') => run(cluster.operator.queue('name7').produce(job));
    beforeEach(() => {
      handled = [];
    });

    for (const options of [{}, { concurrency: 5 }, { prefetch: 16 }])
      it(`is zero with the options ${JSON.stringify(options)}, and a job then runs on its first delivery`, async () => {
        const deliveries: number[] = [];
        void many((name) =>
          client.queue(name).work((_, task) => void deliveries.push(task.deliveries), { signals: false, ...options }),
        );
        await cluster.advance(PREFETCH_TIMES_MS.longPoll);
        await expectNoIdleCost();
        await produce();
        await cluster.advance(1000);
        expect(deliveries).to.deep.equal([1]);
      });

    it('is two entries for a lone job: the add, and one command that confirms, acknowledges and waits', async () => {
      void work('name7');
      await produce();
      await cluster.advance(SETTLE_MS);
      expect(await costOf(SETTLE_MS, produce)).to.deep.equal({ entries: 2, reads: 0 });
    });

    it('lets no job go to a worker whose handler has blocked the event loop for over 30 s', async () => {
      const stuck = await cluster.result(cluster.client('stuck', { ttl_ms: 60_000 }));
      const options = { signals: false, concurrency: 2, onFailure() {} };
      await run(stuck.queue('name7').settings({ visibility_ms: 600_000 }));
      stuck.queue('name7').work(() => new Promise(() => {}), options);
      await produce('first');
      await cluster.advance(1000);
      cluster.processOf('stuck').blockEventLoop();
      void work('name7');
      await cluster.advance(31_000);
      await produce('second');
      await cluster.advance(1000);
      expect(handled).to.deep.equal(['second']);
    });
  });

  it('is zero for the leaders, candidates and observers of elections', async () => {
    for (const candidate of [client, await cluster.connectAsAnn()])
      many(
        (name) =>
          void candidate
            .election(name)
            .campaign(1, { onError: errors.onError })
            .catch(() => {}),
      );
    await run(Promise.all(many((name) => client.election(name).observe({ onError: errors.onError }).ready)));
    await expectNoIdleCost();
  });

  it('is zero for the holders of locks, who still learn of a revocation', async () => {
    const [lock] = await run(Promise.all(many((name) => client.lock(name).acquire())));
    await expectNoIdleCost();
    await cluster.grant([['read', 'all', '*']]);
    await cluster.until(() => lock?.signal.aborted === true, SETTLE_MS);
  });

  it('is zero for watches', async () => {
    await run(Promise.all(many((name) => client.cache().watch(name, { onError: errors.onError }).ready)));
    await expectNoIdleCost();
  });

  it('is zero for job event listeners and waits for results', async () => {
    const listen = async (name: string) => {
      const queue = client.queue(name);
      await queue.settings({ keep_ms: 2 * IDLE_MS });
      await queue.listen(() => {}, { onError: errors.onError });
      const { id } = await queue.produce('job');
      queue.awaitResult(id, { wait_ms: 2 * IDLE_MS }).catch(errors.onError);
    };
    await run(Promise.all(many(listen)));
    await expectNoIdleCost();
  });
});
