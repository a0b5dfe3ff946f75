/** Tests forced election timeouts, and their explanations, in a simulated Raft group. */
import { expect } from 'chai';
import type { Ballot, ReplicaHistory } from '../../../../protocol/schema/node-state.js';
import { explainForcedTimeout, type VoterReport } from '../../../../tui/health/election-text.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import { stub } from '../../../support/stub.js';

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

  describe('of a node whose term is outdated', () => {
    const voters = ['n1', 'n2', 'n3'];
    const round = { term: 4, cause: 'timeout', previous_leader: 'n3', voters, votes: [], won: false } as const;
    const retried = [{ candidate: 'n1', term: 4, pre: true, refusal: null }];
    function explain(
      replica: Partial<VoterReport['replica']>,
      history: Partial<ReplicaHistory>,
      ballots: readonly Ballot[],
    ) {
      const forced_timeout = { count: 1, term: 3, obstacle: null, answered: ['n2', 'n3'] };
      const reportOf = (id: string): VoterReport => ({
        node: { id },
        replica: { role: 'follower', term: 3, leader: '', voters, ...(id === 'n1' && replica) },
        history: stub<ReplicaHistory>({
          campaign: null,
          pre_vote: null,
          vote: '',
          ...(id === 'n1' ? { ballots: [], forced_timeout, ...history } : { ballots }),
        }),
      });
      return explainForcedTimeout(reportOf('n1'), voters.map(reportOf));
    }

    it('awaits the retry in the next term', () => {
      const refused = [{ candidate: 'n1', term: 3, pre: true, refusal: 'term' }] as const;
      expect(explain({}, {}, refused)).to.deep.include({ outcome: 'lost', awaited: ['n1'] });
      expect(explain({ role: 'precandidate' }, { pre_vote: round }, retried)).to.deep.equal({
        outcome: 'undecided',
        reason: 'n1 tried term 3, and then has no majority yet in the pre-vote for term 4: n2 and n3 agreed',
        awaited: ['n1'],
      });
    });

    it('reports the term that the retry has won', () => {
      const campaign = { ...round, votes: voters, won: true };
      expect(explain({ role: 'leader', term: 4, leader: 'n1' }, { campaign }, retried)).to.deep.include({
        outcome: 'won',
        reason: 'n1 tried term 3, and then won term 4: n1, n2 and n3 voted for it',
      });
    });

    it('does not call voters silent whose ballots a retry has replaced', () => {
      expect(explain({ leader: 'n2' }, {}, retried)?.reason).to.equal(
        'n1 lost the pre-vote for term 3: n2 and n3 answered (ballot not known)',
      );
    });
  });

  it('splits the vote if both followers time out at once', () => {
    const { cluster, leader, first, second, explain, force } = startCluster();
    cluster.isolate(leader);
    force(first, second);
    expect(explain(first)?.reason).to.contain('no majority yet in the vote for term 2');
    expect(explain(first)?.reason).to.contain(`${second} refused (voted for another)`);
  });
});
