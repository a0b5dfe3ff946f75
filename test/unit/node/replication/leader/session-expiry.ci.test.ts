/**
 * Tests session TTLs: a session never expires early, always expires eventually, and is renewed only by a confirmed
 * leader.
 */
import { expect } from 'chai';
import { encodeCommandEntry } from '../../../../../node/engine/log-entries.js';
import type { RaftSettings } from '../../../../../node/raft/types.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { DEFERRED_CLOSE_SINCE } from '../../../../../node/services/sessions/sessions.js';
import { GroupsFixture, RecordingClient, recordEndedCounts } from '../../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../../support/services/test-replica.js';

const TTL_MS = 10_000;
/** Tolerance for expiry times: cluster time can lag, and the leader checks for expiry only periodically. */
const TOLERANCE_MS = 300;

describe('session expiry on the leader', () => {
  let fixture: GroupsFixture;
  let client: RecordingClient;
  let correlation: number;

  function startCluster(ids: readonly string[], settings?: Partial<RaftSettings>): void {
    fixture = new GroupsFixture(ids, settings);
    fixture.makeLeader('n1', 'c');
    client = new RecordingClient();
    correlation = 0;
  }

  beforeEach(() => startCluster(['n1', 'n2', 'n3']));

  const isAlive = (session: number, id = 'n1') => fixture.node(id).sessions.isOpen(session);

  /** Sends a keepalive to a node, and returns the correlation ID under which `client` records the response. */
  function sendKeepalive(session: number, id = 'n1'): number {
    fixture.readHandlerOf(id).keepalive(client, { kind: 'keepalive', correlation: ++correlation, session });
    fixture.runUntilIdle();
    return correlation;
  }

  /** Sends a keepalive and asserts that it succeeds. */
  function keepAlive(session: number, id = 'n1'): void {
    const requestId = sendKeepalive(session, id);
    fixture.runUntil(() => client.outcomes[requestId] !== undefined);
    expect(client.outcomes[requestId]).to.equal(true);
  }

  it('expires a session that is idle for its TTL, and not earlier', () => {
    const session = fixture.openSession('n1', TTL_MS);
    fixture.advance(TTL_MS - TOLERANCE_MS);
    expect(isAlive(session)).to.equal(true);
    fixture.advance(2 * TOLERANCE_MS);
    expect(isAlive(session)).to.equal(false);
  });

  it('measures the TTL from the last keepalive', () => {
    const [renewed, idle] = [fixture.openSession('n1', TTL_MS), fixture.openSession('n1', TTL_MS)];
    for (let i = 0; i < 5; i++) {
      fixture.advance(TTL_MS - TOLERANCE_MS);
      keepAlive(renewed);
    }
    expect([isAlive(renewed), isAlive(idle)]).to.deep.equal([true, false]);
    expect(fixture.node('n1').sessionExpirer.idleTimeOf(renewed)).to.be.at.most(TOLERANCE_MS);
    fixture.advance(TTL_MS + TOLERANCE_MS);
    expect(isAlive(renewed)).to.equal(false);
  });

  it('starts an immediate heartbeat round only for a first keepalive or after a long idle period', () => {
    const session = fixture.openSession('n1', TTL_MS);
    const { multiRaft } = fixture.node('n1');
    const countRounds = () => {
      const before = multiRaft.nextRound;
      const requestId = sendKeepalive(session);
      const rounds = multiRaft.nextRound - before;
      fixture.runUntil(() => client.outcomes[requestId] !== undefined);
      return rounds;
    };
    const [first, second] = [countRounds(), countRounds()];
    fixture.advance(0.6 * TTL_MS);
    // A keepalive's round does not replace a regular one, so let that pass first.
    const { nextRound } = multiRaft;
    fixture.runUntil(() => multiRaft.nextRound > nextRound);
    expect([first, second, countRounds()]).to.deep.equal([1, 0, 1]);
  });

  it('confirms many keepalives with one heartbeat round after a tenth of the TTL, if heartbeats are rare', () => {
    startCluster(['n1', 'n2', 'n3'], { election_ms: 20_000 });
    const sessions = Array.from({ length: 20 }, () => fixture.openSession('n1', TTL_MS));
    for (const session of sessions) keepAlive(session);
    fixture.advance(TTL_MS / 3);
    const { multiRaft } = fixture.node('n1');
    const before = multiRaft.nextRound;
    const requestIds = sessions.map((session) => sendKeepalive(session));
    fixture.advance(TTL_MS / 10);
    expect(requestIds.filter((id) => client.outcomes[id] !== true)).to.deep.equal([]);
    expect(multiRaft.nextRound - before).to.equal(1);
  });

  it("does not renew a cache's session that another client has asked to close", () => {
    const session = fixture.openSession('n1', TTL_MS, 'cache:n1');
    const close = encodeCommandEntry(
      commandEnvelope('c', fixture.openSession('n1', TTL_MS), 1, 'session.close', [session]),
    );
    fixture.replica('n1', 'c').propose(toProposal(close, DEFERRED_CLOSE_SINCE), null);
    fixture.runUntilIdle();
    const requestId = sendKeepalive(session);
    fixture.runUntil(() => client.outcomes[requestId] !== undefined);
    expect(client.outcomes[requestId]).to.equal('RETRY');
    expect(isAlive(session)).to.equal(true);
    fixture.advance(TTL_MS + TOLERANCE_MS);
    expect(isAlive(session)).to.equal(false);
  });

  it('does not expire a session a fraction of a millisecond early', () => {
    const session = fixture.openSession('n1', TTL_MS);
    fixture.advance(100);
    fixture.now += 0.9;
    const arrived = fixture.now;
    keepAlive(session);
    fixture.advance(TTL_MS - 200);
    fixture.pauseAll(arrived + TTL_MS - 0.5 - fixture.now);
    fixture.runUntilIdle();
    expect(isAlive(session)).to.equal(true);
    fixture.advance(TOLERANCE_MS);
    expect(isAlive(session)).to.equal(false);
  });

  it("applies each session's own TTL", () => {
    const [short, long] = [fixture.openSession('n1', 1000), fixture.openSession('n1', 30_000)];
    fixture.advance(1000 + TOLERANCE_MS);
    expect([isAlive(short), isAlive(long)]).to.deep.equal([false, true]);
    fixture.advance(29_000);
    expect(isAlive(long)).to.equal(false);
  });

  it('expires sessions on time in an idle cluster with a long election timeout', () => {
    fixture = new GroupsFixture(['n1'], { election_ms: 60_000 });
    fixture.runUntil(() => fixture.replica('n1', 'c').raft.isEstablishedLeader, 200_000);
    const [renewed, idle] = [fixture.openSession('n1', TTL_MS), fixture.openSession('n1', TTL_MS)];
    fixture.advance(TTL_MS / 2);
    keepAlive(renewed);
    fixture.advance(TTL_MS / 2 + TOLERANCE_MS);
    expect([isAlive(renewed), isAlive(idle)]).to.deep.equal([true, false]);
    fixture.advance(TTL_MS / 2 - 2 * TOLERANCE_MS);
    expect(isAlive(renewed), 'not before').to.equal(true);
    fixture.advance(2 * TOLERANCE_MS);
    expect(isAlive(renewed)).to.equal(false);
  });

  it('measures the TTL in cluster time, so a paused cluster expires no sessions', () => {
    // A single node remains the leader when it resumes.
    startCluster(['n1']);
    const session = fixture.openSession('n1', 1000);
    for (let i = 0; i < 3; i++) {
      fixture.pauseAll(60_000);
      expect(isAlive(session)).to.equal(true);
      keepAlive(session);
    }
  });

  it('divides thousands of expired sessions among several entries', () => {
    startCluster(['n1']);
    const sessions = fixture.openSessions('n1', 2250, 1000);
    const endedCounts = recordEndedCounts(fixture.replica('n1', 'c').machine);
    fixture.runUntil(() => !sessions.some((session) => isAlive(session)));
    expect(endedCounts).to.deep.equal(Array(18).fill(125));
  });

  it('scans over 10,000 sessions incrementally and expires all of them', () => {
    startCluster(['n1']);
    const sessions = fixture.openSessions('n1', 10_001, 1000);
    fixture.runUntil(() => !sessions.some((session) => isAlive(session)));
  });

  it('responds to a keepalive with SESSION_EXPIRED for an unknown session, and with NOT_LEADER on a follower', () => {
    const requestId = sendKeepalive(12345);
    fixture.runUntil(() => client.outcomes[requestId] !== undefined);
    const followerRequestId = sendKeepalive(12345, 'n2');
    expect(client.outcomes).to.deep.equal({ [requestId]: 'SESSION_EXPIRED', [followerRequestId]: 'NOT_LEADER' });
  });

  it("responds to a keepalive with RETRY while the session's expiry is uncommitted", () => {
    const session = fixture.openSession('n1', TTL_MS);
    fixture.advance(TTL_MS - TOLERANCE_MS);
    for (const id of ['n2', 'n3']) fixture.stalledReplicas.add(`${id}/c`);
    fixture.advance(2 * TOLERANCE_MS);
    expect(isAlive(session), 'the expiry is proposed but not committed').to.equal(true);
    const requestId = sendKeepalive(session);
    fixture.runUntil(() => client.outcomes[requestId] !== undefined);
    expect(client.outcomes[requestId], 'the session is reported as neither alive nor expired').to.equal('RETRY');
    expect(isAlive(session)).to.equal(true);
    fixture.stalledReplicas.clear();
    fixture.runUntilIdle();
    expect(isAlive(session)).to.equal(false);
    const retryId = sendKeepalive(session);
    fixture.runUntil(() => client.outcomes[retryId] !== undefined);
    expect(client.outcomes[retryId]).to.equal('SESSION_EXPIRED');
  });

  it('does not acknowledge a keepalive until a majority confirms the leadership', () => {
    const session = fixture.openSession('n1', TTL_MS);
    for (const id of ['n2', 'n3']) fixture.unreachableReplicas.add(`${id}/c`);
    const requestId = sendKeepalive(session);
    fixture.advance(500);
    expect(client.outcomes[requestId]).to.equal(undefined);
    fixture.runUntil(() => client.outcomes[requestId] !== undefined);
    expect(client.outcomes[requestId]).to.be.oneOf(['NO_LEADER', 'NOT_LEADER']);
  });

  it("does not acknowledge a keepalive before the first entry of the leader's term is committed", () => {
    const session = fixture.openSession('n1', TTL_MS);
    const { raft } = fixture.replica('n2', 'c');
    // Once n2 is elected, no write becomes durable on any node.
    fixture.onIteration = () => {
      if (raft.isLeader) for (const id of ['n1', 'n2', 'n3']) fixture.stalledReplicas.add(`${id}/c`);
    };
    fixture.replica('n1', 'c').raft.transferLeadership('n2', fixture.now);
    fixture.runUntil(() => raft.isLeader);
    const requestId = sendKeepalive(session, 'n2');
    fixture.advance(300);
    expect([raft.isLeader, raft.isEstablishedLeader, client.outcomes[requestId]]).to.deep.equal([
      true,
      false,
      undefined,
    ]);
    fixture.onIteration = () => {};
    fixture.stalledReplicas.clear();
    fixture.runUntil(() => client.outcomes[requestId] !== undefined);
    expect(client.outcomes[requestId]).to.equal(true);
  });

  it('restarts the TTL under a new leader', () => {
    const session = fixture.openSession('n1', TTL_MS);
    fixture.advance(TTL_MS - TOLERANCE_MS);
    fixture.makeLeader('n2', 'c');
    fixture.advance(TTL_MS - TOLERANCE_MS);
    expect(isAlive(session)).to.equal(true);
    fixture.advance(2 * TOLERANCE_MS);
    expect(['n1', 'n2', 'n3'].map((id) => isAlive(session, id))).to.deep.equal([false, false, false]);
  });

  it('discards its keepalive times when it loses the leadership', () => {
    const session = fixture.openSession('n1', TTL_MS);
    fixture.advance(100);
    expect(fixture.node('n1').sessionExpirer.idleTimeOf(session)).to.be.a('number');
    fixture.makeLeader('n2', 'c');
    expect(fixture.node('n1').sessionExpirer.idleTimeOf(session)).to.equal(undefined);
    expect(fixture.node('n1').sessionExpirer.timeUntilCheck()).to.equal(Number.POSITIVE_INFINITY);
  });

  it('retries an expiry proposal that was rejected', () => {
    startCluster(['n1', 'n2', 'n3'], { uncommitted_bytes_max: 0 });
    const session = fixture.openSession('n1', TTL_MS);
    fixture.advance(TTL_MS - TOLERANCE_MS);
    // With one uncommitted entry in flight, the leader rejects further proposals.
    for (const id of ['n2', 'n3']) fixture.stalledReplicas.add(`${id}/c`);
    fixture.openSession('n1', TTL_MS);
    fixture.advance(2 * TOLERANCE_MS);
    fixture.stalledReplicas.clear();
    fixture.advance(TOLERANCE_MS);
    expect(isAlive(session), 'the proposal was rejected').to.equal(true);
    fixture.advance(2500);
    expect(isAlive(session)).to.equal(false);
  });
});
