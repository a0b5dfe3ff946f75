/** A leader that is asked again and again sends each entry at once only to the voters that it needs for a majority. */
import { expect } from 'chai';
import { DEFAULT_RAFT_SETTINGS } from '../../node/raft/types.js';
import { ack, type Core, type CoreOptions, endOf, follower, GROUP, request, settledLeader } from './raft-harness.js';

const { thrift_ms, append_bytes_max } = DEFAULT_RAFT_SETTINGS;
const STEP_MS = 1;

/** Takes the appends that have left: the last entry of each, by member. */
function sent(core: Core): Record<string, number[]> {
  const ends: Record<string, number[]> = {};
  for (const { to, message } of core.sent.splice(0))
    if (message.kind === 'append') ends[to] = [...(ends[to] ?? []), endOf(message)];
  return ends;
}

/** One proposal, saved by the leader and by all who are sent it. `took`: how long members take, ms. Returns who was sent something. */
function command(core: Core, took: Readonly<Record<string, number>> = {}): string[] {
  core.propose('x');
  core.startSave();
  const ends = sent(core);
  const began = core.now;
  const time = (id: string) => took[id] ?? STEP_MS;
  for (const id of ['n1', ...Object.keys(ends)].sort((a, b) => time(a) - time(b))) {
    core.pass(began + time(id) - core.now);
    if (id === 'n1') core.finishSave();
    else core.hear(id, ack(core.raft.term, ends[id]?.at(-1) ?? 0));
  }
  return Object.keys(ends);
}

/** A leader whose next proposal is the first one that somebody may be spared. */
function busyLeader(options: CoreOptions = {}, took: Readonly<Record<string, number>> = {}): Core {
  const core = settledLeader(options);
  const others = (options.members?.length ?? 3) - 1;
  for (let i = 0; i < 8; i++)
    expect(command(core, took), 'the first proposals go to all followers').to.have.length(others);
  return core;
}

describe('thrifty Raft replication (deferring appends to followers outside the majority)', () => {
  it('commits with one follower, and later sends the deferred entries to the other in one append', () => {
    const core = busyLeader();
    for (let i = 1; i < thrift_ms - 1; i++) {
      expect(command(core)).to.deep.equal(['n2']);
      expect(core.raft.commit).to.equal(core.raft.log.last);
    }
    core.pass(STEP_MS);
    const { runs, commit } = core.only('append', 'n3');
    expect([runs.length, commit]).to.deep.equal([thrift_ms - 2, core.raft.log.last]);
  });

  it('falls back to the deferred follower after thrift_ms if the preferred follower hangs', () => {
    const core = busyLeader();
    const index = core.propose('x') as number;
    core.sync();
    expect(sent(core)).to.deep.equal({ n2: [index] });
    expect(core.raft.commit).to.equal(index - 1);
    expect(sent(core.pass(thrift_ms))).to.deep.equal({ n3: [index] });
    expect(core.hear('n3', ack(core.raft.term, index)).raft.commit).to.equal(index);
    // The one that hangs is not counted on again.
    for (let i = 0; i < 20; i++) {
      const next = core.propose('y') as number;
      expect(sent(core.sync())['n3']).to.deep.equal([next]);
      core.pass(STEP_MS).hear('n3', ack(core.raft.term, next));
    }
  });

  it('keeps its preferred follower unless another one is much faster', () => {
    const counted = (took: Record<string, number>) => {
      const core = busyLeader();
      const told = Array.from({ length: 100 }, () => command(core, took)).slice(50);
      return told.filter((members) => members.includes('n2')).length > 40 ? 'n2' : 'n3';
    };
    expect(counted({ n1: 0.125, n2: 1, n3: 0.5 })).to.equal('n2');
    expect(counted({ n1: 0.125, n2: 1, n3: 0.125 })).to.equal('n3');
  });

  it('prefers the two fastest followers in a group of five', () => {
    const core = busyLeader({ members: ['n1', 'n2', 'n3', 'n4', 'n5'] }, { n2: 2, n4: 2 });
    expect(command(core)).to.deep.equal(['n3', 'n5']);
    expect(core.raft.commit).to.equal(core.raft.log.last);
  });

  it('defers nothing if proposals are infrequent', () => {
    const core = busyLeader().pass(thrift_ms);
    for (let i = 0; i < 3; i++) expect(command(core)).to.deep.equal(['n2', 'n3']);
  });

  it("defers nothing if the leader's disk, or every follower's disk, is slow", () => {
    const slow = thrift_ms / 2;
    expect(command(busyLeader({}, { n1: slow }))).to.deep.equal(['n2', 'n3']);
    expect(command(busyLeader({}, { n2: slow, n3: slow }))).to.deep.equal(['n2', 'n3']);
  });

  it('sends directly to the deferred follower once the preferred follower disconnects', () => {
    const core = busyLeader();
    command(core);
    expect(command(core.unlink('n2'))).to.deep.equal(['n3']);
  });

  it('does not defer large entries', () => {
    const core = busyLeader();
    core.propose('x'.repeat(append_bytes_max / 2));
    expect(Object.keys(sent(core))).to.deep.equal(['n2', 'n3']);
  });

  it('sends the deferred entries as soon as the follower requests a read index', () => {
    const core = busyLeader();
    command(core);
    core.hear('n3', { kind: 'read_index', group: GROUP, term: core.raft.term, context: 1 });
    expect(core.only('append', 'n3').commit).to.equal(core.raft.log.last);
  });

  it('transfers leadership to a deferred follower without delay', () => {
    const core = busyLeader();
    command(core);
    expect(core.raft.canTransferQuickly('n3', core.now)).to.equal(true);
    expect(core.transfer('n3')).to.equal(true);
    core.hear('n3', ack(core.raft.term, endOf(core.only('append', 'n3'))));
    expect(core.take('timeout_now', 'n3')).to.have.length(1);
  });

  it('does not busy-loop for a deferred follower that is being removed and cannot be sent entries', () => {
    const core = busyLeader();
    expect(command(core)).to.deep.equal(['n2']);
    core.aim(['n1', 'n2']).pass(STEP_MS);
    core.beat('n2');
    core.answerRound('n2');
    core.sync().hear('n2', ack(core.raft.term, core.raft.log.last));
    expect(core.raft.configuration).to.deep.equal({ voters: ['n1', 'n2'], outgoing: [], learners: [] });
    const due = core.now + thrift_ms;
    core.raft.tick(due);
    expect(core.raft.deadline()).to.be.above(due);
  });

  it('defers nothing during a membership change', () => {
    const core = busyLeader().aim(['n1', 'n2', 'n4']);
    sent(core);
    expect(command(core)).to.deep.equal(['n2', 'n3']);
  });
});

describe('Raft follower that gets a pre-vote request from a node with a shorter log', () => {
  const { election_ms } = DEFAULT_RAFT_SETTINGS;
  /** How long it waits from then on until it stands itself, ms. */
  const wait = (core: Core) =>
    core.hear('n3', request(core.raft.term + 1, 1, 1, { pre: true })).raft.deadline() - core.now;

  it('campaigns almost immediately if it has also lost contact with the leader', () => {
    const core = follower('n2', { log: [1, 1] }).pass(election_ms);
    expect(core.raft.deadline() - core.now).to.be.above(100);
    expect(wait(core)).to.be.below(10);
  });

  it('does not campaign early while it is in contact with the leader', () => {
    expect(wait(follower('n2', { log: [1, 1] }))).to.be.at.least(election_ms);
  });

  it('does not campaign early while it awaits the outcome of an election', () => {
    const core = follower('n2', { log: [1, 1] }).pass(election_ms);
    expect(wait(core.hear('n2', request(2, 2, 1)).sync())).to.be.at.least(election_ms);
  });
});

describe('pending Raft output at the end of a loop iteration', () => {
  it('is flagged only by the disk write or acknowledgement that commits an entry', () => {
    const core = settledLeader();
    const index = core.propose('x') as number;
    const { raft } = core.startSave();
    const stirs = (event: () => void) => {
      event();
      const { isDirty } = raft;
      core.apply().raft.takeOutbox();
      return isDirty;
    };
    const saved = () => raft.onWriteDurable(core.saving[0]?.sequence ?? 0, core.now);
    const answered = (from: string) => () => raft.receive(from, ack(raft.term, index), 1, core.now);
    expect([saved, answered('n2'), answered('n3')].map(stirs)).to.deep.equal([false, true, false]);
  });
});
