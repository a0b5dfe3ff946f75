/**
 * Tests how the coordination group's leader chooses voters and shard replicas from the cluster map and the nodes'
 * liveness.
 */
import { expect } from 'chai';
import type { Members } from '../../../../../node/raft/types.js';
import { PlacementController } from '../../../../../node/replication/placement/placement-controller.js';
import type { Replica, toProposal } from '../../../../../node/replication/replicas/replica.js';
import { ClusterMapFixture, INITIAL_MEMBERS, testMember } from '../../../../support/services/cluster-map-fixture.js';
import { stub } from '../../../../support/stub.js';

const REPLACE_MEMBER_AFTER_MS = 60_000;

/**
 * Simulates the coordination group's leader. Proposals commit immediately, and so do shard moves unless a target node
 * is down.
 */
class PlacementFixture {
  readonly coordination = new ClusterMapFixture();
  /** Each voter set that the controller requested for the coordination group, in order, as comma-separated node IDs. */
  readonly requestedVoterSets: string[] = [];
  /** Nodes that are under repair and wait for all other members. */
  readonly repairingNodes = new Set<string>();
  /** Nodes that must not be removed yet, because other nodes have too few copies of their files. */
  readonly lastCopyHolders = new Set<string>();
  /**
   * If true, simulates the moment at which a demoted node is neither a voter nor, until the next log entry, a learner.
   */
  hidesLearners = false;
  /** Nodes whose link counts as up even while they are unresponsive. */
  readonly linkedNodes = new Set<string>();
  readonly #downSinceByNode = new Map<string, number>();
  readonly #controller: PlacementController;
  /** The time at which each node joined the coordination group. */
  readonly #joinedAtByNode = new Map<string, number>();
  /** The current replica nodes of each shard. */
  readonly #nodesByShard = new Map<string, readonly string[]>();
  #now = 0;
  #targetMembers: Members = { voters: INITIAL_MEMBERS, learners: [] };

  constructor(copies: number) {
    const raft = stub<Replica['raft']>({
      isEstablishedLeader: true,
      commit: 0,
      view: () => stub({ configuration: { ...this.#targetMembers, outgoing: [] }, targetMembers: null }),
      lastContactAt: (id: string) => {
        const since = this.#joinedAtByNode.get(id);
        return since === undefined ? undefined : Math.max(this.#downSinceByNode.get(id) ?? this.#now, since);
      },
      configurationAt: () => ({ ...this.#targetMembers, outgoing: [], ...(this.hidesLearners && { learners: [] }) }),
      setTargetMembers: (to: Members) => {
        const all = [...to.voters, ...to.learners];
        for (const id of this.#joinedAtByNode.keys()) if (!all.includes(id)) this.#joinedAtByNode.delete(id);
        for (const id of all) if (!this.#joinedAtByNode.has(id)) this.#joinedAtByNode.set(id, this.#now);
        this.#targetMembers = to;
        this.requestedVoterSets.push(to.voters.join());
      },
    });
    const propose = ({ kind, payload }: ReturnType<typeof toProposal>) =>
      this.coordination.applyEntry(Buffer.concat([Buffer.from([kind]), payload]));
    const plan = { shards: 8, copies, replace_ms: REPLACE_MEMBER_AFTER_MS };
    this.#controller = new PlacementController(stub({ raft, readableIndex: 0, propose }), plan, {
      now: () => this.#now,
      map: () => this.coordination.map,
      clusterName: () => 'test#1',
      initialMembers: () => INITIAL_MEMBERS.map(testMember),
      isConnected: (id) => this.linkedNodes.has(id) || !this.#downSinceByNode.has(id),
      remainingStay_ms: (id) => (this.lastCopyHolders.has(id) ? 1000 : 0),
      hasOnlyCopies: (id) => this.lastCopyHolders.has(id),
      repairDuration: (id) => (this.repairingNodes.has(id) ? Number.POSITIVE_INFINITY : 0),
    });
  }

  /** Asks the placement controller to check the cluster again, then advances time by `ms`. */
  notifyAndAdvance(ms: number): this {
    this.#controller.requestCheck();
    return this.advance(ms);
  }

  /** Advances time, and runs the controller at each of its deadlines. */
  advance(ms: number): this {
    const until = this.#now + ms;
    for (let due = this.#now; due <= until; due = Math.max(this.#controller.deadline(), this.#now + 1)) {
      this.#now = due;
      this.#controller.onIterationEnd(due);
      this.#controller.onShardsSettled(this.#settleShardMoves());
    }
    this.#now = until;
    return this;
  }

  /** Returns the shards that have reached their target nodes. A new replica must be up to catch up. */
  #settleShardMoves(): [group: string, epoch: number][] {
    const arrived = [...this.coordination.map.placements()].filter(({ group, replicas }) => {
      const current = this.#nodesByShard.get(group) ?? INITIAL_MEMBERS;
      return replicas.every((id) => current.includes(id) || !this.#downSinceByNode.has(id));
    });
    for (const { group, replicas } of arrived) this.#nodesByShard.set(group, replicas);
    return arrived.map(({ group, epoch }) => [group, epoch]);
  }

  markDown(id: string): this {
    this.#downSinceByNode.set(id, this.#now);
    return this;
  }

  markUp(id: string): this {
    this.#downSinceByNode.delete(id);
    return this;
  }

  get voters(): readonly string[] {
    return [...this.#targetMembers.voters].sort();
  }

  /** The nodes to which the cluster map assigns at least one replica. */
  get assignedNodes(): ReadonlySet<string> {
    return new Set([...this.coordination.map.placements()].flatMap(({ replicas }) => replicas));
  }

  /** Returns the shards that the cluster map assigns to a node. */
  shardsOn(id: string): string[] {
    return [...this.coordination.map.placements()]
      .filter(({ replicas }) => replicas.includes(id))
      .map(({ group }) => group);
  }

  /** The distinct replica counts of all shards. */
  get replicaCounts(): number[] {
    return [...new Set([...this.coordination.map.placements()].map(({ replicas }) => replicas.length))];
  }
}

describe("placement controller on the coordination group's leader", () => {
  it('bootstraps the cluster map with the configured number of replicas per shard', () => {
    const fixture = new PlacementFixture(1).notifyAndAdvance(10_000);
    expect([fixture.coordination.map.info?.copies, fixture.replicaCounts]).to.deep.equal([1, [1]]);
  });

  it('uses the replica count in the cluster map instead of its own configuration', () => {
    const fixture = new PlacementFixture(1);
    fixture.coordination.bootstrap(8, 3);
    expect(fixture.notifyAndAdvance(10_000).replicaCounts).to.deep.equal([3]);
  });

  it('replaces a member only after it has been down for `replace_ms`', () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture
      .notifyAndAdvance(1000)
      .markDown('n2')
      .notifyAndAdvance(REPLACE_MEMBER_AFTER_MS - 1);
    expect(fixture.voters).to.include('n2');
    fixture.notifyAndAdvance(1);
    expect(fixture.voters).to.deep.equal(['n1', 'n3', 'n4']);
  });

  it('keeps live members as voters when the voter set shrinks', () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture.coordination.join('n5');
    expect(fixture.notifyAndAdvance(1000).voters).to.deep.equal(['n1', 'n2', 'n3', 'n4', 'n5']);
    fixture.markDown('n1').coordination.leave('n2');
    expect(fixture.notifyAndAdvance(1000).voters).to.deep.equal(['n3', 'n4', 'n5']);
    expect(fixture.markUp('n1').notifyAndAdvance(1000).voters).to.deep.equal(['n3', 'n4', 'n5']);
  });

  it('removes a member promptly while another is down, by moving its shards to live nodes', () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture.coordination.join('n5');
    fixture.notifyAndAdvance(10_000).markDown('n1');
    const shardsBefore = fixture.shardsOn('n1');
    fixture.coordination.leave('n2');
    expect(fixture.notifyAndAdvance(10_000).coordination.map.member('n2')?.state).to.equal('removed');
    expect(fixture.shardsOn('n1')).to.deep.equal(shardsBefore);
    expect(fixture.replicaCounts).to.deep.equal([3]);
  });

  it('retargets a shard move if the target node stays down', () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture.coordination.join('n5');
    fixture.notifyAndAdvance(10_000);
    const shardsBefore = fixture.shardsOn('n1');
    fixture.linkedNodes.add('n1');
    fixture.markDown('n1').coordination.leave('n2');
    const planned = fixture.notifyAndAdvance(1000).shardsOn('n1');
    expect(planned.length).to.be.greaterThan(shardsBefore.length);
    fixture.linkedNodes.delete('n1');
    expect(fixture.notifyAndAdvance(3000).shardsOn('n1')).to.deep.equal(planned);
    expect(fixture.advance(10_000).shardsOn('n1')).to.deep.equal(shardsBefore);
    expect(fixture.coordination.map.member('n2')?.state).to.equal('removed');
  });

  it('assigns shards to a replaced member again as soon as it responds, without any other event', () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture.notifyAndAdvance(1000).markDown('n2').notifyAndAdvance(REPLACE_MEMBER_AFTER_MS).notifyAndAdvance(10_000);
    expect(fixture.assignedNodes).not.to.include('n2');
    expect(fixture.markUp('n2').advance(2000).assignedNodes).to.include('n2');
  });

  it("removes a lost member that blocks a node's repair, and only then makes the repairing node a voter", () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture.notifyAndAdvance(1000).markDown('n3');
    fixture.repairingNodes.add('n4');
    fixture.coordination.leave('n3');
    fixture.notifyAndAdvance(10_000);
    expect(fixture.requestedVoterSets).to.include('n1,n2');
    expect(fixture.coordination.map.member('n3')?.state).to.equal('removed');
    expect(fixture.notifyAndAdvance(10_000).voters).to.deep.equal(['n1', 'n2', 'n4']);
    expect(fixture.replicaCounts).to.deep.equal([3]);
  });

  it("waits for a leaving member's files to be copied during a brief outage, but not after a long outage", () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture.notifyAndAdvance(1000).lastCopyHolders.add('n2');
    fixture.coordination.leave('n2');
    fixture.notifyAndAdvance(10_000).markDown('n2').notifyAndAdvance(2000);
    expect(fixture.coordination.map.member('n2')?.state).to.equal('leaving');
    expect(fixture.advance(10_000).coordination.map.member('n2')?.state).to.equal('removed');
  });

  it('keeps a leaving member that has the last copy of a file, even while that member is neither voter nor learner', () => {
    const fixture = new PlacementFixture(3).notifyAndAdvance(1000);
    fixture.coordination.join('n4');
    fixture.notifyAndAdvance(1000).lastCopyHolders.add('n2');
    fixture.hidesLearners = true;
    fixture.coordination.leave('n2');
    expect(fixture.notifyAndAdvance(10_000).coordination.map.member('n2')?.state).to.equal('leaving');
    fixture.lastCopyHolders.clear();
    expect(fixture.advance(2000).coordination.map.member('n2')?.state).to.equal('removed');
  });

  it('restarts the replacement timeout for a removed member that rejoins', () => {
    const fixture = new PlacementFixture(3).markDown('n4').notifyAndAdvance(1000);
    fixture.linkedNodes.add('n4');
    fixture.coordination.join('n4');
    fixture.notifyAndAdvance(REPLACE_MEMBER_AFTER_MS / 2);
    fixture.coordination.leave('n4');
    fixture.coordination.completeRemoval('n4');
    fixture.notifyAndAdvance(REPLACE_MEMBER_AFTER_MS);
    fixture.coordination.join('n4');
    expect(fixture.notifyAndAdvance(1).assignedNodes).to.include('n4');
  });
});
