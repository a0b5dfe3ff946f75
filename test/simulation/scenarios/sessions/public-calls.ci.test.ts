/** Tests that every call uses its arguments as they were when it was made, and its caller's async context. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { expect } from 'chai';
import { PUBLIC_CALLS } from '../../../support/client/public-calls.js';
import { type PublicMethod, readPublicMethods } from '../../../support/client/public-methods.js';
import { type WatchedCallSpec, watchCall } from '../../../support/client/watched-call.js';
import { collectWarnings, DisruptedCluster } from './long-running-fixture.js';

/** The callbacks that run only while the cluster is unavailable. */
const OUTAGE_CALLBACKS = ['onError', 'onUnavailable'];
const OUTAGE_OPTIONS = { timeout_ms: 15_000, wait_ms: 15_000 };
/** The callbacks that a method's types allow, but that it cannot call here. */
const UNCALLED: Readonly<Record<string, readonly string[]>> = {
  // The simulator's `env` replaces TLS and the keepalive thread. The test with real nodes covers `secret`.
  connect: ['secret', 'deputy'],
  // A read does not wait.
  'Cluster.read': ['onError'],
  // These calls send no request of their own.
  'JobRecorder.state': ['onReceipt'],
  ...Object.fromEntries(
    ['get', 'entry', 'getOrSet', 'getMany'].map((name) => [`Cache.${name} of a near cache`, ['onReceipt']]),
  ),
};

describe('the calls of the library', () => {
  const methods = readPublicMethods();
  const storage = new AsyncLocalStorage<{ readonly name: string }>();
  collectWarnings();
  let cluster: DisruptedCluster;

  afterEach(() => cluster?.closeWorkers());
  after(() => storage.disable());

  for (const [name, use, suffix = ''] of PUBLIC_CALLS)
    it(`${name}${suffix} reads its arguments at once, and runs its callbacks in the context of its caller`, async () => {
      const method = methods.get(name) as PublicMethod;
      cluster = await DisruptedCluster.open();
      const client = await cluster.connect();
      const start = (request: string, beforeCall?: WatchedCallSpec['beforeCall']) => {
        const connect: WatchedCallSpec['connect'] = () => cluster.client(`client-${request}`);
        const linger = () => new Promise<void>((resolve) => beforeCall ?? resolve());
        const spec = { linger, client, name: request, shared: 'shared', connect, method, storage };
        const call = watchCall({ ...spec, ...(beforeCall && { beforeCall }) });
        return { ...call, done: storage.run({ name: request }, async () => await use(call.context)) };
      };

      const calls = [start('ada'), start('bob')];
      await cluster.result(Promise.all(calls.map(({ done }) => done)));
      if (OUTAGE_CALLBACKS.some((callback) => method.callbacks.has(callback))) {
        // The outage interrupts one call that is waiting, and precedes another.
        calls.push(start('eve', () => OUTAGE_OPTIONS));
        calls.at(-1)?.done.catch(() => {});
        await cluster.advance(1000);
        calls.push(
          start('joe', () => {
            for (const id of cluster.ids) cluster.kill(id);
            return OUTAGE_OPTIONS;
          }),
        );
        calls.at(-1)?.done.catch(() => {});
        await cluster.advance(3 * OUTAGE_OPTIONS.timeout_ms);
      }

      const merged = (key: 'lateReads' | 'calledCallbacks' | 'strayCallbacks') => [
        ...new Set(calls.flatMap((call) => [...call[key]])),
      ];
      expect({ lateReads: merged('lateReads'), strayCallbacks: merged('strayCallbacks') }).to.deep.equal({
        lateReads: [],
        strayCallbacks: [],
      });
      expect([...merged('calledCallbacks'), ...(UNCALLED[name + suffix] ?? [])]).to.have.members([...method.callbacks]);
    });
});
