/** Tests that the queue commands of one event loop iteration share a log entry, and that each keeps its own outcome. */
import { expect } from 'chai';
import { QUEUE_LIMITS } from '../../../../node/services/queues/core/limits.js';
import { operationNameOf } from '../../../../node/state-machine/explain.js';
import type { Cluster, Message } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { patch } from '../../../support/stub.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { drainQueue, expectFailure, leaderOf, makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

describe('client batching of queue commands', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let logStart: number;

  async function start(prepare = () => {}, options: ConstructorParameters<typeof SimulatedCluster>[1] = {}) {
    cluster = new SimulatedCluster(1, options);
    prepare();
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a', { ttl_ms: 60_000 }));
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.result(client.queue('first').produce(0));
    logStart = cluster.raftChecker.entries('s0').length;
  }

  const queueEntries = () =>
    cluster.raftChecker
      .entries('s0')
      .slice(logStart)
      .map(({ entry }) => operationNameOf(entry))
      .filter((name) => name.startsWith('queue.'));
  const produce = async (body: unknown, options = {}, queue = 'jobs') =>
    (await client.queue(queue).produce(body, options)).id;
  const outcomesOf = (...calls: Promise<unknown>[]) =>
    cluster.result(
      Promise.all(
        calls.map((call) => call.catch(({ code, definite }: ConcordError) => (definite ? code : `${code}?`))),
      ),
    );
  const consumeTwo = async (from = client) => {
    await outcomesOf(produce('a'), produce('b'));
    return (await cluster.result(from.queue('jobs').consume({ n: 2 }))) as [Message, Message];
  };

  it('sends calls from separate callbacks, with any options and for several queues, as one command', async () => {
    await start();
    const [first, second] = await consumeTwo();
    logStart = cluster.raftChecker.entries('s0').length;
    const calls = [
      () => produce('c', { dedup: 'key', priority: 9, timeout_ms: 700 }),
      () => produce('d', { group: 'g' }, 'mail'),
      () => first.extend(5000),
      () => first.ack({ result: 1 }),
      () => produce('e', { dedup: 'key', signal: new AbortController().signal }),
      () => second.nack({ release: true }),
      () => client.queue('mail').enqueue('f'),
    ].map((call) => new Promise((resolve) => cluster.processOf('a').defer(() => resolve(call()))));
    expect(await outcomesOf(...calls)).to.deep.equal([
      3,
      1,
      5000,
      { late: false },
      3,
      { state: 'ready', again_ms: 0 },
      2,
    ]);
    expect(queueEntries()).to.deep.equal(['queue.batch']);
  });

  it('runs batched calls in call order with other commands and before the client closes', async () => {
    await start();
    const calls = [produce(1), produce(2), client.queue('jobs').purge(), produce(3), produce(4), client.close()];
    expect(await outcomesOf(...calls)).to.deep.equal([1, 2, 2, 3, 4, undefined]);
  });

  it('splits batches at the limits of commands, bytes and queues', async () => {
    await start();
    const large = 'x'.repeat(40_000);
    const calls = [...new Array(1001).fill(0), large, large, 'x'.repeat(70_000)].map((body) => produce(body));
    const spread = Array.from({ length: 66 }, (_, i) => produce(0, {}, `q${i}`));
    expect(await outcomesOf(...calls)).to.deep.equal(calls.map((_, i) => i + 1));
    await cluster.result(Promise.all(spread));
    const sizes = await outcomesOf(...spread.map((_, i) => client.queue(`q${i}`).size()));
    expect(sizes).to.deep.equal(spread.map(() => 1));
    expect(queueEntries().join(' ').replaceAll('queue.', '')).to.equal('batch batch produce produce batch batch');
  });

  it("rejects a call at a full queue with the queue's error and the caller's stack", async () => {
    await start(undefined, { limits: { queue: { ...QUEUE_LIMITS, messages_max: 1 } } });
    async function lateCaller() {
      await produce(2);
    }
    const [accepted, rejected] = [produce(1), lateCaller()];
    const error = await expectFailure(cluster, rejected);
    expect(error).to.deep.include({
      code: 'QUEUE_FULL',
      message: 'queue jobs is full (maximum: 1 messages): process or purge jobs, or raise its setting max_messages',
    });
    expect(error.stack).to.contain('lateCaller');
    expect(await accepted).to.equal(1);
  });

  it('fails an aborted call with a definite error only if its batch was not sent', async () => {
    await start();
    const [early, late] = [new AbortController(), new AbortController()];
    const calls = [
      produce('early', { signal: early.signal }),
      produce('late', { signal: late.signal }),
      produce('kept'),
    ];
    early.abort();
    cluster.processOf('a').defer(() => late.abort());
    expect(await outcomesOf(...calls)).to.deep.equal(['CANCELLED', 'CANCELLED?', 2]);
    expect(await drainQueue(cluster, client.queue('jobs'))).to.deep.equal(['late', 'kept']);
  });

  it('leaves a call out of its unsent batch if the call times out while the cluster is down', async () => {
    await start();
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.advance(100);
    const [short, long] = [produce('short', { timeout_ms: 100 }), produce('long', { timeout_ms: 30_000 })];
    expect(await expectFailure(cluster, short)).to.include({ definite: true });
    cluster.start(...cluster.ids);
    expect(await outcomesOf(long)).to.deep.equal([1]);
    expect(await drainQueue(cluster, client.queue('jobs'))).to.deep.equal(['long']);
  });

  it('resends a batch to a new leader without the call that has timed out', async () => {
    await start();
    cluster.pause('n1');
    const calls = [
      produce(1, { timeout_ms: 30_000 }),
      produce(2, { timeout_ms: 20 }),
      produce(3, { timeout_ms: 30_000 }),
    ];
    expect(await outcomesOf(...calls)).to.deep.equal([1, 'TIMEOUT?', 2]);
    cluster.resume('n1');
    expect(await drainQueue(cluster, client.queue('jobs'))).to.deep.equal([1, 3]);
  });

  it('accepts the acks of a batch on a full disk', async () => {
    await start(undefined, { segment_bytes: 64 << 10 });
    const [first, second] = await consumeTwo();
    for (const id of cluster.ids) cluster.disk(id).faults.setFreeSpace(0);
    while ((await outcomesOf(produce('x'.repeat(1000))))[0] !== 'NO_SPACE');
    const calls = [produce(1), first.ack({ result: 1 }), produce(2), second.ack()];
    expect(await outcomesOf(...calls)).to.deep.equal(['NO_SPACE', { late: false }, 'NO_SPACE', { late: false }]);
    expect(queueEntries().at(-1)).to.equal('queue.batch');
  });

  it('fails a call with NO_SPACE, not VOID, if the response is lost and the disk has space for the retry', async () => {
    await start(undefined, { segment_bytes: 64 << 10 });
    for (const id of cluster.ids) cluster.disk(id).faults.setFreeSpace(0);
    while ((await outcomesOf(produce('x'.repeat(1000))))[0] !== 'NO_SPACE');
    await cluster.advance(100);
    for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: 50 });
    const lastIndex = () => Math.min(...cluster.ids.map((id) => cluster.replica(id, 's0')?.raft.log.last ?? 0));
    const before = lastIndex();
    const calls = Promise.allSettled([produce(1, { timeout_ms: 20_000 }), produce(2, { timeout_ms: 20_000 })]);
    await cluster.until(() => lastIndex() > before, STEP_TIMEOUT_MS);
    cluster.kill(leaderOf(cluster));
    cluster.processOf('a').pause();
    for (const id of cluster.ids) cluster.disk(id).faults.setFreeSpace(2 ** 40);
    await cluster.advance(5000);
    cluster.processOf('a').resume();
    const codes = (await cluster.result(calls)).map((call) => call.status === 'rejected' && call.reason.code);
    expect(codes).to.deep.equal(['NO_SPACE', 'NO_SPACE']);
    expect(queueEntries().slice(-2)).to.deep.equal(['queue.batch', 'queue.batch']);
  });

  it('rejects only the forbidden calls of a batch', async () => {
    await start(() => patch(cluster.network, { hasCertificates: true }));
    const secret = `ann@sim/${'x'.repeat(43)}`;
    await cluster.result(client.command('user.set', ['ann', [['write', 'queue', 'jobs']], 0, hashSecret(secret), 0]));
    client = await cluster.result(
      cluster.client('ann', {}, { user: 'ann', secret: () => Buffer.from(secret), trust: null }),
    );
    const calls = [produce(1), produce(2, {}, 'secret'), produce(3)];
    expect(await outcomesOf(...calls)).to.deep.equal([1, 'FORBIDDEN', 2]);
    expect(queueEntries()).to.deep.equal(['queue.batch']);
  });

  it('delivers consumed messages if a first batch follows the consume while a node is unreachable', async () => {
    await start();
    await outcomesOf(produce('a'));
    cluster.kill('n3');
    client = await cluster.result(cluster.client('b'));
    await outcomesOf(produce('b'));
    const consumed = client.queue('jobs').consume();
    expect(await outcomesOf(produce(1), produce(2))).to.deep.equal([3, 4]);
    expect(await cluster.result(consumed)).to.have.lengthOf(1);
  });
});
