/**
 * Tests a disk that fills up: commands that need space are rejected early, commands that free space still run, and the
 * node recovers once there is free space.
 */
import { expect } from 'chai';
import { DEFAULT_RAFT_SETTINGS } from '../../../../node/raft/types.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import {
  drainQueue,
  expectFailure,
  leaderOf,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
  waitForFirstCheckpoints,
  waitForLeader,
} from '../scenario-helpers.js';

/**
 * The minimum size of a log segment. A node without disk space reports 'full' once less than a quarter of its segment
 * is left.
 */
const SEGMENT_BYTES = 64 << 10;
const BODY = 'x'.repeat(1000);

describe('a full disk', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let acknowledged: number;

  beforeEach(async () => {
    cluster = await startCluster({ segment_bytes: SEGMENT_BYTES });
    client = await cluster.result(cluster.client('a'));
    acknowledged = 0;
  });

  const enqueue = () => client.queue().enqueue(`${acknowledged} ${BODY}`);
  const fillDisks = (...ids: readonly string[]) => {
    for (const id of ids) cluster.disk(id).faults.setFreeSpace(0);
  };
  const freeDisks = () => {
    for (const id of cluster.ids) cluster.disk(id).faults.heal();
  };
  const spaceStatus = async (id: string) => {
    const { value } = await cluster.result(client.admin('status', {}, { node: id }));
    return (value as { space: string }).space;
  };

  /** Enqueues until a command is rejected, and returns the error. Waits `pause_ms` before each enqueue. */
  async function enqueueUntilRejected(pause_ms = 0): Promise<ConcordError> {
    for (;;) {
      if (pause_ms > 0) await cluster.advance(pause_ms);
      const outcome = await cluster.result(
        enqueue().then(
          () => null,
          (error: ConcordError) => error,
        ),
      );
      if (outcome !== null) return outcome;
      acknowledged++;
      expect(acknowledged, 'enqueues accepted without a rejection').to.be.below(1000);
    }
  }

  it('reports what each node stores, only while its disk lacks space', async () => {
    await cluster.result(client.queue('small').produce(BODY));
    await cluster.result(client.cache().set('key', BODY.repeat(5)));
    await cluster.result(client.files.put('file', Buffer.alloc(7000, 1)));
    await waitForFirstCheckpoints(cluster);
    expect(cluster.node('n1').state()).not.to.have.property('stored');
    fillDisks(...cluster.ids);
    await enqueueUntilRejected();
    await cluster.advance(1000);
    const queues = (await cluster.result(client.queues())).map(({ name, bytes }) => ({ name, bytes }));
    expect(queues[0]?.bytes).to.be.within(acknowledged * BODY.length, acknowledged * BODY.length * 1.1);
    for (const id of cluster.ids) {
      const { stored } = cluster.node(id).state();
      expect(stored?.largest_queues).to.deep.equal(queues);
      expect(stored?.queue_bytes).to.equal(queues.reduce((sum, { bytes }) => sum + Number(bytes), 0));
      expect(stored?.key_bytes).to.be.within(5000, 5500);
      expect(stored?.file_bytes).to.be.within(7000, 7500);
    }
  });

  it('rejects enqueues with a definite NO_SPACE and loses no message', async () => {
    await waitForFirstCheckpoints(cluster);
    fillDisks(...cluster.ids);
    expect(await enqueueUntilRejected()).to.include({ code: 'NO_SPACE', definite: true });
    expect(acknowledged).to.be.above(20);
    expect(await spaceStatus('n1')).to.equal('low');
    expect(await cluster.result(client.queue().size())).to.equal(acknowledged);
  });

  it('serves dequeues in order while it rejects enqueues', async () => {
    fillDisks(...cluster.ids);
    await enqueueUntilRejected();
    for (let n = 0; n < 10; n++) {
      const [message, error] = await Promise.all([
        cluster.result(client.queue().dequeue()),
        expectFailure(cluster, enqueue()),
      ]);
      expect(String(message?.body)).to.match(new RegExp(`^${n} `));
      expect(error).to.include({ code: 'NO_SPACE' });
    }
    expect(await cluster.result(client.queue().size())).to.equal(acknowledged - 10);
  });

  it('allows cache reads and deletes on every node, but rejects cache writes', async () => {
    const cache = client.cache<string>({ durability: 'memory' });
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    for (const key of ['a', 'b', 'c']) await cluster.result(cache.set(key, 'value', { node: 'n1' }));
    fillDisks(...cluster.ids);
    // Pause between enqueues so that all logs fill equally. Otherwise the leader defers replication to one follower,
    // which then writes fewer batches and keeps free space.
    await enqueueUntilRejected(DEFAULT_RAFT_SETTINGS.thrift_ms);
    for (const node of cluster.ids) expect(await cluster.result(cache.get('a', { node })), node).to.equal('value');
    expect(await cluster.result(client.nearCache().get('a'))).to.equal('value');
    for (const node of cluster.ids)
      expect(await expectFailure(cluster, cache.set('a', 'other', { node })), node).to.include({ code: 'NO_SPACE' });
    await cluster.result(cache.delete('a', { node: 'n2' }));
    await cluster.result(cache.delete('b', { node: 'n1' }));
    await cluster.result(cache.delete('c', { durability: 'quorum' }));
    for (const key of ['a', 'b', 'c']) expect(await cluster.result(cache.get(key, { node: 'n3' }))).to.equal(undefined);
  });

  it('lets a newly connected client dequeue', async () => {
    fillDisks(...cluster.ids);
    await enqueueUntilRejected();
    const lateClient = await cluster.result(cluster.client('late'));
    expect(String((await cluster.result(lateClient.queue().dequeue()))?.body)).to.match(/^0 /);
  });

  it('accepts enqueues again automatically once there is free space', async () => {
    fillDisks(...cluster.ids);
    await enqueueUntilRejected();
    freeDisks();
    await cluster.advance(2000);
    expect(await spaceStatus('n1')).to.equal('ok');
    await cluster.result(enqueue());
  });

  /** Enqueues until `condition` returns true. Returns the duration of the slowest enqueue, in ms. */
  async function enqueueUntil(condition: () => boolean | Promise<boolean>): Promise<number> {
    let longest = 0;
    for (let n = 0; !(await condition()); n++) {
      const before = cluster.time.now();
      await cluster.result(enqueue());
      longest = Math.max(longest, cluster.time.now() - before);
      expect(n, 'enqueues without reaching the condition').to.be.below(5000);
    }
    return longest;
  }

  /** Enqueues until n1 has no space for another log entry. */
  const exhaustSpace = () => enqueueUntil(async () => (await spaceStatus('n1')) === 'full');

  it('transfers leadership to a node with free space, without a failed command or an election timeout', async () => {
    const { term } = cluster.replica('n1', 's0')?.raft ?? { term: 0 };
    fillDisks('n1');
    expect(await enqueueUntil(() => leaderOf(cluster) !== 'n1'), 'less than an election timeout').to.be.below(500);
    expect(await spaceStatus('n1')).to.equal('low');
    const leader = await waitForLeader(cluster, 's0', 'n1');
    expect(cluster.replica(leader, 's0')?.raft.term).to.be.at.most(term + 2);
    await waitForLeader(cluster, 'c', 'n1');
    await cluster.advance(10_000);
    expect(leaderOf(cluster), 'leadership does not return to the full node').to.equal(leader);
  });

  it('lets a follower with a full disk catch up once there is free space', async () => {
    fillDisks('n1');
    await exhaustSpace();
    await waitForLeader(cluster, 's0', 'n1');
    for (let n = 0; n < 50; n++) await cluster.result(client.queue().enqueue(n));
    expect(cluster.replica('n1', 's0')?.applied).to.be.below(cluster.replica('n2', 's0')?.applied ?? 0);
    freeDisks();
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
    expect(await spaceStatus('n1')).to.equal('ok');
  });

  it('rejects enqueues but serves dequeues if two of three nodes are low on space', async () => {
    fillDisks('n1', 'n2');
    expect(await enqueueUntilRejected()).to.include({ code: 'NO_SPACE', definite: true });
    expect(await Promise.all(cluster.ids.map(spaceStatus))).to.deep.equal(['low', 'low', 'ok']);
    expect(String((await cluster.result(client.queue().dequeue()))?.body)).to.match(/^0 /);
  });

  it('holds no elections while two of three nodes have full disks, and resumes once there is free space', async () => {
    fillDisks('n1', 'n2');
    await enqueueUntilRejected();
    // Dequeue until there is no space even for dequeue commands.
    while (
      await cluster.result(
        client
          .queue()
          .dequeue({ timeout_ms: 3000 })
          .then(
            () => true,
            () => false,
          ),
      )
    );
    expect([await spaceStatus('n1'), await spaceStatus('n2')]).to.deep.equal(['full', 'full']);
    const terms = () => cluster.ids.map((id) => cluster.replica(id, 's0')?.raft.term);
    const before = terms();
    await cluster.advance(20_000);
    expect(terms(), 'elections would use up the remaining space').to.deep.equal(before);
    freeDisks();
    await cluster.advance(2000);
    await cluster.result(client.queue().enqueue('room', { timeout_ms: 20_000 }));
  });

  it('lets a node with a full disk restart without disrupting the leader, and catch up once there is free space', async () => {
    fillDisks('n1');
    await exhaustSpace();
    await waitForLeader(cluster, 's0', 'n1');
    for (let round = 0; round < 2; round++) {
      cluster.kill('n1');
      await cluster.result(client.queue().enqueue(round));
      cluster.start('n1');
      await cluster.advance(3000);
      expect(cluster.isUp('n1')).to.equal(true);
    }
    const leader = await waitForLeader(cluster, 's0', 'n1');
    const { term } = cluster.replica(leader, 's0')?.raft ?? { term: 0 };
    await cluster.advance(5000);
    expect(cluster.replica(leader, 's0')?.raft.term, 'the full node causes no election').to.equal(term);
    freeDisks();
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
  });

  it('keeps a node running if it cannot write a new member to its identity file, and writes it once there is free space', async () => {
    fillDisks('n1');
    cluster.join('n4');
    await cluster.until(() => cluster.trace.some((line) => line.includes('n4 has joined')), STEP_TIMEOUT_MS);
    await cluster.advance(5000);
    expect(cluster.isUp('n1')).to.equal(true);
    const isPersisted = () => cluster.disk('n1').contents('/n1/identity.json').toString().includes('"n4"');
    expect(isPersisted()).to.equal(false);
    freeDisks();
    await cluster.until(isPersisted, 2000);
  });

  it('loses nothing if all disks fill up completely, and resumes automatically once there is free space', async () => {
    fillDisks(...cluster.ids);
    await enqueueUntilRejected();
    const bodies: unknown[] = [];
    // Dequeue until there is no space even for dequeue commands.
    for (let isDone = false; !isDone;) {
      const call = client.queue().dequeue({ timeout_ms: 3000 });
      await cluster.result(
        call.then(
          (message) => {
            if (message === undefined) isDone = true;
            else bodies.push(message.body);
          },
          () => {
            isDone = true;
          },
        ),
      );
    }
    expect(bodies.length).to.be.above(10);
    await cluster.advance(10_000);
    freeDisks();
    await cluster.until(() => cluster.leaders('s0').length === 1, STEP_TIMEOUT_MS);
    const rest = await drainQueue(cluster, client.queue());
    const numbers = [...bodies, ...rest].map((body) => Number(String(body).split(' ')[0]));
    // One message can be lost with its response, if it was dequeued just as the call timed out.
    expect(acknowledged - numbers.length).to.be.within(0, 1);
    expect([...numbers].sort((a, b) => a - b)).to.deep.equal(numbers);
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
  });
});
