/** Tests transactions from the client library through simulated nodes. */
import { expect } from 'chai';
import { QUEUE_LIMITS } from '../../../../node/services/queues/core/limits.js';
import type { Cache, Cluster, Message, TransactionSpec } from '../../../../protocol/client/types.js';
import { CACHE_SESSION_TTL_MS, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('transactions', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache;
  let tag = 0;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const name = (text: string) => `${text}{t${tag}}`;
  const valuesOf = (...keys: string[]) => run(Promise.all(keys.map((key) => cache.get(name(key)))));

  before(async () => {
    cluster = await startCluster({ shards: 2, limits: { queue: { ...QUEUE_LIMITS, messages_max: 50 } } });
    client = await run(cluster.client('a'));
    cache = client.cache({ durability: 'memory' });
  });
  beforeEach(() => tag++);

  async function consumeNewJob(): Promise<Message> {
    await run(client.queue(name('in')).produce('order'));
    return (await run(client.queue(name('in')).consume()))[0] as Message;
  }

  it('checks values that only a cache has, writes, acknowledges and produces, and invalidates near caches', async () => {
    const near = client.nearCache();
    const { version } = await run(cache.set(name('a'), 1));
    await run(cache.setMany([name('b'), name('c')].map((key) => [key, 1])));
    await run(near.get(name('b')));
    const waiting = client.queue(name('out')).consume({ wait_ms: 5000 });
    const { versions, jobs } = await run(
      client.transaction({
        check: [
          { key: name('a'), version },
          { key: name('c'), value: 1 },
          { key: name('none'), version: 0 },
        ],
        set: [{ key: name('b'), value: 2 }],
        delete: [name('c')],
        ack: [await consumeNewJob()],
        produce: [{ queue: name('out'), body: 'invoice' }],
      }),
    );
    expect(near.peek(name('b'))).to.equal(undefined);
    expect(await valuesOf('a', 'b', 'c')).to.deep.equal([1, 2, undefined]);
    expect(versions).to.deep.equal([(await run(cache.entry(name('b'))))?.version]);
    expect((await run(waiting)).map(({ id, body }) => [id, body])).to.deep.equal([[jobs[0]?.id, 'invoice']]);
    expect(await run(client.queue(name('in')).counts())).to.include({ ready: 0, taken: 0 });
  });

  it('changes nothing if a condition, a receipt, the capacity of a queue or the fence fails', async () => {
    await run(cache.set(name('a'), 1));
    const [message, acked] = [await consumeNewJob(), await consumeNewJob()];
    await run(acked.ack());
    await run(cache.set(name('fenced'), 1, { fence: 'lock:1000000' }));
    const job = { queue: name('out'), body: 1 };
    const base = { set: [{ key: name('a'), value: 2 }], ack: [message], produce: [job] };
    const failures: [TransactionSpec, string, fence?: string][] = [
      [{ ...base, check: [{ key: name('a'), value: 0 }] }, 'CONFLICT'],
      [{ ...base, ack: [message, acked] }, 'NOT_FOUND'],
      [{ ...base, produce: new Array(51).fill(job) }, 'QUEUE_FULL'],
      [base, 'FENCED', 'lock:999999'],
    ];
    for (const [spec, code, fence] of failures) {
      const error = await expectFailure(cluster, client.transaction(spec, fence === undefined ? {} : { fence }));
      expect(error.code).to.equal(code);
      if (code === 'CONFLICT') expect(error.details).to.include({ key: name('a'), value: 1 });
      expect([await valuesOf('a'), await run(client.queue(name('out')).size())]).to.deep.equal([[1], 0]);
    }
    expect(await run(message.ack())).to.deep.equal({ late: false });
  });

  it('commits concurrent transfers in opposite directions without a deadlock, and keeps their sum', async () => {
    await run(cache.setMany([name('a'), name('b')].map((key) => [key, 100])));
    const transfer = (from: string, to: string, amount: number) =>
      client.transaction(
        async (transaction) => {
          transaction.set(from, Number(await transaction.get(from)) - amount);
          transaction.set(to, Number(await transaction.get(to)) + amount);
          transaction.produce(name('audit'), amount);
          return await transaction.get(from);
        },
        { timeout_ms: 60_000 },
      );
    const calls = Array.from({ length: 6 }, (_, i) => [
      transfer(name('a'), name('b'), 3),
      transfer(name('b'), name('a'), 1),
      cache.get(name('a'), { node: `n${1 + (i % 3)}` }),
    ]);
    await run(Promise.all(calls.flat()));
    expect([await valuesOf('a', 'b'), await run(client.queue(name('audit')).size())]).to.deep.equal([[88, 112], 12]);
  });

  it("commits one client's concurrent transactions on one key in turn, instead of retrying them all", async () => {
    let attempts = 0;
    const add = () =>
      client.transaction(async (tx) => {
        attempts++;
        tx.set(name('n'), ((await tx.get<number>(name('n'))) ?? 0) + 1);
      });
    await run(Promise.all(Array.from({ length: 50 }, () => add().then(add))));
    expect(await valuesOf('n')).to.deep.equal([100]);
    expect(attempts).to.be.at.most(160);
  });

  it('completes a read-only transaction while another writer starves the transaction that has the turn', async () => {
    const STARVED_ATTEMPTS = 10;
    let attempts = 0;
    const starved = client.transaction(async (tx) => {
      const n = (await tx.get<number>(name('n'))) ?? 0;
      if (++attempts <= STARVED_ATTEMPTS) await cache.increment(name('n'));
      tx.set(name('n'), n + 1);
    });
    await cluster.until(() => attempts === 2, STEP_TIMEOUT_MS);
    await run(client.transaction((tx) => tx.get(name('n'))));
    expect(attempts).to.be.at.most(4);
    await run(starved);
  });

  it('does not make a nested transaction wait for the turn of the transaction that started it', async () => {
    const read = () => client.transaction((tx) => tx.get(name('n')));
    // A callback hides the enclosing function from an async stack trace.
    const readInCallback = () => new Promise((resolve, reject) => queueMicrotask(() => read().then(resolve, reject)));
    const add = (readNested: () => Promise<unknown>) =>
      client.transaction(async (tx) => {
        const n = (await tx.get<number>(name('n'))) ?? 0;
        await readNested();
        tx.set(name('n'), n + 1);
      });
    await run(Promise.all([read, read, read, readInCallback, readInCallback].map(add)));
    expect(await valuesOf('n')).to.deep.equal([5]);
  });

  it('ends at its timeout or abort even if the function never returns', async () => {
    const hang = () => new Promise(() => {});
    const timedOut = await expectFailure(cluster, client.transaction(hang, { timeout_ms: 300 }));
    expect(timedOut).to.include({ code: 'TIMEOUT', definite: true });
    const abort = new AbortController();
    const aborted = client.transaction(hang, { signal: abort.signal });
    abort.abort();
    expect(await expectFailure(cluster, aborted)).to.include({ code: 'CANCELLED', definite: true });
  });

  it('commits nothing if the function returns before one of its reads', async () => {
    const forgetful = client.transaction((tx) => {
      tx.set(name('a'), 1);
      void tx.get(name('b'));
    });
    expect((await expectFailure(cluster, forgetful)).message).to.contain('await');
    expect(await valuesOf('a')).to.deep.equal([undefined]);
  });

  it('suggests two different names for keys that differ only in their tags', async () => {
    const { message } = await expectFailure(cluster, client.transaction({ delete: ['{ada}sum', '{bob}sum'] }));
    expect(message).to.contain('ada:sum{tag} and bob:sum{tag}');
  });

  it('runs the function again if it has failed on values that another writer has since changed', async () => {
    await run(cache.setMany([name('a'), name('b')].map((key) => [key, 0])));
    let attempts = 0;
    const sum = client.transaction(async (transaction) => {
      const a = await transaction.get<number>(name('a'));
      const set = [1, -1].map((value, i) => ({ key: name(i === 0 ? 'a' : 'b'), value }));
      if (attempts++ === 0) await client.transaction({ set });
      if (Number(a) + Number(await transaction.get(name('b'))) !== 0) throw new Error('inconsistent');
      return a;
    });
    expect([await run(sum), attempts]).to.deep.equal([1, 2]);
  });

  /** Reads keys in a function, while a writer changes `a` and `b` between the reads of the first four attempts. */
  async function readDuringWrites(keysOf: (attempt: number) => string[]): Promise<unknown> {
    let attempts = 0;
    const reading = client.transaction(async (transaction) => {
      const a = await transaction.get(name('a'));
      if (++attempts <= 4)
        await client.transaction({ set: ['a', 'b'].map((key) => ({ key: name(key), value: attempts })) });
      const [b] = await Promise.all(keysOf(attempts).map((key) => transaction.get(name(key))));
      return { a, b, attempts };
    });
    return await run(reading);
  }

  it('completes a read-only function on a snapshot, although writers keep changing its keys', async () => {
    expect(await readDuringWrites(() => ['b', 'missing'])).to.deep.equal({ a: 1, b: 1, attempts: 2 });
  });

  it('checks the reads of a function again if it reads a key outside the snapshot', async () => {
    const keysOf = (attempt: number) => [attempt === 1 ? 'missing' : 'b'];
    expect(await readDuringWrites(keysOf)).to.deep.equal({ a: 3, b: 3, attempts: 4 });
  });

  it('reads the keys again if their values are too large for a snapshot', async () => {
    await run(cache.set(name('large'), 'x'.repeat(20_000)));
    expect(await readDuringWrites(() => ['b', 'large'])).to.deep.equal({ a: 4, b: 4, attempts: 5 });
  });

  const sleep = (ms: number) => new Promise<void>((resolve) => cluster.testProcess.after(ms, resolve));

  it('does not commit after its timeout, which includes the time of the function', async () => {
    const late = client.transaction(
      async (transaction) => {
        await sleep(2000);
        transaction.set(name('a'), 1);
      },
      { timeout_ms: 1000 },
    );
    expect(await expectFailure(cluster, late)).to.include({ code: 'TIMEOUT', definite: true });
    expect(await valuesOf('a')).to.deep.equal([undefined]);
  });

  it('fails with a definite error if a read of the function times out', async () => {
    const blocked = await run(cluster.client('blocked', { ttl_ms: CACHE_SESSION_TTL_MS }));
    await run(blocked.command('line.take', [TAKE_MODE.X, 0], { key: name('a') }));
    const reading = client.transaction((transaction) => transaction.get(name('a')), { timeout_ms: 200 });
    const error = await expectFailure(cluster, reading);
    expect(error).to.include({ code: 'TIMEOUT', definite: true });
    expect(error.message).not.to.contain('may have');
  });

  it('fails with CLOSED if the commit conflicts while the client is closing', async () => {
    const closing = await run(cluster.client('closing'));
    const conflicting = closing.transaction(async (transaction) => {
      await transaction.get(name('a'));
      await cache.set(name('a'), 1, { durability: 'quorum' });
      await sleep(500);
      transaction.set(name('a'), 2);
      cluster.testProcess.after(0, () => void closing.close());
    });
    expect(await expectFailure(cluster, conflicting)).to.include({ code: 'CLOSED', definite: true });
  });

  it("acknowledges a worker's task once, with its result", async () => {
    const queue = client.queue(name('in'));
    await run(queue.settings({ keep_ms: 60_000 }));
    const failures: unknown[] = [];
    const worker = queue.work(
      (_, task) =>
        client.transaction((transaction) => {
          transaction.set(name('done'), task.id);
          transaction.ack(task, { result: 'booked' });
        }),
      { signals: false, onFailure: (failure) => failures.push(failure) },
    );
    const { id } = await run(queue.produce(1));
    await cluster.until(() => worker.progress.done === 1, STEP_TIMEOUT_MS);
    await run(worker.close());
    expect([(await run(queue.get(id)))?.result, await valuesOf('done'), failures]).to.deep.equal(['booked', [id], []]);
  });

  it('rejects an invalid transaction with an error that names the problem', async () => {
    const write = { key: 'a{x}', value: 1 };
    const cases: [unknown, string][] = [
      [{ set: [write], produce: [{ queue: 'mail', body: 1 }] }, 'use names such as a{x} and mail{x}'],
      [{ set: [write], delete: ['a{x}'] }, 'has a{x} twice'],
      [{ set: [write], checks: [] }, 'has no option "checks"'],
      [{ set: [{ ...write, ttl: 5 }] }, 'use expire_ms'],
      [{ check: [{ key: 'a{x}' }] }, 'needs either `version` or `value`'],
      [{ set: write }, '`set` of a transaction must be an array'],
      [{ delete: Array.from({ length: 129 }, (_, i) => `${i}{x}`) }, 'up to 128'],
      [{ ack: [{ message: 7 }] }, 'only a message from consume()'],
      [{ delete: ['a\n'] }, 'no control or invisible characters'],
      [null, 'expected a function, or an object'],
    ];
    for (const [spec, problem] of cases) {
      const { code, message } = await expectFailure(cluster, client.transaction(spec as TransactionSpec));
      expect(`${code} ${message}`)
        .to.match(/^INVALID /)
        .and.to.contain(problem);
    }
    expect(await run(cache.get('a{x}'))).to.equal(undefined);
  });
});
