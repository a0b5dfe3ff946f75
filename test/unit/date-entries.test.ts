/** When a leader tells its group what time it is: so often that dates are right, and no more. */
import { expect } from 'chai';
import { toProposal } from '../../node/replicas/replica.js';
import { encodeCommandEntry } from '../../node/services/entry.js';
import { GroupsWorld } from './groups-world.js';
import { envelopeOf } from './replica.js';

const EPOCH = 1_700_000_000_000;
const HOUR = 3_600_000;

describe('timestamp entries proposed by a leader', () => {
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
    s0(id).propose(toProposal(encodeCommandEntry(envelopeOf('s0', 1, 1, 'lane.void', []))), null);
    world.turn();
    return s0(id).raft.log.last - last;
  };
  /** What is a date now, of what is written down. */
  const date = (id = 'n1') => s0(id).machine.timeline.dateAt(s0(id).machine.time);

  it('logs the time before the first batch, and again once the clocks are 100 ms off', () => {
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    set = 99;
    expect(propose()).to.equal(1);
    set = 100;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    set = 0;
    expect([propose(), propose()], 'a backward offset also needs an entry').to.deep.equal([2, 1]);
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

  it('logs the time again in a new term, which accounts for the period without a leader', () => {
    propose();
    const before = date();
    const since = world.now;
    world.standStill(8 * HOUR);
    world.lead('n2', 's0');
    expect(propose('n2')).to.equal(2);
    expect(date('n2') - before).to.equal(world.now - since);
  });

  it('accounts for uncommitted timestamp entries, and logs a time gap once even if nothing commits', () => {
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

  it("logs a clock step immediately, without letting the Raft group's time jump", () => {
    propose();
    const before = date();
    const since = world.now;
    const { last } = s0().raft.log;
    set = 24 * HOUR;
    world.node('n1').markAllDue();
    world.pass(20);
    expect(s0().raft.log.last).to.equal(last + 1);
    propose();
    world.lead('n2', 's0');
    propose('n2');
    expect(date('n2') - before).to.be.closeTo(world.now - since, 100);
  });

  it("continues from the leader's own clock if the nodes' clocks stop agreeing", () => {
    propose();
    const before = date();
    const since = world.now;
    disagree = true;
    expect(propose()).to.equal(1);
    world.now += 5000;
    expect(propose()).to.equal(2);
    expect(date() - before).to.equal(world.now - since);
  });

  it('logs the time as unknown if the clocks disagree, and continues without a jump once they agree', () => {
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

  it("logs no timestamp entries until every member's release supports them", () => {
    world.understood = 2;
    expect(propose()).to.equal(1);
    expect(s0().machine.timeline.hasTimestamp).to.equal(false);
    world.understood = 3;
    expect([propose(), s0().machine.timeline.hasTimestamp]).to.deep.equal([2, true]);
    world.understood = 2;
    set = 1000;
    expect(propose(), 'timestamp entries continue once they have started').to.equal(2);
  });

  it("waits briefly for the peers' clock readings before logging the time as unknown", () => {
    world.wall = () => undefined;
    expect(propose()).to.equal(0);
    world.pass(50);
    world.wall = () => EPOCH;
    world.pass(20);
    expect(s0().machine.timeline.hasTimestamp).to.equal(true);
  });
});
