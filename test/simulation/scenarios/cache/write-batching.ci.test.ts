/** Tests that a client's concurrent writes of keys share a log entry, and that each keeps its own outcome. */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { DiskSpaceGuard } from '../../../../node/replication/groups/disk-space-guard.js';
import { operationNameOf } from '../../../../node/state-machine/explain.js';
import { KEY_PRESSURE } from '../../../../node/storage/disk-reserve.js';
import { KEY_BATCH_RECHECK_MS } from '../../../../protocol/client/session/lanes/key-batch-support.js';
import { ROUND_WRITES_MIN } from '../../../../protocol/client/session/lanes/write-round.js';
import type { Cluster, SetOptions } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import { patch } from '../../../support/stub.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import {
  EnqueueLoad,
  leaderOf,
  makeLeader,
  runUntilCompacted,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  waitForConvergence,
} from '../scenario-helpers.js';

const LONG = { timeout_ms: 30_000 };

describe('client batching of writes of keys', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let operator: Cluster;
  let logStart: number;

  async function start(prepare = () => {}, options: ConstructorParameters<typeof SimulatedCluster>[1] = {}) {
    cluster = new SimulatedCluster(1, options);
    prepare();
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a', { ttl_ms: 60_000 }));
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await warmUp();
  }

  /** A client's first concurrent writes are sent alone. */
  async function warmUp(): Promise<void> {
    await outcomesOf(set('warm', 1), set('warm', 2));
    await cluster.advance(100);
    logStart = cluster.raftChecker.entries('s0').length;
  }

  const writeEntries = () =>
    cluster.raftChecker
      .entries('s0')
      .slice(logStart)
      .map(({ entry }) => operationNameOf(entry))
      .filter((name) => ['line.batch', 'line.write', 'line.update', 'line.increment'].includes(name));
  const set = async (key: string, value: unknown, options?: SetOptions) =>
    (await client.cache().set(key, value, options)).version;
  const get = (key: string) => cluster.result(client.cache().get(key));
  const outcomesOf = (...calls: Promise<unknown>[]) =>
    cluster.result(
      Promise.all(
        calls.map((call) => call.catch(({ code, definite }: ConcordError) => (definite ? code : `${code}?`))),
      ),
    );
  const pendingCount = () => cluster.replica(leaderOf(cluster), 's0')?.machine.pendingCount(client.session.id);

  /** Takes a cache line and ignores its recall, until the returned function is called. */
  async function hold(key: string): Promise<() => Promise<unknown>> {
    const holder = await cluster.result(cluster.client('holder', { ttl_ms: 2500 }));
    const [grant] = (await cluster.result(holder.command('line.take', [TAKE_MODE.S, 0], { key }))).value;
    return () => cluster.result(holder.command('line.give', [[key, grant, HELD_LINE_STATE.I, 0, null]], { key }));
  }

  const SECRET = `ann@sim/${'x'.repeat(43)}`;
  const allowKeys = (pattern: string) =>
    cluster.result(operator.command('user.set', ['ann', [['write', 'key', pattern]], 0, hashSecret(SECRET), 0]));

  /** Starts a cluster whose client can write only the keys that begin with `w`. */
  async function startAsUser(): Promise<void> {
    await start(() => patch(cluster.network, { hasCertificates: true }));
    operator = client;
    await allowKeys('w*');
    client = await cluster.result(
      cluster.client('ann', {}, { user: 'ann', secret: () => Buffer.from(SECRET), trust: null }),
    );
    await warmUp();
  }

  /** Returns the distinct error codes of the calls. */
  const errorsOf = async (calls: Promise<unknown>[]) => [
    ...new Set((await outcomesOf(...calls)).filter((outcome) => typeof outcome === 'string')),
  ];

  it('sends writes from separate callbacks, with different options, as one command', async () => {
    await start();
    const cache = client.cache();
    const calls = [
      () => set('a', 1, { expire_ms: 9000, evictable: true, timeout_ms: 700 }),
      () => set('a', 2),
      () => set('b', 1, { signal: new AbortController().signal }),
      () => cache.increment('c', 5),
      () => cache.delete('b').then(({ version }) => version),
      () => cache.setMany([['d', 1]]),
    ].map((call) => new Promise((resolve) => cluster.processOf('a').defer(() => resolve(call()))));
    expect(await outcomesOf(...calls)).to.deep.equal([1, 2, 1, 5, 2, undefined]);
    expect(writeEntries()).to.deep.equal(['line.batch']);
  });

  it('sends a lone, a large and a fenced write alone, in call order', async () => {
    await start();
    const fence = 'lock:1';
    await outcomesOf(set('k', 0));
    const calls = [set('k', 1), set('k', 2), set('k', 'x'.repeat(70_000)), set('k', 4, { fence }), set('k', 5)];
    expect(await outcomesOf(...calls)).to.deep.equal([2, 3, 4, 5, 6]);
    expect(writeEntries().join(' ').replaceAll('line.', '')).to.equal('write batch write write write');
  });

  it('sends a lone increment in the event loop iteration of its call', async () => {
    await start();
    const call = client.cache().increment('c');
    const later = new Promise((resolve) => cluster.processOf('a').defer(() => resolve(set('k', 1))));
    await outcomesOf(call, later);
    expect(writeEntries()).to.deep.equal(['line.increment', 'line.write']);
  });

  it("returns the key's current value in the error of a conflict", async () => {
    await start();
    const large = 'x'.repeat(800_000);
    await outcomesOf(set('small', 'v'), set('large', large));
    const calls = ['large', 'small', 'large'].map((key) =>
      set(key, 1, { ifVersion: 0 }).catch(({ details }: ConcordError) => details['value']),
    );
    expect(await outcomesOf(...calls)).to.deep.equal([large, 'v', large]);
  });

  it('sends conditional writes alone', async () => {
    await start();
    const cache = client.cache();
    await outcomesOf(set('a', 1), set('b', 1));
    await outcomesOf(
      cache.update('a', () => 2),
      cache.update('b', () => 2),
    );
    await outcomesOf(set('c', 1, { ifVersion: 0 }), cache.cas('a', 2, 3), cache.delete('b', { ifVersion: 2 }));
    expect(writeEntries().join(' ').replaceAll('line.', '')).to.equal('batch update update write write write');
  });

  it('completes later writes after more conflicts with a large value than a session can leave unconfirmed', async () => {
    await start();
    await outcomesOf(set('large', 'x'.repeat(100_000)));
    const conflicts = errorsOf(Array.from({ length: 300 }, () => set('large', 1, { ifVersion: 0, ...LONG })));
    const later = Promise.all([set('large', 2, LONG), set('other', 1, LONG)]).catch(({ code }: ConcordError) => code);
    expect([await conflicts, await outcomesOf(later)]).to.deep.equal([['CONFLICT'], [[2, 1]]]);
  });

  it('completes the writes that follow conflicts with large values if the client closes', async () => {
    await start();
    const keys = Array.from({ length: 16 }, (_, i) => `k${i}`);
    for (const key of keys) await outcomesOf(set(key, 'x'.repeat(800_000)));
    const calls = [...keys.map((key) => set(key, 1, { ifVersion: 0 })), set('k9', 2, { ifVersion: 1 })];
    const outcomes = Promise.all(calls.map((call) => call.catch(({ code }: ConcordError) => code)));
    await cluster.result(client.close());
    expect(await outcomes).to.deep.equal([...keys.map(() => 'CONFLICT'), 2]);
  });

  it('completes a burst of more writes than can wait, if their key is in a near cache', async () => {
    await start();
    const reader = await cluster.result(cluster.client('reader'));
    await outcomesOf(reader.nearCache().get('warm'));
    expect(await errorsOf(Array.from({ length: 9000 }, (_, i) => set('warm', i, LONG)))).to.deep.equal([]);
  }).timeout(20_000);

  describe('if the work budget defers writes', () => {
    beforeEach(() => start(undefined, { limits: { work_rows_max: 1 } }));

    it('completes a burst of more writes than can wait', async () => {
      expect(
        await errorsOf(Array.from({ length: 9000 }, (_, i) => set(`k${i}`, i, { timeout_ms: 300_000 }))),
      ).to.deep.equal([]);
    }).timeout(30_000);

    for (const [moment, isAnswered] of [
      ['before', false],
      ['after', true],
    ] as const)
      it(`completes them and a later single write if the client closes ${moment} the response to their batch`, async () => {
        const versions = Array.from({ length: 41 }, (_, i) => i + 1);
        const calls = versions.map((version) => set('k', 1, version === 41 ? { ifVersion: 40 } : {}));
        const outcomes = Promise.all(calls.map((call) => call.catch(({ code }: ConcordError) => code)));
        if (isAnswered) await outcomesOf(...calls.slice(0, 2));
        await cluster.result(client.close());
        expect(await outcomes).to.deep.equal(versions);
      });
  });

  it('completes a write that waits for a recall if the client closes', async () => {
    await start();
    await hold('held');
    const held = set('held', 1, LONG).catch(({ code }: ConcordError) => code);
    await outcomesOf(set('free', 1));
    await cluster.result(client.close());
    expect(await held).to.equal(1);
  });

  it('completes the other writes while a key is recalled, and keeps the order of the writes of that key', async () => {
    await start();
    const release = await hold('held');
    const [first, free, second] = [set('held', 1), set('free', 1), set('held', 2)];
    expect(await outcomesOf(free)).to.deep.equal([1]);
    const later = [set('held', 3), set('free', 2)];
    await cluster.advance(100);
    await release();
    expect(await outcomesOf(first, second, ...later)).to.deep.equal([1, 2, 3, 2]);
    await cluster.advance(100);
    expect([writeEntries(), pendingCount()]).to.deep.equal([['line.batch', 'line.batch'], 0]);
  });

  it('cancels a waiting write at its own deadline or signal, also before the response to its batch', async () => {
    await start();
    const release = await hold('held');
    const [inFlight, waiting] = [new AbortController(), new AbortController()];
    const calls = [
      set('held', 1, { signal: inFlight.signal }),
      set('held', 2, { signal: waiting.signal }),
      set('held', 3, { timeout_ms: 200 }),
    ];
    const kept = set('held', 4);
    cluster.processOf('a').defer(() => inFlight.abort());
    cluster.processOf('a').after(100, () => waiting.abort());
    expect(await outcomesOf(...calls)).to.deep.equal(['CANCELLED?', 'CANCELLED?', 'TIMEOUT?']);
    await cluster.advance(100);
    await release();
    expect(await outcomesOf(kept)).to.deep.equal([1]);
    await cluster.advance(100);
    expect([await get('held'), pendingCount()]).to.deep.equal([4, 0]);
  });

  it('cancels the waiting writes of a batch whose calls were all aborted in flight', async () => {
    await start();
    const release = await hold('held');
    const controller = new AbortController();
    const calls = [1, 2].map((value) => set('held', value, { signal: controller.signal }));
    cluster.processOf('a').defer(() => controller.abort());
    expect(await outcomesOf(...calls)).to.deep.equal(['CANCELLED?', 'CANCELLED?']);
    await cluster.advance(200);
    await release();
    expect([await get('held'), pendingCount()]).to.deep.equal([undefined, 0]);
  });

  it('gets the outcome of a waiting write from a new leader', async () => {
    await start();
    const release = await hold('held');
    const [held, free] = [set('held', 1, LONG), set('free', 1)];
    await outcomesOf(free);
    await makeLeader(cluster, 'n2', 's0');
    await release();
    expect(await outcomesOf(held)).to.deep.equal([1]);
  });

  it('gets the outcome of a waiting write if the first command at a new leader is a batch with a forbidden write', async () => {
    await startAsUser();
    await makeLeader(cluster, 'n2', 's0');
    await cluster.advance(500);
    const release = await hold('w1');
    const held = set('w1', 1);
    expect(await outcomesOf(set('secret', 1))).to.deep.equal(['FORBIDDEN']);
    await release();
    expect(await outcomesOf(held)).to.deep.equal([1]);
  });

  it('applies waiting writes once and in order after all nodes have restarted', async () => {
    await start();
    const release = await hold('held');
    const calls = [set('held', 1, LONG), set('held', 2, LONG)];
    await outcomesOf(set('free', 1));
    for (const id of cluster.ids) cluster.kill(id);
    cluster.start(...cluster.ids);
    await cluster.until(() => leaderOf(cluster) !== '' && pendingCount() === 2, STEP_TIMEOUT_MS);
    await release();
    expect(await outcomesOf(...calls)).to.deep.equal([1, 2]);
    await cluster.advance(100);
    expect([await get('held'), pendingCount(), writeEntries()[0]]).to.deep.equal([2, 0, 'line.batch']);
  });

  it('gets the outcomes of waiting writes from a leader that has received them in a snapshot', async () => {
    await start(undefined, SMALL_BUDGETS);
    const release = await hold('held');
    cluster.kill('n3');
    const calls = [set('held', 1, { timeout_ms: 300_000 }), set('held', 2, { timeout_ms: 300_000 })];
    await outcomesOf(set('free', 1));
    expect(writeEntries()).to.deep.equal(['line.batch']);
    const load = new EnqueueLoad(cluster, await cluster.result(cluster.client('load')));
    await runUntilCompacted(cluster, load, 'n3', cluster.replica('n1', 's0')?.raft.log.last ?? 0);
    await load.stop();
    cluster.start('n3');
    expect(await waitForConvergence(cluster)).to.equal(true);
    await makeLeader(cluster, 'n3', 's0');
    expect([cluster.faultCounts.has('snapshot installed'), pendingCount()]).to.deep.equal([true, 2]);
    await release();
    expect(await outcomesOf(...calls)).to.deep.equal([1, 2]);
    await cluster.advance(100);
    expect([await get('held'), pendingCount()]).to.deep.equal([2, 0]);
  });

  it('fails only the waiting write whose permission is revoked', async () => {
    await startAsUser();
    const releases = [await hold('w1'), await hold('w2')];
    const [revoked, kept] = [set('w1', 1, LONG), set('w2', 1, LONG)];
    await outcomesOf(set('w3', 1));
    const outcome = revoked.catch(({ code }: ConcordError) => code);
    await allowKeys('w2');
    expect(await outcomesOf(outcome)).to.deep.equal(['FORBIDDEN']);
    for (const release of releases) await release();
    expect(await outcomesOf(kept, operator.cache().get('w1'))).to.deep.equal([1, undefined]);
    await cluster.advance(100);
    expect([writeEntries(), pendingCount()]).to.deep.equal([['line.batch'], 0]);
  });

  it('gets the outcome of a write that has waited, if the response to its batch was lost', async () => {
    await start();
    const release = await hold('held');
    const calls = [set('held', 1, LONG), set('free', 1, LONG)];
    await cluster.until(() => writeEntries().length > 0, STEP_TIMEOUT_MS);
    cluster.processOf('a').pause();
    cluster.kill('n1');
    await release();
    cluster.processOf('a').resume();
    expect(await outcomesOf(...calls)).to.deep.equal([1, 1]);
  });

  it('invalidates a near cache and notifies a watch before the writes complete', async () => {
    await start();
    const reader = await cluster.result(cluster.client('reader'));
    const near = reader.nearCache();
    const watch = reader.cache().watch('b')[Symbol.asyncIterator]();
    await outcomesOf(set('a', 1));
    await outcomesOf(near.get('a'));
    expect(near.peek('a')).to.equal(1);
    const change = (async () => {
      for (;;) if ((await watch.next()).value?.value === 2) return 'seen';
    })();
    await outcomesOf(set('a', 2), set('b', 2));
    expect([near.peek('a'), await cluster.result(change)]).to.deep.equal([undefined, 'seen']);
    expect(writeEntries()).to.deep.equal(['line.write', 'line.batch']);
  });

  it('rejects only the forbidden writes of a batch', async () => {
    await startAsUser();
    expect(await outcomesOf(set('w1', 1), set('secret', 1), set('w1', 2))).to.deep.equal([1, 'FORBIDDEN', 2]);
    expect(writeEntries()).to.deep.equal(['line.batch']);
  });

  it('rejects a write of a key of another shard', async () => {
    await start(undefined, { shards: 2 });
    const stray = ['a', 'b', 'c', 'd'].find((key) => client.groupOf(key) !== client.groupOf('k')) as string;
    const commands = [0, 1].map((key) => [key, 83, Buffer.from([0x93, 0xc0, 0, 0xc0])] as [number, number, Buffer]);
    const { value } = await cluster.result(client.command('line.batch', [['k', stray], commands], { key: 'k' }));
    expect(value[1].map(([position, code]) => [position, code])).to.deep.equal([[1, 'INVALID']]);
  });

  it('accepts the deletions of a batch on a full disk', async () => {
    await start(undefined, { segment_bytes: 64 << 10 });
    for (const id of cluster.ids) cluster.disk(id).faults.setFreeSpace(0);
    const produce = () => client.queue('jobs').produce('x'.repeat(1000));
    while ((await outcomesOf(produce()))[0] !== 'NO_SPACE');
    const deletion = client.cache().delete('warm');
    expect(
      await outcomesOf(
        set('a', 1),
        deletion.then(({ version }) => version),
      ),
    ).to.deep.equal(['NO_SPACE', 3]);
    expect(writeEntries()).to.deep.equal(['line.batch']);
  });

  describe('if the remaining disk space is kept for queues', () => {
    const { keyPressureOf } = DiskSpaceGuard.prototype;
    const setPressure = (level: number) => patch(DiskSpaceGuard.prototype, { keyPressureOf: () => level });
    afterEach(() => patch(DiskSpaceGuard.prototype, { keyPressureOf }));

    it('rejects only the writes that add data', async () => {
      await start();
      setPressure(KEY_PRESSURE.noGrowth);
      expect(await outcomesOf(set('new', 1), set('warm', 3), set('warm', 'longer'))).to.deep.equal([
        'NO_SPACE',
        3,
        'NO_SPACE',
      ]);
      expect(writeEntries()).to.deep.equal(['line.batch']);
    });

    it('counts a rejected write under its own operation', async () => {
      await start();
      setPressure(KEY_PRESSURE.noGrowth);
      await outcomesOf(set('new', 1), set('warm', 3));
      const rows = cluster.replica('n1', 's0')?.counts.commands.rows();
      expect(rows?.filter(({ outcome }) => outcome === 'refused')).to.deep.equal([
        { operation: 'line.write', outcome: 'refused', count: 1 },
      ]);
    });

    it('rejects only the writes that add data if the space ends while their batch waits at the leader', async () => {
      await start();
      setPressure(KEY_PRESSURE.backlog);
      const calls = [set('new', 1), set('warm', 3), set('warm', 'x'.repeat(70_000)), set('warm', 4)];
      await cluster.advance(50);
      setPressure(KEY_PRESSURE.noGrowth);
      expect(await outcomesOf(...calls)).to.deep.equal(['NO_SPACE', 3, 'NO_SPACE', 4]);
    });
  });

  describe('after a round of many writes', () => {
    const sendRound = (key: string) => Array.from({ length: ROUND_WRITES_MIN }, (_, i) => set(key, i, LONG));
    const setLater = (delay_ms: number, key: string) =>
      new Promise((resolve) => cluster.processOf('a').after(delay_ms, () => resolve(set(key, 1))));

    it('collects the writes of later event loop iterations until the response', async () => {
      await start();
      for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: 3 });
      await outcomesOf(...sendRound('a'), setLater(1, 'b'), setLater(2, 'c'));
      expect(writeEntries()).to.deep.equal(['line.batch', 'line.batch']);
    });

    it('sends a later write although the round has no response', async () => {
      await start();
      for (const id of ['n2', 'n3']) cluster.pause(id);
      const lastIndex = () => cluster.replica('n1', 's0')?.raft.log.last ?? 0;
      const calls = sendRound('a');
      await cluster.advance(20);
      const before = lastIndex();
      calls.push(set('b', 1, LONG));
      await cluster.advance(50);
      expect(lastIndex()).to.equal(before + 1);
      for (const id of ['n2', 'n3']) cluster.resume(id);
      await outcomesOf(...calls);
    });
  });

  describe('during a rolling upgrade', () => {
    const startWithOlderMember = () =>
      start(() => {
        cluster.machine('n3').entriesVersion = OLDEST_PEER_ENTRY_VERSION;
      });

    it('sends single writes until the last member is upgraded', async () => {
      await startWithOlderMember();
      expect(await outcomesOf(set('k', 1), set('k', 2))).to.deep.equal([1, 2]);
      expect(writeEntries()).to.deep.equal(['line.write', 'line.write']);
      cluster.kill('n3');
      cluster.machine('n3').entriesVersion = NEWEST_ENTRY_VERSION;
      cluster.start('n3');
      await cluster.advance(STEP_TIMEOUT_MS);
      await warmUp();
      expect(await outcomesOf(set('k', 3), set('k', 4))).to.deep.equal([3, 4]);
      expect(writeEntries()).to.deep.equal(['line.batch']);
    });

    it('sends single writes while a member of the previous release is down', async () => {
      await startWithOlderMember();
      cluster.kill('n3');
      await cluster.advance(KEY_BATCH_RECHECK_MS);
      await warmUp();
      expect(await outcomesOf(set('k', 1), set('k', 2))).to.deep.equal([1, 2]);
      expect(writeEntries()).to.deep.equal(['line.write', 'line.write']);
    });
  });
});
