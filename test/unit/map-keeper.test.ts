/** The leader of `c` and the map: it goes by what the map says, and by who is there now. */
import { expect } from 'chai';
import { PlacementController } from '../../node/placement/map-keeper.js';
import type { Members } from '../../node/raft/types.js';
import type { Replica, toProposal } from '../../node/replicas/replica.js';
import { FIRST_MEMBERS, MapGroup, newcomer } from './map-words.js';

const REPLACE_MS = 60_000;

/** A leader of `c` whose proposals are committed at once, and whose shards are at once where they shall be, unless that node is down. */
class Keeping {
  readonly c = new MapGroup();
  /** Who was to vote in `c`, each time that it was said. */
  readonly aims: string[] = [];
  /** Who is under repair, and waits for all others. */
  readonly repairing = new Set<string>();
  /** Who has files that too few of the others have. */
  readonly lastCopies = new Set<string>();
  /** Those who have lost their votes are no learners yet: that takes another entry. */
  isBetweenRoles = false;
  /** Who has a link all the same when it does not answer. */
  readonly linked = new Set<string>();
  /** Who answers no more, and since when. */
  readonly #down = new Map<string, number>();
  readonly #keeper: PlacementController;
  /** Since when each takes part in `c`. */
  readonly #since = new Map<string, number>();
  /** Where each shard is. */
  readonly #homes = new Map<string, readonly string[]>();
  #now = 0;
  #aim: Members = { voters: FIRST_MEMBERS, learners: [] };

  constructor(copies: number) {
    const raft = {
      isEstablishedLeader: true,
      commit: 0,
      view: () => ({ configuration: { ...this.#aim, outgoing: [] }, aim: null }),
      contactAt: (id: string) => {
        const since = this.#since.get(id);
        return since === undefined ? undefined : Math.max(this.#down.get(id) ?? this.#now, since);
      },
      configurationAt: () => ({ ...this.#aim, outgoing: [], ...(this.isBetweenRoles && { learners: [] }) }),
      setTargetMembers: (to: Members) => {
        const all = [...to.voters, ...to.learners];
        for (const id of this.#since.keys()) if (!all.includes(id)) this.#since.delete(id);
        for (const id of all) if (!this.#since.has(id)) this.#since.set(id, this.#now);
        this.#aim = to;
        this.aims.push(to.voters.join());
      },
    };
    const propose = ({ kind, payload }: ReturnType<typeof toProposal>) =>
      this.c.enter(Buffer.concat([Buffer.from([kind]), payload]));
    const plan = { shards: 8, copies, replace_ms: REPLACE_MS };
    this.#keeper = new PlacementController({ raft, readableIndex: 0, propose } as unknown as Replica, plan, {
      now: () => this.#now,
      map: () => this.c.map,
      clusterName: () => 'test#1',
      initialMembers: () => FIRST_MEMBERS.map(newcomer),
      isConnected: (id) => this.linked.has(id) || !this.#down.has(id),
      requiredStay: (id) => (this.lastCopies.has(id) ? 1000 : 0),
      repairDuration: (id) => (this.repairing.has(id) ? Number.POSITIVE_INFINITY : 0),
    });
  }

  /** Something has happened; then lets time pass. */
  pass(ms: number): this {
    this.#keeper.requestCheck();
    return this.wait(ms);
  }

  /** Lets time pass, with a turn whenever one is due. */
  wait(ms: number): this {
    const until = this.#now + ms;
    for (let due = this.#now; due <= until; due = Math.max(this.#keeper.deadline(), this.#now + 1)) {
      this.#now = due;
      this.#keeper.onIterationEnd(due);
      this.#keeper.onShardsSettled(this.#arrived());
    }
    this.#now = until;
    return this;
  }

  /** Shards that are where they shall be: a new replica has to be filled. */
  #arrived(): [group: string, epoch: number][] {
    const arrived = [...this.c.map.placements()].filter(({ group, replicas }) => {
      const homes = this.#homes.get(group) ?? FIRST_MEMBERS;
      return replicas.every((id) => homes.includes(id) || !this.#down.has(id));
    });
    for (const { group, replicas } of arrived) this.#homes.set(group, replicas);
    return arrived.map(({ group, epoch }) => [group, epoch]);
  }

  down(id: string): this {
    this.#down.set(id, this.#now);
    return this;
  }

  up(id: string): this {
    this.#down.delete(id);
    return this;
  }

  get voters(): readonly string[] {
    return [...this.#aim.voters].sort();
  }

  /** Those that have replicas, or shall have some. */
  get nodes(): ReadonlySet<string> {
    return new Set([...this.c.map.placements()].flatMap(({ replicas }) => replicas));
  }

  /** Shards that are on a node, or shall be. */
  shardsOn(id: string): string[] {
    return [...this.c.map.placements()].filter(({ replicas }) => replicas.includes(id)).map(({ group }) => group);
  }

  /** How many replicas there are of each shard, without repetition. */
  get copies(): number[] {
    return [...new Set([...this.c.map.placements()].map(({ replicas }) => replicas.length))];
  }
}

describe("placement controller on the coordination group's leader", () => {
  it('bootstraps the cluster map with the configured number of replicas per shard', () => {
    const keeping = new Keeping(1).pass(10_000);
    expect([keeping.c.map.info?.copies, keeping.copies]).to.deep.equal([1, [1]]);
  });

  it('uses the replica count in the cluster map instead of its own configuration', () => {
    const keeping = new Keeping(1);
    keeping.c.found(8, 3);
    expect(keeping.pass(10_000).copies).to.deep.equal([3]);
  });

  it('replaces a member only after it has been down for `replace_ms`', () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping
      .pass(1000)
      .down('n2')
      .pass(REPLACE_MS - 1);
    expect(keeping.voters).to.include('n2');
    keeping.pass(1);
    expect(keeping.voters).to.deep.equal(['n1', 'n3', 'n4']);
  });

  it('keeps live members as voters when the voter set shrinks', () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping.c.join('n5');
    expect(keeping.pass(1000).voters).to.deep.equal(['n1', 'n2', 'n3', 'n4', 'n5']);
    keeping.down('n1').c.leave('n2');
    expect(keeping.pass(1000).voters).to.deep.equal(['n3', 'n4', 'n5']);
    expect(keeping.up('n1').pass(1000).voters).to.deep.equal(['n3', 'n4', 'n5']);
  });

  it('removes a member promptly while another is down, by moving its shards to live nodes', () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping.c.join('n5');
    keeping.pass(10_000).down('n1');
    const held = keeping.shardsOn('n1');
    keeping.c.leave('n2');
    expect(keeping.pass(10_000).c.map.member('n2')?.state).to.equal('removed');
    expect(keeping.shardsOn('n1')).to.deep.equal(held);
    expect(keeping.copies).to.deep.equal([3]);
  });

  it('retargets a shard move if the target node stays down', () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping.c.join('n5');
    keeping.pass(10_000);
    const held = keeping.shardsOn('n1');
    keeping.linked.add('n1');
    keeping.down('n1').c.leave('n2');
    const wanted = keeping.pass(1000).shardsOn('n1');
    expect(wanted.length).to.be.greaterThan(held.length);
    keeping.linked.delete('n1');
    expect(keeping.pass(3000).shardsOn('n1')).to.deep.equal(wanted);
    expect(keeping.wait(10_000).shardsOn('n1')).to.deep.equal(held);
    expect(keeping.c.map.member('n2')?.state).to.equal('removed');
  });

  it('assigns shards to a replaced member again as soon as it responds, without any other event', () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping.pass(1000).down('n2').pass(REPLACE_MS).pass(10_000);
    expect(keeping.nodes).not.to.include('n2');
    expect(keeping.up('n2').wait(2000).nodes).to.include('n2');
  });

  it('removes a lost member without the vote of a repairing node that waits for it, and makes that node a voter afterwards', () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping.pass(1000).down('n3');
    keeping.repairing.add('n4');
    keeping.c.leave('n3');
    keeping.pass(10_000);
    expect(keeping.aims).to.include('n1,n2');
    expect(keeping.c.map.member('n3')?.state).to.equal('removed');
    expect(keeping.pass(10_000).voters).to.deep.equal(['n1', 'n2', 'n4']);
    expect(keeping.copies).to.deep.equal([3]);
  });

  it("waits for a leaving member's files during a brief outage, but not once the member is lost", () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping.pass(1000).lastCopies.add('n2');
    keeping.c.leave('n2');
    keeping.pass(10_000).down('n2').pass(2000);
    expect(keeping.c.map.member('n2')?.state).to.equal('leaving');
    expect(keeping.wait(10_000).c.map.member('n2')?.state).to.equal('removed');
  });

  it('keeps a leaving member that has the last copy of a file, even between its voter and learner roles', () => {
    const keeping = new Keeping(3).pass(1000);
    keeping.c.join('n4');
    keeping.pass(1000).lastCopies.add('n2');
    keeping.isBetweenRoles = true;
    keeping.c.leave('n2');
    expect(keeping.pass(10_000).c.map.member('n2')?.state).to.equal('leaving');
    keeping.lastCopies.clear();
    expect(keeping.wait(2000).c.map.member('n2')?.state).to.equal('removed');
  });

  it('restarts the replacement timeout for a removed member that rejoins', () => {
    const keeping = new Keeping(3).down('n4').pass(1000);
    keeping.linked.add('n4');
    keeping.c.join('n4');
    keeping.pass(REPLACE_MS / 2);
    keeping.c.leave('n4');
    keeping.c.gone('n4');
    keeping.pass(REPLACE_MS);
    keeping.c.join('n4');
    expect(keeping.pass(1).nodes).to.include('n4');
  });
});
