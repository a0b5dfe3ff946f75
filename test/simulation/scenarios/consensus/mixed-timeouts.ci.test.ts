/** Tests that nodes with different or unusual election timeouts work together. */
import { expect } from 'chai';
import { makeLeader, startCluster } from '../scenario-helpers.js';

describe('nodes with different election timeouts', () => {
  for (const [title, election_ms] of [
    ['longer', 10_000],
    ['shorter', 100],
  ] as const)
    it(`holds no election in an idle cluster if one node's election timeout is ${title} than the others'`, async () => {
      // The traffic of the nodes' caches also makes a leader send heartbeats, but too rarely to prevent elections with
      // these timeouts.
      const cluster = await startCluster({
        raft: { election_ms: 300, heartbeat_ms: 30 },
        raftByNode: { n1: { election_ms } },
      });
      const terms = () => cluster.groups.map((group) => cluster.replica('n2', group)?.raft.term);
      for (const leader of ['n1', 'n2']) {
        await makeLeader(cluster, leader, 'c', 's0');
        await cluster.advance(500);
        const before = terms();
        await cluster.advance(15_000);
        expect(terms(), `${leader} leads`).to.deep.equal(before);
      }
    });
});

describe('nodes whose heartbeat interval exceeds the TTL of a session', () => {
  it('keeps the lease of an idle client valid', async () => {
    const cluster = await startCluster({ raft: { election_ms: 60_000, heartbeat_ms: 6000 } });
    const client = await cluster.result(cluster.client('a', { ttl_ms: 2500 }));
    await cluster.result(client.queue().enqueue('first'));
    const states = new Set<string>();
    for (let step = 0; step < 200; step++) {
      await cluster.advance(100);
      states.add(client.session.state);
    }
    expect([...states]).to.deep.equal(['open']);
  });

  it("keeps the lease of a node's cache valid while the follower pauses for 1 s", async () => {
    const cluster = await startCluster({ nodeIds: ['n1', 'n2'], raft: { election_ms: 60_000, heartbeat_ms: 10_000 } });
    // The pauses begin at different times between two keepalives.
    for (let gap_ms = 2000; gap_ms < 4000; gap_ms += 100) {
      await cluster.advance(gap_ms);
      cluster.pause('n2');
      await cluster.advance(1000);
      expect(cluster.node('n1').cache.host.hasLease(), `after a gap of ${gap_ms} ms`).to.equal(true);
      cluster.resume('n2');
    }
  });
});
