/**
 * Tests argument validation for plain JavaScript callers: an invalid argument fails immediately with a helpful message,
 * sends nothing and leaks nothing.
 */
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import {
  type CallOptions,
  type Cluster,
  type ConcordError,
  connect,
  type Lock,
} from '../../../../protocol/client/index.js';
import { FakeCluster } from '../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../support/client/fake-env.js';
import { LockState } from '../../../support/client/lock-state.js';
import { queuedValues } from '../../../support/client/queue-state.js';
import { untyped } from '../../../support/client/untyped.js';

describe('client argument validation', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);
  const enqueued = () => queuedValues(fake.groups.s0);

  beforeEach(async () => {
    env = new FakeEnv(31);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('treats null as an omitted option', async () => {
    const nullOptions = untyped({ signal: null, timeout_ms: null, node: null, onReceipt: null, wait_ms: null });
    expect(await env.result(cluster.queue().enqueue(1, nullOptions))).to.equal(1);
    expect(await env.result(cluster.queue().dequeue(nullOptions))).to.deep.equal({ id: 1, body: 1 });
    expect(await env.result(cluster.queue().size(untyped(null)))).to.equal(0);
    const lock = await env.result(cluster.lock('k').acquire({ ...(nullOptions as object), context: untyped(null) }));
    await env.result(lock.convert('s', untyped(null)));
    await env.result(lock.release(untyped(null)));
  });

  const invalidOptions: Record<string, unknown> = {
    '`signal` must be an AbortSignal, got a value of type AbortController: pass its .signal': {
      signal: new AbortController(),
    },
    '`timeout_ms` must be greater than 0': { timeout_ms: '5000' },
    '`node` must be a node id such as "n1", got 1': { node: 1 },
    '`fence` must be a lock name and its fencing token': { fence: '' },
    'must not be null: pass the `fence` of a lock': { fence: null },
    '`onReceipt` must be a function': { onReceipt: 'told' },
    'options must be an object': 'soon',
  };
  for (const [expectedMessage, options] of Object.entries(invalidOptions))
    it(`rejects an invalid option before sending anything: ${expectedMessage}`, async () => {
      for (const call of [
        () => cluster.queue().enqueue(1, untyped(options)),
        () => cluster.queue().size(untyped(options)),
        () => cluster.admin('status', null, untyped(options)),
        () => cluster.lock('k').acquire(untyped(options)),
        () => cluster.semaphore('k').acquire(1, untyped(options)),
      ]) {
        const error = await errorOf(call());
        expect(error).to.include({ code: 'INVALID', definite: true });
        expect(error.message).to.contain(expectedMessage);
      }
      expect(fake.nodes.flatMap(({ received }) => received)).to.deep.equal([]);
    });

  it('rejects a queue, lock or semaphore name that is not a valid string', async () => {
    for (const invalid of [7, {}, null, 'x'.repeat(256), 'half \ud83d']) {
      const name = untyped(invalid);
      for (const call of [
        () => cluster.lock(name).acquire(),
        () => cluster.lockContext().acquire([name]),
        () => cluster.semaphore(name).acquire(),
        () => cluster.queue(name).enqueue(1),
        () => cluster.queue(name).dequeue(),
      ])
        expect((await errorOf(call())).message).to.match(
          /^the (lock|semaphore|queue) name (must be a string|has 256 characters|contains an unpaired surrogate)/,
        );
    }
    expect(await errorOf(cluster.lock('').acquire())).to.include({ code: 'INVALID' });
  });

  it('rejects malformed addresses and connect options immediately', async () => {
    for (const invalid of ['http://n1:7101', 'n1', 'n1:7101/', ' n1:7101', 7101]) {
      const error = await connect({ nodes: [untyped(invalid)], env }).catch((rejection: ConcordError) => rejection);
      expect(error).to.include({ code: 'INVALID' });
    }
    const options = [
      undefined,
      { nodes: 'n1:7101' },
      { nodes: ['n1:1'], clientId: 7 },
      { nodes: ['n1:1'], clientId: 'a\n' },
    ];
    for (const invalid of options) {
      const error = await connect(untyped(invalid)).catch((rejection: ConcordError) => rejection);
      expect(error).to.include({ code: 'INVALID' });
    }
  });

  it('rejects a callback that is not a function', async () => {
    expect(() => cluster.observe(untyped(undefined))).to.throw('the listener must be a function');
    expect(() => cluster.onLockNews(untyped({}))).to.throw('the listener must be a function');
    expect(await errorOf(cluster.withLock('k', untyped(undefined)))).to.include({ code: 'INVALID' });
    expect(new LockState(fake.groups.c).holdCount('k')).to.equal(0);
  });

  it('accepts durations with fractions of a millisecond, but not negative durations', async () => {
    expect(await env.result(cluster.queue().dequeue({ wait_ms: 0.5 }))).to.equal(undefined);
    const fractionalOptions = { wait_ms: 1000 / 3, hold_ms: 10_000 / 3, delay_ms: 100 / 3 };
    await env.result((await env.result(cluster.lock('k').acquire(fractionalOptions))).release());
    expect(await errorOf(cluster.lock('k').acquire({ hold_ms: -1 })))
      .to.include({ code: 'INVALID' })
      .and.have.property(
        'message',
        '`hold_ms` must be a number of milliseconds above 0 and up to 4294967295, got -1: for no time limit, pass Infinity, or "never" in JSON',
      );
  });

  it('accepts any Uint8Array as bytes, and plain objects from any realm', async () => {
    const values = [new Uint8Array([1, 2]), { inside: [new Uint8Array([3])] }, runInNewContext('({ a: [{ b: 1 }] })')];
    for (const value of values) await env.result(cluster.queue().enqueue(value));
    expect(enqueued()).to.deep.equal([Buffer.from([1, 2]), { inside: [Buffer.from([3])] }, { a: [{ b: 1 }] }]);
    await env.result(cluster.command('queue.enqueue', [untyped<Buffer>(new Uint8Array([7]))]));
    expect(enqueued()[3]).to.equal(7);
  });

  it('fails with TOO_BIG if messages exceed the request limit together but not individually', async () => {
    const error = await errorOf(cluster.queue().produceMany(Array(20).fill('x'.repeat(60_000))));
    expect(error).to.include({ code: 'TOO_BIG', definite: true });
    expect(error.message).to.match(
      /^queue\.produce: the request has 12\d{5} bytes; the maximum is 1000000: .* batch, split it/,
    );
  });

  it('fails with TOO_BIG for a value that exceeds the size limit', async () => {
    const big = [Buffer.alloc((16 << 20) + 1), 'x'.repeat(17_000_000), Array.from({ length: 70_000 }, () => 1)];
    for (const value of big) {
      expect(await errorOf(cluster.queue().enqueue(value))).to.include({ code: 'TOO_BIG', definite: true });
      if (value !== big[0]) expect(await errorOf(cluster.admin('log', value))).to.include({ code: 'TOO_BIG' });
    }
    expect(await errorOf(cluster.admin('log', Buffer.alloc(1 << 20)))).to.include({ code: 'TOO_BIG' });
  });

  it('rejects locally the arguments that would make a node close the connection', async () => {
    expect(await errorOf(cluster.admin('x'.repeat(33), null))).to.include({ code: 'INVALID' });
    expect(() => cluster.observe(() => {}, { interval_ms: 2 ** 32 })).to.throw(
      '`interval_ms` must be a number of at most',
    );
    expect(() => cluster.observe(() => {}, { interval_ms: Number.NaN })).to.throw('interval_ms');
  });

  it('sends an argument as it was at the time of the call, even if it is mutated later', async () => {
    const argument: Record<string, unknown> = { group: 's0' };
    const call = cluster.admin('transfer', argument);
    argument['group'] = () => {};
    await env.result(call);
  });

  describe('errors during lock calls', () => {
    const throwing: CallOptions = {
      onReceipt() {
        throw new RangeError('mine');
      },
    };
    let lock: Lock;

    beforeEach(async () => {
      lock = await env.result(cluster.lock('mode').acquire());
    });

    it('rejects with the error that `onReceipt` throws, and releases the acquired lock', async () => {
      expect(await errorOf(cluster.lock('k').acquire(throwing))).to.be.instanceOf(RangeError);
      expect(await errorOf(cluster.semaphore('k').acquire(1, throwing))).to.be.an('error');
      await env.pass(100);
      expect(new LockState(fake.groups.c).holdCount('k')).to.equal(0);
    });

    it('keeps the mode of a lock if its conversion has invalid options', async () => {
      for (const invalid of [{ timeout_ms: -1 }, { signal: untyped(new AbortController()) }, { wait_ms: -1 }]) {
        expect(await errorOf(lock.convert('s', invalid))).to.include({ code: 'INVALID' });
        expect(lock.mode).to.equal('x');
      }
    });
  });

  it('shares one abort signal among many calls without a listener leak warning', async () => {
    const warnings: Error[] = [];
    const onWarning = (warning: Error) => warnings.push(warning);
    process.on('warning', onWarning);
    const controller = new AbortController();
    const lock = await env.result(cluster.lock('k').acquire());
    for (const signal of [lock.signal, controller.signal]) {
      const calls = Array.from({ length: 20 }, (_, i) => cluster.queue().enqueue(i, { signal }));
      await env.result(Promise.all(calls));
    }
    const near = cluster.nearCache();
    const reads = Array.from({ length: 40 }, (_, i) =>
      errorOf(
        i % 2 === 0
          ? cluster.queue().size({ signal: controller.signal })
          : near.get(`k${i}`, { signal: controller.signal }),
      ),
    );
    controller.abort();
    for (const read of reads) expect(await read).to.include({ code: 'CANCELLED' });
    process.off('warning', onWarning);
    expect(warnings).to.deep.equal([]);
  });
});
