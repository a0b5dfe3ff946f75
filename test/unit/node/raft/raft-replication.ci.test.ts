/** Tests log replication on a Raft leader: appends, commit counting and finding a follower's match index. */
import { expect } from 'chai';
import { encodeConfiguration } from '../../../../node/raft/configuration.js';
import { decodeEntryBatch, lastIndexOf } from '../../../../node/raft/entry-batch.js';
import { type AppendRequest, CONFIGURATION_ENTRY, InvariantError } from '../../../../node/raft/types.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  ack,
  entryBatch,
  grantVote,
  lastIndexIn,
  newLeader,
  RaftHarness,
  reject,
  settledLeader,
  textEntry,
} from '../../../support/raft/raft-harness.js';

function batchRanges(core: RaftHarness): string[] {
  const runs: string[] = [];
  for (let run = core.raft.log.batchAt(1); run !== undefined; run = core.raft.log.batchAt(lastIndexOf(run) + 1))
    runs.push(`${run.first}-${lastIndexOf(run)}`);
  return runs;
}

const indexRangeOf = (message: AppendRequest) => `${message.previousIndex + 1}-${lastIndexIn(message)}`;

describe('newly elected Raft leader', () => {
  it('appends a no-op entry of its own term', () => {
    const core = newLeader({ logTerms: [1, 1] });
    expect(core.logTerms).to.deep.equal([1, 1, 2]);
    expect(decodeEntryBatch(core.raft.log.batchAt(3)?.bytes as Buffer).count).to.equal(1);
  });

  it('sends its no-op entry before it is durable locally', () => {
    const core = new RaftHarness()
      .link('n2', 'n3')
      .timeOut()
      .receive('n2', grantVote(1, true))
      .completeAllWrites()
      .receive('n2', grantVote(1));
    expect(core.take('append').map(indexRangeOf)).to.deep.equal(['1-1', '1-1']);
    expect(core.raft.log.durable).to.equal(0);
  });

  it('commits entries of earlier terms only together with an entry of its own term (figure 8)', () => {
    const core = newLeader({ logTerms: [1, 1] });
    core.receive('n2', ack(2, 2)).receive('n3', ack(2, 2));
    expect(core.raft.commit).to.equal(0);
    core.receive('n2', ack(2, 3));
    expect(core.raft.commit).to.equal(3);
  });
});

describe('Raft leader', () => {
  it('commits an entry once it is durable on a majority', () => {
    const core = settledLeader();
    core.propose('a');
    core.completeAllWrites();
    expect(core.raft.commit).to.equal(1);
    core.receive('n3', ack(1, 2));
    expect(core.raft.commit).to.equal(2);
  });

  it('counts itself towards a majority only after its own sync', () => {
    const core = settledLeader();
    core.propose('a');
    core.receive('n3', ack(1, 2)).startWrite();
    expect(core.raft.commit).to.equal(1);
    expect(core.finishWrite().raft.commit).to.equal(2);
  });

  it('commits with its followers alone while its own disk is slow', () => {
    const core = settledLeader();
    core.propose('a');
    core.startWrite().receive('n2', ack(1, 2)).receive('n3', ack(1, 2));
    expect(core.raft.commit).to.equal(2);
    expect(core.raft.log.durable).to.equal(1);
  });

  it('ignores an acknowledgement from an earlier term', () => {
    const core = newLeader({ logTerms: [1, 1], hardState: { term: 4, vote: '' } });
    core.receive('n2', ack(4, 3)).receive('n2', ack(1, 3));
    expect(core.raft.commit).to.equal(0);
  });

  it('ignores an acknowledgement from a non-member', () => {
    const core = settledLeader({ members: ['n1', 'n2', 'n3'] });
    core.propose('a');
    core.receive('n9', ack(1, 2)).completeAllWrites();
    expect(core.raft.commit).to.equal(1);
  });

  it('throws if a follower acknowledges more entries than the leader has', () => {
    expect(() => newLeader().receive('n2', ack(1, 7))).to.throw(InvariantError);
  });

  it('steps down when a reply has a higher term', () => {
    const core = settledLeader().receive('n2', reject(5, 1, 0, 0));
    expect(core.raft.view()).to.include({ role: 'follower', term: 5, leader: '' });
    expect(core.propose('a')).to.equal('not leader');
  });

  it('rejects proposals above uncommitted_bytes_max, and accepts them again after a commit', () => {
    const core = settledLeader({ settings: { uncommitted_bytes_max: 100 } });
    const leaderWithLongLog = 'x'.repeat(101);
    expect(core.propose(leaderWithLongLog)).to.equal(2);
    expect(core.propose('b')).to.equal('too much uncommitted');
    core.completeAllWrites().receive('n2', ack(1, 2));
    expect(core.propose('b')).to.equal(3);
  });

  it('counts uncommitted bytes exactly, even if entry batches are committed in parts', () => {
    const core = settledLeader({ settings: { uncommitted_bytes_max: 500 } });
    for (let i = 0; i < 200; i++) {
      const first = core.propose('a', 'b', 'c') as number;
      core.completeAllWrites();
      for (const match of [first, first + 1, first + 2]) core.receive('n2', ack(1, match));
    }
    expect(core.propose('x'.repeat(501))).to.equal(602);
    expect(core.propose('b')).to.equal('too much uncommitted');
  });

  it('splits a large proposal into entry batches of bounded size', () => {
    const core = settledLeader({ settings: { run_bytes_max: 10 } });
    core.propose('12345', '67890', 'abc', 'a long word of its own', 'd');
    expect(batchRanges(core)).to.deep.equal(['1-1', '2-3', '4-4', '5-5', '6-6']);
  });

  it('puts a configuration entry into its own entry batch', () => {
    const core = settledLeader();
    const { configuration } = core.raft.view();
    const change = { kind: CONFIGURATION_ENTRY, payload: encodeConfiguration(configuration) };
    core.raft.propose([textEntry('a'), textEntry('b'), change, textEntry('c'), textEntry('d')], core.now);
    expect(batchRanges(core)).to.deep.equal(['1-1', '2-3', '4-4', '5-6']);
  });
});

describe('Raft appends to a follower', () => {
  it('pipelines appends once the logs match, up to the in-flight limit', () => {
    const core = settledLeader({ settings: { appends_in_flight_max: 3 } });
    for (let i = 0; i < 5; i++) core.propose(`${i}`);
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['2-2', '3-3', '4-4']);
    core.receive('n2', ack(1, 3));
    expect(core.take('append', 'n2').map(indexRangeOf), 'queued entries are sent in one append').to.deep.equal(['5-6']);
  });

  it('limits the bytes per append and the total bytes in flight', () => {
    const size = entryBatch(1, 2, ['0123456789']).size;
    const core = settledLeader({
      settings: { append_bytes_max: 2 * size, append_bytes_in_flight_max: 3 * size, run_bytes_max: 1 },
    });
    core.propose(...Array.from({ length: 9 }, () => '0123456789'));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['2-3', '4-5']);
    core.receive('n2', ack(1, 3));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['6-7']);
  });

  it('limits the number of entry batches per append', () => {
    const core = settledLeader({ settings: { append_runs_max: 4 } });
    core.unlink('n2');
    for (let i = 0; i < 10; i++) core.propose(`${i}`);
    core.link('n2').receive('n2', ack(1, 5));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['2-5', '6-9', '10-11']);
  });

  it("includes the leader's commit index in each append", () => {
    const core = settledLeader();
    core.propose('a');
    expect(core.take('append', 'n2')[0]?.commit).to.equal(1);
  });

  it("starts an append in the middle of an entry batch if the follower already has the batch's first entries", () => {
    const core = newLeader({ batches: [entryBatch(1, 1, ['a', 'b', 'c'])] });
    core.receive('n2', reject(2, 3, 2, 1)).completeLoads();
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['3-4']);
  });
});

describe('replication to a Raft follower with a divergent log', () => {
  const LEADER_LOG = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
  const commonPrefixLength = (terms: readonly number[]) => {
    let at = 0;
    while (terms[at] !== undefined && terms[at] === LEADER_LOG[at]) at++;
    return at;
  };

  // The logs (a) to (f) from figure 7 of the Raft paper, and an empty log.
  const logs: [string, number[]][] = [
    ['a', [1, 1, 1, 4, 4, 5, 5, 6, 6]],
    ['b', [1, 1, 1, 4]],
    ['c', [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6]],
    ['d', [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]],
    ['e', [1, 1, 1, 4, 4, 4, 4]],
    ['f', [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3]],
    ['none', []],
  ];
  for (const [name, terms] of logs)
    it(`converges on the leader's log in a few appends (figure 7, ${name})`, () => {
      const leaderCore = newLeader({ logTerms: LEADER_LOG, hardState: { term: 7, vote: '' } });
      const followerCore = new RaftHarness({ id: 'n2', logTerms: terms, hardState: { term: 7, vote: '' } });
      leaderCore.unlink('n2').link('n2').apply();
      let appends = 0;
      for (
        let messages = leaderCore.take('append', 'n2');
        messages.length > 0 && appends < 20;
        messages = leaderCore.completeLoads().take('append', 'n2')
      )
        for (const message of messages) {
          appends++;
          for (const reply of followerCore.receive('n1', message).completeAllWrites().take('append_reply'))
            leaderCore.receive('n2', reply);
        }
      expect(followerCore.logTerms).to.deep.equal([...LEADER_LOG, 8]);
      expect(leaderCore.raft.matchIndexes()['n2']).to.equal(11);
      expect(appends, 'one append per conflicting term, not per entry').to.be.at.most(5);
      expect(commonPrefixLength(followerCore.logTerms)).to.equal(10);
    });

  it('never resends acknowledged entries after a stale rejection', () => {
    const core = settledLeader();
    core.propose('a');
    core.receive('n2', ack(1, 2));
    core.sent = [];
    core.receive('n2', reject(1, 2, 0, 0)).receive('n2', reject(1, 1, 0, 0));
    expect(core.take('append', 'n2')).to.deep.equal([]);
  });

  it('sends one probe if several appends in flight are rejected', () => {
    const core = settledLeader();
    for (const text of ['a', 'b', 'c']) core.propose(text);
    core.sent = [];
    for (const previous of [2, 3, 4]) core.receive('n2', reject(1, previous, 1, 1));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['2-4']);
  });
});

describe('lost Raft appends', () => {
  it('sends an empty append after resend_ms, and resends the entries only if the follower rejects it', () => {
    const core = settledLeader({ settings: { resend_ms: 500 } });
    core.propose('a');
    core.sent = [];
    core.startRound('n2');
    core.advance(400).replyToHeartbeat('n2');
    expect(core.take('append', 'n2')).to.deep.equal([]);
    core.advance(200).replyToHeartbeat('n2');
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['3-2']);
    core.receive('n2', reject(1, 2, 1, 1));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['2-2']);
  });

  it('does not resend because of a late reply to a heartbeat sent before the append', () => {
    const core = settledLeader({ settings: { resend_ms: 500 } });
    core.startRound('n2');
    const sentAt = core.now;
    core.propose('a');
    core.sent = [];
    core.advance(600).replyToHeartbeat('n2', { sentAt });
    expect(core.take('append', 'n2')).to.deep.equal([]);
  });

  it('resends even if the in-flight limit is reached', () => {
    const core = settledLeader({ settings: { appends_in_flight_max: 2, resend_ms: 500 } });
    for (let i = 0; i < 9; i++) core.propose(`${i}`);
    core.sent = [];
    core.startRound('n2');
    core.advance(600).replyToHeartbeat('n2');
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['4-3']);
    core.receive('n2', reject(1, 3, 1, 1));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['2-10']);
  });

  it('probes with an empty append after a reconnection if there are no new entries', () => {
    const core = newLeader({ logTerms: [1, 1], hardState: { term: 1, vote: '' } }).receive('n2', ack(2, 2));
    core.unlink('n2').link('n2');
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['3-3']);
    core.receive('n2', ack(2, 3)).unlink('n2').link('n2');
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['4-3']);
  });

  it('resends from the match index after a reconnection', () => {
    const core = settledLeader();
    core.propose('a');
    core.receive('n2', ack(1, 2));
    core.propose('b');
    core.unlink('n2').propose('c');
    core.sent = [];
    core.link('n2');
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['3-4']);
  });
});

describe('replication to a Raft follower that lags far behind', () => {
  const leaderWithLongLog = (options = {}) =>
    newLeader({ logTerms: Array.from({ length: 3000 }, () => 1), settings: { log_cache_bytes_max: 0, ...options } });

  it('loads evicted entries from disk before sending them', () => {
    const core = leaderWithLongLog().receive('n2', reject(2, 3000, 0, 0));
    expect(core.take('append', 'n2')).to.deep.equal([]);
    expect(core.requestedLoads[0]?.first).to.equal(1);
    core.completeLoads();
    expect(core.take('append', 'n2').map(({ previousIndex }) => previousIndex)).to.deep.equal([0]);
  });

  it('shares disk reads between lagging followers, and never loads a batch twice concurrently', () => {
    const core = leaderWithLongLog({ append_bytes_max: 300 })
      .receive('n2', reject(2, 3000, 0, 0))
      .receive('n3', reject(2, 3000, 6, 1));
    for (let round = 0; round < 100; round++) {
      const requested = core.requestedLoads.map(({ first }) => first);
      expect(new Set(requested).size, 'no batch is loaded twice').to.equal(requested.length);
      expect(requested.length).to.be.at.most(64);
      core.completeLoads(1);
      for (const id of ['n2', 'n3'])
        for (const message of core.take('append', id)) core.receive(id, ack(2, lastIndexIn(message)));
    }
    for (const id of ['n2', 'n3']) expect(core.raft.matchIndexes()[id]).to.be.greaterThan(60);
  });

  it('sends prefetched entries as they load, and coalesces those loaded while the in-flight limit was reached', () => {
    const core = leaderWithLongLog({ appends_in_flight_max: 2 }).receive('n2', reject(2, 3000, 0, 0));
    expect(core.requestedLoads.map(({ first }) => first)).to.deep.equal(Array.from({ length: 64 }, (_, i) => 1 + i));
    core.completeLoads(64);
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['1-1']);
    core.receive('n2', ack(2, 1));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['2-64']);
    expect(core.requestedLoads[0]?.first, 'the next entries are prefetched').to.equal(65);
    core.completeLoads(64);
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['65-65']);
    core.receive('n2', ack(2, 64));
    expect(core.take('append', 'n2').map(indexRangeOf)).to.deep.equal(['66-128']);
  });

  it('does not repeat pending disk reads after a reconnection', () => {
    const core = leaderWithLongLog().receive('n2', reject(2, 3000, 0, 0));
    const requested = core.requestedLoads.length;
    core.unlink('n2').link('n2');
    expect(core.requestedLoads).to.have.length(requested);
    core.completeLoads();
    expect(core.take('append', 'n2').length).to.be.at.least(1);
  });

  it('does not send loaded entries after the leader has stepped down', () => {
    const core = leaderWithLongLog().receive('n2', reject(2, 3000, 0, 0));
    core.heartbeat('n3', 9);
    core.sent = [];
    core.completeLoads();
    expect(core.take('append')).to.deep.equal([]);
  });

  it('catches up on thousands of small entry batches from disk while new entries are appended', () => {
    const cluster = new RaftCluster({ settings: { log_cache_bytes_max: 2000, append_runs_max: 100 } }).start(
      'n1',
      'n2',
    );
    cluster.until(() => cluster.hasConverged());
    for (let i = 0; i < 3000; i++) cluster.propose(cluster.leader(), `${i}`);
    cluster.until(() => cluster.hasConverged());
    const initialTerm = cluster.group(cluster.leader()).term;
    cluster.start('n3');
    for (let i = 0; i < 100; i++) {
      cluster.propose(cluster.leader(), `more ${i}`);
      cluster.advance(5);
    }
    cluster.until(() => cluster.hasConverged(), 5000);
    expect(cluster.group('n3').log.last).to.be.at.least(3100);
    expect(cluster.group('n3').term, 'no election took place').to.equal(initialTerm);
    expect(cluster.group(cluster.leader()).log.cachedBytes, 'memory stays bounded').to.be.below(8 * (512 << 10));
  });

  it('does not trigger a leadership transfer while commits wait for the follower to catch up', () => {
    const core = leaderWithLongLog()
      .receive('n2', reject(2, 3000, 0, 0))
      .unlink('n3');
    for (let step = 0; step < 30; step++) {
      core.startRound('n2');
      core.replyToHeartbeat('n2').completeLoads(64);
      for (const message of core.take('append', 'n2').slice(0, 1)) core.receive('n2', ack(2, lastIndexIn(message)));
      core.advance(100);
    }
    expect(core.raft.commit).to.equal(0);
    expect(core.propose('a'), 'no leadership transfer is in progress').to.equal(3002);
  });
});
