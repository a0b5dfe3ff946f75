/** Tests every function and method that the library's type declarations list. */
import { expect } from 'chai';
import * as library from '../../../../protocol/client/index.js';
import { FakeCluster } from '../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../support/client/fake-env.js';
import { readSignatures } from '../../../support/client/public-methods.js';
import { expectUnknownArgumentsRejected } from '../../../support/client/unknown-arguments.js';

/** The language passes a value to an iterator's `return`. */
const PROTOCOL_METHODS = ['JobEventIterator.return'];

describe('an unknown option or a surplus argument', () => {
  const env = new FakeEnv(7);
  const fake = new FakeCluster(env);
  const settle = <T>(promise: Promise<T>) => env.result(promise);
  const countRequests = () => fake.nodes.reduce((sum, { received }) => sum + received.length, 0);
  const run = () => {};
  let cluster: library.Cluster;
  let targets: Record<string, readonly object[]>;
  let values: Record<string, unknown>;
  let endHandlers = () => {};

  before(async () => {
    cluster = await settle(library.connect({ nodes: fake.addresses, env, timeout_ms: 600_000 }));
    const [queue, cache] = [cluster.queue('jobs'), cluster.cache()];
    const ended = new Promise<void>((resolve) => {
      endHandlers = resolve;
    });
    const capture = <T>(start: (onCalled: (value: T) => Promise<void>) => unknown) =>
      settle(
        new Promise<T>((resolve) =>
          start((value) => {
            resolve(value);
            return ended;
          }),
        ),
      );
    await settle(queue.produceMany([1, 2]));
    const [message] = (await settle(queue.consume())) as [library.Message];
    let worker!: library.WorkerHandle;
    const task = await capture<library.Task>((onCalled) => {
      worker = queue.work((_, own) => onCalled(own), { signals: false });
    });
    const lock = await settle(cluster.lock('held').acquire());
    await settle(cluster.semaphore('s').setLimit(1));
    const definition = library.defineQueue('jobs');
    const stopped = { signal: AbortSignal.abort() };
    const queues = ['Queue', 'QueueAdmin', 'JobAdmin', 'JobUpdates', 'TypedQueue'];
    targets = {
      ...Object.fromEntries(queues.map((name) => [name, [queue]])),
      connect: [library],
      defineQueue: [library],
      Cluster: [cluster],
      Cache: [cache, cluster.nearCache()],
      NearCache: [cluster.nearCache()],
      KeyWatch: [cache.watch('k', stopped)],
      KeyRegistration: [await settle(cache.register('registered', 1))],
      Files: [cluster.files],
      Election: [cluster.election('e')],
      Leadership: [await settle(cluster.election('led').campaign(1))],
      LeaderIterator: [cluster.election('e').observe(stopped)],
      Semaphore: [cluster.semaphore('s')],
      Hold: [lock, await settle(cluster.semaphore('s').acquire())],
      Lock: [lock],
      LockContext: [cluster.lockContext()],
      NamedLock: [cluster.lock('l')],
      QueueDefinition: [definition],
      Message: [message, task],
      JobRecorder: [message, task],
      Task: [task],
      DurableSteps: [task],
      WorkerHandle: [worker],
      Trace: [cluster.trace()],
      Transaction: [await capture<library.Transaction>((onCalled) => cluster.transaction(onCalled))],
    };
    const named = (names: string, value: unknown) => Object.fromEntries(names.split(' ').map((name) => [name, value]));
    values = {
      ...named('key name path from to prefix queue line word locks group', 'a'),
      ...named('value expected body job expire_ms version limit ms', 1),
      ...named('load run lead listener handler handlers', run),
      ...named('keys bodies children argument', []),
      ...{ cluster, message, source: Buffer.from('a'), mode: 's', root: { queue: 'a', body: 1 }, spec: {} },
    };
    // The worker subscribes to removals once its handler has run for 200 ms.
    await env.pass(300);
  });

  after(async () => {
    endHandlers();
    await env.pass(100);
    await settle(cluster.close());
  });

  /** The arguments that differ from those of other methods with the same parameter names. */
  const ownValues = (): Record<string, object> => ({
    connect: { options: { nodes: fake.addresses, env } },
    'JobAdmin.reschedule': { options: { delay_ms: 1 } },
    'Cache.update': { change: run },
    'Cache.setMany': { entries: [['a', 1]] },
    'JobRecorder.save': { entries: { a: 1 } },
    'Transaction.produce': { job: { queue: 'a', body: 1 } },
  });

  for (const signature of readSignatures('protocol/client/index').filter(
    ({ name }) => !PROTOCOL_METHODS.includes(name),
  ))
    it(`fails ${signature.name}(${signature.parameters.join(', ')}), which sends nothing`, async () => {
      const { name } = signature;
      const sent = countRequests();
      const own = targets[name.replace(/\..*/, '')];
      expect(own, `an object that has ${name}`).to.not.equal(undefined);
      for (const target of own ?? [])
        await expectUnknownArgumentsRejected(signature, {
          target,
          values: { ...values, ...ownValues()[name] },
          settle,
        });
      await env.pass(5);
      expect(countRequests()).to.equal(sent);
    });
});
