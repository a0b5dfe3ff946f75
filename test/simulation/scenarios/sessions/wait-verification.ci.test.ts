/** Tests the safety net that repairs the waits which a node has lost without notifying their client. */
import { expect } from 'chai';
import { SubscriptionTable } from '../../../../node/requests/subscriptions.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { CACHE_CLIENT_PREFIX } from '../../../../protocol/schema/services/cache.js';
import { VERIFIED_WAITS_MAX } from '../../../../protocol/wire/messages.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { takeNearCopy } from '../cache/near-copy.js';
import { RawClient, startCluster } from '../scenario-helpers.js';
import { DisruptedCluster } from './long-running-fixture.js';

const INTERVAL_MS = 60_000;
const SETTLE_MS = 2000;
const LONG_WAIT = { wait_ms: 600_000 };

type Verify = ReturnType<SimulatedCluster['node']>['waits']['verify'];

describe('the verification of waits', () => {
  let cluster: SimulatedCluster;
  let waiter: Cluster;
  let other: Cluster;

  async function start(options = {}): Promise<void> {
    cluster = await startCluster({ nodeIds: ['n1'], ...options });
    [waiter, other] = [await cluster.result(cluster.client('waiter')), await cluster.result(cluster.client('other'))];
  }

  /** Returns the live list of the verifications that n1 receives from applications. */
  function recordRequests(): Parameters<Verify>[] {
    const requests: Parameters<Verify>[] = [];
    const { waits } = cluster.node('n1');
    const verify = waits.verify.bind(waits);
    waits.verify = (...request) => {
      if (!request[0].name.startsWith(CACHE_CLIENT_PREFIX.node)) requests.push(request);
      verify(...request);
    };
    return requests;
  }

  /** Simulates a bug: the replicas forget the next connection that verifies a wait, just after its verification. */
  async function forgetConnection(): Promise<void> {
    const requests = recordRequests();
    await cluster.until(() => requests.length > 0, INTERVAL_MS);
    await cluster.advance(SETTLE_MS);
    for (const [client] of requests.slice(0, 1))
      for (const replica of cluster.node('n1').groups.replicas()) replica.detach(client);
  }

  async function expectOneRepair(): Promise<void> {
    cluster.allowsWaitRepairs = true;
    await cluster.advance(2 * INTERVAL_MS + SETTLE_MS);
    expect(cluster.node('n1').metrics.rows('wait_repairs_total').flat()).to.include(1);
  }

  it("gets the outcome that a user's waiting command has missed", async () => {
    const withUsers = await DisruptedCluster.open();
    cluster = withUsers;
    const hold = await cluster.result(withUsers.operator.lock('deploy').acquire());
    const [ann, tokens] = [await withUsers.connectAsAnn(), [] as number[]];
    void ann
      .lock('deploy')
      .acquire(LONG_WAIT)
      .then(({ token }) => tokens.push(token));
    const requests = recordRequests();
    await cluster.advance(INTERVAL_MS + SETTLE_MS);
    for (const [client] of requests) if (client.user === 'ann') cluster.replica('n1', 'c')?.detach(client);
    await cluster.result(hold.release());
    // A later command attaches the connection again, but does not repeat the outcome.
    await cluster.result(ann.semaphore('other').setLimit(1));
    expect(tokens).to.have.length(0);
    await expectOneRepair();
    expect(tokens).to.have.length(1);
  });

  it('repairs a command that still waits', async () => {
    await start();
    const message = waiter.queue('jobs').dequeue(LONG_WAIT);
    await forgetConnection();
    await expectOneRepair();
    await cluster.result(other.queue('jobs').enqueue('job'));
    expect((await cluster.result(message))?.body).to.equal('job');
  });

  it("repairs a near cache's recalls", async () => {
    await start();
    await cluster.result(takeNearCopy(waiter, 'key'));
    await forgetConnection();
    await expectOneRepair();
  });

  it('reopens a subscription of a client without a session', async () => {
    await start();
    const { open } = SubscriptionTable.prototype;
    let forget = () => {};
    SubscriptionTable.prototype.open = function (client, request) {
      forget = () => this.detach(client);
      open.call(this, client, request);
    };
    const leaders = waiter.election('boss').observe()[Symbol.asyncIterator]();
    await cluster.result(leaders.next()).finally(() => (SubscriptionTable.prototype.open = open));
    let isObserved = false;
    void leaders.next().then(() => (isObserved = true));
    forget();
    await cluster.result(other.election('boss').campaign(1));
    await cluster.advance(SETTLE_MS);
    expect(isObserved).to.equal(false);
    await expectOneRepair();
    expect(isObserved).to.equal(true);
  });

  it('fails a simulation that needs a repair', async () => {
    await start();
    void waiter.queue('jobs').dequeue(LONG_WAIT);
    await forgetConnection();
    expect(await cluster.advance(INTERVAL_MS).catch(String)).to.contain('n1 has lost a wait');
  });

  it('costs 4,000 waits one request per batch and no log entry', async () => {
    await start({ verifyWaits_ms: 2 * SETTLE_MS });
    for (let i = 0; i < 4000; i++) void waiter.queue(`q${i}`).consume(LONG_WAIT);
    await cluster.advance(SETTLE_MS);
    const lastIndexes = () => cluster.groups.map((group) => cluster.replica('n1', group)?.raft.log.last);
    const [requests, before] = [recordRequests(), lastIndexes()];
    await cluster.advance(2 * SETTLE_MS);
    expect([requests.length, lastIndexes()]).to.deep.equal([Math.ceil(4000 / VERIFIED_WAITS_MAX), before]);
  });

  it('does not mistake large outcomes that wait for a slow reader as lost', async () => {
    await start({ verifyWaits_ms: 100 });
    const queues = Array.from({ length: 30 }, (_, i) => `q${i}`);
    const messages = queues.map((name) => waiter.queue(name).dequeue(LONG_WAIT));
    await cluster.advance(100);
    cluster.network.throttle('n1', 'waiter', 10_000);
    // The node reports the oldest missing wait, so its outcome must come last.
    await cluster.result(Promise.all(queues.reverse().map((name) => other.queue(name).enqueue(Buffer.alloc(500_000)))));
    const requests = recordRequests();
    await cluster.result(Promise.all(messages));
    await cluster.advance(100);
    expect(requests).not.to.have.length(0);
  });

  it('needs no repair if a rejected request has reported the step-down first', async () => {
    await start({ nodeIds: ['n1', 'n2', 'n3'], verifyWaits_ms: 100 });
    await cluster.result(other.lock('deploy').acquire());
    waiter
      .lock('deploy')
      .acquire(LONG_WAIT)
      .catch(() => {});
    await cluster.result(takeNearCopy(waiter, 'key'));
    await cluster.advance(100);
    for (const id of ['n2', 'n3']) cluster.pause(id);
    takeNearCopy(waiter, 'another key').catch(() => {});
    await cluster.advance(SETTLE_MS);
    expect([cluster.replica('n1', 's0')?.raft.isLeader, cluster.node('n1').waits.repairCount]).to.deep.equal([
      false,
      0,
    ]);
  });

  it('reports a wait in an unknown Raft group as missing', async () => {
    await start();
    await cluster.result(waiter.queue('jobs').enqueue(1));
    const raw = await new RawClient(cluster, 'n1').waitUntilConnected();
    const request = { correlation: 1, group: 's99', session: waiter.session.id, ids: [7] };
    expect(await raw.request({ kind: 'waits_verify', type: 'command', ...request })).to.include({ value: 7 });
  });
});
