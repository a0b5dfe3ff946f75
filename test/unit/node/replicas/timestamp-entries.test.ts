/** Tests when a leader logs the wall-clock time: often enough to keep the Raft group's time accurate, and no more. */
import { expect } from 'chai';
import { encodeCommandEntry } from '../../../../node/engine/log-entries.js';
import { toProposal } from '../../../../node/replicas/replica.js';
import { GroupsFixture } from '../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../support/services/test-replica.js';

const EPOCH = 1_700_000_000_000;
const HOUR = 3_600_000;

describe('a leader that proposes timestamp entries', () => {
  let env: GroupsFixture;
  /** Offset that is added to all wall clocks, in ms. */
  let clockOffset_ms: number;
  /** If true, no majority of the wall clocks agrees on the time. */
  let clocksDisagree: boolean;

  beforeEach(() => {
    clockOffset_ms = 0;
    clocksDisagree = false;
    env = new GroupsFixture(['n1', 'n2', 'n3']);
    env.supportedVersion = 3;
    env.wallTime = () => (clocksDisagree ? 0 : EPOCH + env.now + clockOffset_ms);
    env.makeLeader('n1', 's0');
  });

  const s0 = (id = 'n1') => env.replica(id, 's0');
  /** Proposes a command and returns the number of log entries that were appended. */
  const propose = (id = 'n1') => {
    const { last } = s0(id).raft.log;
    s0(id).propose(toProposal(encodeCommandEntry(commandEnvelope('s0', 1, 1, 'lane.void', []))), null);
    env.runUntilIdle();
    return s0(id).raft.log.last - last;
  };
  /** The Raft group's wall-clock time as of its last applied entry. */
  const groupWallTime = (id = 'n1') => s0(id).machine.timeline.dateAt(s0(id).machine.time);

  it('logs the wall-clock time before the first batch, and again once the clocks differ from the logged time by 100 ms', () => {
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    clockOffset_ms = 99;
    expect(propose()).to.equal(1);
    clockOffset_ms = 100;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    clockOffset_ms = 0;
    expect([propose(), propose()], 'a backward offset also needs an entry').to.deep.equal([2, 1]);
  });

  it('writes nothing in an idle group, unless the clocks jump forward', () => {
    propose();
    const { last } = s0().raft.log;
    const entriesAfter = (offset_ms: number) => {
      clockOffset_ms = offset_ms;
      env.advance(60_000);
      return s0().raft.log.last - last;
    };
    expect([500, -30_000, 30_000].map(entriesAfter)).to.deep.equal([0, 0, 1]);
  });

  it('logs the time again in a new term, which accounts for the period without a leader', () => {
    propose();
    const before = groupWallTime();
    const since = env.now;
    env.pauseAll(8 * HOUR);
    env.makeLeader('n2', 's0');
    expect(propose('n2')).to.equal(2);
    expect(groupWallTime('n2') - before).to.equal(env.now - since);
  });

  it('logs a gap in time only once, even while that timestamp entry is uncommitted', () => {
    propose();
    const before = groupWallTime();
    const since = env.now;
    env.stalled.add('n2/s0').add('n3/s0');
    expect(propose()).to.equal(1);
    env.now += 5000;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    env.stalled.clear();
    env.advance(100);
    expect(groupWallTime() - before).to.equal(5000);
    expect(env.now - since).to.be.at.least(5000);
  });

  it("logs a clock step immediately, without letting the Raft group's time jump", () => {
    propose();
    const before = groupWallTime();
    const since = env.now;
    const { last } = s0().raft.log;
    clockOffset_ms = 24 * HOUR;
    env.node('n1').markAllDue();
    env.advance(20);
    expect(s0().raft.log.last).to.equal(last + 1);
    propose();
    env.makeLeader('n2', 's0');
    propose('n2');
    expect(groupWallTime('n2') - before).to.be.closeTo(env.now - since, 100);
  });

  it("continues from the leader's own clock if the nodes' clocks stop agreeing", () => {
    propose();
    const before = groupWallTime();
    const since = env.now;
    clocksDisagree = true;
    expect(propose()).to.equal(1);
    env.now += 5000;
    expect(propose()).to.equal(2);
    expect(groupWallTime() - before).to.equal(env.now - since);
  });

  it('logs the time as unknown if the clocks disagree, and continues without a jump once they agree', () => {
    clocksDisagree = true;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    const before = groupWallTime();
    const since = env.now;
    clocksDisagree = false;
    env.advance(1000);
    clockOffset_ms = HOUR;
    expect(propose()).to.equal(2);
    expect(groupWallTime() - before).to.be.closeTo(env.now - since, 100);
  });

  it("logs no timestamp entries until every member's release supports them", () => {
    env.supportedVersion = 2;
    expect(propose()).to.equal(1);
    expect(s0().machine.timeline.hasTimestamp).to.equal(false);
    env.supportedVersion = 3;
    expect([propose(), s0().machine.timeline.hasTimestamp]).to.deep.equal([2, true]);
    env.supportedVersion = 2;
    clockOffset_ms = 1000;
    expect(propose(), 'timestamp entries continue once they have started').to.equal(2);
  });

  it("waits briefly for the peers' clock readings before logging the time as unknown", () => {
    env.wallTime = () => undefined;
    expect(propose()).to.equal(0);
    env.advance(50);
    env.wallTime = () => EPOCH;
    env.advance(20);
    expect(s0().machine.timeline.hasTimestamp).to.equal(true);
  });
});
