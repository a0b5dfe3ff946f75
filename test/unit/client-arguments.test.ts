/** Promises to programs in plain JavaScript: wrong arguments are INVALID at once, in words that help, and nothing is sent or left behind. */
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type CallOptions, type Cluster, type ConcordError, connect, type Lock } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('client argument validation', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  const failure = (promise: Promise<unknown>) => world.failure<ConcordError>(promise);
  /** As a program without types gives it. */
  const any = (value: unknown) => value as never;
  const enqueued = () => fake.groups.s0.enqueued;

  beforeEach(async () => {
    world = new FakeWorld(31);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
  });

  afterEach(async () => {
    await world.result(cluster.close());
  });

  it('treats null as an omitted option', async () => {
    const nothing = any({ signal: null, timeout_ms: null, node: null, onReceipt: null, wait_ms: null });
    expect(await world.result(cluster.queue().enqueue(1, nothing))).to.equal(1);
    expect(await world.result(cluster.queue().dequeue(nothing))).to.deep.equal({ id: 1, body: 1 });
    expect(await world.result(cluster.queue().size(any(null)))).to.equal(0);
    const lock = await world.result(cluster.lock('k').acquire({ ...(nothing as object), context: any(null) }));
    await world.result(lock.convert('s', any(null)));
    await world.result(lock.release(any(null)));
  });

  const wrongOptions: Record<string, unknown> = {
    '`signal` must be an AbortSignal, got a value of type AbortController: pass its .signal': {
      signal: new AbortController(),
    },
    '`timeout_ms` must be greater than 0': { timeout_ms: '5000' },
    '`node` must be a node id such as "n1", got 1': { node: 1 },
    '`fence` must be a lock name and its fencing token': { fence: null },
    '`onReceipt` must be a function': { onReceipt: 'told' },
    'options must be an object': 'soon',
  };
  for (const [words, options] of Object.entries(wrongOptions))
    it(`rejects an invalid option before sending anything: ${words}`, async () => {
      for (const call of [
        () => cluster.queue().enqueue(1, any(options)),
        () => cluster.queue().size(any(options)),
        () => cluster.admin('status', null, any(options)),
        () => cluster.lock('k').acquire(any(options)),
        () => cluster.semaphore('k').acquire(1, any(options)),
      ]) {
        const error = await failure(call());
        expect(error).to.include({ code: 'INVALID', definite: true });
        expect(error.message).to.contain(words);
      }
      expect(fake.nodes.flatMap(({ received }) => received)).to.deep.equal([]);
    });

  it('rejects a queue, lock or semaphore name that is not a valid string', async () => {
    for (const wrong of [7, {}, null, 'x'.repeat(256), 'half \ud83d']) {
      const name = any(wrong);
      for (const call of [
        () => cluster.lock(name).acquire(),
        () => cluster.lockContext().acquire([name]),
        () => cluster.semaphore(name).acquire(),
        () => cluster.queue(name).enqueue(1),
        () => cluster.queue(name).dequeue(),
      ])
        expect((await failure(call())).message).to.match(
          /^the (lock|semaphore|queue) name (must be a string|has 256 characters|contains an unpaired surrogate)/,
        );
    }
    expect(await failure(cluster.lock('').acquire())).to.include({ code: 'INVALID' });
  });

  it('rejects malformed addresses and connect options immediately', async () => {
    for (const wrong of ['http://n1:7101', 'n1', 'n1:7101/', ' n1:7101', 7101]) {
      const error = await connect({ nodes: [any(wrong)], env: world }).catch((refused: ConcordError) => refused);
      expect(error).to.include({ code: 'INVALID' });
    }
    const options = [
      undefined,
      { nodes: 'n1:7101' },
      { nodes: ['n1:1'], clientId: 7 },
      { nodes: ['n1:1'], clientId: 'a\n' },
    ];
    for (const wrong of options) {
      const error = await connect(any(wrong)).catch((refused: ConcordError) => refused);
      expect(error).to.include({ code: 'INVALID' });
    }
  });

  it('rejects a callback that is not a function', async () => {
    expect(() => cluster.observe(any(undefined))).to.throw('the listener must be a function');
    expect(() => cluster.onLockNews(any({}))).to.throw('the listener must be a function');
    expect(await failure(cluster.withLock('k', any(undefined)))).to.include({ code: 'INVALID' });
    expect(fake.groups.c.locks.held('k')).to.equal(0);
  });

  it('accepts durations with fractions of a millisecond, but not negative durations', async () => {
    expect(await world.result(cluster.queue().dequeue({ wait_ms: 0.5 }))).to.equal(undefined);
    const thirds = { wait_ms: 1000 / 3, hold_ms: 10_000 / 3, delay_ms: 100 / 3 };
    await world.result((await world.result(cluster.lock('k').acquire(thirds))).release());
    expect(await failure(cluster.lock('k').acquire({ hold_ms: -1 })))
      .to.include({ code: 'INVALID' })
      .and.have.property('message', '`hold_ms` must be a number of milliseconds from 0 to 4294967295, got -1');
  });

  it('accepts any Uint8Array as bytes, and plain objects from any realm', async () => {
    const values = [new Uint8Array([1, 2]), { inside: [new Uint8Array([3])] }, runInNewContext('({ a: [{ b: 1 }] })')];
    for (const value of values) await world.result(cluster.queue().enqueue(value));
    expect(enqueued()).to.deep.equal([Buffer.from([1, 2]), { inside: [Buffer.from([3])] }, { a: [{ b: 1 }] }]);
    await world.result(cluster.command('queue.enqueue', [any(new Uint8Array([7]))]));
    expect(enqueued()[3]).to.equal(7);
  });

  it('fails with TOO_BIG if messages exceed the request limit together but not individually', async () => {
    const error = await failure(cluster.queue().produceMany([1, 2].map(() => 'x'.repeat(600_000))));
    expect(error).to.include({ code: 'TOO_BIG', definite: true });
    expect(error.message).to.match(/^queue\.produce: the request has 12\d{5} bytes; the maximum is 1000000$/);
  });

  it('fails with TOO_BIG for a value that exceeds the size limit', async () => {
    const big = [Buffer.alloc(1_000_001), 'x'.repeat(2_000_000), Array.from({ length: 70_000 }, () => 1)];
    for (const value of big) {
      expect(await failure(cluster.queue().enqueue(value))).to.include({ code: 'TOO_BIG', definite: true });
      if (value !== big[0]) expect(await failure(cluster.admin('log', value))).to.include({ code: 'TOO_BIG' });
    }
    expect(await failure(cluster.admin('log', Buffer.alloc(1 << 20)))).to.include({ code: 'TOO_BIG' });
  });

  it('rejects locally the arguments that would make a node close the connection', async () => {
    expect(await failure(cluster.admin('x'.repeat(33), null))).to.include({ code: 'INVALID' });
    expect(() => cluster.observe(() => {}, { interval_ms: 2 ** 32 })).to.throw(
      '`interval_ms` must be a number of at most',
    );
    expect(() => cluster.observe(() => {}, { interval_ms: Number.NaN })).to.throw('interval_ms');
  });

  it('sends an argument as it was at the time of the call, even if it is mutated later', async () => {
    const argument: Record<string, unknown> = { group: 's0' };
    const call = cluster.admin('transfer', argument);
    argument['group'] = () => {};
    await world.result(call);
  });

  describe('errors during lock calls', () => {
    const throwing: CallOptions = {
      onReceipt() {
        throw new RangeError('mine');
      },
    };
    let lock: Lock;

    beforeEach(async () => {
      lock = await world.result(cluster.lock('mode').acquire());
    });

    it('rejects with the error that `onReceipt` throws, and releases the acquired lock', async () => {
      expect(await failure(cluster.lock('k').acquire(throwing))).to.be.instanceOf(RangeError);
      expect(await failure(cluster.semaphore('k').acquire(1, throwing))).to.be.an('error');
      await world.pass(100);
      expect(fake.groups.c.locks.held('k')).to.equal(0);
    });

    it('keeps the mode of a lock if its conversion has invalid options', async () => {
      for (const wrong of [{ timeout_ms: -1 }, { signal: any(new AbortController()) }, { wait_ms: -1 }]) {
        expect(await failure(lock.convert('s', wrong))).to.include({ code: 'INVALID' });
        expect(lock.mode).to.equal('x');
      }
    });
  });

  it('shares one abort signal among many calls without a listener leak warning', async () => {
    const warnings: Error[] = [];
    const hear = (warning: Error) => warnings.push(warning);
    process.on('warning', hear);
    const gone = new AbortController();
    const lock = await world.result(cluster.lock('k').acquire());
    for (const signal of [lock.signal, gone.signal]) {
      const calls = Array.from({ length: 20 }, (_, i) => cluster.queue().enqueue(i, { signal }));
      await world.result(Promise.all(calls));
    }
    const near = cluster.nearCache();
    const reads = Array.from({ length: 40 }, (_, i) =>
      failure(i % 2 === 0 ? cluster.queue().size({ signal: gone.signal }) : near.get(`k${i}`, { signal: gone.signal })),
    );
    gone.abort();
    for (const read of reads) expect(await read).to.include({ code: 'CANCELLED' });
    process.off('warning', hear);
    expect(warnings).to.deep.equal([]);
  });
});
