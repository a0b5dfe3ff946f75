/** The TTLs of sessions: never over too early, kept alive only by a leader that is sure of itself, and over in the end. */
import { expect } from 'chai';
import { toProposal } from '../../node/replicas/replica.js';
import { encodeCommandEntry } from '../../node/services/entry.js';
import { DEFERRED_CLOSE_SINCE } from '../../node/services/sessions.js';
import { GroupsWorld, Listener } from './groups-world.js';
import { envelopeOf } from './replica.js';

const TTL_MS = 10_000;
/** Cluster time may run late by this much, and ends are looked for in intervals. */
const SLACK_MS = 300;

describe('session expiry on the leader', () => {
  let world: GroupsWorld;
  let client: Listener;
  let correlation: number;

  function begin(ids: readonly string[], uncommitted_bytes_max?: number): void {
    world = new GroupsWorld(ids, uncommitted_bytes_max === undefined ? {} : { uncommitted_bytes_max });
    world.lead('n1', 'c');
    client = new Listener();
    correlation = 0;
  }

  beforeEach(() => begin(['n1', 'n2', 'n3']));

  const alive = (session: number, id = 'n1') => world.node(id).sessions.isOpen(session);

  /** Asks a node to keep a session alive; what it answers is in `client.said` under the number returned. */
  function ask(session: number, id = 'n1'): number {
    world.reads(id).keepalive(client, { kind: 'keepalive', correlation: ++correlation, session });
    world.turn();
    return correlation;
  }

  /** Keeps a session alive, successfully. */
  function keepAlive(session: number, id = 'n1'): void {
    const asked = ask(session, id);
    world.until(() => client.said[asked] !== undefined);
    expect(client.said[asked]).to.equal(true);
  }

  it('expires a session that is idle for its TTL, and not earlier', () => {
    const session = world.open('n1', TTL_MS);
    world.pass(TTL_MS - SLACK_MS);
    expect(alive(session)).to.equal(true);
    world.pass(2 * SLACK_MS);
    expect(alive(session)).to.equal(false);
  });

  it('measures the TTL from the last keepalive', () => {
    const [kept, silent] = [world.open('n1', TTL_MS), world.open('n1', TTL_MS)];
    for (let i = 0; i < 5; i++) {
      world.pass(TTL_MS - SLACK_MS);
      keepAlive(kept);
    }
    expect([alive(kept), alive(silent)]).to.deep.equal([true, false]);
    expect(world.node('n1').sessionWatch.idleTimeOf(kept)).to.be.at.most(SLACK_MS);
    world.pass(TTL_MS + SLACK_MS);
    expect(alive(kept)).to.equal(false);
  });

  it('starts an immediate heartbeat round only for a first keepalive or after a long idle period', () => {
    const session = world.open('n1', TTL_MS);
    const { multiRaft } = world.node('n1');
    const roundsFor = () => {
      const before = multiRaft.nextRound;
      const asked = ask(session);
      const rounds = multiRaft.nextRound - before;
      world.until(() => client.said[asked] !== undefined);
      return rounds;
    };
    const [first, second] = [roundsFor(), roundsFor()];
    world.pass(0.6 * TTL_MS);
    expect([first, second, roundsFor()]).to.deep.equal([1, 0, 1]);
  });

  it("does not renew a cache's session that another client has asked to close", () => {
    const session = world.open('n1', TTL_MS, 'cache:n1');
    const close = encodeCommandEntry(envelopeOf('c', world.open('n1', TTL_MS), 1, 'session.close', [session]));
    world.replica('n1', 'c').propose(toProposal(close, DEFERRED_CLOSE_SINCE), null);
    world.turn();
    const asked = ask(session);
    world.until(() => client.said[asked] !== undefined);
    expect(client.said[asked]).to.equal('RETRY');
    expect(alive(session)).to.equal(true);
    world.pass(TTL_MS + SLACK_MS);
    expect(alive(session)).to.equal(false);
  });

  it('does not expire a session a fraction of a millisecond early', () => {
    const session = world.open('n1', TTL_MS);
    world.pass(100);
    world.now += 0.9;
    const arrived = world.now;
    keepAlive(session);
    world.pass(TTL_MS - 200);
    world.standStill(arrived + TTL_MS - 0.5 - world.now);
    world.turn();
    expect(alive(session)).to.equal(true);
    world.pass(SLACK_MS);
    expect(alive(session)).to.equal(false);
  });

  it("applies each session's own TTL", () => {
    const [short, long] = [world.open('n1', 1000), world.open('n1', 30_000)];
    world.pass(1000 + SLACK_MS);
    expect([alive(short), alive(long)]).to.deep.equal([false, true]);
    world.pass(29_000);
    expect(alive(long)).to.equal(false);
  });

  it('expires sessions on time in an idle cluster with a long election timeout', () => {
    world = new GroupsWorld(['n1'], { election_ms: 60_000 });
    world.until(() => world.replica('n1', 'c').raft.isEstablishedLeader, 200_000);
    const [kept, silent] = [world.open('n1', TTL_MS), world.open('n1', TTL_MS)];
    world.pass(TTL_MS / 2);
    keepAlive(kept);
    world.pass(TTL_MS / 2 + SLACK_MS);
    expect([alive(kept), alive(silent)]).to.deep.equal([true, false]);
    world.pass(TTL_MS / 2 - 2 * SLACK_MS);
    expect(alive(kept), 'not before').to.equal(true);
    world.pass(2 * SLACK_MS);
    expect(alive(kept)).to.equal(false);
  });

  it('measures the TTL in cluster time, so a paused cluster expires no sessions', () => {
    // Alone a node goes on leading when it wakes up.
    begin(['n1']);
    const session = world.open('n1', 1000);
    for (let i = 0; i < 3; i++) {
      world.standStill(60_000);
      expect(alive(session)).to.equal(true);
      keepAlive(session);
    }
  });

  it('scans over 10,000 sessions incrementally and expires all of them', () => {
    begin(['n1']);
    const sessions = world.openMany('n1', 10_001, 1000);
    world.until(() => !sessions.some((session) => alive(session)));
  });

  it('responds to a keepalive with SESSION_EXPIRED for an unknown session, and with NOT_LEADER on a follower', () => {
    const asked = ask(12345);
    world.until(() => client.said[asked] !== undefined);
    const elsewhere = ask(12345, 'n2');
    expect(client.said).to.deep.equal({ [asked]: 'SESSION_EXPIRED', [elsewhere]: 'NOT_LEADER' });
  });

  it("responds to a keepalive with RETRY while the session's expiry is uncommitted", () => {
    const session = world.open('n1', TTL_MS);
    world.pass(TTL_MS - SLACK_MS);
    for (const id of ['n2', 'n3']) world.stalled.add(`${id}/c`);
    world.pass(2 * SLACK_MS);
    expect(alive(session), 'the expiry is proposed but not committed').to.equal(true);
    const asked = ask(session);
    world.until(() => client.said[asked] !== undefined);
    expect(client.said[asked], 'the session is reported as neither alive nor expired').to.equal('RETRY');
    expect(alive(session)).to.equal(true);
    world.stalled.clear();
    world.turn();
    expect(alive(session)).to.equal(false);
    const again = ask(session);
    world.until(() => client.said[again] !== undefined);
    expect(client.said[again]).to.equal('SESSION_EXPIRED');
  });

  it('does not acknowledge a keepalive until a majority confirms the leadership', () => {
    const session = world.open('n1', TTL_MS);
    for (const id of ['n2', 'n3']) world.unreached.add(`${id}/c`);
    const asked = ask(session);
    world.pass(500);
    expect(client.said[asked]).to.equal(undefined);
    world.until(() => client.said[asked] !== undefined);
    expect(client.said[asked]).to.be.oneOf(['NO_LEADER', 'NOT_LEADER']);
  });

  it("does not acknowledge a keepalive before the first entry of the leader's term is committed", () => {
    const session = world.open('n1', TTL_MS);
    const { raft } = world.replica('n2', 'c');
    // From its election on nothing becomes durable anywhere.
    world.onTurn = () => {
      if (raft.isLeader) for (const id of ['n1', 'n2', 'n3']) world.stalled.add(`${id}/c`);
    };
    world.replica('n1', 'c').raft.transferLeadership('n2', world.now);
    world.until(() => raft.isLeader);
    const asked = ask(session, 'n2');
    world.pass(300);
    expect([raft.isLeader, raft.isEstablishedLeader, client.said[asked]]).to.deep.equal([true, false, undefined]);
    world.onTurn = () => {};
    world.stalled.clear();
    world.until(() => client.said[asked] !== undefined);
    expect(client.said[asked]).to.equal(true);
  });

  it('restarts the TTL under a new leader', () => {
    const session = world.open('n1', TTL_MS);
    world.pass(TTL_MS - SLACK_MS);
    world.lead('n2', 'c');
    world.pass(TTL_MS - SLACK_MS);
    expect(alive(session)).to.equal(true);
    world.pass(2 * SLACK_MS);
    expect(['n1', 'n2', 'n3'].map((id) => alive(session, id))).to.deep.equal([false, false, false]);
  });

  it('discards its keepalive times when it loses the leadership', () => {
    const session = world.open('n1', TTL_MS);
    world.pass(100);
    expect(world.node('n1').sessionWatch.idleTimeOf(session)).to.be.a('number');
    world.lead('n2', 'c');
    expect(world.node('n1').sessionWatch.idleTimeOf(session)).to.equal(undefined);
    expect(world.node('n1').sessionWatch.timeUntilCheck()).to.equal(Number.POSITIVE_INFINITY);
  });

  it('retries an expiry proposal that was rejected', () => {
    begin(['n1', 'n2', 'n3'], 0);
    const session = world.open('n1', TTL_MS);
    world.pass(TTL_MS - SLACK_MS);
    // One entry is under way, and no second one is taken.
    for (const id of ['n2', 'n3']) world.stalled.add(`${id}/c`);
    world.open('n1', TTL_MS);
    world.pass(2 * SLACK_MS);
    world.stalled.clear();
    world.pass(SLACK_MS);
    expect(alive(session), 'the proposal was rejected').to.equal(true);
    world.pass(2500);
    expect(alive(session)).to.equal(false);
  });
});
