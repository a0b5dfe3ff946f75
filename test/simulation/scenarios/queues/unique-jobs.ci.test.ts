/** Tests the library's options and results for unique jobs through simulated nodes. */
import { expect } from 'chai';
import type { Cluster, Queue } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';

const REPLACE = { unique: 'k', onDuplicate: 'replace' } as const;

describe('unique jobs in the library', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let queueCount = 0;
  let name: string;
  let jobs: Queue<string>;

  before(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
  });

  beforeEach(() => {
    name = `jobs${++queueCount}`;
    jobs = client.queue(name);
  });

  const states = async () => (await cluster.result(jobs.peek())).map(({ body, state }) => `${body} ${state}`);

  it('reports whether each job was added, ignored, a replacement or a successor', async () => {
    const { id } = await cluster.result(jobs.produce('a', REPLACE));
    await cluster.result(jobs.consume());
    const onDuplicate = (body: string) => (body === 'b' ? 'ignore' : 'replace');
    const unique = (body: string) => (body === 'e' ? undefined : 'k');
    expect(await cluster.result(jobs.produceMany(['b', 'c', 'd', 'e'], { unique, onDuplicate }))).to.deep.equal([
      { id, duplicate: true },
      { id: id + 1, duplicate: false, blockedBy: id },
      { id: id + 2, duplicate: false, replaced: id + 1, blockedBy: id },
      { id: id + 3, duplicate: false },
    ]);
    expect(await states()).to.deep.equal(['a taken', 'd blocked', 'e ready']);
  });

  it('shows the key of a successor and the job that blocks it, and refuses to promote the successor', async () => {
    const running = await cluster.result(jobs.produce('a', REPLACE));
    await cluster.result(jobs.consume());
    const { id } = await cluster.result(jobs.produce('b', REPLACE));
    expect((await cluster.result(jobs.get(id)))?.attributes).to.deep.equal({ unique: 'k', blockedBy: running.id });
    expect((await expectFailure(cluster, jobs.promote(id))).code).to.equal('WRONG_STATE');
  });

  it('blocks a retried dead letter while another job has its key', async () => {
    const { id } = await cluster.result(jobs.produce('a', REPLACE));
    const [message] = await cluster.result(jobs.consume());
    await cluster.result(Promise.resolve(message?.reject('no')));
    await cluster.result(jobs.produce('b', REPLACE));
    await cluster.result(jobs.retry(id));
    expect(await states()).to.deep.equal(['a blocked', 'b ready']);
  });

  it('ends the wait for the result of a replaced job with the id of its replacement', async () => {
    await cluster.result(jobs.settings({ keep_ms: 60_000 }));
    const first = await cluster.result(jobs.produce('a', REPLACE));
    const waiting = jobs.result(first.id, { wait_ms: 60_000 });
    await cluster.advance(100);
    const { id } = await cluster.result(jobs.produce('b', REPLACE));
    expect(await cluster.result(waiting)).to.include({ kind: 'replaced', id: first.id, replacedBy: id });
  });

  it('debounces the jobs that an ack produces', async () => {
    await cluster.result(jobs.produce('a', { unique: 'k' }));
    const [message] = await cluster.result(jobs.consume());
    const options = { queue: name, unique: 'k', onDuplicate: 'debounce', delay_ms: 60_000 } as const;
    const produce = ['b', 'c'].map((body) => ({ body, ...options }));
    await cluster.result(Promise.resolve(message?.ack({ produce })));
    expect(await states()).to.deep.equal(['c delayed']);
  });

  it('gives a replacement its own retry policy, in produceMany() and in an ack', async () => {
    const failOnce = async () => {
      const [message] = await cluster.result(jobs.consume());
      return (await cluster.result(Promise.resolve(message?.nack())))?.state;
    };
    await cluster.result(jobs.produceMany(['a', 'b'], { ...REPLACE, max_deliver: (body) => (body === 'a' ? 9 : 1) }));
    expect(await failOnce()).to.equal('dead');
    await cluster.result(jobs.produce('c'));
    const [message] = await cluster.result(jobs.consume());
    const produce = [1, 9].map((max_deliver) => ({ queue: name, body: 'd', ...REPLACE, max_deliver }));
    await cluster.result(Promise.resolve(message?.ack({ produce })));
    expect(await failOnce()).to.equal('delayed');
  });

  it('starts the next job of a key only after the handler of the removed job has ended', async () => {
    const steps: string[] = [];
    const stop = new AbortController();
    const { id } = await cluster.result(jobs.produce('a', { unique: 'k' }));
    const working = jobs.work(
      async (body, { signal }) => {
        steps.push(`start ${body}`);
        if (body === 'a') await new Promise((resolve) => signal.addEventListener('abort', resolve));
        steps.push(`end ${body}`);
      },
      { concurrency: 2, signal: stop.signal, signals: false, onFailure() {} },
    );
    await cluster.advance(100);
    await cluster.result(jobs.remove(id));
    await cluster.result(jobs.produce('b', { unique: 'k' }));
    await cluster.advance(4000);
    stop.abort();
    await cluster.result(working);
    expect(steps).to.deep.equal(['start a', 'end a', 'start b', 'end b']);
  });

  for (const [options, message] of [
    [{ unique: 7 }, '`unique` must be a string, got 7'],
    [{ unique: 'k', onDuplicate: 'update' }, "`onDuplicate` must be 'ignore', 'replace' or 'debounce'"],
    [{ dedup: 'd', onDuplicate: 'replace' }, '`onDuplicate` needs `unique`'],
    [{ unique: 'k', onDuplicate: 'debounce' }, "'debounce' needs a delay"],
    [{ unique: 'k', dedup: 'd' }, 'both `unique` and `dedup`'],
    [{ unique: 'k', every_ms: 1000 }, '`every_ms` can be combined only with'],
  ] as const)
    it(`rejects ${JSON.stringify(options)} and adds nothing`, async () => {
      const error = await expectFailure(cluster, jobs.produce('a', options as never));
      expect(error.code).to.equal('INVALID');
      expect(error.message).to.include(message);
      expect(await states()).to.deep.equal([]);
    });
});
