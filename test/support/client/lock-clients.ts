/** Connects two clients to one fake cluster, for tests of locks and semaphores. */
import { afterEach, beforeEach } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeEnv } from './fake-env.js';
import type { FakeLockService } from './fake-lock-service.js';

export interface LockClients {
  readonly env: FakeEnv;
  readonly fake: FakeCluster;
  readonly service: FakeLockService;
  readonly cluster: Cluster;
  readonly otherClient: Cluster;
  /** Resolves to the error of a call that is expected to fail. */
  failure(promise: Promise<unknown>): Promise<ConcordError>;
  /** Returns the number of `lock.release` commands that have run. */
  releaseCount(): number;
}

/**
 * Registers hooks that create the clients before each test and close them after it. Returns a getter for the current
 * clients.
 */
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
      otherClient: await connectClient(),
      failure: (promise) => env.failure<ConcordError>(promise),
      releaseCount: () => service.executedCommands.filter(([name]) => name === 'lock.release').length,
    };
  });

  afterEach(async () => {
    if (clients !== undefined)
      await clients.env.result(Promise.all([clients.cluster.close(), clients.otherClient.close()]));
    clients = undefined;
  });

  return () => {
    if (clients === undefined) throw new Error('the clients exist only while a test runs');
    return clients;
  };
}
