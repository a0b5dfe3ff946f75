/** Tests that the Raft groups of a node defer the same peers, and release their deferred entries together. */
import { expect } from 'chai';
import { encodeTickEntry } from '../../../../node/engine/log-entries.js';
import { ThriftSchedule } from '../../../../node/raft/thrift-schedule.js';
import { DEFAULT_RAFT_SETTINGS } from '../../../../node/raft/types.js';
import { toProposal } from '../../../../node/replication/replicas/replica.js';
import { GroupsFixture } from '../../../support/node/groups-fixture.js';

const { thrift_ms } = DEFAULT_RAFT_SETTINGS;

describe('thrifty replication across the Raft groups of a node', () => {
  it('defers all groups to the same follower, and sends their deferred entries in one loop iteration', () => {
    const shards = ['s0', 's1', 's2'];
    const fixture = new GroupsFixture(['n1', 'n2', 'n3'], {}, shards.length);
    for (const shard of shards) fixture.makeLeader('n1', shard);
    fixture.advance(100);
    const lastIndexOn = (node: string, shard: string) => fixture.replica(node, shard).raft.log.last;
    const countLagging = (node: string) =>
      shards.filter((shard) => lastIndexOn(node, shard) < lastIndexOn('n1', shard)).length;
    const lagging = Array.from({ length: 8 + 2 * thrift_ms }, (_, step) => {
      fixture.now++;
      fixture.replica('n1', `s${step % shards.length}`).propose(toProposal(encodeTickEntry()), null);
      fixture.runUntilIdle();
      expect(countLagging('n2'), 'the chosen follower has every entry').to.equal(0);
      return countLagging('n3');
    });
    const period = [1, 2, 3, 3, 3, 3, 3, 3, 3, 0];
    expect(lagging).to.deep.equal([...Array(8).fill(0), ...period, ...period]);
  });

  it('does not count the proposals of many groups in one loop iteration as steady load', () => {
    const schedule = new ThriftSchedule(thrift_ms);
    expect(Array.from({ length: 32 }, () => schedule.onProposal(5))).to.not.include(true);
  });

  it('keeps the chosen peer after one slow acknowledgement, and replaces it if it stays slow', () => {
    const schedule = new ThriftSchedule(thrift_ms);
    schedule.rate('n2', 0.5);
    schedule.setChosen('n2', true);
    const isKept = Array.from({ length: 20 }, () => schedule.rate('n2', 4) < schedule.rate('n3', 0.5));
    expect([isKept[0], isKept.at(-1)]).to.deep.equal([true, false]);
  });
});
