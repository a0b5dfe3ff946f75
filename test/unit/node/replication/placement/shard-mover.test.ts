/**
 * Tests that a shard's leader moves the shard to the nodes in the cluster map and reports completion, even when idle.
 */
import { expect } from 'chai';
import type { Configuration, Members } from '../../../../../node/raft/types.js';
import { ShardMover } from '../../../../../node/replication/placement/shard-mover.js';
import type { Replica } from '../../../../../node/replication/replicas/replica.js';
import { ClusterMapFixture } from '../../../../support/services/cluster-map-fixture.js';
import { stub } from '../../../../support/stub.js';

const configurationOf = (...voters: string[]): Configuration => ({ voters, outgoing: [], learners: [] });

describe("shard move on the shard's leader", () => {
  it('polls until the new Raft configuration is committed, then reports completion until the cluster map records it', () => {
    const coordination = new ClusterMapFixture().bootstrap(1);
    coordination.join('n4');
    coordination.placeShards(['s0', 1, ['n1', 'n2', 'n4'], '']);
    let committed = configurationOf('n1', 'n2', 'n3');
    const targets: Members[] = [];
    const raft = stub<Replica['raft']>({
      id: 's0',
      isLeader: true,
      leader: 'n1',
      term: 1,
      commit: 9,
      log: stub({ last: 9 }),
      configurationAt: () => committed,
      setTargetMembers: (to: Members) => targets.push(to),
    });
    const reports: (readonly (readonly [string, number])[])[] = [];
    const mover = new ShardMover({
      self: 'n1',
      now: () => 0,
      map: () => coordination.map,
      shards: () => [stub({ raft })],
      timeInRole: () => 0,
      coordination: stub({}),
      factsOf: () => ({}),
      refreshMap: (done) => done(true),
      reportSettled: (shards) => reports.push(shards),
    });
    /** Runs the mover only at its own deadline, as on a node with no other activity. */
    const runAtDeadline = () => {
      const due = mover.deadline();
      if (due < Number.POSITIVE_INFINITY) mover.onIterationEnd(due);
      return due;
    };

    runAtDeadline();
    expect(targets, 'the first check of a term only refreshes the cluster map').to.deep.equal([]);
    runAtDeadline();
    expect([targets.at(-1), reports]).to.deep.equal([{ voters: ['n1', 'n2', 'n4'], learners: [] }, []]);
    committed = configurationOf('n1', 'n2', 'n4');
    runAtDeadline();
    expect(reports).to.deep.equal([[['s0', 2]]]);
    runAtDeadline();
    expect(reports, 'the first report may have been lost').to.have.length(2);
    coordination.settlePlacement('s0', 2);
    runAtDeadline();
    expect([runAtDeadline(), reports.length]).to.deep.equal([Number.POSITIVE_INFINITY, 2]);
  });
});
