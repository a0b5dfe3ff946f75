/** Tests `queue.events()` against simulated nodes. */
import { expect } from 'chai';
import type { Cluster, JobEventIterator, Queue } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, startCluster, waitForLeader } from '../scenario-helpers.js';

describe('the iterator of job events', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue<number, string>;
  let queueCount = 0;

  before(async () => {
    cluster = await startCluster({ segment_bytes: 4 << 20 });
  });

  beforeEach(async () => {
    client = await cluster.result(cluster.client(`reader${++queueCount}`));
    jobs = client.queue(`jobs${queueCount}`);
    await cluster.result(jobs.settings({ keep_ms: 600_000 }));
  });

  afterEach(() => cluster.result(client.close()));

  const subscriptionCount = () => cluster.ids.reduce((sum, id) => sum + subscriptionsOn(id), 0);
  const subscriptionsOn = (id: string) => Number(cluster.node(id).metrics.rows('concord_subscriptions')[0]?.[2]);
  const subscribe = async (signal?: AbortSignal) => {
    const events = jobs.events(signal && { signal });
    await cluster.result(events.ready);
    return events;
  };

  /** Produces and acknowledges jobs, and returns their IDs. */
  async function complete(count: number, result?: string): Promise<number[]> {
    await cluster.result(jobs.produceMany(Array.from({ length: count }, (_, i) => i)));
    const messages = await cluster.result(jobs.consume({ n: count }));
    await cluster.result(Promise.all(messages.map((message) => message.ack(result ? { result } : undefined))));
    await cluster.advance(50);
    return messages.map(({ id }) => id);
  }

  /** Returns the job IDs of the next `count` events, or `-n` for n missed events. */
  async function read(events: JobEventIterator, count = Number.POSITIVE_INFINITY): Promise<number[]> {
    const ids: number[] = [];
    for await (const event of events) if (ids.push(event.kind === 'missed' ? -event.count : event.id) === count) break;
    return ids;
  }

  it('yields the events after `ready` with their results, and no earlier ones', async () => {
    await complete(1);
    const events = await subscribe();
    const [id] = await complete(1, 'done');
    expect((await events.next()).value).to.include({ id, kind: 'completed', value: 'done' });
  });

  it('unsubscribes when the loop is left', async () => {
    const events = await subscribe();
    const ids = await complete(2);
    expect(subscriptionCount()).to.equal(1);
    expect(await read(events, 1)).to.deep.equal(ids.slice(0, 1));
    await cluster.advance(50);
    expect([subscriptionCount(), (await events.next()).done]).to.deep.equal([0, true]);
  });

  it('ends a waiting loop without an error when the signal is aborted or the client closes', async () => {
    const stop = new AbortController();
    const [aborted, closed] = [read(await subscribe(stop.signal)), read(await subscribe())];
    stop.abort();
    expect(await aborted).to.deep.equal([]);
    await cluster.result(client.close());
    expect(await cluster.result(closed)).to.deep.equal([]);
  });

  for (const [limit, count, result] of [
    ['1,000 events', 1000, undefined],
    ['1 MiB', 18, 'x'.repeat(60_000)],
  ] as const)
    it(`stops buffering at ${limit}, and a slow consumer still receives every event`, async () => {
      const events = await subscribe();
      const ids = await complete(count, result);
      expect(subscriptionCount()).to.equal(0);
      ids.push(...(await complete(3)));
      expect(await cluster.result(read(events, ids.length))).to.deep.equal(ids);
    });

  it('reports the events that expired before a slow consumer read them', async () => {
    await cluster.result(jobs.settings({ keep_ms: 1000 }));
    const events = await subscribe();
    const buffered = await complete(1000);
    await complete(3);
    await cluster.advance(3000);
    const later = await complete(1);
    expect(await cluster.result(read(events, 1002))).to.deep.equal([...buffered, -3, ...later]);
  });

  it('throws after the buffered events if the queue stops retaining events', async () => {
    const events = await subscribe();
    const [id] = await complete(1);
    await cluster.result(jobs.settings({ keep_ms: 0 }));
    await cluster.advance(50);
    expect((await events.next()).value).to.include({ id });
    expect((await expectFailure(cluster, events.next())).code).to.equal('INVALID');
  });

  it('fails `ready` and the loop for a queue without retention and for invalid arguments', async () => {
    for (const events of [
      client.queue('plain').events(),
      client.queue(7 as never).events(),
      jobs.events({ signal: 1 as never }),
    ])
      for (const call of [() => events.ready, () => read(events)])
        expect((await expectFailure(cluster, call())).code).to.equal('INVALID');
  });

  it('yields each event once across a failover', async () => {
    const reading = read(await subscribe(), 4);
    const ids = await complete(2);
    const leader = leaderOf(cluster);
    cluster.kill(leader);
    await waitForLeader(cluster, 's0', leader);
    ids.push(...(await complete(2)));
    expect(await cluster.result(reading)).to.deep.equal(ids);
    cluster.start(leader);
  });
});
