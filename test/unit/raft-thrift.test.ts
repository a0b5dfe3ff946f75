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
  for (let i = 0; i < 8; i++) expect(command(core, took), 'the first ones go to all').to.have.length(others);
  return core;
}

describe('thrifty replication', () => {
  it('commits with one follower, and sends the other one everything in one append', () => {
    const core = busyLeader();
    for (let i = 1; i < thrift_ms - 1; i++) {
      expect(command(core)).to.deep.equal(['n2']);
      expect(core.raft.commit).to.equal(core.raft.log.last);
    }
    core.pass(STEP_MS);
    const { runs, commit } = core.only('append', 'n3');
    expect([runs.length, commit]).to.deep.equal([thrift_ms - 2, core.raft.log.last]);
  });

  it('commits nothing that only the leader has, and waits no longer than thrift_ms for a follower that hangs', () => {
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

  it('stays with its follower, unless another one is much quicker', () => {
    const counted = (took: Record<string, number>) => {
      const core = busyLeader();
      const told = Array.from({ length: 100 }, () => command(core, took)).slice(50);
      return told.filter((members) => members.includes('n2')).length > 40 ? 'n2' : 'n3';
    };
    expect(counted({ n1: 0.125, n2: 1, n3: 0.5 })).to.equal('n2');
    expect(counted({ n1: 0.125, n2: 1, n3: 0.125 })).to.equal('n3');
  });

  it('counts on two of the four followers of five voters', () => {
    const core = busyLeader({ members: ['n1', 'n2', 'n3', 'n4', 'n5'] }, { n2: 2, n4: 2 });
    expect(command(core)).to.deep.equal(['n3', 'n5']);
    expect(core.raft.commit).to.equal(core.raft.log.last);
  });

  it('spares nobody when proposals come seldom', () => {
    const core = busyLeader().pass(thrift_ms);
    for (let i = 0; i < 3; i++) expect(command(core)).to.deep.equal(['n2', 'n3']);
  });

  it("spares nobody while the leader's own disk is slow, or those of all others", () => {
    const slow = thrift_ms / 2;
    expect(command(busyLeader({}, { n1: slow }))).to.deep.equal(['n2', 'n3']);
    expect(command(busyLeader({}, { n2: slow, n3: slow }))).to.deep.equal(['n2', 'n3']);
  });

  it('spares nobody when the other follower is gone', () => {
    const core = busyLeader();
    command(core);
    expect(command(core.unlink('n2'))).to.deep.equal(['n3']);
  });

  it('keeps no large entries back', () => {
    const core = busyLeader();
    core.propose('x'.repeat(append_bytes_max / 2));
    expect(Object.keys(sent(core))).to.deep.equal(['n2', 'n3']);
  });

  it('sends a follower its entries as soon as it has a read to answer', () => {
    const core = busyLeader();
    command(core);
    core.hear('n3', { kind: 'read_index', group: GROUP, term: core.raft.term, context: 1 });
    expect(core.only('append', 'n3').commit).to.equal(core.raft.log.last);
  });

  it('lets a follower that is spared take over without delay', () => {
    const core = busyLeader();
    command(core);
    expect(core.raft.isQuick('n3', core.now)).to.equal(true);
    expect(core.transfer('n3')).to.equal(true);
    core.hear('n3', ack(core.raft.term, endOf(core.only('append', 'n3'))));
    expect(core.take('timeout_now', 'n3')).to.have.length(1);
  });

  it('does not wake again and again for a spared follower that is being removed, and may be sent nothing', () => {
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

  it('spares nobody while the members are changing', () => {
    const core = busyLeader().aim(['n1', 'n2', 'n4']);
    sent(core);
    expect(command(core)).to.deep.equal(['n2', 'n3']);
  });
});

describe('a follower that is asked for a pre-vote by one that lacks entries', () => {
  const { election_ms } = DEFAULT_RAFT_SETTINGS;
  /** How long it waits from then on until it stands itself, ms. */
  const wait = (core: Core) =>
    core.hear('n3', request(core.raft.term + 1, 1, 1, { pre: true })).raft.deadline() - core.now;

  it('stands itself in a moment, if it misses the leader too', () => {
    const core = follower('n2', { log: [1, 1] }).pass(election_ms);
    expect(core.raft.deadline() - core.now).to.be.above(100);
    expect(wait(core)).to.be.below(10);
  });

  it('does not while it hears the leader', () => {
    expect(wait(follower('n2', { log: [1, 1] }))).to.be.at.least(election_ms);
  });

  it('does not while it waits for the outcome of an election', () => {
    const core = follower('n2', { log: [1, 1] }).pass(election_ms);
    expect(wait(core.hear('n2', request(2, 2, 1)).sync())).to.be.at.least(election_ms);
  });
});

describe('the end of a turn', () => {
  it('has nothing to do for a disk that saves an entry before or after a majority has it', () => {
    const core = settledLeader();
    const index = core.propose('x') as number;
    const { raft } = core.startSave();
    const stirs = (event: () => void) => {
      event();
      const { stirred } = raft;
      core.apply().raft.take();
      return stirred;
    };
    const saved = () => raft.saved(core.saving[0]?.sequence ?? 0, core.now);
    const answered = (from: string) => () => raft.receive(from, ack(raft.term, index), 1, core.now);
    expect([saved, answered('n2'), answered('n3')].map(stirs)).to.deep.equal([false, true, false]);
  });
});
