/**
 * Tests log replay after a restart: committed entries are reapplied from disk, with a bounded number of reads in
 * flight.
 */

import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { DEFAULT_RAFT_SETTINGS } from '../../../../../node/raft/types.js';
import {
  describeEntryBatch,
  type RecoveredEntryBatch,
} from '../../../../../node/replication/groups/create-raft-group.js';
import { Groups } from '../../../../../node/replication/groups/groups.js';
import type { Replica } from '../../../../../node/replication/replicas/replica.js';
import type { ConcordError } from '../../../../../protocol/errors.js';
import { seededRandom } from '../../../../simulation/environment/time.js';
import { GroupsFixture } from '../../../../support/node/groups-fixture.js';

const SESSION_COUNT = 300;
const SHORT_LOG_ENTRY_COUNT = 60;

/** Returns the log of a node that opened `SESSION_COUNT` sessions, with one entry batch per session. */
function recordEntryBatches(): { place: Buffer; run: RecoveredEntryBatch }[] {
  const fixture = new GroupsFixture(['n1']);
  fixture.makeLeader('n1', 'c');
  for (let i = 0; i < SESSION_COUNT; i++) fixture.openSession('n1', 100_000);
  const { log } = fixture.replica('n1', 'c').raft;
  const runs: { place: Buffer; run: RecoveredEntryBatch }[] = [];
  for (let at = 1; at <= log.last;) {
    const place = log.batchAt(at)?.location as Buffer;
    const run = describeEntryBatch(place);
    runs.push({ place, run });
    at = run.first + run.count;
  }
  return runs;
}

describe('log replay after a restart', () => {
  const runs = recordEntryBatches();
  let now: number;
  /** If true, each reading of the clock advances it by 1 ms. */
  let isSlow: boolean;
  let reads: { place: Buffer; done: (bytes: Buffer) => void }[];
  let groups: Groups;

  beforeEach(() => {
    now = 1000;
    isSlow = false;
    reads = [];
    // `Groups` only passes a location back to its storage, so the batch's bytes can stand in for it.
    const found = runs.map(({ place, run }) => ({ ...run, location: place as never }));
    groups = new Groups(
      {
        self: 'n1',
        initialMembers: ['n1'],
        shards: 3,
        settings: DEFAULT_RAFT_SETTINGS,
        random: seededRandom(1),
        // The shards reuse the coordination group's entries. A shard treats them as unknown commands, but must still
        // apply them.
        recoveredLog: new Map(
          [
            { id: 's0', runs: found },
            { id: 's1', runs: found.slice(0, SHORT_LOG_ENTRY_COUNT) },
            { id: 's2', runs: found },
            { id: 'c', runs: found },
          ].map(({ id, runs }) => [id, { term: 1, vote: 'n1', batches: runs }]),
        ),
        checkpointMetadata: new Map(),
        groupsUnderRepair: [],
        memory_budget: Number.POSITIVE_INFINITY,
      },
      {
        now: () => (isSlow ? now++ : now),
        wake: () => {},
        majorityWallTime: () => 0,
        findOutdatedMember: () => '',
        readBatch: (place, done) => void reads.push({ place: place as Buffer, done }),
        readRow: () => undefined,
        rowsAfter: () => [].values(),
        onFileVersionRemoved: () => {},
      },
    );
  });

  /** Makes a replica (default: that of group `c`) the leader, which commits its log. */
  function becomeLeader({ raft } = groups.coordination): void {
    for (; !raft.isEstablishedLeader; now += 10) {
      groups.multiRaft.tick(now);
      const save = raft.takeWrite(now);
      if (save === null) continue;
      for (const run of save.batches) run.location = run.bytes;
      raft.onWriteDurable(save.sequence, now);
    }
  }

  /**
   * Applies the whole log of group `c`, completing each round of disk reads in the given `order`. Returns the number of
   * reads in each round.
   */
  function replay(order: (all: typeof reads) => typeof reads): { inFlight: number[] } {
    const inFlight: number[] = [];
    while (groups.coordination.applied < groups.coordination.raft.commit) {
      groups.apply();
      const pending = order(reads.splice(0));
      if (pending.length > 0) inFlight.push(pending.length);
      for (const { place, done } of pending) {
        done(place);
        groups.apply();
      }
    }
    return { inFlight };
  }

  it('reads 16 to 64 small entry batches concurrently, and each batch only once', () => {
    becomeLeader();
    const { inFlight } = replay((all) => all);
    expect(Math.max(...inFlight)).to.be.within(16, 64);
    expect(inFlight.reduce((sum, count) => sum + count)).to.equal(runs.length);
  });

  it('rejects a read with NO_LEADER if it would have to wait long for the replay', () => {
    becomeLeader();
    // Under older rules, the read would wait for their switch instead.
    groups.coordination.machine.rules.version = NEWEST_ENTRY_VERSION;
    let rejection: ConcordError | null | undefined;
    groups.coordination.confirmRead(now + 30_000, (error) => {
      rejection = error;
    });
    const runIteration = () => {
      groups.propose(now);
      groups.takeOutput();
      groups.apply();
    };
    runIteration();
    runIteration();
    expect(rejection, 'the read waits briefly first').to.equal(undefined);
    now += 250;
    runIteration();
    expect(rejection).to.include({ code: 'NO_LEADER', definite: true });
  });

  it('limits the time spent applying entries in one loop iteration', () => {
    becomeLeader();
    const applied: number[] = [];
    isSlow = true;
    while (groups.coordination.applied < groups.coordination.raft.commit) {
      for (const { place, done } of reads.splice(0)) done(place);
      const before = groups.coordination.applied;
      groups.apply();
      applied.push(groups.coordination.applied - before);
    }
    expect(Math.max(...applied)).to.be.at.most(20);
  });

  it('replays the coordination group first, because the shards need its sessions and cluster map', () => {
    const [shard] = groups.shards();
    becomeLeader(shard);
    becomeLeader();
    isSlow = true;
    while (groups.coordination.applied < groups.coordination.raft.commit) {
      for (const { place, done } of reads.splice(0)) done(place);
      groups.apply();
    }
    expect(shard?.applied).to.be.below(SESSION_COUNT / 10);
  });

  it('replays a shard with a short log before a shard with a long log', () => {
    const [long, short] = groups.shards();
    becomeLeader(long);
    becomeLeader(short);
    isSlow = true;
    while (short !== undefined && short.applied < short.raft.commit) {
      for (const { place, done } of reads.splice(0)) done(place);
      groups.apply();
    }
    expect(short?.applied).to.be.above(SHORT_LOG_ENTRY_COUNT);
    expect(long?.applied).to.be.below(SESSION_COUNT / 10);
  });

  it('replays a shard that the node leads before a shard that it follows', () => {
    const [followed, led] = [groups.replica('s0'), groups.replica('s2')] as [Replica, Replica];
    becomeLeader(led);
    followed.raft.onHeartbeat('n2', followed.raft.term + 1, SESSION_COUNT, 0, now);
    isSlow = true;
    const replayToEnd = (replica: Replica) => {
      for (let i = 0; i < SESSION_COUNT && replica.applied < replica.raft.commit; i++) {
        for (const { place, done } of reads.splice(0)) done(place);
        groups.apply();
      }
      expect(replica.applied).to.be.at.least(SESSION_COUNT);
    };
    replayToEnd(led);
    expect(followed.applied).to.be.below(SESSION_COUNT / 10);
    replayToEnd(followed);
  });

  it('applies entries in log order, even if disk reads complete out of order', () => {
    becomeLeader();
    replay((all) => all.reverse());
    expect([...groups.sessions.all()]).to.have.length(SESSION_COUNT);
    const { machine } = groups.coordination;
    const before = new GroupsFixture(['n1']);
    before.makeLeader('n1', 'c');
    for (let i = 0; i < SESSION_COUNT; i++) before.openSession('n1', 100_000);
    expect(machine.fingerprint()).to.equal(before.replica('n1', 'c').machine.fingerprint());
  });
});
