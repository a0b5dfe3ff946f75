/** Connects two clients to one fake cluster, for tests of locks and semaphores. */
import { afterEach, beforeEach } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../protocol/client/index.js';
import { DirectSession } from './direct-session.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeEnv } from './fake-env.js';
import { LockState } from './lock-state.js';

export interface LockClients {
  readonly env: FakeEnv;
  readonly fake: FakeCluster;
  readonly service: LockState;
  readonly cluster: Cluster;
  readonly otherClient: Cluster;
  /** Resolves to the error of a call that is expected to fail. */
  failure(promise: Promise<unknown>): Promise<ConcordError>;
  /** Returns the number of `lock.release` commands that have run. */
  releaseCount(): number;
  /** Revokes a lock, and drops the event that would notify its holder. */
  revokeUnnoticed(lock: string): Promise<void>;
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
    const service = new LockState(fake.groups.c);
    const connectClient = () => env.result(connect({ nodes: fake.addresses, env }));
    clients = {
      env,
      fake,
      service,
      cluster: await connectClient(),
      otherClient: await connectClient(),
      failure: (promise) => env.failure<ConcordError>(promise),
      releaseCount: () => fake.groups.c.argumentsOf('lock.release').length,
      async revokeUnnoticed(lock) {
        // Once the holder's poll for lock events is waiting, only a push can deliver the event.
        await env.until(() => fake.groups.c.executedNames.includes('lock.news'));
        for (const node of fake.nodes) node.pushOutcome = () => {};
        new DirectSession(fake).run(fake.groups.c, 'lock.revoke', [lock, 0]);
      },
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
