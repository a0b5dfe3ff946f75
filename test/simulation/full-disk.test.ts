/** A disk that fills up: commands that take space are refused in time, commands that free space go on, and everything works again when there is room. */
import { expect } from 'chai';
import { DEFAULT_RAFT_SETTINGS } from '../../node/raft/types.js';
import type { Cluster } from '../../protocol/client/types.js';
import type { ConcordError } from '../../protocol/errors.js';
import type { SimulatedCluster } from './cluster.js';
import { agreed, drained, failure, leaderOf, led, running, SOON_MS } from './words.js';

/** The smallest segment: a quarter of it is the second reserve. */
const SEGMENT_BYTES = 64 << 10;
const BODY = 'x'.repeat(1000);

describe('a full disk', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let acknowledged: number;

  beforeEach(async () => {
    cluster = await running({ segment_bytes: SEGMENT_BYTES });
    client = await cluster.result(cluster.client('a'));
    acknowledged = 0;
  });

  const enqueue = () => client.queue().enqueue(`${acknowledged} ${BODY}`);
  const fill = (...ids: readonly string[]) => {
    for (const id of ids) cluster.disk(id).faults.leave(0);
  };
  const mend = () => {
    for (const id of cluster.ids) cluster.disk(id).faults.heal();
  };
  const space = async (id: string) => {
    const { value } = await cluster.result(client.admin('status', {}, { node: id }));
    return (value as { space: string }).space;
  };

  /** Enqueues until a command is refused, and returns the error. `pause_ms`: before each one. */
  async function refused(pause_ms = 0): Promise<ConcordError> {
    for (;;) {
      if (pause_ms > 0) await cluster.pass(pause_ms);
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

  it('rejects enqueues with a definite NO_SPACE and loses no message', async () => {
    fill(...cluster.ids);
    expect(await refused()).to.include({ code: 'NO_SPACE', definite: true });
    expect(acknowledged).to.be.above(20);
    expect(await space('n1')).to.equal('low');
    expect(await cluster.result(client.queue().size())).to.equal(acknowledged);
  });

  it('serves dequeues in order while it rejects enqueues', async () => {
    fill(...cluster.ids);
    await refused();
    for (let n = 0; n < 10; n++) {
      const [message, error] = await Promise.all([
        cluster.result(client.queue().dequeue()),
        failure(cluster, enqueue()),
      ]);
      expect(String(message?.body)).to.match(new RegExp(`^${n} `));
      expect(error).to.include({ code: 'NO_SPACE' });
    }
    expect(await cluster.result(client.queue().size())).to.equal(acknowledged - 10);
  });

  it('allows cache reads and deletes on every node, but rejects cache writes', async () => {
    const cache = client.cache<string>();
    await cluster.until(() => client.members.every(({ connected }) => connected), SOON_MS);
    for (const key of ['a', 'b', 'c']) await cluster.result(cache.set(key, 'value', { node: 'n1' }));
    fill(...cluster.ids);
    // So that all logs fill alike: a follower that is spared writes fewer batches, and still has room.
    await refused(DEFAULT_RAFT_SETTINGS.thrift_ms);
    for (const node of cluster.ids) expect(await cluster.result(cache.get('a', { node })), node).to.equal('value');
    expect(await cluster.result(client.nearCache().get('a'))).to.equal('value');
    for (const node of cluster.ids)
      expect(await failure(cluster, cache.set('a', 'other', { node })), node).to.include({ code: 'NO_SPACE' });
    await cluster.result(cache.delete('a', { node: 'n2' }));
    await cluster.result(cache.delete('b', { node: 'n1' }));
    await cluster.result(cache.delete('c', { durability: 'quorum' }));
    for (const key of ['a', 'b', 'c']) expect(await cluster.result(cache.get(key, { node: 'n3' }))).to.equal(undefined);
  });

  it('lets a newly connected client dequeue', async () => {
    fill(...cluster.ids);
    await refused();
    const late = await cluster.result(cluster.client('late'));
    expect(String((await cluster.result(late.queue().dequeue()))?.body)).to.match(/^0 /);
  });

  it('accepts enqueues again automatically once there is free space', async () => {
    fill(...cluster.ids);
    await refused();
    mend();
    await cluster.pass(2000);
    expect(await space('n1')).to.equal('ok');
    await cluster.result(enqueue());
  });

  /** Enqueues until `holds` returns true. Returns the longest duration of one of these commands, ms. */
  async function until(holds: () => boolean | Promise<boolean>): Promise<number> {
    let longest = 0;
    for (let n = 0; !(await holds()); n++) {
      const before = cluster.time.now();
      await cluster.result(enqueue());
      longest = Math.max(longest, cluster.time.now() - before);
      expect(n, 'enqueues without reaching the condition').to.be.below(5000);
    }
    return longest;
  }

  /** Enqueues until there is no room for another entry on n1. */
  const exhaust = () => until(async () => (await space('n1')) === 'full');

  it('transfers leadership to a node with free space, without a failed command or an election timeout', async () => {
    const { term } = cluster.replica('n1', 's0')?.raft ?? { term: 0 };
    fill('n1');
    expect(await until(() => leaderOf(cluster) !== 'n1'), 'less than an election timeout').to.be.below(500);
    expect(await space('n1')).to.equal('low');
    const leader = await led(cluster, 's0', 'n1');
    expect(cluster.replica(leader, 's0')?.raft.term).to.be.at.most(term + 2);
    await led(cluster, 'c', 'n1');
    await cluster.pass(10_000);
    expect(leaderOf(cluster), 'leadership does not return to the full node').to.equal(leader);
  });

  it('lets a full follower catch up once there is free space', async () => {
    fill('n1');
    await exhaust();
    await led(cluster, 's0', 'n1');
    for (let n = 0; n < 50; n++) await cluster.result(client.queue().enqueue(n));
    expect(cluster.replica('n1', 's0')?.applied).to.be.below(cluster.replica('n2', 's0')?.applied ?? 0);
    mend();
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
    expect(await space('n1')).to.equal('ok');
  });

  it('rejects enqueues but serves dequeues if two of three nodes are low on space', async () => {
    fill('n1', 'n2');
    expect(await refused()).to.include({ code: 'NO_SPACE', definite: true });
    expect(await Promise.all(cluster.ids.map(space))).to.deep.equal(['low', 'low', 'ok']);
    expect(String((await cluster.result(client.queue().dequeue()))?.body)).to.match(/^0 /);
  });

  it('holds no elections while two of three nodes are full, and resumes once there is free space', async () => {
    fill('n1', 'n2');
    await refused();
    // Messages can be taken out until there is no room even for that.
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
    expect([await space('n1'), await space('n2')]).to.deep.equal(['full', 'full']);
    const terms = () => cluster.ids.map((id) => cluster.replica(id, 's0')?.raft.term);
    const before = terms();
    await cluster.pass(20_000);
    expect(terms(), 'elections would use up the remaining space').to.deep.equal(before);
    mend();
    await cluster.pass(2000);
    await cluster.result(client.queue().enqueue('room', { timeout_ms: 20_000 }));
  });

  it('lets a full node restart without disrupting the leader, and catch up once there is free space', async () => {
    fill('n1');
    await exhaust();
    await led(cluster, 's0', 'n1');
    for (let round = 0; round < 2; round++) {
      cluster.kill('n1');
      await cluster.result(client.queue().enqueue(round));
      cluster.start('n1');
      await cluster.pass(3000);
      expect(cluster.isUp('n1')).to.equal(true);
    }
    const leader = await led(cluster, 's0', 'n1');
    const { term } = cluster.replica(leader, 's0')?.raft ?? { term: 0 };
    await cluster.pass(5000);
    expect(cluster.replica(leader, 's0')?.raft.term, 'the full node causes no election').to.equal(term);
    mend();
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
  });

  it('keeps running if it cannot persist a new member, and persists the member once there is free space', async () => {
    fill('n1');
    cluster.join('n4');
    await cluster.until(() => cluster.trace.some((line) => line.includes('n4 has joined')), SOON_MS);
    await cluster.pass(5000);
    expect(cluster.isUp('n1')).to.equal(true);
    const known = () => cluster.disk('n1').contents('/n1/identity.json').toString().includes('"n4"');
    expect(known()).to.equal(false);
    mend();
    await cluster.until(known, 2000);
  });

  it('loses nothing if all disks fill up completely, and resumes automatically once there is free space', async () => {
    fill(...cluster.ids);
    await refused();
    const bodies: unknown[] = [];
    // Messages can be taken out until there is no room even for that.
    for (let over = false; !over; ) {
      const call = client.queue().dequeue({ timeout_ms: 3000 });
      await cluster.result(
        call.then(
          (message) => {
            if (message === undefined) over = true;
            else bodies.push(message.body);
          },
          () => {
            over = true;
          },
        ),
      );
    }
    expect(bodies.length).to.be.above(10);
    await cluster.pass(10_000);
    mend();
    await cluster.until(() => cluster.leaders('s0').length === 1, SOON_MS);
    const rest = await drained(cluster, client.queue());
    const numbers = [...bodies, ...rest].map((body) => Number(String(body).split(' ')[0]));
    // A message may be lost with its answer, if it was taken out just when the time-out of the call ended.
    expect(acknowledged - numbers.length).to.be.within(0, 1);
    expect([...numbers].sort((a, b) => a - b)).to.deep.equal(numbers);
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
  });
});
