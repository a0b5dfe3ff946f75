/** Tests when a leader logs the wall-clock time: often enough to keep the Raft group's time accurate, and no more. */
import { expect } from 'chai';
import { encodeCommandEntry } from '../../../../../node/engine/log-entries.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { GroupsFixture } from '../../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../../support/services/test-replica.js';

const START_TIME_MS = 1_700_000_000_000;
const HOUR_MS = 3_600_000;

describe('a leader that proposes timestamp entries', () => {
  let fixture: GroupsFixture;
  /** Offset that is added to all wall clocks, in ms. */
  let clockOffset_ms: number;
  /** If true, no majority of the wall clocks agrees on the time. */
  let clocksDisagree: boolean;

  beforeEach(() => {
    clockOffset_ms = 0;
    clocksDisagree = false;
    fixture = new GroupsFixture(['n1', 'n2', 'n3']);
    fixture.wallTime = () => (clocksDisagree ? 0 : START_TIME_MS + fixture.now + clockOffset_ms);
    fixture.makeLeader('n1', 's0');
  });

  const shardReplica = (id = 'n1') => fixture.replica(id, 's0');
  /** Proposes a command and returns the number of log entries that were appended. */
  const propose = (id = 'n1') => {
    const { last } = shardReplica(id).raft.log;
    shardReplica(id).propose(toProposal(encodeCommandEntry(commandEnvelope('s0', 1, 1, 'lane.void', []))), null);
    fixture.runUntilIdle();
    return shardReplica(id).raft.log.last - last;
  };
  /** The Raft group's wall-clock time as of its last applied entry. */
  const groupWallTime = (id = 'n1') => shardReplica(id).machine.timeline.dateAt(shardReplica(id).machine.time);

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
    const { last } = shardReplica().raft.log;
    const entriesAfter = (offset_ms: number) => {
      clockOffset_ms = offset_ms;
      fixture.advance(60_000);
      return shardReplica().raft.log.last - last;
    };
    expect([500, -30_000, 30_000].map(entriesAfter)).to.deep.equal([0, 0, 1]);
  });

  it('logs the time again in a new term, which accounts for the period without a leader', () => {
    propose();
    const before = groupWallTime();
    const since = fixture.now;
    fixture.pauseAll(8 * HOUR_MS);
    fixture.makeLeader('n2', 's0');
    expect(propose('n2')).to.equal(2);
    expect(groupWallTime('n2') - before).to.equal(fixture.now - since);
  });

  it('logs a gap in time only once, even while that timestamp entry is uncommitted', () => {
    propose();
    const before = groupWallTime();
    const since = fixture.now;
    fixture.stalledReplicas.add('n2/s0').add('n3/s0');
    expect(propose()).to.equal(1);
    fixture.now += 5000;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    fixture.stalledReplicas.clear();
    fixture.advance(100);
    expect(groupWallTime() - before).to.equal(5000);
    expect(fixture.now - since).to.be.at.least(5000);
  });

  it("logs a clock step immediately, without letting the Raft group's time jump", () => {
    propose();
    const before = groupWallTime();
    const since = fixture.now;
    const { last } = shardReplica().raft.log;
    clockOffset_ms = 24 * HOUR_MS;
    fixture.node('n1').markAllDue();
    fixture.advance(20);
    expect(shardReplica().raft.log.last).to.equal(last + 1);
    propose();
    fixture.makeLeader('n2', 's0');
    propose('n2');
    expect(groupWallTime('n2') - before).to.be.closeTo(fixture.now - since, 100);
  });

  it("continues from the leader's own clock if the nodes' clocks stop agreeing", () => {
    propose();
    const before = groupWallTime();
    const since = fixture.now;
    clocksDisagree = true;
    expect(propose()).to.equal(1);
    fixture.now += 5000;
    expect(propose()).to.equal(2);
    expect(groupWallTime() - before).to.equal(fixture.now - since);
  });

  it('logs the time as unknown if the clocks disagree, and continues without a jump once they agree', () => {
    clocksDisagree = true;
    expect([propose(), propose()]).to.deep.equal([2, 1]);
    const before = groupWallTime();
    const since = fixture.now;
    clocksDisagree = false;
    fixture.advance(1000);
    clockOffset_ms = HOUR_MS;
    expect(propose()).to.equal(2);
    expect(groupWallTime() - before).to.be.closeTo(fixture.now - since, 100);
  });

  it("waits briefly for the peers' clock readings before logging the time as unknown", () => {
    fixture.wallTime = () => undefined;
    expect(propose()).to.equal(0);
    fixture.advance(50);
    fixture.wallTime = () => START_TIME_MS;
    fixture.advance(20);
    expect(shardReplica().machine.timeline.hasTimestamp).to.equal(true);
  });
});
