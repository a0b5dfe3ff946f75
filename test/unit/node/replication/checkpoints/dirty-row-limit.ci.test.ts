/** Tests the limit on memory for changed rows that no checkpoint has written yet. */
import { expect } from 'chai';
import { encodeFirstCommandEntry } from '../../../../../node/engine/log-entries.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { GroupsFixture } from '../../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../../support/services/test-replica.js';

const MEMORY_BUDGET_BYTES = 16 << 10;

describe('a Raft group whose checkpoints are stalled', () => {
  it('stops applying entries when its changed rows take half of the memory budget', () => {
    const fixture = new GroupsFixture(['n1'], {}, 1, MEMORY_BUDGET_BYTES);
    fixture.makeLeader('n1', 'c');
    for (let i = 0; i < 500; i++) {
      fixture.openSession('n1', 600_000);
      fixture.advance(10);
    }
    const { machine, applied, raft } = fixture.replica('n1', 'c');
    expect(applied).to.be.below(raft.commit);
    expect(machine.dirtyBytes).to.be.within(MEMORY_BUDGET_BYTES / 2, MEMORY_BUDGET_BYTES / 2 + 256);
  });
});

describe('several Raft groups whose checkpoints are stalled', () => {
  it('share one memory limit for changed rows, which does not stop a group with few changed rows', () => {
    const MIB = 1 << 20;
    const shards = ['s0', 's1', 's2'];
    const fixture = new GroupsFixture(['n1'], {}, shards.length, 128 * MIB);
    for (const group of ['c', ...shards]) fixture.makeLeader('n1', group);
    const session = fixture.openSession('n1', 600_000);
    const enqueue = (group: string, lane: number) => {
      const envelope = commandEnvelope(group, session, lane, 'queue.enqueue', [Buffer.alloc(60_000)], { name: 'q' });
      fixture.replica('n1', group).propose(toProposal(encodeFirstCommandEntry(session, envelope)), null);
      fixture.runUntilIdle();
    };
    // Shards s0 and s1 each get 42 MB of messages, which is below the limit of 64 MiB for a single Raft group.
    for (let lane = 1; lane <= 700; lane++) for (const group of ['s0', 's1']) enqueue(group, lane);
    enqueue('s2', 1);
    const replicas = shards.map((group) => fixture.replica('n1', group));
    expect(replicas.map(({ applied, raft }) => applied < raft.commit)).to.deep.equal([true, true, false]);
    expect(replicas.reduce((sum, { machine }) => sum + machine.dirtyBytes, 0)).to.be.within(64 * MIB, 65 * MIB);
  });
});
