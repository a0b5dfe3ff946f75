/** Tests that no acknowledged message is lost, duplicated or reordered when real nodes fail under continuous load. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { type RealClusterOptions, type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { EnqueueTraffic } from '../../support/processes/traffic.js';
import { until } from '../../support/until.js';

/** Number of acknowledged enqueues required before and after each fault, so that the test is meaningful. */
const ACKS_PER_PHASE = 300;

describe('exactly-once enqueues', function () {
  this.timeout(300_000);
  const createCluster = useClusters();

  async function startCluster(options: RealClusterOptions = {}): Promise<TestCluster> {
    const cluster = await createCluster({ secured: true, ...options });
    await cluster.start();
    await cluster.leader('s0');
    return cluster;
  }

  /** Stops the traffic and verifies the queue's contents against the responses. */
  async function stopAndVerify(cluster: TestCluster, traffic: EnqueueTraffic): Promise<void> {
    await traffic.stop();
    const count = await traffic.verify(await cluster.client());
    expect(count).to.be.at.least(traffic.acknowledged.size);
  }

  it('stores each message exactly once while the leader is killed four times with SIGKILL', async () => {
    const cluster = await startCluster();
    const traffic = new EnqueueTraffic(await cluster.client());
    for (let kills = 0; kills < 4; kills++) {
      await traffic.waitForAcks(ACKS_PER_PHASE);
      const leader = await cluster.leader('s0');
      await cluster.kill(leader);
      await traffic.waitForAcks(ACKS_PER_PHASE);
      await cluster.start(leader);
    }
    await stopAndVerify(cluster, traffic);
    expect([...traffic.failed.values()]).to.deep.equal([]);
  });

  it('stores each message exactly once while the leader is paused for 3 s, with default timeouts', async () => {
    const cluster = await startCluster();
    const traffic = new EnqueueTraffic(await cluster.client());
    for (let pauses = 0; pauses < 2; pauses++) {
      await traffic.waitForAcks(ACKS_PER_PHASE);
      const leader = await cluster.leader('s0');
      cluster.pause(leader);
      await Promise.all([sleep(3000), cluster.leader('s0')]);
      await traffic.waitForAcks(ACKS_PER_PHASE);
      cluster.resume(leader);
    }
    await traffic.waitForAcks(ACKS_PER_PHASE);
    await stopAndVerify(cluster, traffic);
    expect([...traffic.failed.values()]).to.deep.equal([]);
  });

  it('stores each message exactly once when all nodes are killed simultaneously with SIGKILL', async () => {
    const cluster = await startCluster();
    const traffic = new EnqueueTraffic(await cluster.client());
    for (let kills = 0; kills < 3; kills++) {
      await traffic.waitForAcks(ACKS_PER_PHASE);
      await cluster.kill();
      await cluster.start();
    }
    await traffic.waitForAcks(ACKS_PER_PHASE);
    await stopAndVerify(cluster, traffic);
    expect([...traffic.failed.values()]).to.deep.equal([]);
  });

  for (const mode of ['silent', 'closed'] as const)
    it(`stores each message exactly once while the leader is partitioned (${mode} links)`, async () => {
      const cluster = await startCluster({ proxies: true });
      const traffic = new EnqueueTraffic(await cluster.client());
      for (let partitions = 0; partitions < 3; partitions++) {
        await traffic.waitForAcks(ACKS_PER_PHASE);
        const leader = await cluster.leader('s0');
        cluster.partition(leader, mode);
        await cluster.leader('s0');
        await traffic.waitForAcks(ACKS_PER_PHASE);
        cluster.heal(leader);
      }
      await traffic.waitForAcks(ACKS_PER_PHASE);
      await stopAndVerify(cluster, traffic);
      expect([...traffic.failed.values()]).to.deep.equal([]);
    });

  it("never stores a definitely rejected message if the client's timeout is very short", async () => {
    const cluster = await startCluster();
    const traffic = new EnqueueTraffic(await cluster.client(), { inFlight_max: 256 });
    const countRejections = () => [...traffic.failed.values()].filter(({ definite }) => definite).length;
    for (let kills = 0; kills < 2; kills++) {
      await traffic.waitForAcks(ACKS_PER_PHASE);
      const leader = await cluster.leader('s0');
      await traffic.withTimeout(100, async () => {
        // A failover can be faster than the timeout, so the first one has no quorum until an enqueue is rejected.
        const follower = leader === 'n1' ? 'n2' : 'n1';
        if (kills === 0) cluster.pause(follower);
        await cluster.kill(leader);
        await until('an enqueue is definitely rejected', () => countRejections() > 0);
        cluster.resume(follower);
        await cluster.leader('s0');
      });
      await traffic.waitForAcks(ACKS_PER_PHASE);
      await cluster.start(leader);
    }
    await stopAndVerify(cluster, traffic);
  });
});
