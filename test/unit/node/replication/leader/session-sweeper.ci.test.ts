/** Tests that shards remove the lanes of ended sessions, and keep the lanes of live or not yet known sessions. */
import { expect } from 'chai';
import { encodeFirstCommandEntry } from '../../../../../node/engine/log-entries.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { GroupsFixture, RecordingClient } from '../../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../../support/services/test-replica.js';

const TTL_MS = 2000;
const LONG_TTL_MS = 100_000;

describe('sweep of ended sessions from a shard', () => {
  let fixture: GroupsFixture;

  function startCluster(ids: readonly string[]): void {
    fixture = new GroupsFixture(ids);
    fixture.makeLeader('n1', 's0');
    fixture.makeLeader(ids[1] ?? 'n1', 'c');
  }

  beforeEach(() => startCluster(['n1', 'n2', 'n3']));

  const shard = (id = 'n1') => fixture.replica(id, 's0').machine;
  const lanes = (id = 'n1') => [...shard(id).sessions()];

  /** Runs a first command of each session in shard s0, whose leader is `id`. */
  function createLanes(sessions: readonly number[], id = 'n1'): void {
    const alive = Math.max(...sessions);
    for (const session of sessions) {
      const entry = encodeFirstCommandEntry(alive, commandEnvelope('s0', session, 1, 'queue.dequeue', [0]));
      fixture.replica(id, 's0').propose(toProposal(entry), fixture.createWaiter(new RecordingClient(), 1, session));
    }
    fixture.runUntilIdle();
  }

  it('removes only the lanes of ended sessions, on every replica', () => {
    const [short, long] = [fixture.openSession('n2', TTL_MS), fixture.openSession('n2', LONG_TTL_MS)];
    createLanes([short, long]);
    expect(lanes()).to.deep.equal([short, long]);
    fixture.advance(TTL_MS + 500);
    for (const id of ['n1', 'n2', 'n3']) expect(lanes(id), id).to.deep.equal([long]);
  });

  it("advances the shard's `sweptIndex` to at least the coordination log index of the session's end", () => {
    const session = fixture.openSession('n2', TTL_MS);
    createLanes([session]);
    for (let i = 0; i < 10; i++) fixture.openSession('n2', LONG_TTL_MS);
    expect(shard().sessionSweepIndex).to.equal(0);
    fixture.runUntil(() => !fixture.node('n1').sessions.isOpen(session));
    const end = fixture.replica('n1', 'c').applied;
    fixture.advance(500);
    // The swept index must exceed every coordination log index at which a leader could still have seen the session
    // alive.
    expect(shard().sessionSweepIndex).to.be.within(end, fixture.replica('n1', 'c').applied);
    expect(shard('n3').sessionSweepIndex).to.equal(shard().sessionSweepIndex);
  });

  it('proposes nothing while no session has ended', () => {
    createLanes([fixture.openSession('n2', LONG_TTL_MS)]);
    const { last } = fixture.replica('n1', 's0').raft.log;
    fixture.advance(10_000);
    expect(fixture.replica('n1', 's0').raft.log.last).to.equal(last);
    expect(shard().sessionSweepIndex).to.equal(0);
  });

  it("waits until the shard leader's replica of the coordination group has applied the session's end", () => {
    const session = fixture.openSession('n2', TTL_MS);
    fixture.advance(100);
    createLanes([session]);
    fixture.unreachableReplicas.add('n1/c');
    fixture.advance(TTL_MS + 500);
    expect(fixture.node('n2').sessions.isOpen(session)).to.equal(false);
    expect(lanes()).to.deep.equal([session]);
    fixture.unreachableReplicas.clear();
    fixture.runUntil(() => lanes().length === 0);
  });

  it("does not treat a session as ended if the shard's leader has not yet applied the session's opening", () => {
    fixture.unreachableReplicas.add('n3/c');
    const session = fixture.openSession('n2', LONG_TTL_MS);
    fixture.advance(100);
    createLanes([session]);
    fixture.makeLeader('n3', 's0');
    const { last } = fixture.replica('n3', 's0').raft.log;
    fixture.advance(3000);
    expect(fixture.node('n3').sessions.isOpen(session), "n3 has not applied the session's opening").to.equal(false);
    expect(fixture.replica('n3', 's0').raft.log.last, 'nothing to propose').to.equal(last);
    expect(lanes('n3')).to.deep.equal([session]);
    expect(shard('n3').sessionSweepIndex).to.equal(0);
  });

  it("checks all sessions again when a node becomes the shard's leader", () => {
    const session = fixture.openSession('n2', TTL_MS);
    createLanes([session]);
    // n1 leads the shard, but its replica of the coordination group is cut off, so it does not sweep.
    fixture.unreachableReplicas.add('n1/c');
    fixture.advance(TTL_MS + 500);
    expect(lanes('n3')).to.deep.equal([session]);
    fixture.makeLeader('n3', 's0');
    fixture.advance(100);
    expect(lanes('n3')).to.deep.equal([]);
  });

  it('removes a lane that the previous leader created if the new leader has not yet applied that entry', () => {
    const session = fixture.openSession('n2', TTL_MS);
    fixture.advance(TTL_MS + 1100);
    // The previous leader accepts a late command. n3 has it in its log, but does not yet know that it is committed.
    createLanes([session]);
    expect([lanes('n1'), lanes('n3')]).to.deep.equal([[session], []]);
    fixture.makeLeader('n3', 's0');
    fixture.advance(300);
    expect(lanes('n3')).to.deep.equal([]);
    expect(shard('n3').sessionSweepIndex).to.be.above(session);
  });

  it("removes a lane that was created under another leader that did not know of the session's end", () => {
    const session = fixture.openSession('n2', TTL_MS);
    fixture.advance(100);
    fixture.unreachableReplicas.add('n3/c');
    fixture.runUntil(() => !fixture.node('n1').sessions.isOpen(session));
    fixture.advance(500);
    fixture.makeLeader('n3', 's0');
    createLanes([session], 'n3');
    fixture.advance(200);
    expect(lanes()).to.deep.equal([session]);
    fixture.makeLeader('n1', 's0');
    fixture.advance(100);
    expect(lanes()).to.deep.equal([]);
  });

  it('retries a sweep proposal that was rejected', () => {
    const session = fixture.openSession('n2', TTL_MS);
    createLanes([session]);
    fixture.advance(TTL_MS - 200);
    // A leader rejects proposals during a leadership transfer, and this transfer never reaches its target.
    fixture.unreachableReplicas.add('n3/s0');
    expect(fixture.replica('n1', 's0').raft.transferLeadership('n3', fixture.now)).to.equal(true);
    fixture.runUntil(() => !fixture.node('n1').sessions.isOpen(session));
    fixture.advance(1000);
    expect(lanes(), 'the sweep was rejected').to.deep.equal([session]);
    fixture.unreachableReplicas.clear();
    fixture.runUntil(() => lanes().length === 0, 4000);
  });

  it('sweeps more sessions than fit in one entry', () => {
    startCluster(['n1']);
    const sessions = fixture.openSessions('n1', 10_001, TTL_MS);
    createLanes(sessions);
    expect(lanes()).to.have.length(10_001);
    // Keep the shard without a leader until all sessions have expired.
    fixture.stalledReplicas.add('n1/s0');
    fixture.replica('n1', 's0').raft.resign('for the test', fixture.now);
    fixture.runUntil(() => fixture.node('n1').sessions.size === 0);
    fixture.stalledReplicas.clear();
    fixture.runUntil(() => lanes().length === 0);
  });
});
