/** Tests that waiting causes neither log entries nor reads, and that the waiting calls still notice their events. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { patch } from '../support/stub.js';
import { DisruptedCluster, ErrorLog } from './long-running-fixture.js';
import { expectFailure, waitForLeader } from './scenario-helpers.js';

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

    it('is one check if one key is deleted, and none if a key is updated or closed', async () => {
      const [updated, closed] = await register();
      await cluster.advance(SETTLE_MS);
      expect((await costOf(SETTLE_MS, () => run(Promise.resolve(updated?.update(2))))).reads).to.equal(0);
      expect((await costOf(SETTLE_MS, () => run(Promise.resolve(closed?.close())))).reads).to.equal(2);
      expect((await costOf(SETTLE_MS, deleteKey)).reads).to.equal(3);
      expect(errors.codes).to.deep.equal(['CONFLICT']);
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
});
