/** One use of each method of the library that takes an object or a callback. A test checks that none is missing. */
import { expect } from 'chai';
import { defineQueue } from '../../../protocol/client/index.js';
import type {
  Cache,
  Cluster,
  ConnectOptions,
  Message,
  Queue,
  Task,
  Transaction,
} from '../../../protocol/client/types.js';

export interface CallContext {
  readonly client: Cluster;
  /** A name for keys, queues, locks and files that only this use has. */
  readonly name: string;
  /** A name that concurrent uses of the method share. */
  readonly shared: string;
  connect(options: (own: ConnectOptions) => ConnectOptions): Promise<Cluster>;
  /** Resolves when a long-running call can end. A test that interrupts the call never resolves it. */
  linger(): Promise<void>;
  /** Marks an argument that the application changes as soon as the call has returned. */
  given<T extends object>(argument: T): T;
  /** Returns the options of the method under test: `own`, and a callback for each option that is one. */
  options<const T extends object>(own?: T): T;
  /** Marks the callback that the method's declaration calls `name`. */
  callback<A extends unknown[], R>(name: string, run: (...args: A) => R): (...args: A) => R;
}

type PublicCall = (context: CallContext) => Promise<unknown>;

const HOUR_MS = 3_600_000;
/** Above the size from which a job's body is uploaded in chunks. */
const LARGE_BYTES = 2 << 20;
const BODY = { items: [{ id: 1 }] };
/** More than a call has in flight at once. */
const manyKeys = (name: string) => Array.from({ length: 600 }, (_, i) => `${name}:${i}`);

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  // An application can start the iteration long after the call.
  await undefined;
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Registers a listener, waits until `cause` has made the library call it, and removes it. */
async function untilCalled(
  { callback, linger }: CallContext,
  register: (listener: () => void) => (() => void) | Promise<() => void>,
  cause: () => Promise<unknown>,
): Promise<void> {
  let onCalled = () => {};
  const called = new Promise<void>((resolve) => {
    onCalled = resolve;
  });
  const remove = await register(callback('listener', () => onCalled()));
  await linger();
  await cause();
  await called;
  remove();
}

async function untilReady(
  { linger }: CallContext,
  iterator: AsyncDisposable & { readonly ready: Promise<void> },
): Promise<void> {
  await iterator.ready;
  await linger();
  await iterator[Symbol.asyncDispose]();
}

/** The queue has the delayed job `{ key: 'a' }`, and retains results and events. */
const withQueue =
  (use: (queue: Queue, context: CallContext) => Promise<unknown>): PublicCall =>
  async (context) => {
    const queue = context.client.queue(context.name);
    await queue.settings({ keep_ms: HOUR_MS, keep_completed: 10, lifecycle_events: true });
    await queue.produce(BODY, { jobKey: 'a', delay_ms: HOUR_MS });
    return await use(queue, context);
  };

const withMessage = (use: (message: Message, context: CallContext, queue: Queue) => Promise<unknown>) =>
  withQueue(async (queue, context) => {
    await queue.produce(BODY, { jobKey: 'b' });
    const [message] = await queue.consume();
    return await use(message as Message, context, queue);
  });

/** Runs `use` as the handler of a job, until the job has completed or has been settled by `use`. */
const withTask = (use: (task: Task, context: CallContext) => Promise<unknown>) =>
  withQueue(async (queue, context) => {
    await queue.produce(BODY);
    const stop = new AbortController();
    const failures: unknown[] = [];
    const handler = (_: unknown, task: Task) =>
      use(task, context)
        .catch((error: unknown) => failures.push(error))
        .finally(() => stop.abort());
    await queue.work(handler, { signal: stop.signal, signals: false });
    expect(failures).to.deep.equal([]);
  });

/** The file has one version. */
const withFile =
  (use: (files: Cluster['files'], context: CallContext) => Promise<unknown>): PublicCall =>
  async (context) => {
    await context.client.files.put(context.name, Buffer.from('a'));
    return await use(context.client.files, context);
  };

const byKey = ({ given }: CallContext, key = 'a') => given({ key });
const readText = async (files: Cluster['files'], path: string) =>
  Buffer.concat(await collect(files.get(path))).toString();

/** The uses of a `Cache`, which the near cache implements too. */
function cacheCalls(cacheOf: (client: Cluster) => Cache): Record<string, PublicCall> {
  const calls: Record<string, (cache: Cache, context: CallContext) => Promise<unknown>> = {
    get: (cache, c) => cache.get(c.name, c.options()),
    entry: (cache, c) => cache.entry(c.name, c.options()),
    getOrSet: (cache, c) =>
      cache.getOrSet(
        c.name,
        c.callback('load', () => c.linger().then(() => BODY)),
        c.options(),
      ),
    set: (cache, c) => cache.set(c.name, c.given(BODY), c.options()),
    cas: (cache, c) => cache.set(c.name, BODY).then(() => cache.cas(c.name, c.given(BODY), c.given(BODY), c.options())),
    update: (cache, c) =>
      cache.update(
        c.shared,
        c.callback('change', () => BODY),
        c.options(),
      ),
    increment: (cache, c) => cache.increment(c.shared, 1, c.options()),
    incrementWithTtl: (cache, c) => cache.incrementWithTtl(c.shared, 1, c.options()),
    ttl: (cache, c) => cache.ttl(c.name, c.options()),
    expire: (cache, c) => cache.expire(c.name, HOUR_MS, c.options()),
    register: async (cache, c) => (await cache.register(c.name, c.given(BODY), c.options())).close(),
    watch: (cache, c) => untilReady(c, cache.watch(c.name, c.options())),
    watchPrefix: (cache, c) => untilReady(c, cache.watchPrefix(c.name, c.options())),
    delete: (cache, c) => cache.delete(c.name, c.options()),
    getMany: (cache, c) => cache.getMany(c.given(manyKeys(c.name)), c.options()),
    setMany: (cache, c) => cache.setMany(c.given(manyKeys(c.name).map((key) => [key, BODY] as const)), c.options()),
    deleteMany: (cache, c) => cache.deleteMany(c.given(manyKeys(c.name)), c.options()),
    deletePrefix: (cache, c) => cache.set(c.name, 1).then(() => cache.deletePrefix(c.name, c.options())),
    keys: (cache, c) => cache.set(c.name, 1).then(() => collect(cache.keys(c.name, c.options()))),
    onInvalidate: (cache, c) =>
      untilCalled(
        c,
        (listener) => cache.onInvalidate(listener),
        () => cache.get(c.name).then(() => cache.set(c.name, 1)),
      ),
  };
  return Object.fromEntries(
    Object.entries(calls).map(([method, call]) => [`Cache.${method}`, (c) => call(cacheOf(c.client), c)]),
  );
}

const CLUSTER_CALLS: Record<string, PublicCall> = {
  connect: async (c) => (await c.connect((own) => c.given({ ...own }))).close(),
  'Cluster.onConnectionChange': async (c) => {
    const client = await c.connect((own) => own);
    await untilCalled(
      c,
      (listener) => client.onConnectionChange(listener),
      () => client.close(),
    );
  },
  'Cluster.ping': (c) => c.client.ping(c.options()),
  async 'Cluster.command'(c) {
    const queue = c.client.queue<Buffer>(c.name);
    // The body of a job is MessagePack: here, binary data with a 32-bit length.
    const body = Buffer.alloc(5 + LARGE_BYTES, 'a');
    body.writeUInt32BE(LARGE_BYTES, body.writeUInt8(0xc6));
    await c.client.command('queue.enqueue', c.given([body]), c.options({ queue: c.name }));
    expect((await queue.consume())[0]?.body.equals(Buffer.alloc(LARGE_BYTES, 'a'))).to.equal(true);
  },
  'Cluster.read': (c) => c.client.read('queue.size', c.given([]), c.options({ queue: c.name })),
  'Cluster.admin': (c) => c.client.admin('status', c.given([]), c.options()),
  'Cluster.queues': (c) => c.client.queues(c.options()),
  'Cluster.flow': (c) =>
    c.client.flow(c.given({ queue: c.name, body: BODY, children: [{ queue: c.name, body: BODY }] }), c.options()),
  async 'Cluster.transaction'(c) {
    await c.client.transaction(c.given({ set: [{ key: c.name, value: BODY }] }), c.options());
    const run = c.callback('run', async (transaction: Transaction) =>
      transaction.set(c.shared, [await transaction.get(c.shared)]),
    );
    await c.client.transaction(run, c.options());
  },
  'Transaction.set': (c) => c.client.transaction((tx) => tx.set(c.name, c.given(BODY), c.options())),
  'Transaction.produce': (c) =>
    c.client.transaction((tx) => {
      tx.produce(c.name, c.given(BODY), c.options({ headers: { a: 'b' } }));
      tx.produce(c.given({ queue: c.name, body: BODY }));
    }),
  'Transaction.ack': withMessage((message, c) =>
    c.client.transaction((tx) => tx.ack(message, c.options({ result: BODY }))),
  ),
  'Cluster.cache': async (c) => c.client.cache(c.options({ durability: 'memory' })).set(c.name, 1),
  'Cluster.nearCache': async (c) => c.client.nearCache(c.options({ lines: 10_000 })).get(c.name),
  'Cluster.observe': (c) =>
    untilCalled(
      c,
      (listener) => c.client.observe(listener, c.options()),
      async () => {},
    ),
};

const LOCK_CALLS: Record<string, PublicCall> = {
  'Cluster.withLock': (c) =>
    c.client.withLock(
      c.shared,
      c.callback('run', () => {}),
      c.options(),
    ),
  'Cluster.onLockNews': (c) =>
    untilCalled(
      c,
      (listener) => c.client.onLockNews(listener),
      () => c.client.lock(c.name).acquire({ hold_ms: 100 }),
    ),
  'NamedLock.acquire': async (c) => (await c.client.lock(c.name).acquire(c.options())).release(),
  'NamedLock.tryAcquire': async (c) => (await c.client.lock(c.name).tryAcquire(c.options()))?.release(),
  'NamedLock.holders': (c) => c.client.lock(c.name).holders(c.options()),
  'LockContext.acquire': async (c) =>
    (await c.client.lockContext().acquire(c.given([[c.name, 's'] as const]), c.options()))[0]?.release(),
  'Hold.release': async (c) => (await c.client.lock(c.name).acquire()).release(c.options()),
  async 'Lock.convert'(c) {
    const lock = await c.client.lock(c.name).acquire({ mode: 's' });
    await lock.convert('x', c.options());
    await lock.release();
  },
  'Semaphore.setLimit': (c) => c.client.semaphore(c.name).setLimit(1, c.options()),
  async 'Semaphore.acquire'(c) {
    const semaphore = c.client.semaphore(c.name);
    await semaphore.setLimit(1);
    await (await semaphore.acquire(1, c.options())).release(c.given({}));
  },
  async 'Election.campaign'(c) {
    const leadership = await c.client.election(c.name).campaign(c.given(BODY), c.options());
    // Reads the value, which must not be the caller's object.
    JSON.stringify(leadership.value);
    await leadership.resign();
  },
  'Election.run'(c) {
    const stop = new AbortController();
    const lead = c.callback('lead', () => stop.abort());
    return c.client.election(c.name).run(c.given(BODY), lead, c.options({ signal: stop.signal }));
  },
  'Election.leader': (c) => c.client.election(c.name).leader(c.options()),
  'Election.observe': (c) => untilReady(c, c.client.election(c.name).observe(c.options())),
  'Leadership.resign': async (c) => (await c.client.election(c.name).campaign(1)).resign(c.options()),
};

const REGISTRATION_CALLS: Record<string, PublicCall> = {
  async 'KeyRegistration.update'(c) {
    const registration = await c.client.cache().register(c.name, 1);
    await registration.update(c.given(BODY), c.options());
    await registration.close();
  },
  'KeyRegistration.close': async (c) => (await c.client.cache().register(c.name, 1)).close(c.options()),
};

const FILE_CALLS: Record<string, PublicCall> = {
  async 'Files.put'({ client: { files }, name, given, options }) {
    await files.put(name, given(Buffer.from('text')), options({ metadata: { owner: 'ada' }, ifVersion: 0 }));
    expect(await readText(files, name)).to.equal('text');
  },
  'Files.append': withFile(async (files, c) => {
    await files.append(c.name, c.given(Buffer.from('b')), c.options());
    expect(await readText(files, c.name)).to.equal('ab');
  }),
  'Files.get': withFile((files, c) => collect(files.get(c.name, c.options()))),
  'Files.stat': withFile((files, c) => files.stat(c.name, c.options())),
  'Files.list': withFile((files, c) => collect(files.list(c.name, c.options()))),
  'Files.remove': withFile((files, c) => files.remove(c.name, c.options())),
  'Files.move': withFile((files, c) => files.move(c.name, `${c.name}-moved`, c.options())),
  'Files.versions': withFile((files, c) => files.versions(c.name, c.options())),
  'Files.revert': withFile(async (files, c) =>
    files.revert(c.name, (await files.stat(c.name))?.version ?? 0, c.options()),
  ),
};

const produce = withQueue((queue, c) => queue.produce(c.given(BODY), c.options({ headers: { a: 'b' } })));
const produceMany = withQueue((queue, c) =>
  queue.produceMany(c.given([BODY]), c.options({ dedup: c.callback('dedup', () => 'a'), headers: { a: 'b' } })),
);
const schedule = withQueue((queue, c) => queue.schedule('a', c.given(BODY), c.options({ every_ms: HOUR_MS })));
const awaitResult = withMessage((message, c, queue) =>
  Promise.all([queue.awaitResult(byKey(c, 'b'), c.options()), c.linger().then(() => message.ack({ result: 1 }))]),
);
const work = (asMap: boolean) =>
  withQueue(async (queue, c) => {
    await queue.produce(BODY, { jobName: 'a', backoff_ms: 1 });
    const stop = new AbortController();
    const handler = c.callback(asMap ? 'handlers' : 'handler', (_: unknown, task: Task) => {
      if (task.failures === 0) throw new Error('the first attempt fails');
      stop.abort();
      return 1;
    });
    await queue.work(asMap ? c.given({ a: handler }) : handler, c.options({ signal: stop.signal }));
  });

const QUEUE_CALLS: Record<string, PublicCall> = {
  'Queue.enqueue': withQueue((queue, c) => Promise.all([queue.enqueue(c.given(BODY)), queue.enqueue(1, c.options())])),
  'Queue.dequeue': withQueue((queue, c) => queue.dequeue(c.options())),
  'Queue.size': withQueue((queue, c) => queue.size(c.options())),
  'Queue.produce': produce,
  'Queue.produceMany': produceMany,
  'Queue.children': withQueue((queue, c) => queue.children(byKey(c), c.options())),
  'Queue.consume': withQueue((queue, c) => queue.consume(c.options())),
  'Queue.work': work(false),
  'Queue.schedule': schedule,
  'Queue.schedules': withQueue((queue, c) => queue.schedules(c.options())),
  'Queue.unschedule': withQueue((queue, c) => queue.unschedule('a', c.options())),
  'Queue.listen': withQueue((queue, c) =>
    untilCalled(
      c,
      (listener) => queue.listen(listener, c.options({ job: { key: 'a' } })),
      () => queue.cancel({ key: 'a' }),
    ),
  ),
  'Queue.events': withQueue((queue, c) => untilReady(c, queue.events(c.options({ job: { key: 'a' } })))),
  'Queue.emit': withQueue((queue, c) => queue.emit(c.given(BODY), c.options())),
  'Queue.awaitResult': awaitResult,
  'Queue.result': withQueue((queue, c) =>
    queue.result(byKey(c, 'missing'), c.options()).then(() => queue.result(byKey(c), c.options())),
  ),
  'TypedQueue.produce': produce,
  'TypedQueue.produceMany': produceMany,
  'TypedQueue.schedule': schedule,
  'TypedQueue.work': work(true),
  'TypedQueue.awaitResult': awaitResult,
  'QueueDefinition.open': (c) => defineQueue(c.name).open(c.client).size(),
  'QueueDefinition.job': (c) => c.client.flow(defineQueue(c.name).job('a', c.given(BODY), c.options())),
  'QueueAdmin.counts': withQueue((queue, c) => queue.counts(c.options())),
  'QueueAdmin.peek': withQueue((queue, c) => queue.peek(c.options({ after: { id: 1, priority: 5 } }))),
  'QueueAdmin.dead': withMessage((message, c, queue) => message.reject().then(() => queue.dead(c.options()))),
  'QueueAdmin.redrive': withQueue((queue, c) => queue.redrive(c.options())),
  'QueueAdmin.purge': withQueue((queue, c) => queue.purge(c.options())),
  'QueueAdmin.delete': withQueue((queue, c) => queue.delete(c.options())),
  'QueueAdmin.pause': withQueue((queue, c) => queue.pause(c.options())),
  'QueueAdmin.resume': withQueue((queue, c) => queue.resume(c.options())),
  'QueueAdmin.throttling': withQueue((queue, c) => queue.throttling(c.options())),
  'QueueAdmin.partition': withQueue((queue, c) => queue.partition('a', c.options())),
  'QueueAdmin.settings': withQueue((queue, c) => queue.settings(c.given({ max_deliver: 2 }), c.options())),
  'JobAdmin.get': withQueue((queue, c) => queue.get(byKey(c), c.options())),
  'JobAdmin.why': withQueue((queue, c) => queue.why(byKey(c), c.options())),
  'JobAdmin.retry': withMessage((message, c, queue) =>
    message.reject().then(() => queue.retry(byKey(c, 'b'), c.options())),
  ),
  'JobAdmin.retryFlow': withQueue((queue, c) => queue.retryFlow(byKey(c), c.options())),
  'JobAdmin.cancelFlow': withQueue((queue, c) => queue.cancelFlow(byKey(c), c.options())),
  'JobAdmin.promote': withQueue((queue, c) => queue.promote(byKey(c), c.options())),
  'JobAdmin.reschedule': withQueue((queue, c) => queue.reschedule(byKey(c), c.options({ delay_ms: 1 }))),
  'JobAdmin.cancel': withQueue(async (queue, c) => {
    await queue.cancel(byKey(c), c.options());
    expect(await queue.remove(byKey(c), c.options()).catch(({ code }) => code)).to.equal('NOT_FOUND');
  }),
  'JobAdmin.completed': withQueue((queue, c) => queue.completed(c.options({ after: { id: 1, position: 0 } }))),
  'JobUpdates.update': withQueue((queue, c) => queue.update(byKey(c), c.options({ body: BODY, state: { a: BODY } }))),
  'JobUpdates.logs': withQueue((queue, c) => queue.logs(byKey(c), c.options())),
  'WorkerHandle.close': withQueue(async (queue, c) => {
    const worker = queue.work(() => {});
    await worker.ready;
    await worker.close(c.options({ drain_ms: 1000 }));
  }),
};

const MESSAGE_CALLS: Record<string, PublicCall> = {
  'Message.ack': withMessage((message, c) =>
    message.ack(c.options({ result: BODY, produce: [{ queue: c.name, body: BODY }] })),
  ),
  'Message.nack': withMessage((message, c) => message.nack(c.options({ error: { status: 502 } }))),
  'Message.throttle': withMessage((message, c) => message.throttle(c.options({ pause_ms: 1 }))),
  'Message.extend': withMessage((message, c) => message.extend(HOUR_MS, c.options())),
  'Message.reject': withMessage((message, c) => message.reject('bad', c.options())),
  'Message.children': withMessage((message, c) => message.children(c.options())),
  'JobRecorder.log': withMessage((message, c) => message.log('a', c.options())),
  'JobRecorder.save': withMessage((message, c) => message.save(c.given({ a: BODY }), c.options())),
  'JobRecorder.state': withMessage((message, c) => message.state(c.options())),
  'Task.progress': withTask((task, c) => task.progress(c.given(BODY), c.options())),
  'Task.nack': withTask((task, c) => task.nack(c.options({ delay_ms: HOUR_MS }))),
  'Task.throttle': withTask((task, c) => task.throttle(c.options({ pause_ms: HOUR_MS }))),
  'Task.reject': withTask((task, c) => task.reject('bad', c.options())),
  'DurableSteps.step': withTask((task, c) =>
    task.step(
      'a',
      c.callback('run', () => 1),
      c.options({ max_deliver: 2 }),
    ),
  ),
  'Task.runChildren': withQueue(async (queue, c) => {
    const { id } = await queue.produce('parent');
    const childrenOf = (body: string) =>
      c.given([{ queue: c.name, body, children: [{ queue: c.name, body: `${body}1` }] }]);
    const worker = queue.work(async (body, task) => {
      if (body !== 'parent') return [body, ...(await task.children()).map(({ value }) => value)];
      const calls = await Promise.all(['a', 'b'].map((name) => task.runChildren(name, childrenOf(name))));
      return calls.flat().map(({ value }) => value);
    });
    expect(await queue.awaitResult(id)).to.deep.equal([
      ['a', ['a1']],
      ['b', ['b1']],
    ]);
    await worker.close();
  }),
};

const listenToAllJobs: PublicCall = (c) => {
  const queue = c.client.queue(c.shared);
  const listen = (listener: () => void) => queue.listen(listener, c.options());
  return queue
    .settings({ keep_ms: HOUR_MS, lifecycle_events: true })
    .then(() => untilCalled(c, listen, () => queue.produce(1).then(({ id }) => queue.cancel(id))));
};

/** The uses by method. A method's second use has a suffix. */
export const PUBLIC_CALLS: readonly (readonly [method: string, use: PublicCall, suffix?: string])[] = [
  ...[CLUSTER_CALLS, LOCK_CALLS, REGISTRATION_CALLS, FILE_CALLS, QUEUE_CALLS, MESSAGE_CALLS].flatMap(Object.entries),
  ['Queue.listen', listenToAllJobs, ' with a shared subscription'],
  ...Object.entries(cacheCalls((client) => client.cache())),
  ...Object.entries(cacheCalls((client) => client.nearCache())).map((entry) => [...entry, ' of a near cache'] as const),
];
