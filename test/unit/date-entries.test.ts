/** When a leader tells its group what time it is: so often that dates are right, and no more. */
import { expect } from 'chai';
import { proposalOf } from '../../node/replicas/replica.js';
import { commandEntry } from '../../node/services/entry.js';
import { GroupsWorld } from './groups-world.js';
import { envelopeOf } from './replica.js';

const EPOCH = 1_700_000_000_000;
const HOUR = 3_600_000;

describe('a leader that knows what time it is', () => {
  let world: GroupsWorld;
  /** How far the clocks are ahead of what they would be, ms. */
  let set: number;
  /** None of them agree. */
  let disagree: boolean;

  beforeEach(() => {
    set = 0;
    disagree = false;
    world = new GroupsWorld(['n1', 'n2', 'n3']);
    world.understood = 3;
    world.wall = () => (disagree ? 0 : EPOCH + world.now + set);
    world.lead('n1', 's0');
  });

  const s0 = (id = 'n1') => world.replica(id, 's0');
  /** Proposes something; gives the entries that came of it. */
  const propose = (id = 'n1') => {
    const { last } = s0(id).raft.log;
    s0(id).propose(proposalOf(commandEntry(envelopeOf('s0', 1, 1, 'lane.void', []))), null);
    world.turn();
    return s0(id).raft.log.last - last;
  };
  /** What is a date now, of what is written down. */
  const date = (id = 'n1') => s0(id).machine.dates.at(s0(id).machine.time);

  it('says so in front of its first batch, and again when dates would be wrong', () => {
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    set = 99;
    expect(propose()).to.equal(1);
    set = 100;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    set = 0;
    expect([propose(), propose()], 'too late is as wrong').to.deep.equal([2, 1]);
  });

  it('writes nothing in an idle group, unless the clocks jump forward', () => {
    propose();
    const { last } = s0().raft.log;
    const entriesAfter = (offset_ms: number) => {
      set = offset_ms;
      world.pass(60_000);
      return s0().raft.log.last - last;
    };
    expect([500, -30_000, 30_000].map(entriesAfter)).to.deep.equal([0, 0, 1]);
  });

  it('says it again in its next term, and so bridges the time without a leader', () => {
    propose();
    const before = date();
    const since = world.now;
    world.standStill(8 * HOUR);
    world.lead('n2', 's0');
    expect(propose('n2')).to.equal(2);
    expect(date('n2') - before).to.equal(world.now - since);
  });

  it('reckons with what is on its way: time that nobody saw is told, though nothing is committed', () => {
    propose();
    const before = date();
    const since = world.now;
    world.stalled.add('n2/s0').add('n3/s0');
    expect(propose()).to.equal(1);
    world.now += 5000;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    world.stalled.clear();
    world.pass(100);
    expect(date() - before).to.equal(5000);
    expect(world.now - since).to.be.at.least(5000);
  });

  it('does not let dates leap where clocks were set, and tells that at once', () => {
    propose();
    const before = date();
    const since = world.now;
    const { last } = s0().raft.log;
    set = 24 * HOUR;
    world.node('n1').lookAtAll();
    world.pass(20);
    expect(s0().raft.log.last).to.equal(last + 1);
    propose();
    world.lead('n2', 's0');
    propose('n2');
    expect(date('n2') - before).to.be.closeTo(world.now - since, 100);
  });

  it('goes on by its own clock where the others no longer agree', () => {
    propose();
    const before = date();
    const since = world.now;
    disagree = true;
    expect(propose()).to.equal(1);
    world.now += 5000;
    expect(propose()).to.equal(2);
    expect(date() - before).to.equal(world.now - since);
  });

  it('says that nobody knows, and goes on from there once somebody does', () => {
    disagree = true;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    const before = date();
    const since = world.now;
    disagree = false;
    world.pass(1000);
    set = HOUR;
    expect(propose()).to.equal(2);
    expect(date() - before).to.be.closeTo(world.now - since, 100);
  });

  it('says nothing that a member would not understand, until it is updated', () => {
    world.understood = 2;
    expect(propose()).to.equal(1);
    expect(s0().machine.dates.dated).to.equal(false);
    world.understood = 3;
    expect([propose(), s0().machine.dates.dated]).to.deep.equal([2, true]);
    world.understood = 2;
    set = 1000;
    expect(propose(), 'there is no way back').to.equal(2);
  });

  it('waits for a clock that may soon be known before it says that nobody knows', () => {
    world.wall = () => undefined;
    expect(propose()).to.equal(0);
    world.pass(50);
    world.wall = () => EPOCH;
    world.pass(20);
    expect(s0().machine.dates.dated).to.equal(true);
  });
});
