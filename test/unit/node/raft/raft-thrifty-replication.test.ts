/**
 * Tests thrifty replication: a busy leader sends each entry immediately only to the voters that it needs for a
 * majority.
 */
import { expect } from 'chai';
import { DEFAULT_RAFT_SETTINGS } from '../../../../node/raft/types.js';
import {
  ack,
  createFollower,
  GROUP,
  lastIndexIn,
  type RaftHarness,
  type RaftHarnessOptions,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

const { thrift_ms, append_bytes_max } = DEFAULT_RAFT_SETTINGS;
const STEP_MS = 1;

/** Removes the sent appends, and returns the last index of each, grouped by recipient. */
function takeAppends(core: RaftHarness): Record<string, number[]> {
  const lastIndexes: Record<string, number[]> = {};
  for (const { to, message } of core.sent.splice(0))
    if (message.kind === 'append') lastIndexes[to] = [...(lastIndexes[to] ?? []), lastIndexIn(message)];
  return lastIndexes;
}

/**
 * Proposes one entry, and makes it durable on the leader and all recipients after their `latency_ms`. Returns the
 * recipients.
 */
function replicateOneEntry(core: RaftHarness, latency_ms: Readonly<Record<string, number>> = {}): string[] {
  core.propose('x');
  core.startWrite();
  const lastIndexes = takeAppends(core);
  const start = core.now;
  const latencyOf = (id: string) => latency_ms[id] ?? STEP_MS;
  for (const id of ['n1', ...Object.keys(lastIndexes)].sort((a, b) => latencyOf(a) - latencyOf(b))) {
    core.advance(start + latencyOf(id) - core.now);
    if (id === 'n1') core.finishWrite();
    else core.receive(id, ack(core.raft.term, lastIndexes[id]?.at(-1) ?? 0));
  }
  return Object.keys(lastIndexes);
}

/**
 * Creates a leader with enough recent proposals that it defers the next entry to the followers outside the majority.
 */
function busyLeader(options: RaftHarnessOptions = {}, latency_ms: Readonly<Record<string, number>> = {}): RaftHarness {
  const core = settledLeader(options);
  const others = (options.members?.length ?? 3) - 1;
  for (let i = 0; i < 8; i++)
    expect(replicateOneEntry(core, latency_ms), 'the first proposals go to all followers').to.have.length(others);
  return core;
}

describe('thrifty Raft replication (deferring appends to followers outside the majority)', () => {
  it('commits with one follower, and later sends the deferred entries to the other in one append', () => {
    const core = busyLeader();
    for (let i = 1; i < thrift_ms - 1; i++) {
      expect(replicateOneEntry(core)).to.deep.equal(['n2']);
      expect(core.raft.commit).to.equal(core.raft.log.last);
    }
    core.advance(STEP_MS);
    const { runs, commit } = core.takeOne('append', 'n3');
    expect([runs.length, commit]).to.deep.equal([thrift_ms - 2, core.raft.log.last]);
  });

  it('sends the entry to the deferred follower after thrift_ms if the follower that got it first does not respond', () => {
    const core = busyLeader();
    const index = core.propose('x') as number;
    core.completeAllWrites();
    expect(takeAppends(core)).to.deep.equal({ n2: [index] });
    expect(core.raft.commit).to.equal(index - 1);
    expect(takeAppends(core.advance(thrift_ms))).to.deep.equal({ n3: [index] });
    expect(core.receive('n3', ack(core.raft.term, index)).raft.commit).to.equal(index);
    // The leader no longer relies on the follower that hangs.
    for (let i = 0; i < 20; i++) {
      const next = core.propose('y') as number;
      expect(takeAppends(core.completeAllWrites())['n3']).to.deep.equal([next]);
      core.advance(STEP_MS).receive('n3', ack(core.raft.term, next));
    }
  });

  it('keeps sending entries first to the same follower unless another follower is much faster', () => {
    const preferredFollower = (latency_ms: Record<string, number>) => {
      const core = busyLeader();
      const recipients = Array.from({ length: 100 }, () => replicateOneEntry(core, latency_ms)).slice(50);
      return recipients.filter((members) => members.includes('n2')).length > 40 ? 'n2' : 'n3';
    };
    expect(preferredFollower({ n1: 0.125, n2: 1, n3: 0.5 })).to.equal('n2');
    expect(preferredFollower({ n1: 0.125, n2: 1, n3: 0.125 })).to.equal('n3');
  });

  it('prefers the two fastest followers in a group of five', () => {
    const core = busyLeader({ members: ['n1', 'n2', 'n3', 'n4', 'n5'] }, { n2: 2, n4: 2 });
    expect(replicateOneEntry(core)).to.deep.equal(['n3', 'n5']);
    expect(core.raft.commit).to.equal(core.raft.log.last);
  });

  it('defers nothing if proposals are infrequent', () => {
    const core = busyLeader().advance(thrift_ms);
    for (let i = 0; i < 3; i++) expect(replicateOneEntry(core)).to.deep.equal(['n2', 'n3']);
  });

  it("defers nothing if the leader's disk, or every follower's disk, is slow", () => {
    const slow = thrift_ms / 2;
    expect(replicateOneEntry(busyLeader({}, { n1: slow }))).to.deep.equal(['n2', 'n3']);
    expect(replicateOneEntry(busyLeader({}, { n2: slow, n3: slow }))).to.deep.equal(['n2', 'n3']);
  });

  it('sends entries immediately to the deferred follower once the other follower disconnects', () => {
    const core = busyLeader();
    replicateOneEntry(core);
    expect(replicateOneEntry(core.unlink('n2'))).to.deep.equal(['n3']);
  });

  it('does not defer large entries', () => {
    const core = busyLeader();
    core.propose('x'.repeat(append_bytes_max / 2));
    expect(Object.keys(takeAppends(core))).to.deep.equal(['n2', 'n3']);
  });

  it('sends the deferred entries as soon as the follower requests a read index', () => {
    const core = busyLeader();
    replicateOneEntry(core);
    core.receive('n3', { kind: 'read_index', group: GROUP, term: core.raft.term, context: 1 });
    expect(core.takeOne('append', 'n3').commit).to.equal(core.raft.log.last);
  });

  it('transfers leadership to a deferred follower without delay', () => {
    const core = busyLeader();
    replicateOneEntry(core);
    expect(core.raft.canTransferQuickly('n3', core.now)).to.equal(true);
    expect(core.transfer('n3')).to.equal(true);
    core.receive('n3', ack(core.raft.term, lastIndexIn(core.takeOne('append', 'n3'))));
    expect(core.take('timeout_now', 'n3')).to.have.length(1);
  });

  it('does not busy-loop for a deferred follower that is being removed and cannot be sent entries', () => {
    const core = busyLeader();
    expect(replicateOneEntry(core)).to.deep.equal(['n2']);
    core.setTarget(['n1', 'n2']).advance(STEP_MS);
    core.startRound('n2');
    core.replyToHeartbeat('n2');
    core.completeAllWrites().receive('n2', ack(core.raft.term, core.raft.log.last));
    expect(core.raft.configuration).to.deep.equal({ voters: ['n1', 'n2'], outgoing: [], learners: [] });
    const due = core.now + thrift_ms;
    core.raft.tick(due);
    expect(core.raft.deadline()).to.be.above(due);
  });

  it('defers nothing during a membership change', () => {
    const core = busyLeader().setTarget(['n1', 'n2', 'n4']);
    takeAppends(core);
    expect(replicateOneEntry(core)).to.deep.equal(['n2', 'n3']);
  });
});

describe('Raft follower that gets a pre-vote request from a node with a shorter log', () => {
  const { election_ms } = DEFAULT_RAFT_SETTINGS;
  /** Delivers the pre-vote request, and returns the time until the follower itself campaigns, in ms. */
  const campaignDelay = (core: RaftHarness) =>
    core.receive('n3', voteRequest(core.raft.term + 1, 1, 1, { pre: true })).raft.deadline() - core.now;

  it('campaigns almost immediately if it has also lost contact with the leader', () => {
    const core = createFollower('n2', { logTerms: [1, 1] }).advance(election_ms);
    expect(core.raft.deadline() - core.now).to.be.above(100);
    expect(campaignDelay(core)).to.be.below(10);
  });

  it('does not campaign early while it is in contact with the leader', () => {
    expect(campaignDelay(createFollower('n2', { logTerms: [1, 1] }))).to.be.at.least(election_ms);
  });

  it('does not campaign early while it awaits the outcome of an election', () => {
    const core = createFollower('n2', { logTerms: [1, 1] }).advance(election_ms);
    expect(campaignDelay(core.receive('n2', voteRequest(2, 2, 1)).completeAllWrites())).to.be.at.least(election_ms);
  });
});

describe('flag that a Raft group has output to send', () => {
  it('is set only by the disk write or acknowledgement that commits an entry', () => {
    const core = settledLeader();
    const index = core.propose('x') as number;
    const { raft } = core.startWrite();
    const flagsOutput = (event: () => void) => {
      event();
      const { isDirty } = raft;
      core.apply().raft.takeOutbox();
      return isDirty;
    };
    const saved = () => raft.onWriteDurable(core.pendingWrites[0]?.sequence ?? 0, core.now);
    const acknowledge = (from: string) => () => raft.receive(from, ack(raft.term, index), 1, core.now);
    expect([saved, acknowledge('n2'), acknowledge('n3')].map(flagsOutput)).to.deep.equal([false, true, false]);
  });
});
