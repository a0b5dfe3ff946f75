/** Replicas outside of the configuration: not in it yet, or not any more; and what a leader has to do with them. */
import { expect } from 'chai';
import { encodeConfiguration } from '../../node/raft/configuration.js';
import { type EntryBatch, encodeEntryBatch } from '../../node/raft/run.js';
import { CONFIGURATION_ENTRY, type Configuration, type NodeId } from '../../node/raft/types.js';
import { Cluster } from './raft-cluster.js';
import { ack, append, Core, endOf, GROUP, grant, leader, reject, request, run, settledLeader } from './raft-harness.js';

const simple = (voters: NodeId[], learners: NodeId[] = []): Configuration => ({ voters, outgoing: [], learners });
const runOf = (term: number, first: number, configuration: Configuration): EntryBatch =>
  encodeEntryBatch(GROUP, term, first, 0, [{ kind: CONFIGURATION_ENTRY, payload: encodeConfiguration(configuration) }]);

describe('Raft replica outside the configuration', () => {
  const outside = (log: number[] = []) => new Core({ id: 'n4', log }).link('n1', 'n2', 'n3');

  it('acts as a learner and never campaigns, even without a leader', () => {
    const core = outside([1, 1]).pass(30_000);
    expect(core.role).to.equal('learner');
    expect(core.sent).to.deep.equal([]);
    core.hear('n1', { kind: 'timeout_now', group: GROUP, term: 1 });
    expect(core.role).to.equal('learner');
  });

  it('votes by its own term, vote and log, because the candidate may have a newer configuration (thesis 4.1)', () => {
    const core = outside([1, 1]);
    expect(
      core
        .hear('n1', request(2, 1, 1))
        .sync()
        .only('vote_reply'),
    ).to.include({ granted: false, term: 2 });
    expect(
      core
        .hear('n2', request(2, 2, 1))
        .sync()
        .only('vote_reply'),
    ).to.include({ granted: true, term: 2 });
    expect(core.hear('n3', request(2, 9, 1)).only('vote_reply')).to.include({ granted: false, term: 2 });
  });

  it('accepts entries, and becomes a voter when a configuration entry includes it', () => {
    const core = outside().hear('n1', append(1, 0, 0, [run(1, 1, ['a'])], 1));
    expect(core.raft.view()).to.include({ role: 'learner', leader: 'n1', commit: 1 });
    core.hear('n1', append(1, 1, 1, [runOf(1, 2, simple(['n1', 'n2', 'n4']))]));
    expect(core.role).to.equal('follower');
    core.hear('n2', append(2, 1, 1, [run(2, 2, ['b'])]));
    expect(core.role, 'the configuration entry was truncated').to.equal('learner');
  });

  it("accepts a snapshot, and takes its role from the snapshot's configuration", () => {
    const core = outside();
    core.heartbeat('n1', 1);
    core.sync();
    expect(core.install(9, 1, { configuration: simple(['n1', 'n4']) })).to.equal(true);
    expect(core.role).to.equal('follower');
  });

  it('forgets an unresponsive leader, and rejects the reads that it had forwarded', () => {
    const core = outside();
    core.heartbeat('n1', 1);
    core.read(7).pass(2000);
    expect(core.raft.view().leader).to.equal('');
    expect(core.reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
  });
});

describe('Raft member that is being removed', () => {
  /** n1 leads and has just left n3 behind, which nobody else knows yet. */
  const parting = () => {
    const core = settledLeader().aim(['n1', 'n2']).pass(1);
    core.beat('n2', 'n3');
    core.answerRound('n2').answerRound('n3').sync().hear('n2', ack(1, 2)).hear('n3', ack(1, 2)).sync();
    expect(core.raft.view()).to.deep.include({ commit: 2, last: 3, configuration: simple(['n1', 'n2']) });
    return core;
  };

  it('receives its removal only after the commit, because its vote may still be needed (thesis 4.2.2, figure 4.6)', () => {
    const core = parting();
    const told = () => core.take('append', 'n3').filter((message) => endOf(message) >= 3);
    core.propose('a');
    expect(told()).to.deep.equal([]);
    expect(core.beat('n3').rows[0], 'it still receives heartbeats').to.not.equal(null);
    core.hear('n2', ack(1, 3));
    expect(told().map(({ commit }) => commit)).to.deep.equal([3]);
  });

  it('is dropped by the leader once it has acknowledged its removal', () => {
    const core = parting().hear('n2', ack(1, 3));
    expect(core.raft.matchIndexes()).to.have.keys('n1', 'n2');
    core.hear('n3', ack(1, 3)).take('append');
    core.propose('a');
    expect(core.take('append', 'n3')).to.deep.equal([]);
    expect(core.beat('n3').rows).to.deep.equal([null]);
  });

  it('is dropped by the leader if it disconnects or would need a snapshot', () => {
    const gone = parting().unlink('n3').link('n3').hear('n2', ack(1, 3));
    expect(gone.beat('n3').rows).to.deep.equal([null]);
    const behind = leader({ configuration: simple(['n1', 'n2']) })
      .hear('n2', ack(1, 1))
      .apply()
      .link('n3');
    behind.compact(1);
    behind.hear('n3', request(2, 0, 0, { pre: true })).hear('n3', reject(1, 1, 0, 0));
    expect(behind.snapshots).to.deep.equal([]);
    expect(behind.beat('n3').rows).to.deep.equal([null]);
  });

  it('has its reads rejected, because it may never receive the entries up to the read index', () => {
    const core = parting();
    core.hear('n3', { kind: 'read_index', group: GROUP, term: 1, context: 7 });
    expect(core.only('read_index_reply', 'n3').refused).to.equal(true);
  });

  it('can still help elect a leader if the old leader crashes before replicating the removal', () => {
    const ids = ['n1', 'n2', 'n3', 'n4', 'n5'];
    const cluster = new Cluster({ ids, configuration: simple(['n1', 'n4', 'n5'], ['n2', 'n3']) }).start();
    cluster.until(() => cluster.agrees());
    if (cluster.leader() !== 'n1') cluster.transfer(cluster.leader(), 'n1');
    cluster.until(() => cluster.leader() === 'n1' && cluster.agrees());
    const outgoing = (id: string) => cluster.group(id).view().configuration.outgoing.length;
    cluster.aim({ voters: ['n1', 'n2', 'n3'], learners: [] });
    cluster.until(() => ids.every((id) => outgoing(id) > 0));
    // What follows reaches no new voter.
    cluster.block('n1', 'n2');
    cluster.block('n1', 'n3');
    cluster.until(() => outgoing('n1') === 0);
    cluster.pass(20);
    cluster.crash('n1');
    cluster.until(() => cluster.agrees() && cluster.members().join() === 'n1,n2,n3');
  });
});

describe('Raft member that was removed while partitioned', () => {
  const ids = ['n1', 'n2', 'n3', 'n4'];

  /** One of four was cut off, as a leader with entries of its own or not, and is no member any more when it is back. */
  function removed(wasLeader: boolean, tail = -1): { cluster: Cluster; gone: NodeId; term: number } {
    const cluster = new Cluster({ ids }).start();
    cluster.until(() => cluster.agrees());
    const gone = wasLeader ? cluster.leader() : (cluster.followers()[0] ?? '');
    cluster.isolate(gone);
    cluster.propose(gone, 'an unreplicated entry');
    const voters = ids.filter((id) => id !== gone);
    cluster.until(() => {
      cluster.aim({ voters, learners: [] });
      return cluster.leader() !== gone && cluster.members().join() === voters.join() && cluster.agrees();
    });
    for (const id of voters) if (tail >= 0) cluster.checkpoint(id, tail);
    cluster.pass(5000).heal();
    return { cluster, gone, term: cluster.group(cluster.leader()).term };
  }

  it('causes no election, learns of its removal from the leader, and stops campaigning (thesis 4.2.3)', () => {
    for (const wasLeader of [false, true]) {
      const { cluster, gone, term } = removed(wasLeader);
      cluster.pass(10_000);
      expect(cluster.group(cluster.leader()).term).to.equal(term);
      expect(cluster.group(gone).view()).to.include({ role: 'learner', leader: '' });
    }
  });

  it('causes no election even if the leader has compacted the removal entry', () => {
    const { cluster, gone, term } = removed(false, 0);
    cluster.pass(10_000);
    expect(cluster.group(cluster.leader()).term).to.equal(term);
    expect(cluster.group(gone).view().configuration.voters).to.include(gone);
    expect(cluster.snapshots).to.equal(0);
  });

  it('can be added again, even with conflicting entries in its log', () => {
    for (const tail of [-1, 0]) {
      const { cluster } = removed(true, tail);
      cluster.until(() => {
        // It may die with the snapshot that it gets.
        cluster.start();
        cluster.aim({ voters: ids, learners: [] });
        return cluster.members().length === 4 && cluster.agrees();
      });
      expect(new Set(ids.map((id) => cluster.machine(id).state(GROUP).join())).size).to.equal(1);
    }
  });

  it('is sent no appends if it is in a later term, because its reply would depose the leader', () => {
    const core = leader({ configuration: simple(['n1', 'n2']) })
      .hear('n2', ack(1, 1))
      .link('n3');
    core.hear('n3', request(2, 0, 0)).hear('n3', request(3, 0, 0, { pre: true }));
    expect(core.take('append', 'n3')).to.deep.equal([]);
    core.hear('n3', request(2, 0, 0, { pre: true }));
    expect(core.take('append', 'n3')).to.have.length(1);
    expect([core.role, core.raft.term]).to.deep.equal(['leader', 1]);
    expect(core.hear('n3', grant(1)).role).to.equal('leader');
  });
});
