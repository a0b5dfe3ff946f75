/** Tests with real timers and sockets that a client does not retain the async context of a request that has ended. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { generateSecret } from '../../../protocol/secrets/secret.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { type CallContext, PUBLIC_CALLS } from '../../support/client/public-calls.js';
import { type PublicMethod, readPublicMethods } from '../../support/client/public-methods.js';
import { watchCall } from '../../support/client/watched-call.js';
import { until } from '../../support/until.js';

describe('the async context of a request', function () {
  this.timeout(120_000);
  const storage = new AsyncLocalStorage<{ readonly name: string }>();
  const contextByRequest = new Map<string, WeakRef<object>>();
  let cluster: TestCluster;

  function inRequest<T>(name: string, run: () => Promise<T>): Promise<T> {
    const context = { name };
    contextByRequest.set(name, new WeakRef(context));
    // The promise of `run` has the request's context, so the caller gets another one.
    return new Promise((resolve, reject) => void storage.run(context, run).then(resolve, reject));
  }

  async function expectCollected(): Promise<void> {
    setFlagsFromString('--expose-gc');
    const collectGarbage = runInNewContext('gc') as () => void;
    let retained: string[] = [];
    const isCollected = () => {
      collectGarbage();
      retained = [...contextByRequest].flatMap(([name, context]) => (context.deref() ? [name] : []));
      return retained.length === 0;
    };
    await until('all contexts are collected', isCollected, () => retained.join(', '), 10_000);
  }

  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
  });
  afterEach(() => contextByRequest.clear());
  after(async () => {
    storage.disable();
    await cluster?.close();
  });

  it('is not retained by any call, even if the request has connected the client, which stays open', async () => {
    const methods = readPublicMethods();
    const connectTo: CallContext['connect'] = (options) =>
      connect(options({ nodes: [...cluster.addresses], timeout_ms: 30_000 }));
    const clients: Cluster[] = [];
    try {
      for (const [i, [name, use, suffix = '']] of PUBLIC_CALLS.entries()) {
        const lateReads = await inRequest(name + suffix, async () => {
          // Each use is the first of its client, and so starts whatever the client shares between calls.
          const client = await connectTo((own) => own);
          clients.push(client);
          const names = { name: `own${i}`, shared: `shared${i}` };
          const method = methods.get(name) as PublicMethod;
          const call = watchCall({ ...names, client, connect: connectTo, linger: async () => {}, method, storage });
          await use(call.context);
          return [...call.lateReads];
        });
        expect(lateReads, name).to.deep.equal([]);
      }
      await expectCollected();
    } finally {
      await Promise.all(clients.map((client) => client.close()));
    }
  });

  /** Each function starts something that a second caller shares, and returns a function that ends its own part. */
  const sharedWork: Record<string, (client: Cluster, caller: string) => Promise<() => unknown>> = {
    'the subscription of job listeners': async (client) => {
      await client.queue('events').settings({ keep_ms: 60_000 });
      return await client.queue('events').listen(() => {});
    },
    'the poll for lock events': async (client, caller) => {
      const lock = await client.lock(caller).acquire();
      return () => lock.release();
    },
    'the signal handlers of workers': async (client) => {
      const worker = client.queue('jobs').work(() => {});
      await worker.ready;
      return () => worker.close();
    },
    'the monitor of registered keys': async (client, caller) => {
      const registration = await client.cache().register(`{monitored}${caller}`, 1);
      return () => registration.close();
    },
    'the retention check of the default queue': async (client) => {
      await client.queue().enqueue(1);
      const worker = client.queue().work(() => 1);
      await until('the job is done', async () => (await client.queue().counts()).ready === 0);
      await worker.close();
      return () => {};
    },
  };
  for (const [subject, start] of Object.entries(sharedWork))
    it(`is not retained by ${subject}, which the request has started`, async () => {
      const client = await cluster.connect({ timeout_ms: 30_000 });
      const ends = [await inRequest('first', () => start(client, 'first')), await start(client, 'second')];
      await ends.shift()?.();
      await expectCollected();
      await ends.shift()?.();
    });

  it("is each handler's own, even if the handler of an earlier job has called enterWith()", async () => {
    const queue = (await cluster.connect({ timeout_ms: 30_000 })).queue<string>('tenants');
    await queue.produceMany(['ada', 'bob']);
    const seen: unknown[] = [];
    const handler = (name: string) => {
      seen.push(storage.getStore()?.name);
      storage.enterWith({ name });
    };
    const worker = storage.run({ name: 'startup' }, () => queue.work(handler));
    await until('both jobs have run', () => seen.length === 2);
    await worker.close();
    expect(seen).to.deep.equal(['startup', 'startup']);
  });

  it('is that of connect() in each call of the `secret` function', async () => {
    const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const seen: unknown[] = [];
    const secret = () => {
      seen.push(storage.getStore()?.name);
      return generateSecret('ann', { tls_name: 'test', authorityId: Buffer.alloc(16) }).text;
    };
    const nodes = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
    await inRequest('startup', () => connect({ nodes, secret, timeout_ms: 2000 })).catch(() => {});
    server.close();
    expect(seen).to.have.length.above(1);
    expect(new Set(seen)).to.deep.equal(new Set(['startup']));
  });
});
