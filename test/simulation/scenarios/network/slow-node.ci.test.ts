/** Tests connecting to a node that is so busy that it accepts only a few connections per second. */
import { expect } from 'chai';
import { LIMITS } from '../../../../protocol/limits.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const CLIENT_COUNT = 40;
const ACCEPT_INTERVAL_MS = 200;
/** The time that the node needs to accept one connection of each client, with a margin for their extra attempts. */
const CONNECT_MS_MAX = 1.5 * CLIENT_COUNT * ACCEPT_INTERVAL_MS;

describe('a node that accepts connections slowly', () => {
  for (const nodeIds of [['n1'], ['n1', 'n2', 'n3']])
    it(`serves the clients that connect at once in order, in a cluster of ${nodeIds.length}`, async () => {
      const cluster = await startCluster({ nodeIds });
      cluster.network.throttleAccepts('n1', ACCEPT_INTERVAL_MS);
      const startedAt = cluster.time.now();
      const connecting = Array.from({ length: CLIENT_COUNT }, (_, i) =>
        cluster.client(`c${i}`, { timeout_ms: 60_000 }),
      );
      const clients = await cluster.result(Promise.all(connecting));
      await cluster.until(() => clients.every(({ members }) => members.every(({ connected }) => connected)), 60_000);
      expect(cluster.time.now() - startedAt).to.be.below(CONNECT_MS_MAX);
    });

  it('serves the clients that can reach it only through another node', async () => {
    const cluster = await startCluster();
    cluster.network.throttleAccepts('n1', ACCEPT_INTERVAL_MS);
    const startedAt = cluster.time.now();
    const connecting = Array.from({ length: CLIENT_COUNT }, (_, i) => {
      cluster.network.block(`c${i}`, 'n1');
      return cluster.client(`c${i}`, { timeout_ms: 60_000 });
    });
    const clients = await cluster.result(Promise.all(connecting));
    await cluster.until(() => clients.every(({ members }) => members.every(({ connected }) => connected)), 60_000);
    // A client first waits for its direct attempt to time out.
    expect(cluster.time.now() - startedAt).to.be.below(LIMITS.hello_ms_max + CONNECT_MS_MAX);
  });

  it('is reached by a member that has to wait behind clients', async () => {
    const cluster = await startCluster();
    cluster.network.throttleAccepts('n3', ACCEPT_INTERVAL_MS);
    for (let i = 0; i < CLIENT_COUNT; i++) await cluster.result(cluster.client(`c${i}`));
    // Only the attempts of n1 can restore the link, because n1 does not accept those of n3 in time.
    cluster.network.throttleAccepts('n1', 60_000);
    await cluster.result(cluster.client('last'));
    cluster.network.reset('n1', 'n3');
    await cluster.advance(100);
    const isLinked = () =>
      cluster
        .node('n1')
        .state()
        .members.every(({ connected }) => connected);
    expect(isLinked()).to.equal(false);
    await cluster.until(isLinked, CONNECT_MS_MAX);
  });

  it('is reported as unresponsive while the client keeps waiting for it', async () => {
    const cluster = await startCluster({ nodeIds: ['n1'] });
    cluster.pause('n1');
    const error = await cluster.result(cluster.client('a', { timeout_ms: STEP_TIMEOUT_MS }).catch((cause) => cause));
    expect(error).to.have.property('message').that.includes('no welcome within 5000 ms');
  });
});
