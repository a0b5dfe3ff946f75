/**
 * Tests how a node proposes client commands: immediate rejections, holding (parking) commands until their session is
 * known, and deadlines.
 */

import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import type { Replica } from '../../../../node/replication/replicas/replica.js';
import { CommandHandler } from '../../../../node/requests/commands.js';
import type { Admission } from '../../../../node/storage/disk-reserve.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ErrorCode } from '../../../../protocol/errors.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { CACHE_SESSION_TTL_MS, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import { encodeEnvelope } from '../../../../protocol/wire/envelope.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import { GroupsFixture, RecordingClient } from '../../../support/node/groups-fixture.js';
import { commandEnvelope, encodeArgument, responseOf } from '../../../support/services/test-replica.js';
import { patch } from '../../../support/stub.js';

const MESSAGE_BODY = Buffer.from([1]);

describe('command submission', () => {
  let fixture: GroupsFixture;
  let commands: CommandHandler;
  let client: RecordingClient;
  let isDiskFull: boolean;
  let admission: Admission;
  let correlation: number;

  // Starts a cluster in which n1 leads shard s0. The coordination group is led by n2, or by n1 if it is the only node.
  function startCluster(ids: readonly string[]): void {
    fixture = new GroupsFixture(ids);
    fixture.makeLeader('n1', 's0');
    fixture.makeLeader(ids[1] ?? 'n1', 'c');
    const groups = fixture.node('n1');
    commands = new CommandHandler(
      {
        now: () => fixture.now,
        notLeaderError: (replica) => fixture.notLeaderError(replica),
        lacksSpace: () => isDiskFull,
        keyPressureOf: () => 0,
        admitCommand: () => admission,
        pressure: { isExhausted: () => false, admitFinishing: () => 'admitted' },
        verifyPreconditions: () => false,
      },
      groups,
    );
    fixture.onIteration = () => commands.scheduler.retry();
  }

  beforeEach(() => {
    client = new RecordingClient();
    isDiskFull = false;
    admission = 'admitted';
    correlation = 0;
    startCluster(['n1', 'n2', 'n3']);
  });

  /** Sends a command to n1 and returns its correlation ID. */
  function send<N extends OperationName>(
    session: number,
    lane: number,
    name: N,
    argument: ArgumentOf<N>,
    options: { group?: string; deadline_ms?: number; name?: string } = {},
  ): number {
    const { group = 's0', deadline_ms = 5000, name: resourceName = '' } = options;
    const header = { group, session, lane, confirmed: 0, deadline_ms, name: resourceName, fence: '', principal: '' };
    const envelope = encodeEnvelope({
      ...header,
      operation: OPERATIONS[name].number,
      body: encodeArgument(name, argument),
    });
    commands.submit(client, { kind: 'command', correlation: ++correlation, envelope });
    fixture.runUntilIdle();
    return correlation;
  }

  const enqueue = (session: number, lane: number, options: { group?: string; deadline_ms?: number } = {}) =>
    send(session, lane, 'queue.enqueue', [MESSAGE_BODY], options);

  /** Opens a session that n1 does not know, because n1's replica of `c` is partitioned until `catchUp`. */
  function openUnknownSession(): number {
    fixture.unreachableReplicas.add('n1/c');
    return fixture.openSession('n2');
  }

  function catchUp(): void {
    fixture.unreachableReplicas.delete('n1/c');
    fixture.runUntil(() => commands.scheduler.parked.size === 0);
  }

  function responseTo(correlationId: number): unknown {
    return client.outcomes[correlationId];
  }

  function expectDefiniteError(correlationId: number, code: ErrorCode): void {
    expect(responseTo(correlationId)).to.equal(code);
    expect(client.failure(correlationId)?.definite, 'the error is definite').to.equal(true);
  }

  it('rejects a command with an out-of-range argument but consumes its sequence number, so that later commands run', () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    const schedule = (lane: number, priority: number, cron: string) =>
      send(session, lane, 'schedule.set', [
        ['a', MESSAGE_BODY, priority, cron, '', cron === '' ? 1000 : 0, false],
        false,
        0,
        0,
      ]);
    const sent = [enqueue(session, 1), schedule(2, 10, ''), schedule(3, 4, '0 0 30 2 *'), enqueue(session, 4)];
    const retries = [schedule(2, 10, ''), schedule(1, 10, '')];
    fixture.advance(200);
    expect(sent.map(responseTo)).to.deep.equal([1, 'INVALID', 'INVALID', 2]);
    expect(retries.map(responseTo), 'a command that has run keeps its response').to.deep.equal(['INVALID', 1]);
    const schedules = OPERATIONS['schedule.list'].number;
    expect(responseOf(fixture.replica('n1', 's0').machine.read(schedules, encode(['', 10])))).to.deep.equal([]);
  });

  it('keeps the log backlog short and the order intact if many large commands have waited for their session', () => {
    const session = openUnknownSession();
    const enqueueLarge = (lane: number) => send(session, lane, 'queue.enqueue', [Buffer.alloc(400_000)]);
    const sent = [1, 2, 3, 4, 5, 6].map(enqueueLarge);
    for (const id of ['n1', 'n2', 'n3']) fixture.stalledReplicas.add(`${id}/s0`);
    catchUp();
    sent.push(enqueue(session, 7));
    expect([fixture.replica('n1', 's0').commandsWaiting, commands.scheduler.admission.delayedCount]).to.deep.equal([
      3, 4,
    ]);
    fixture.stalledReplicas.clear();
    fixture.advance(200);
    expect(sent.map(responseTo)).to.deep.equal([1, 2, 3, 4, 5, 6, 7]);
  });

  it('lets an add wait for a checkpoint that frees disk space, and refuses it only if none comes in time', () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    admission = 'backlog';
    const first = enqueue(session, 1);
    fixture.advance(1000);
    expect(responseTo(first)).to.equal(undefined);
    admission = 'admitted';
    fixture.advance(100);
    expect(responseTo(first)).to.equal(1);
    admission = 'backlog';
    const second = enqueue(session, 2, { deadline_ms: 60_000 });
    fixture.advance(6000);
    expectDefiniteError(second, 'OVERLOADED');
  });

  it('executes commands and responds with their results', () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    expect(responseTo(enqueue(session, 1))).to.equal(1);
    expect(responseTo(enqueue(session, 2))).to.equal(2);
  });

  it('delays lane.confirm to batch it with the next command, and proposes it alone after 10 ms', () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    enqueue(session, 1);
    const { log } = (fixture.node('n1').replica('s0') as Replica).raft;
    const before = log.last;
    const held = send(session, 2, 'lane.confirm', [[]]);
    expect([log.last, responseTo(held)]).to.deep.equal([before, undefined]);
    enqueue(session, 3);
    expect(log.batchAt(log.last)).to.include({ first: before + 1, count: 2 });
    const alone = send(session, 4, 'lane.confirm', [[]]);
    expect(commands.scheduler.deadline() - fixture.now).to.be.within(0, 10);
    fixture.advance(20);
    expect([held, alone].map(responseTo)).to.deep.equal([null, null]);
  });

  it('rejects a malformed envelope with INVALID, and a command for an unknown Raft group with NO_SUCH_GROUP', () => {
    commands.submit(client, { kind: 'command', correlation: 7, envelope: Buffer.from('nonsense') });
    expectDefiniteError(7, 'INVALID');
    expectDefiniteError(enqueue(1, 1, { group: 's9' }), 'NO_SUCH_GROUP');
  });

  it("rejects a command on a follower with NOT_LEADER and the leader's address", () => {
    const rejected = send(0, 0, 'session.open', ['x', 1000], { group: 'c' });
    expectDefiniteError(rejected, 'NOT_LEADER');
    expect(client.failure(rejected)?.details).to.deep.equal({ leader: 'n2', address: 'n2:1' });
  });

  it('proposes a request for a cache line only once the session of the named backup replica is known', () => {
    const [cache, backup] = [fixture.openSession('n2', CACHE_SESSION_TTL_MS), fixture.openSession('n2')];
    fixture.advance(200);
    const withUnknownBackup = send(cache, 1, 'line.take', [TAKE_MODE.X, 1_000_000], { name: 'city', deadline_ms: 50 });
    fixture.advance(60);
    expectDefiniteError(withUnknownBackup, 'DEADLINE');
    const taken = responseTo(send(cache, 1, 'line.take', [TAKE_MODE.X, backup], { name: 'city' }));
    expect((taken as unknown[])[3]).to.equal(backup);
  });

  it('rejects a command of an expired session with an indefinite SESSION_EXPIRED error', () => {
    const session = fixture.openSession('n2');
    fixture.advance(30_000);
    expect(fixture.node('n1').sessions.isOpen(session)).to.equal(false);
    expect(client.failure(enqueue(session, 1))).to.include({ code: 'SESSION_EXPIRED', definite: false });
  });

  describe('commands of a session that the node does not know yet', () => {
    it('holds (parks) commands until the session is known, then runs them in sequence order', () => {
      const session = openUnknownSession();
      const sent = [1, 2, 3].map((lane) => enqueue(session, lane));
      expect([client.outcomes, commands.scheduler.parked.size]).to.deep.equal([{}, 3]);
      catchUp();
      expect(sent.map((id) => client.outcomes[id])).to.deep.equal([1, 2, 3]);
    });

    it('copies parked commands, so that reusing the receive buffer does not change them', () => {
      const session = openUnknownSession();
      const sent = [1, 2].map((lane) => {
        const chunk = commandEnvelope('s0', session, lane, 'queue.enqueue', [Buffer.from([lane])]);
        commands.submit(client, { kind: 'command', correlation: ++correlation, envelope: chunk });
        chunk.fill(0xff);
        return correlation;
      });
      catchUp();
      expect(sent.map(responseTo)).to.deep.equal([1, 2]);
      // Without this pause, the next command would be delayed briefly to be batched with another.
      fixture.advance(10);
      const taken = [3, 4].map((lane) => responseTo(send(session, lane, 'queue.dequeue', [0])));
      expect(taken).to.deep.equal([
        [1, Buffer.from([1])],
        [2, Buffer.from([2])],
      ]);
    });

    it('rejects a parked command with DEADLINE if the session is still unknown at the deadline', () => {
      const session = openUnknownSession();
      const [short, long] = [enqueue(session, 1, { deadline_ms: 50 }), enqueue(session, 2, { deadline_ms: 100_000 })];
      expect(commands.scheduler.deadline()).to.equal(fixture.now + 50);
      fixture.advance(40);
      expect(client.outcomes).to.deep.equal({});
      fixture.advance(20);
      expectDefiniteError(short, 'DEADLINE');
      expect([client.outcomes[long], commands.scheduler.parked.size]).to.deep.equal([undefined, 1]);
    });

    it('rejects a parked command with DEADLINE if the session becomes known only after the deadline', () => {
      const session = openUnknownSession();
      const late = enqueue(session, 1, { deadline_ms: 50 });
      fixture.onIteration = () => {};
      fixture.unreachableReplicas.delete('n1/c');
      fixture.runUntil(() => fixture.node('n1').sessions.isOpen(session));
      fixture.advance(100);
      fixture.onIteration = () => commands.scheduler.retry();
      fixture.runUntilIdle();
      expectDefiniteError(late, 'DEADLINE');
      expect(fixture.replica('n1', 's0').machine.hasLane(session)).to.equal(false);
    });

    it('rejects parked commands immediately when the node loses leadership', () => {
      const session = openUnknownSession();
      const parked = enqueue(session, 1, { deadline_ms: 100_000 });
      const { raft } = fixture.replica('n1', 's0');
      raft.transferLeadership('n3', fixture.now);
      fixture.runUntil(() => raft.leader === 'n3');
      expect(responseTo(parked)).to.be.oneOf(['NOT_LEADER', 'NO_LEADER']);
    });

    it('rejects commands with OVERLOADED once the parked commands exceed the count or byte limit', () => {
      const session = openUnknownSession();
      fixture.onIteration = () => {};
      const sendUntilOverloaded = (body: Buffer) => {
        const envelope = encodeEnvelope({
          ...{ group: 's0', session, lane: 1, confirmed: 0, deadline_ms: 5000, name: '', fence: '', principal: '' },
          operation: OPERATIONS['queue.enqueue'].number,
          body: encode([body]),
        });
        let sent = 0;
        while (client.responses.length === 0 && sent < 1_000_000)
          commands.submit(client, { kind: 'command', correlation: ++sent, envelope });
        expectDefiniteError(sent, 'OVERLOADED');
        return sent;
      };
      expect(sendUntilOverloaded(MESSAGE_BODY)).to.equal(16_385);
      expect(commands.scheduler.parked.size).to.equal(16_384);
      fixture.advance(5000);
      commands.scheduler.retry();
      expect([commands.scheduler.parked.size, commands.scheduler.parked.bytes]).to.deep.equal([0, 0]);
      client.responses.length = 0;
      expect(sendUntilOverloaded(Buffer.alloc(900_000)), 'byte limit of 64 MiB').to.equal(75);
    });
  });

  it('fails in-flight commands immediately with an indefinite error when the node loses leadership', () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    enqueue(session, 1);
    for (const id of ['n2', 'n3']) fixture.stalledReplicas.add(`${id}/s0`);
    const lost = enqueue(session, 2);
    expect(responseTo(lost)).to.equal(undefined);
    fixture.replica('n1', 's0').raft.resign('for the test', fixture.now);
    fixture.runUntilIdle();
    expect(client.failure(lost)).to.include({ code: 'NO_LEADER', definite: false });
    const after = enqueue(session, 3);
    expect(client.failure(after)).to.include({ code: 'NO_LEADER', definite: true });
  });

  it('rejects commands that need disk space with NO_SPACE on a full disk, and runs other commands', () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    enqueue(session, 1);
    isDiskFull = true;
    expectDefiniteError(enqueue(session, 2), 'NO_SPACE');
    expect((responseTo(send(session, 2, 'queue.dequeue', [0])) as unknown[])[0]).to.equal(1);
    const acknowledge = (lane: number, ...followUps: [string, Buffer, number, number][]) =>
      send(session, lane, 'queue.ack', [[[1, 1]], followUps]);
    expectDefiniteError(acknowledge(3, ['', MESSAGE_BODY, 0, 4]), 'NO_SPACE');
    expect(responseTo(acknowledge(3)), 'a plain ack only frees space').to.deep.equal([[1, 1]]);
    isDiskFull = false;
    expect(responseTo(enqueue(session, 4))).to.equal(2);
  });

  it('lets the replica recall cache lines early for a proposed cache command, but not for a rejected one', () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    const announced: string[] = [];
    const replica = fixture.node('n1').replica('s0');
    if (replica !== undefined) replica.recallLinesEarly = ({ name }) => void announced.push(name);
    send(session, 1, 'line.take', [TAKE_MODE.X, 0], { name: 'proposed' });
    isDiskFull = true;
    expectDefiniteError(send(session, 2, 'line.write', [MESSAGE_BODY, 0, null], { name: 'refused' }), 'NO_SPACE');
    expect(announced).to.deep.equal(['proposed']);
  });

  it("rejects a command with UNKNOWN_COMMAND while a member's release does not support it", () => {
    const session = fixture.openSession('n2');
    fixture.advance(200);
    expect(responseTo(enqueue(session, 1)), 'a command that the previous release supports runs').to.equal(1);
    // Every declared operation may be as old as the previous release.
    const unbind: { since: number } = OPERATIONS['line.unbind'];
    using restore = new DisposableStack();
    restore.adopt(unbind.since, (since) => patch(unbind, { since }));
    patch(unbind, { since: NEWEST_ENTRY_VERSION });
    const rejected = send(session, 2, 'line.unbind', []);
    expectDefiniteError(rejected, 'UNKNOWN_COMMAND');
    expect(client.failure(rejected)?.message).to.equal(
      'n3 is not known to run a release that supports this command: upgrade that node first',
    );
    fixture.supportedVersion = NEWEST_ENTRY_VERSION;
    expect(responseTo(send(session, 2, 'line.unbind', []))).to.equal(false);
    fixture.supportedVersion = OLDEST_PEER_ENTRY_VERSION;
    expect(responseTo(send(session, 3, 'line.unbind', [])), 'the shard already has the newer rules').to.equal(false);
  });

  it("waits for a cache session's `session.open` to be applied before a close marks that session as expiring", () => {
    startCluster(['n1']);
    const session = fixture.openSession('n1');
    fixture.stalledReplicas.add('n1/c');
    fixture.openSession('n1', 3000, 'cache:n2');
    const cache = fixture.replica('n1', 'c').raft.log.last;
    const closed = send(session, 1, 'session.close', [cache], { group: 'c' });
    fixture.stalledReplicas.delete('n1/c');
    fixture.runUntil(() => commands.scheduler.parked.size === 0);
    const { sessions } = fixture.node('n1');
    expect([responseTo(closed), sessions.isOpen(cache), sessions.isExpiring(cache)]).to.deep.equal([true, true, true]);
    expect(responseTo(send(session, 2, 'session.close', [1_000_000], { group: 'c' })), 'unknown session').to.equal(
      false,
    );
  });

  it('opens and closes sessions on a full disk, because a client needs a session to free space', () => {
    startCluster(['n1']);
    const session = fixture.openSession('n1');
    isDiskFull = true;
    expect(responseTo(send(0, 0, 'session.open', ['x', 1000], { group: 'c' }))).to.be.a('number');
    expect(responseTo(send(session, 1, 'session.close', [session], { group: 'c' }))).to.equal(true);
  });
});
