/** Tests what becomes of a job whose handler outlasts its client or its worker. */
import { expect } from 'chai';
import { Latch } from '../../../../protocol/client/session/latch.js';
import type { Cluster, Task, WorkOptions } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf, startCluster } from '../scenario-helpers.js';

const TTL_MS = 8000;
const DEFAULT_DRAIN_MS = 25_000;

describe('a handler that outlasts a shutdown', () => {
  let cluster: SimulatedCluster;
  let holder: Cluster;
  let other: Cluster;
  let name: string;
  let count = 0;
  /** The jobs that another worker has started, with their failures. */
  let taken: string[];
  let failures: unknown[];

  before(async () => {
    cluster = await startCluster();
  });

  beforeEach(async () => {
    const connect = () => cluster.result(cluster.client(`client${++count}`, { ttl_ms: TTL_MS }));
    [holder, other, name, taken, failures] = [await connect(), await connect(), `orders${count}`, [], []];
  });

  afterEach(() => cluster.result(Promise.all([holder.close(), other.close()])));

  const hasSession = () => cluster.node(leaderOf(cluster, 'c')).groups.sessions.isOpen(holder.session.id);

  /** Starts `charge` of a message group, and a second worker. The handler ends with `last` once `finish` is called. */
  async function startCharge(last: (task: Task<string>) => unknown, options: WorkOptions<string> = {}) {
    const [started, mayEnd] = [new Latch(), new Latch()];
    const queue = other.queue<string>(name);
    await cluster.result(queue.settings({ keep_ms: 3_600_000 }));
    await cluster.result(queue.produceMany(['charge', 'ship'], { group: 'customer' }));
    const handler = async (_job: string, task: Task<string>) => {
      started.resolve();
      await mayEnd.promise;
      return await last(task);
    };
    const onFailure = ({ error }: { error: unknown }) => void failures.push(error);
    const worker = holder.queue<string>(name).work(handler, { signals: false, onFailure, ...options });
    await cluster.result(started.promise);
    await cluster.result(
      queue.work((job, task) => void taken.push(`${job} ${task.failures}`), { signals: false }).ready,
    );
    const finish = async () => {
      mayEnd.resolve();
      await cluster.advance(5000);
      return taken;
    };
    return { worker, finish };
  }

  const endings: Record<string, { last: (task: Task<string>) => unknown; next: string[] }> = {
    'acknowledges the job if the handler returns': { last: () => {}, next: ['ship 0'] },
    'requeues the job if the handler has accessed its signal': {
      last: (task) => expect(task.signal.aborted).to.equal(true),
      next: ['charge 0', 'ship 0'],
    },
    'requeues the job without a failure if the handler throws': {
      last: () => Promise.reject(new Error('interrupted')),
      next: ['charge 0', 'ship 0'],
    },
    'lets the handler acknowledge the job itself': {
      last: (task) => task.signal && task.ack(),
      next: ['ship 0'],
    },
    'lets the handler acknowledge the job with a follow-up job': {
      last: (task) => task.ack({ produce: [{ queue: task.queue, body: 'bill', group: 'customer' }] }),
      next: ['ship 0', 'bill 0'],
    },
  };
  const shutdowns: Record<string, (worker: { close(): Promise<unknown> }) => Promise<unknown>> = {
    'cluster.close()': (worker) => Promise.all([holder.close(), worker]),
    'the default drain_ms': (worker) => worker.close(),
    'the default drain_ms and cluster.close()': (worker) => worker.close().then(() => holder.close()),
  };
  for (const [shutdown, stop] of Object.entries(shutdowns))
    for (const [title, { last, next }] of Object.entries(endings))
      it(`keeps its job after ${shutdown}, and ${title}`, async () => {
        const { worker, finish } = await startCharge(last);
        await Promise.all([stop(worker), cluster.advance(DEFAULT_DRAIN_MS + 10 * TTL_MS)]);
        expect([worker.state, taken]).to.deep.equal(['closed', []]);
        expect([await finish(), failures]).to.deep.equal([next, []]);
        expect(hasSession()).to.equal(holder.connection.state !== 'closed');
      });

  const calls: Record<string, () => Promise<unknown>> = {
    write: () => holder.cache().set(name, 1),
    read: () => holder.cache().get(name),
    'lock wait': () => holder.lock(name).acquire(),
    upload: () => holder.files.put(name, Buffer.alloc(1 << 20)),
    'near read': () => holder.nearCache().get(name),
    'wait for a result': () => holder.queue(name).result(2, { wait_ms: 60_000 }),
    campaign: () => holder.election(name).campaign(1),
  };
  for (const [kind, call] of Object.entries(calls))
    for (const isInFlight of kind === 'write' ? [false] : [false, true])
      it(`requeues the job if it catches the CLOSED of its ${kind}, which began ${isInFlight ? 'before' : 'after'} close()`, async () => {
        const codeOfCall = () => call().then(String, ({ code }) => code);
        let code: Promise<string> | undefined;
        const { finish } = await startCharge(async () => {
          code ??= codeOfCall();
          await code;
        });
        await cluster.result(other.lock(name).acquire());
        if (isInFlight) code = codeOfCall();
        await cluster.result(holder.close());
        expect([await finish(), await code, failures]).to.deep.equal([['charge 0', 'ship 0'], 'CLOSED', []]);
      });

  it('requeues the job if it catches the CLOSED of a download that has begun', async () => {
    await cluster.result(other.files.put(name, Buffer.alloc(8 << 20)));
    const stream = holder.files.get(name);
    await cluster.result(stream.file);
    let code: string | undefined;
    const { finish } = await startCharge(async () => {
      code = await stream.toArray().then(String, ({ code }) => code);
    });
    await cluster.result(holder.close());
    expect([await finish(), code]).to.deep.equal([['charge 0', 'ship 0'], 'CLOSED']);
  });

  const iterators: Record<string, () => AsyncIterator<unknown>> = {
    watch: () => holder.cache().watch(name),
    'iterator over events': () => holder.queue(name).events(),
  };
  for (const [kind, open] of Object.entries(iterators))
    it(`requeues the job if close() ends the handler's own ${kind}`, async () => {
      const { finish } = await startCharge(async () => {
        for (const iterator = open(); !(await iterator.next()).done;);
      });
      await finish();
      await cluster.result(holder.close());
      expect(await finish()).to.deep.equal(['charge 0', 'ship 0']);
    });

  const background: Record<string, () => unknown> = {
    'a standby candidate': () => void holder.election(name).run(1, () => {}),
    'a watch': () => holder.cache().watch(name).ready,
    'an idle worker': () => holder.queue(`${name}:idle`).work(() => {}, { signals: false }).ready,
    'a registered key': () => holder.cache().register(name, 1),
  };
  for (const [kind, start] of Object.entries(background))
    it(`acknowledges the job if close() interrupts only ${kind}`, async () => {
      const { finish } = await startCharge(() => {});
      await cluster.result(other.lock(name).acquire());
      await cluster.result(Promise.resolve(start()).then(() => holder.close()));
      expect(await finish()).to.deep.equal(['ship 0']);
    });

  it("acknowledges the job if close() interrupts only the worker's check for removed jobs", async () => {
    const { finish } = await startCharge(() => {});
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.advance(2500);
    await cluster.result(holder.close());
    cluster.start(...cluster.ids);
    await cluster.advance(5000);
    expect(await finish()).to.deep.equal(['ship 0']);
  });

  for (const size of [10, 3 << 20])
    it(`stores a result of ${size} bytes after cluster.close()`, async () => {
      const { finish } = await startCharge(() => 'x'.repeat(size));
      await cluster.result(holder.close());
      await finish();
      expect(await cluster.result(other.queue(name).awaitResult(1))).to.have.length(size);
    });

  it('loses its job without a failure at a drain_ms that the application has set', async () => {
    await startCharge(() => {}, { drain_ms: 20_000 });
    await cluster.result(holder.close());
    await cluster.advance(15_000);
    expect(taken).to.deep.equal([]);
    await cluster.advance(5000);
    expect([taken, hasSession()]).to.deep.equal([['charge 0', 'ship 0'], false]);
  });

  it('loses its job at a drain_ms of close() that is later than the default', async () => {
    const { worker } = await startCharge(() => {});
    await Promise.all([worker.close(), worker.close({ drain_ms: 60_000 }), cluster.advance(2 * DEFAULT_DRAIN_MS)]);
    expect(taken).to.deep.equal([]);
    await cluster.advance(DEFAULT_DRAIN_MS);
    expect(taken).to.deep.equal(['charge 0', 'ship 0']);
  });

  it('loses its job without a failure at a drain_ms of 0 after cluster.close(), before the process exits', async () => {
    const { worker } = await startCharge(() => {});
    await cluster.result(holder.close());
    await cluster.result(worker.close({ drain_ms: 0 }).then(() => cluster.killClient(holder.clientId)));
    await cluster.advance(1000);
    expect(taken).to.deep.equal(['charge 0', 'ship 0']);
  });

  it('does not count as failed if it returns after drain_ms has requeued its job', async () => {
    const { worker, finish } = await startCharge(() => {});
    await cluster.result(worker.close({ drain_ms: 0 }));
    await finish();
    expect(worker.progress).to.deep.equal({ running: 0, done: 0, failed: 0 });
  });

  it('can close the client again from the listener of its signal', async () => {
    const [started, closings] = [new Latch(), [] as Promise<void>[]];
    await cluster.result(Promise.all([other.queue(name).produce('charge'), holder.lock(name).acquire()]));
    const handler = (_job: unknown, { signal }: Task<unknown>) => {
      signal.addEventListener('abort', () => closings.push(holder.close()));
      started.resolve();
      return new Latch().promise;
    };
    void holder.queue(name).work(handler, { signals: false });
    await cluster.result(started.promise);
    await cluster.result(Promise.all([holder.close(), ...closings]));
    expect([closings.length, await cluster.result(other.lock(name).holders())]).to.deep.equal([1, []]);
  });

  it('fails at limit_ms', async () => {
    await startCharge(() => {}, { limit_ms: 20_000 });
    await cluster.result(holder.close());
    await cluster.advance(25_000);
    expect([taken, hasSession()]).to.deep.equal([['charge 1', 'ship 0'], false]);
  });

  it('loses its job after the TTL if its process dies', async () => {
    await startCharge(() => {});
    await cluster.result(holder.close());
    cluster.killClient(holder.clientId);
    await cluster.advance(2 * TTL_MS);
    expect(taken).to.deep.equal(['charge 1', 'ship 0']);
  });

  it('has returned its job when close() resolves, if it obeys its signal', async () => {
    const started = new Latch();
    await cluster.result(other.queue(name).produce('charge'));
    const handler = (_job: unknown, { signal }: Task<unknown>) => {
      started.resolve();
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    };
    void holder.queue(name).work(handler, { signals: false });
    await cluster.result(started.promise);
    await cluster.result(holder.close().then(() => cluster.killClient(holder.clientId)));
    const [message] = await cluster.result(other.queue(name).consume());
    expect(message?.failures).to.equal(0);
  });

  it('can await cluster.close(), and is then acknowledged', async () => {
    const { finish } = await startCharge(() => holder.close());
    expect([await finish(), hasSession()]).to.deep.equal([['ship 0'], false]);
  });
});
