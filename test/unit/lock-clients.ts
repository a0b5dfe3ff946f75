/** Two clients of one fake cluster, for tests of locks and permits. */
import { afterEach, beforeEach } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import type { FakeLockService } from './fake-lock-service.js';
import { FakeEnv } from './fake-world.js';

/** What one test works with. */
export interface LockClients {
  readonly env: FakeEnv;
  readonly fake: FakeCluster;
  readonly service: FakeLockService;
  readonly cluster: Cluster;
  readonly other: Cluster;
  /** What a call that has to fail fails with. */
  failure(promise: Promise<unknown>): Promise<ConcordError>;
  /** How many releases of locks have run. */
  releaseCount(): number;
}

/** Made anew before each test of the suite that calls this, and closed behind it: gives those of the test that runs. */
export function useLockClients(): () => LockClients {
  let clients: LockClients | undefined;

  beforeEach(async () => {
    const env = new FakeEnv(23);
    const fake = new FakeCluster(env);
    const service = fake.groups.c.locks;
    const connectClient = () => env.result(connect({ nodes: fake.addresses, env }));
    clients = {
      env,
      fake,
      service,
      cluster: await connectClient(),
      other: await connectClient(),
      failure: (promise) => env.failure<ConcordError>(promise),
      releaseCount: () => service.executed.filter(([name]) => name === 'lock.release').length,
    };
  });

  afterEach(async () => {
    if (clients !== undefined) await clients.env.result(Promise.all([clients.cluster.close(), clients.other.close()]));
    clients = undefined;
  });

  return () => {
    if (clients === undefined) throw new Error('the clients exist only while a test runs');
    return clients;
  };
}
