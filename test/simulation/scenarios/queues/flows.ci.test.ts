/** Tests flows from the client library through simulated nodes. */
import { expect } from 'chai';
import type { ChildJob, Cluster, FlowJob, Handler } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('flows in the client library', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let tag = 0;
  const queueName = (name: string) => `${name}{t${tag}}`;
  const job = (name: string, fields: object = {}) => ({ queue: queueName(name), body: name, ...fields });

  before(async () => {
    cluster = await startCluster({ segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
  });
  beforeEach(() => tag++);

  /** Runs workers for the queues `child` and `parent`, and returns what the parent's handler reads. */
  async function childrenAfter(childHandler: Handler, children: readonly FlowJob[]): Promise<ChildJob[]> {
    const stop = new AbortController();
    const options = { signals: false, signal: stop.signal, onFailure() {} };
    let read: ChildJob[] | undefined;
    await cluster.result(client.flow(job('parent', { children })));
    const workers = [
      client.queue(queueName('child')).work(childHandler, options),
      client.queue(queueName('parent')).work(async (_, task) => {
        read = await task.children();
      }, options),
    ];
    await cluster.until(() => read !== undefined, STEP_TIMEOUT_MS);
    stop.abort();
    await cluster.result(Promise.all(workers.map(async (worker) => await worker)));
    return read ?? [];
  }

  it('returns the ids in the shape of the flow', async () => {
    const flow = job('a', { children: [job('b', { children: [job('b')] }), job('c')] });
    const added = await cluster.result(client.flow(flow));
    const [first, second] = added.children;
    const idsOf = async (queue: string, id = 0) =>
      (await cluster.result(client.queue(queueName(queue)).children(id))).map((child) => [child.queue, child.id]);
    expect(await idsOf('a', added.id)).to.deep.equal([
      [queueName('b'), first?.id],
      [queueName('c'), second?.id],
    ]);
    expect(await idsOf('b', first?.id)).to.deep.equal([[queueName('b'), first?.children[0]?.id]]);
    expect(await idsOf('c', second?.id)).to.deep.equal([]);
  });

  it("passes each child's result or error to the parent, although no queue has keep_ms", async () => {
    const actions: Record<string, Handler> = {
      value: () => ({ at: new Date(5) }),
      nothing: () => undefined,
      unencodable: () => new Map(),
      transactional: (_, task) => task.ack({ result: null, produce: [job('audit')] }),
      rejected: (_, task) => task.reject('declined'),
    };
    const children = Object.keys(actions).map((body) => job('child', { body, onDead: 'ignore' }));
    const read = await childrenAfter((body, task) => actions[String(body)]?.(body, task), children);
    expect(read.map(({ queue, id, ...rest }) => rest)).to.deep.equal([
      { state: 'completed', value: { at: new Date(5) } },
      { state: 'completed' },
      { state: 'dead', reason: 'cannot store a Map: use Object.fromEntries(map) or [...map]' },
      { state: 'completed', value: null },
      { state: 'dead', reason: 'declined' },
    ]);
  });

  it('fails the parent of a child whose result cannot be stored, until the flow is retried', async () => {
    const results: unknown[] = [1n, 1];
    const { id } = await cluster.result(client.flow(job('parent', { children: [job('child')] })));
    const parents = client.queue(queueName('parent'));
    const worker = client.queue(queueName('child')).work(() => results.shift(), { signals: false, onFailure() {} });
    await cluster.advance(STEP_TIMEOUT_MS);
    const [letter] = await cluster.result(parents.dead());
    expect(letter?.reason).to.include('cannot store a BigInt');
    await cluster.result(parents.retryFlow(id));
    await cluster.result(parents.consume({ wait_ms: 1000 }));
    expect((await cluster.result(parents.children(id))).map(({ value }) => value)).to.deep.equal([1]);
    expect(await cluster.result(worker.close())).to.include({ done: 1, failed: 1 });
  });

  it('reads results that need several responses', async () => {
    const children = Array.from({ length: 10 }, (_, body) => job('child', { body }));
    const read = await childrenAfter((body) => String(body).repeat(60_000), children);
    expect(read.map(({ value }) => String(value).at(59_999)).join('')).to.equal('0123456789');
  });

  it('fails with NOT_FOUND for the children of a job that does not exist', async () => {
    expect((await expectFailure(cluster, client.queue('none').children(1))).code).to.equal('NOT_FOUND');
  });

  it('purges a parent together with its child without reporting the parent as dead', async () => {
    const queue = client.queue(queueName('both'));
    await cluster.result(queue.settings({ keep_ms: 60_000 }));
    const kinds: string[] = [];
    const stop = await cluster.result(queue.listen(({ kind }) => kinds.push(kind)));
    await cluster.result(client.flow(job('both', { children: [job('both')] })));
    await cluster.result(queue.purge());
    await cluster.until(() => kinds.length >= 2, STEP_TIMEOUT_MS);
    stop();
    expect(kinds).to.deep.equal(['purged', 'purged']);
  });

  it('rejects an invalid flow with an error that names the problem', async () => {
    const cyclic = { queue: 'a', body: 1, children: [] as unknown[] };
    cyclic.children.push(cyclic);
    const withChild = (child: unknown, fields = {}) => ({ queue: 'ship', body: 1, children: [child], ...fields });
    const leaf = { queue: 'ship', body: 1 };
    const cases: [flow: unknown, message: string][] = [
      [withChild({ queue: 'pay', body: 1 }), 'use names such as ship{flow} and pay{flow}'],
      [withChild({ queue: 'pay{b}', body: 1 }, { queue: 'ship{a}' }), 'use names such as ship{a} and pay{a}'],
      [cyclic, 'up to 16 levels'],
      [{ ...leaf, children: new Array(1000).fill(leaf) }, 'up to 1000 jobs'],
      [withChild(null), 'must be an object'],
      [withChild({ body: 1 }), '`queue` of a job of a flow must be a string'],
      [{ ...leaf, children: leaf }, '`children` must be an array'],
      [withChild({ ...leaf, onDead: 'skip' }), "`onDead` must be 'fail', 'ignore' or 'wait'"],
      [withChild(leaf, { onDead: 'ignore' }), 'the root of a flow has no parent'],
      [withChild(leaf, { delay_ms: 5 }), 'a job with children cannot have `delay_ms`'],
      [withChild({ ...leaf, dedup: 'a' }), 'cannot have `dedup`'],
      [withChild({ ...leaf, every_ms: 5 }), 'has no option "every_ms"'],
      [withChild({ ...leaf, failParentOnFailure: true }), "use onDead: 'fail'"],
      [{ queueName: 'ship', body: 1 }, 'use queue'],
      [{ ...leaf, childs: [leaf] }, 'has no option "childs"'],
      [withChild({ queue: 'ship' }), 'in queue ship needs a `body`'],
    ];
    for (const [flow, message] of cases) {
      const error = await expectFailure(cluster, client.flow(flow as FlowJob));
      expect([error.code, error.message].join(' '))
        .to.match(/^INVALID /)
        .and.to.include(message);
    }
    expect(await cluster.result(client.queue('ship').peek())).to.deep.equal([]);
  });
});
