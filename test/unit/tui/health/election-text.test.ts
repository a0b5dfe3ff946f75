/** Tests forced election timeouts, and their explanations, in a simulated Raft group. */
import { expect } from 'chai';
import { explainForcedTimeout, type VoterReport } from '../../../../tui/health/election-text.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';

describe('a forced election timeout', () => {
  function startCluster() {
    const cluster = new RaftCluster({ seed: 1 }).start();
    cluster.until(() => cluster.hasConverged());
    const leader = cluster.leader();
    const [first = '', second = ''] = cluster.followers();
    const reportOf = (id: string): VoterReport => {
      const { role, term, leader, configuration } = cluster.group(id).view();
      const replica = { role, term, leader, voters: configuration.voters };
      return { node: { id }, replica, history: cluster.group(id).history() };
    };
    const explain = (id: string) => explainForcedTimeout(reportOf(id), cluster.ids.map(reportOf));
    const force = (...ids: string[]) => {
      for (const id of ids) cluster.forceElectionTimeout(id);
      cluster.advance(150);
    };
    return { cluster, leader, first, second, explain, force };
  }

  it('has no effect on the leader', () => {
    const { cluster, leader, explain, force } = startCluster();
    expect(explain(leader)).to.equal(undefined);
    force(leader);
    expect(explain(leader)?.outcome).to.equal('ignored');
    expect(cluster.leader()).to.equal(leader);
  });

  it('loses the pre-vote while the other voters have a leader, and changes no term', () => {
    const { cluster, first, explain, force } = startCluster();
    force(first);
    expect(explain(first)).to.deep.include({ outcome: 'lost', awaited: [] });
    expect(explain(first)?.reason).to.match(
      /lost the pre-vote for term 2: \w+ and \w+ refused \(still has a leader\)$/,
    );
    expect(cluster.ids.map((id) => cluster.group(id).term)).to.deep.equal([1, 1, 1]);
  });

  it('does not report the ballots of an earlier round as answers', () => {
    const { cluster, leader, first, second, explain, force } = startCluster();
    force(first);
    cluster.isolate(first);
    force(first);
    expect(explain(first)?.outcome).to.equal('undecided');
    expect(explain(first)?.awaited).to.have.members([leader, second]);
  });

  it('elects the second follower that times out after the leader has fallen silent', () => {
    const { cluster, leader, first, second, explain, force } = startCluster();
    cluster.isolate(leader);
    force(first);
    expect(explain(first)).to.deep.include({ outcome: 'undecided', awaited: [leader] });
    force(second);
    expect([explain(first)?.outcome, explain(second)?.outcome]).to.deep.equal(['lost', 'won']);
    expect(cluster.group(second).history().campaign).to.include({ term: 2, forced: true });
  });

  it('splits the vote if both followers time out at once', () => {
    const { cluster, leader, first, second, explain, force } = startCluster();
    cluster.isolate(leader);
    force(first, second);
    expect(explain(first)?.reason).to.contain('no majority yet in the vote for term 2');
    expect(explain(first)?.reason).to.contain(`${second} refused (voted for another)`);
  });
});
