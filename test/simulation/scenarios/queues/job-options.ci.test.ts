/** Tests the per-job options of `produceMany()` and `ack({ produce })` through simulated nodes. */
import { expect } from 'chai';
import type { Cluster, Message, Queue } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';

describe('per-job options', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let queueCount = 0;
  let jobs: Queue<string>;
  let next: Queue<string>;
  let nextName: string;

  before(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
  });

  beforeEach(() => {
    nextName = `next${++queueCount}{shop}`;
    [jobs, next] = [client.queue(`jobs${queueCount}{shop}`), client.queue(nextName)];
  });

  const statesOf = async (queue: Queue<string>) =>
    (await cluster.result(queue.peek())).map(({ body, state }) => `${body} ${state}`);

  async function consumeNewJob(): Promise<Message<string>> {
    await cluster.result(jobs.produce('first'));
    return (await cluster.result(jobs.consume()))[0] as Message<string>;
  }

  it('calls an option of produceMany() that is a function with each body and its index', async () => {
    const options = {
      priority: (_: string, index: number) => index,
      delay_ms: (body: string) => (body === 'a' ? 9e6 : 0),
    };
    await cluster.result(jobs.produceMany(['a', 'b', 'c'], options));
    expect(await statesOf(jobs)).to.deep.equal(['c ready', 'b ready', 'a delayed']);
  });

  it('adds the jobs of one produceMany() call to different message groups', async () => {
    await cluster.result(jobs.produceMany(['a1', 'b1', 'a2'], { group: (body) => body.slice(0, 1) }));
    expect(await statesOf(jobs)).to.deep.equal(['a1 ready', 'b1 ready', 'a2 blocked']);
  });

  it('adds no job of produceMany() if one has an invalid option', async () => {
    const { code } = await expectFailure(cluster, jobs.produceMany(['a', 'b'], { priority: (_, index) => index * 10 }));
    expect([code, await statesOf(jobs)]).to.deep.equal(['INVALID', []]);
  });

  it('stores the result of an ack that also produces jobs with options', async () => {
    await cluster.result(jobs.settings({ keep_ms: 60_000 }));
    const message = await consumeNewJob();
    const produce = ['a', 'b', 'b'].map((body) => ({ queue: nextName, body, group: 'g', dedup: body }));
    expect(await cluster.result(message.ack({ result: 7, produce }))).to.deep.equal({ late: false });
    expect(await cluster.result(jobs.result(message.id))).to.include({ kind: 'completed', value: 7 });
    expect(await statesOf(next)).to.deep.equal(['a ready', 'b blocked']);
  });

  it('serves a consumer that waits on the queue of a follow-up job', async () => {
    const message = await consumeNewJob();
    const waiting = next.consume({ wait_ms: 60_000 });
    await cluster.advance(100);
    await cluster.result(message.ack({ produce: [{ queue: nextName, body: 'a', group: 'g' }] }));
    expect((await cluster.result(waiting)).map(({ body }) => body)).to.deep.equal(['a']);
  });

  it('produces no follow-up jobs for a message that was already acknowledged', async () => {
    const message = await consumeNewJob();
    await cluster.result(message.ack());
    const { code } = await expectFailure(
      cluster,
      message.ack({ produce: [{ queue: nextName, body: 'a', group: 'g' }] }),
    );
    expect([code, await statesOf(next)]).to.deep.equal(['NOT_FOUND', []]);
  });
});
