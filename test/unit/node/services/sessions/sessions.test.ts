/** Tests how log entries open and end sessions, and that a session's state in the coordination group ends with it. */
import { expect } from 'chai';
import { encodeCommandEntry, encodeExpireEntry, encodeSweepEntry } from '../../../../../node/engine/log-entries.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { SessionService } from '../../../../../node/services/sessions/sessions.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { SESSION_SERVICE } from '../../../../../protocol/schema/services/sessions.js';
import { CrowdedGroup } from '../../../../support/services/crowded-group.js';
import {
  commandEnvelope,
  responseOf,
  startMachine,
  TestReplica,
  VERSION_OF_0_1_0,
} from '../../../../support/services/test-replica.js';

const LISTED_SESSIONS_MAX = SESSION_SERVICE.limits.session_rows_max.value;

function createCoordinationGroup(limits: { sessions_max?: number } = {}, version = NEWEST_ENTRY_VERSION) {
  const tables = new Tables();
  const { machine, sessions } = createCoordinationMachine(tables, limits);
  const c = new TestReplica(machine, version);
  const open = (client = 'cli-1', ttl_ms = 10_000) => c.execute(0, 0, 'session.open', [client, ttl_ms]);
  return {
    tables,
    machine,
    sessions,
    c,
    open,
    openSession: (client?: string, ttl?: number) => open(client, ttl) as number,
  };
}

describe('session service', () => {
  it('uses the index of the opening log entry as the session ID', () => {
    const { c, sessions, open } = createCoordinationGroup();
    c.index = 41;
    c.time = 5000;
    expect(open('cli-1', 10_000)).to.equal(42);
    expect(sessions.find(42)).to.deep.equal({ id: 42, client: 'cli-1', ttl_ms: 10_000, openedAt: 5000 });
    expect(sessions.isOpen(42)).to.equal(true);
    expect(sessions.isOpen(41)).to.equal(false);
  });

  it("lets a cache's session expire by TTL if another client closes it, because the cache may still serve hits", () => {
    const { c, sessions, openSession } = createCoordinationGroup();
    const openCache = () => c.execute(0, 0, 'session.open', ['cache:n1', 10_000], { name: 'cache' }) as number;
    const [cache, other, next] = [openCache(), openSession('cli-1'), openCache()];
    expect(c.execute(other, 1, 'session.close', [cache])).to.equal(true);
    expect([sessions.isOpen(cache), sessions.isExpiring(cache)]).to.deep.equal([true, true]);
    expect(c.execute(next, 1, 'session.close', [cache]), 'closed by the next instance of the same node').to.equal(true);
    expect([sessions.isOpen(cache), sessions.isExpiring(cache)]).to.deep.equal([false, false]);
    expect(c.execute(next, 2, 'session.close', [next]), 'the cache closes its own session').to.equal(true);
    expect(sessions.isOpen(next)).to.equal(false);
  });

  it('distinguishes cache sessions from client sessions with the same name, after the upgrade from 0.1.0', () => {
    const { c, sessions, openSession } = createCoordinationGroup({}, VERSION_OF_0_1_0);
    const open = (name: string) => c.execute(0, 0, 'session.open', ['cache:n1', 10_000], { name }) as number;
    const before = openSession('cache:n1');
    c.switchRules();
    const [cache, client, other] = [open('cache'), open(''), openSession('cli-1')];
    const nodes = [before, cache, client, other].map((id) => [...sessions.allWithNodes(id)][0]?.node);
    expect(nodes).to.deep.equal(['n1', 'n1', undefined, undefined]);
    for (const [lane, id] of [client, cache].entries()) c.execute(other, lane + 1, 'session.close', [id]);
    expect([sessions.isOpen(client), sessions.isExpiring(cache)]).to.deep.equal([false, true]);
    const sameName = open('');
    c.execute(sameName, 1, 'session.close', [before]);
    expect(sessions.isExpiring(before), 'a client with the same name cannot know that the cache has stopped').to.equal(
      true,
    );
  });

  it("stops the renewal of a removed user's sessions in constant work, but not of a later user with that name", () => {
    const c = new CrowdedGroup('c');
    const operator = c.openSession();
    const addUser = () => c.run(operator, 'user.set', ['ann', [], 0, Buffer.alloc(32), 0]);
    const entry = encodeCommandEntry(commandEnvelope('c', 0, 0, 'session.open', ['app', 10_000], { principal: 'ann' }));
    const logIn = () => responseOf(c.apply(entry).outcome) as number;
    addUser();
    const earlier = Array.from({ length: 50 }, logIn);
    c.run(operator, 'user.remove', ['ann']);
    expect(c.machine.work.spent).to.be.below(10);
    addUser();
    c.endSessions(earlier.splice(0, 1));
    const expiring = [operator, ...earlier, logIn()].filter((id) => c.machine.service(SessionService)?.isExpiring(id));
    expect(expiring).to.deep.equal(earlier);
  });

  it('lists sessions in ID order', () => {
    const { c, sessions, openSession } = createCoordinationGroup();
    const ids = [openSession('a', 1000), openSession('b', 3_600_000), openSession('a', 2000)];
    expect(c.query('session.list', [])).to.deep.equal([
      [ids[0], 'a', 1000, ids[0]],
      [ids[1], 'b', 3_600_000, ids[1]],
      [ids[2], 'a', 2000, ids[2]],
    ]);
    expect([...sessions.all()].map(({ id, ttl_ms }) => [id, ttl_ms])).to.deep.equal([
      [ids[0], 1000],
      [ids[1], 3_600_000],
      [ids[2], 2000],
    ]);
  });

  it('lists no more sessions than fit in a frame', () => {
    const { c, openSession } = createCoordinationGroup();
    for (let i = 0; i <= LISTED_SESSIONS_MAX; i++) openSession('é'.repeat(255));
    expect(c.query('session.list', [])).to.have.length(LISTED_SESSIONS_MAX);
  });

  for (const ttl of [0, 999, 3_600_001, 4_294_967_295]) {
    it(`rejects a TTL of ${ttl} ms`, () => {
      const { open, sessions } = createCoordinationGroup();
      expect(open('cli-1', ttl)).to.equal('INVALID');
      expect(sessions.size).to.equal(0);
    });
  }

  it('rejects a client name that is empty or not printable', () => {
    const { open, sessions } = createCoordinationGroup();
    for (const name of ['', 'a\u001b[2J', 'a\nb', 'a\u202eb', 'a\u0085b', 'a\u200bb']) {
      expect(open(name), JSON.stringify(name)).to.equal('INVALID');
    }
    expect(sessions.size).to.equal(0);
    expect(open('x'.repeat(255))).to.be.a('number');
    expect(open('Ünïcödé 🚀')).to.be.a('number');
  });

  it('rejects new sessions at the session limit until another session ends', () => {
    const { open, openSession, c } = createCoordinationGroup({ sessions_max: 2 });
    const first = openSession();
    openSession();
    expect(open()).to.equal('OVERLOADED');
    c.apply(encodeExpireEntry([first]));
    expect(open()).to.be.a('number');
  });

  it('lets a session close itself, and responds to a retry with SESSION_EXPIRED', () => {
    const { c, sessions, openSession } = createCoordinationGroup();
    const id = openSession();
    const applied = c.run(id, 1, 'session.close', [id]);
    expect(responseOf(applied.outcome)).to.equal(true);
    expect(applied.ended).to.deep.equal([id]);
    expect(sessions.isOpen(id)).to.equal(false);
    expect(c.machine.hasLane(id)).to.equal(false);
    expect([...c.machine.sessions()]).to.deep.equal([]);
    expect(c.execute(id, 1, 'session.close', [id])).to.equal('SESSION_EXPIRED');
  });

  it('lets a session close another session, and deduplicates a retry', () => {
    const { c, sessions, openSession } = createCoordinationGroup();
    const [own, other] = [openSession(), openSession()];
    expect(c.run(own, 1, 'session.close', [other])).to.deep.include({ ended: [other] });
    expect(sessions.isOpen(other)).to.equal(false);
    const repeat = c.run(own, 1, 'session.close', [other]);
    expect(responseOf(repeat.outcome)).to.equal(true);
    expect(repeat.ended).to.deep.equal([]);
    expect(c.execute(own, 2, 'session.close', [other]), 'the other session no longer exists').to.equal(false);
    expect(c.execute(other, 1, 'session.close', [own])).to.equal('SESSION_EXPIRED');
  });

  it('ends only the open sessions that an expiry entry lists', () => {
    const { c, openSession, sessions } = createCoordinationGroup();
    const [closed, expired, alive] = [openSession(), openSession(), openSession()];
    c.run(closed, 1, 'session.close', [closed]);
    const applied = c.apply(encodeExpireEntry([closed, expired, 999, expired]));
    expect(applied.ended).to.deep.equal([expired]);
    expect(applied.outcome).to.equal(undefined);
    expect([...sessions.all()].map(({ id }) => id)).to.deep.equal([alive]);
  });

  it('rejects every command of an expired session', () => {
    const { c, openSession } = createCoordinationGroup();
    const id = openSession();
    c.execute(id, 1, 'session.close', [999]);
    c.apply(encodeExpireEntry([id]));
    for (const lane of [1, 2, 3]) expect(c.execute(id, lane, 'session.close', [id])).to.equal('SESSION_EXPIRED');
    expect(c.machine.cachedResponse(id, 1)).to.equal(undefined);
  });

  it('leaves no rows after a session closes', () => {
    const { c, openSession, tables } = createCoordinationGroup();
    startMachine(c.machine);
    const empty = tables.fingerprint();
    const id = openSession();
    c.execute(id, 1, 'session.close', [999]);
    c.execute(id, 2, 'session.close', [id]);
    expect(tables.fingerprint()).to.equal(empty);
  });

  it('checks sequence numbers and cancellations in the coordination group, as a shard does', () => {
    const { c, openSession } = createCoordinationGroup();
    const [own, other] = [openSession(), openSession()];
    expect(c.machine.hasLane(own), 'before the first command').to.equal(true);
    expect(c.execute(own, 2, 'session.close', [other])).to.equal('LANE_GAP');
    expect(c.execute(own, 1, 'lane.void', [])).to.equal('VOID');
    expect(c.execute(own, 1, 'session.close', [other])).to.equal('VOID');
    expect(c.execute(own, 2, 'session.close', [other])).to.equal(true);
  });

  it('requires a session for every command except `session.open`, which it rejects within a session', () => {
    const { c, openSession } = createCoordinationGroup();
    const id = openSession();
    expect(c.execute(id, 1, 'session.open', ['cli-2', 10_000])).to.equal('INVALID');
    expect(c.execute(0, 1, 'session.open', ['cli-2', 10_000])).to.equal('INVALID');
    expect(c.execute(0, 0, 'session.close', [id])).to.equal('INVALID');
  });

  it('ignores a sweep entry, which removes ended sessions only from shards', () => {
    const { c, openSession, sessions } = createCoordinationGroup();
    const id = openSession();
    expect(c.apply(encodeSweepEntry(1000, [id])).ended).to.deep.equal([]);
    expect(sessions.isOpen(id)).to.equal(true);
    expect(c.machine.ignoredEntries).to.equal(1);
  });

  it('restores sessions and cached responses from existing rows', () => {
    const { c, openSession, tables } = createCoordinationGroup();
    const id = openSession();
    c.execute(id, 1, 'session.close', [999]);
    const { machine, sessions } = createCoordinationMachine(tables);
    expect(sessions.isOpen(id)).to.equal(true);
    expect(responseOf(machine.cachedResponse(id, 1))).to.equal(false);
  });

  it('rejects malformed arguments, a read sent as a command, and a command sent as a read', () => {
    const { c, openSession } = createCoordinationGroup();
    const id = openSession();
    const wrong = commandEnvelope('c', id, 1, 'session.list', []);
    expect(responseOf(c.apply(encodeCommandEntry(wrong)).outcome), 'a read').to.equal('INVALID');
    expect(c.execute(id, 2, 'session.close', [] as never)).to.equal('INVALID');
    expect(c.query('session.close', [id])).to.equal('INVALID');
    expect(c.query('session.list', [1] as never)).to.equal('INVALID');
  });

  it('allows session operations on a nearly full disk, because deleting data requires a session', () => {
    const names = ['session.open', 'session.close', 'lane.void', 'lane.confirm'] as const;
    expect(names.filter((name) => OPERATIONS[name].grows(Buffer.alloc(0)))).to.deep.equal([]);
  });
});
