/** Tests heartbeats shared by many Raft groups: one message per peer, numbered rounds, and per-group replies. */
import { expect } from 'chai';
import { RaftGroup } from '../../../../node/raft/group.js';
import { MultiRaft } from '../../../../node/raft/multi-raft.js';
import { DEFAULT_RAFT_SETTINGS, type Heartbeat, type PeerMessage } from '../../../../node/raft/types.js';
import { seededRandom } from '../../../simulation/environment/time.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import { ack, lastIndexIn } from '../../../support/raft/raft-harness.js';

const GROUP_IDS = ['a', 'b', 'c'];
const IN_FLIGHT_BYTES_MAX = 100_000;
const RAFT_SETTINGS = {
  ...DEFAULT_RAFT_SETTINGS,
  append_bytes_in_flight_max: IN_FLIGHT_BYTES_MAX,
  append_bytes_max: 10_000,
  run_bytes_max: 10_000,
};

/** A node that leads all its Raft groups. The test supplies its peers' messages. */
class LeaderNode {
  readonly multiRaft = new MultiRaft('n1', RAFT_SETTINGS);
  now = 0;

  constructor(...peers: string[]) {
    const random = seededRandom(1);
    for (const group of GROUP_IDS)
      this.multiRaft.add(
        new RaftGroup({
          group,
          self: 'n1',
          configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: [] },
          settings: RAFT_SETTINGS,
          bytesInFlightTo: (to) => this.multiRaft.bytesInFlightTo(to, this.multiRaft.groups.get(group)),
          random,
          hardState: { term: 0, vote: '' },
          batches: [],
          configurations: [],
          now: 0,
        }),
      );
    for (const peer of peers) this.multiRaft.onConnected(peer, 0);
    this.advance(300);
    for (const group of GROUP_IDS) {
      this.receive('n2', { kind: 'vote_reply', group, term: 1, pre: true, granted: true });
      this.completeWrites();
      this.receive('n2', { kind: 'vote_reply', group, term: 1, pre: false, granted: true });
      this.completeWrites();
      this.receive('n2', { ...ack(1, 1), group });
    }
  }

  group(id: string): RaftGroup {
    const found = this.multiRaft.groups.get(id);
    if (found === undefined) throw new Error(`no group ${id}`);
    return found;
  }

  receive(from: string, message: PeerMessage): void {
    this.multiRaft.receive(from, message, this.now);
  }

  completeWrites(): void {
    for (const group of this.multiRaft.groups.values())
      for (let save = group.takeWrite(this.now); save !== null; save = group.takeWrite(this.now))
        group.onWriteDurable(save.sequence, this.now);
  }

  /** Advances the clock and fires timers, without sending heartbeats. */
  advance(ms: number): void {
    this.now += ms;
    this.multiRaft.tick(this.now);
  }

  /** Ends a loop iteration, and returns the heartbeats that the node sends. */
  takeHeartbeats(): { to: string; message: Heartbeat }[] {
    this.multiRaft.sendHeartbeatsIfDue(this.now);
    return this.multiRaft.takeMessages().map(({ to, message }) => ({ to, message: message as Heartbeat }));
  }

  replyToRound(from: string, round: number, strays: [string, number][] = []): void {
    this.receive(from, { kind: 'heartbeat_reply', round, strays });
  }
}

describe('a heartbeat round that only confirms reads', () => {
  const { thrift_ms, heartbeat_ms } = RAFT_SETTINGS;
  let node: LeaderNode;
  let context = 0;

  const takeTargets = () => node.takeHeartbeats().map(({ to }) => to);
  const reply = (from: string, strays?: [string, number][]) =>
    node.replyToRound(from, node.multiRaft.nextRound - 1, strays);
  const countConfirmed = () => node.group('a').takeOutbox().readResults.length;
  function read(): string[] {
    node.group('a').requestReadIndex(++context, node.multiRaft.nextRound, node.now);
    return takeTargets();
  }

  beforeEach(() => {
    node = new LeaderNode('n2', 'n3');
    node.takeHeartbeats();
    reply('n3');
    node.advance(1);
    reply('n2');
  });

  it('goes only to the fastest follower, whose reply confirms the read', () => {
    expect([read(), countConfirmed()]).to.deep.equal([['n3'], 0]);
    reply('n3');
    expect(countConfirmed()).to.equal(1);
    node.advance(thrift_ms);
    expect(takeTargets()).to.deep.equal([]);
  });

  it('does not confirm a read that arrived after it was sent', () => {
    read();
    const round = node.multiRaft.nextRound - 1;
    read();
    node.replyToRound('n3', round);
    expect(countConfirmed()).to.equal(1);
  });

  it('is followed by a round to all members after thrift_ms without a reply, and then avoids that follower', () => {
    read();
    expect(node.multiRaft.nextHeartbeatAt).to.equal(node.now + thrift_ms);
    node.advance(thrift_ms);
    expect(takeTargets()).to.deep.equal(['n2', 'n3']);
    reply('n2');
    expect([countConfirmed(), read()]).to.deep.equal([1, ['n2']]);
  });

  it('avoids a peer that does not follow the leader', () => {
    read();
    reply('n3', [['a', 1]]);
    expect([countConfirmed(), read()]).to.deep.equal([0, ['n2']]);
  });

  it('does not postpone the regular heartbeats', () => {
    const targets = Array.from({ length: heartbeat_ms - 1 }, () => {
      node.advance(1);
      const asked = read();
      for (const id of asked) reply(id);
      return asked.length;
    });
    expect(targets).to.deep.equal([...new Array(heartbeat_ms - 2).fill(1), 2]);
  });

  it('goes to the follower that forwarded the read, which needs the commit index', () => {
    node.receive('n2', { kind: 'read_index', group: 'a', term: 1, context: 1 });
    expect(takeTargets()).to.deep.equal(['n2']);
  });

  it('goes to all members if no follower is fast', () => {
    node.advance(heartbeat_ms);
    takeTargets();
    node.advance(thrift_ms);
    expect(read()).to.deep.equal(['n2', 'n3']);
  });

  it('goes to all members during a membership change', () => {
    node.group('a').setTargetMembers({ voters: ['n1', 'n2', 'n3', 'n4'], learners: [] }, node.now);
    expect(read()).to.deep.equal(['n2', 'n3']);
  });
});

describe('heartbeats shared by Raft groups', () => {
  it('sends one message per peer and round for all groups that the node leads', () => {
    const sent = new LeaderNode('n2', 'n3').takeHeartbeats();
    expect(sent.map(({ to, message }) => [to, message.round, message.groups.map(([id]) => id)])).to.deep.equal([
      ['n2', 1, GROUP_IDS],
      ['n3', 1, GROUP_IDS],
    ]);
  });

  it('sends a round only when it is due, not in every loop iteration', () => {
    const node = new LeaderNode('n2', 'n3');
    node.takeHeartbeats();
    expect(node.takeHeartbeats()).to.deep.equal([]);
    node.advance(99);
    expect(node.takeHeartbeats()).to.deep.equal([]);
    expect(Math.min(node.multiRaft.nextHeartbeatAt, node.multiRaft.nextTickAt) - node.now).to.equal(1);
    node.advance(1);
    expect(node.takeHeartbeats()).to.have.length(2);
  });

  it('shortens the interval for a peer with a shorter election timeout', () => {
    const node = new LeaderNode('n2');
    node.multiRaft.onConnected('n3', node.now, 200);
    node.takeHeartbeats();
    node.advance(50);
    expect(node.takeHeartbeats()).to.have.length(2);
    node.multiRaft.onDisconnected('n3', node.now);
    node.advance(50);
    expect(node.takeHeartbeats()).to.have.length(1);
    node.advance(50);
    expect(node.takeHeartbeats()).to.deep.equal([]);
  });

  it('sends one round for all groups immediately if reads are waiting', () => {
    const node = new LeaderNode('n2', 'n3');
    node.takeHeartbeats();
    for (const group of GROUP_IDS) node.group(group).requestReadIndex(7, node.multiRaft.nextRound, node.now);
    expect(node.takeHeartbeats().map(({ message }) => message.round)).to.deep.equal([2, 2]);
    expect(node.takeHeartbeats()).to.deep.equal([]);
    node.replyToRound('n2', 2);
    for (const group of GROUP_IDS) expect(node.group(group).takeOutbox().readResults).to.have.length(1);
  });

  it("limits each group's commit index to the peer's match index", () => {
    const node = new LeaderNode('n2', 'n3');
    expect(node.group('a').commit).to.equal(1);
    const commits = node.takeHeartbeats().map(({ to, message }) => [to, message.groups.map(([, , commit]) => commit)]);
    expect(commits).to.deep.equal([
      ['n2', [1, 1, 1]],
      ['n3', [0, 0, 0]],
    ]);
  });

  it('sends nothing to disconnected peers, or if the node leads no group', () => {
    const node = new LeaderNode('n2', 'n3');
    node.multiRaft.onDisconnected('n3', node.now);
    expect(node.takeHeartbeats().map(({ to }) => to)).to.deep.equal(['n2']);
    for (const group of GROUP_IDS) node.group(group).resign('', node.now);
    node.advance(500);
    expect(node.takeHeartbeats()).to.deep.equal([]);
  });
});

describe('replication of many Raft groups to one peer', () => {
  it('shares one in-flight byte limit, and eventually replicates all entries', () => {
    const node = new LeaderNode('n2', 'n3');
    const entries = Array.from({ length: 30 }, () => ({ kind: 16, payload: Buffer.alloc(9000) }));
    for (const group of GROUP_IDS) node.group(group).takeOutbox();
    for (const group of GROUP_IDS) node.group(group).propose(entries, node.now);
    node.completeWrites();
    const matches = () => GROUP_IDS.map((group) => node.group(group).matchIndexes()['n2']);
    for (let rounds = 0; matches().some((match) => match !== 31); rounds++) {
      expect(rounds).to.be.below(100);
      expect(node.multiRaft.bytesInFlightTo('n2')).to.be.within(9000, IN_FLIGHT_BYTES_MAX + GROUP_IDS.length * 10_000);
      for (const group of GROUP_IDS)
        for (const { to, message } of node.group(group).takeOutbox().messages)
          if (to === 'n2' && message.kind === 'append') node.receive('n2', { ...ack(1, lastIndexIn(message)), group });
    }
    expect(node.multiRaft.bytesInFlightTo('n2')).to.equal(0);
  });
});

describe('reply to a shared Raft heartbeat', () => {
  it('lists unknown groups, and groups that do not follow the sender, with their terms', () => {
    const node = new LeaderNode('n2', 'n3');
    node.receive('n3', {
      kind: 'heartbeat',
      round: 9,
      groups: [
        ['a', 7, 0, 0],
        ['b', 0, 0, 0],
        ['unknown', 3, 0, 0],
      ],
    });
    expect(node.multiRaft.takeMessages()).to.deep.equal([
      {
        to: 'n3',
        message: {
          kind: 'heartbeat_reply',
          round: 9,
          strays: [
            ['b', 1],
            ['unknown', 0],
          ],
        },
      },
    ]);
    expect([node.group('a').isLeader, node.group('a').term]).to.deep.equal([false, 7]);
    expect([node.group('b').isLeader, node.group('c').isLeader]).to.deep.equal([true, true]);
  });

  it('confirms reads only for the groups that the peer follows', () => {
    const node = new LeaderNode('n2', 'n3');
    node.takeHeartbeats();
    for (const group of GROUP_IDS) node.group(group).requestReadIndex(7, node.multiRaft.nextRound, node.now);
    node.takeHeartbeats();
    node.replyToRound('n2', 2, [['b', 0]]);
    expect(GROUP_IDS.map((group) => node.group(group).takeOutbox().readResults.length)).to.deep.equal([1, 0, 1]);
  });

  it('deposes the leader only in the group for which it reports a higher term', () => {
    const node = new LeaderNode('n2', 'n3');
    node.takeHeartbeats();
    node.replyToRound('n2', 1, [['b', 5]]);
    expect(GROUP_IDS.map((group) => [node.group(group).isLeader, node.group(group).term])).to.deep.equal([
      [true, 1],
      [false, 5],
      [true, 1],
    ]);
  });

  it("counts towards the leader's quorum check only in the groups in which the peer follows that leader", () => {
    const node = new LeaderNode('n2', 'n3');
    for (let i = 0; i < 20; i++) {
      for (const { to, message } of node.takeHeartbeats())
        if (to === 'n2') node.replyToRound('n2', message.round, [['b', 0]]);
      node.advance(100);
    }
    expect(GROUP_IDS.map((group) => node.group(group).isLeader)).to.deep.equal([true, false, true]);
  });

  it('lets an idle leader sleep until its next heartbeat round', () => {
    const node = new LeaderNode('n2', 'n3');
    for (let i = 0; i < 20; i++) {
      const sent = node.takeHeartbeats();
      expect(node.multiRaft.nextTickAt, `round ${i}`).to.be.above(node.multiRaft.nextHeartbeatAt);
      for (const { to, message } of sent) node.replyToRound(to, message.round);
      // Real timers fire slightly late.
      node.advance(node.multiRaft.nextHeartbeatAt + 2 - node.now);
    }
  });

  it("does not satisfy the leader's quorum check if it is a reply to an old heartbeat round", () => {
    const node = new LeaderNode('n2', 'n3');
    for (let i = 0; i < 12; i++) {
      node.takeHeartbeats();
      node.replyToRound('n2', 1);
      node.advance(100);
    }
    expect(GROUP_IDS.map((group) => node.group(group).isLeader)).to.deep.equal([false, false, false]);
  });

  it('is accepted even if hundreds of rounds were sent since, so heavy reads do not depose a leader', () => {
    const node = new LeaderNode('n2', 'n3');
    const sentRounds: number[] = [];
    for (let iteration = 0; iteration < 6000; iteration++) {
      node.group('a').requestReadIndex(iteration, node.multiRaft.nextRound, node.now);
      sentRounds.push(node.takeHeartbeats()[0]?.message.round ?? 0);
      node.advance(0.5);
      // Each reply arrives 500 loop iterations after its round.
      if (iteration >= 500) node.replyToRound('n2', sentRounds[iteration - 500] ?? 0);
    }
    expect(node.group('a').isLeader).to.equal(true);
    expect(
      node
        .group('a')
        .takeOutbox()
        .readResults.filter(({ refused }) => !refused),
    ).to.have.length(5500);
  });

  it('is ignored if its round was never sent', () => {
    const node = new LeaderNode('n2', 'n3');
    node.takeHeartbeats();
    node.group('a').requestReadIndex(7, node.multiRaft.nextRound, node.now);
    node.replyToRound('n2', 99);
    expect(node.group('a').takeOutbox().readResults).to.deep.equal([]);
  });
});

describe('many Raft groups on three nodes', () => {
  it('elects a new leader for each group independently after a crash', () => {
    for (let seed = 1; seed <= 10; seed++) {
      const groups = ['g', ...GROUP_IDS];
      const cluster = new RaftCluster({ seed, groups }).start();
      const allConverged = () => groups.every((group) => cluster.hasConverged(group));
      cluster.until(allConverged);
      cluster.crash(cluster.ids[cluster.randomBelow(3)] ?? '');
      cluster.until(allConverged);
      for (const group of groups) cluster.propose(cluster.leader(group), 'a', group);
      cluster.start();
      cluster.until(allConverged);
      for (const group of groups) expect(cluster.checker.commitIndex(group)).to.be.at.least(2);
    }
  });
});
