/**
 * Tests a Raft group's state machine: retries are deduplicated, ended sessions stay ended, and replicas stay identical.
 */
import { expect } from 'chai';
import { LANE_LIMITS } from '../../../../node/engine/lanes.js';
import {
  ENTRY_KINDS,
  encodeCommandEntry,
  encodeExpireEntry,
  encodeFirstCommandEntry,
  encodeSweepEntry,
  encodeTickEntry,
} from '../../../../node/engine/log-entries.js';
import { RULES_V5 } from '../../../../node/engine/rules.js';
import { type GroupService, PENDING } from '../../../../node/engine/service.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { loadRows, rowsOf } from '../../../support/services/strict-tables.js';
import { commandEnvelope, encodedValue, responseOf, TestReplica } from '../../../support/services/test-replica.js';

const SESSION_A = 11;
const SESSION_B = 12;

const createShard = () => new TestReplica(createShardMachine('s0'));

describe('Raft group state machine', () => {
  it('executes a command once, even if the log contains it several times', () => {
    const s0 = createShard();
    for (let i = 0; i < 3; i++) expect(s0.execute(SESSION_A, 1, 'queue.enqueue', [encodedValue('x')])).to.equal(1);
    expect(s0.query('queue.size', [])).to.equal(1);
    for (let i = 0; i < 3; i++)
      expect(s0.execute(SESSION_B, 1, 'queue.dequeue', [0])).to.deep.equal([1, encodedValue('x')]);
    expect(s0.execute(SESSION_B, 2, 'queue.dequeue', [0])).to.equal(null);
  });

  it('returns the session and sequence number of the applied command', () => {
    expect(createShard().run(SESSION_A, 1, 'queue.enqueue', [encodedValue('x')])).to.deep.include({
      session: SESSION_A,
      lane: 1,
      settled: [],
      ended: [],
    });
  });

  it("caches a service's rejection as the response to that sequence number", () => {
    const s0 = createShard();
    expect(s0.execute(SESSION_A, 1, 'queue.enqueue', [encodedValue('x')], { name: 'no\nname' })).to.equal('INVALID');
    expect(s0.execute(SESSION_A, 1, 'queue.enqueue', [encodedValue('x')])).to.equal('INVALID');
    expect(s0.execute(SESSION_A, 2, 'queue.enqueue', [encodedValue('x')])).to.equal(1);
  });

  it('rejects operations of another Raft group, reads sent as commands, and commands sent as reads', () => {
    const s0 = createShard();
    expect(s0.execute(SESSION_A, 1, 'session.close', [SESSION_A])).to.equal('UNKNOWN_COMMAND');
    expect(s0.query('session.list', [])).to.equal('UNKNOWN_COMMAND');
    expect(s0.execute(SESSION_A, 2, 'queue.size', []), 'a read').to.equal('INVALID');
    expect(s0.query('queue.dequeue', [0])).to.equal('INVALID');
    expect(s0.execute(0, 0, 'session.open', ['cli-1', 10_000])).to.equal('INVALID');
  });

  it('rejects a command addressed to another Raft group without storing state for its session', () => {
    const s0 = createShard();
    expect(s0.execute(SESSION_A, 1, 'queue.enqueue', [encodedValue('x')], { group: 's1' })).to.equal('INVALID');
    expect(s0.machine.hasLane(SESSION_A)).to.equal(false);
  });

  it('rejects sequence number 0', () => {
    const s0 = createShard();
    expect(s0.execute(SESSION_A, 0, 'queue.enqueue', [encodedValue('x')])).to.equal('INVALID');
    expect(s0.machine.cachedResponse(SESSION_A, 0)).to.equal(undefined);
  });

  it('responds to `lane.void` by cancelling a command that has not arrived, or with the response of one that has run', () => {
    const s0 = createShard();
    expect(s0.execute(SESSION_A, 1, 'lane.void', [])).to.equal('VOID');
    expect(s0.execute(SESSION_A, 1, 'queue.enqueue', [encodedValue('late')]), 'a late duplicate').to.equal('VOID');
    expect(s0.execute(SESSION_A, 2, 'queue.enqueue', [encodedValue('x')])).to.equal(1);
    expect(s0.execute(SESSION_A, 2, 'lane.void', [])).to.equal(1);
    expect(s0.execute(SESSION_A, 4, 'lane.void', [])).to.equal('LANE_GAP');
    expect(s0.query('queue.size', [])).to.equal(1);
  });

  it('runs lane.confirm and lane.void even if the session exceeds its byte limit', () => {
    const tables = new Tables();
    const s0 = new TestReplica(createShardMachine('s0', tables, { lanes: { ...LANE_LIMITS, session_bytes_max: 200 } }));
    expect(s0.execute(SESSION_A, 1, 'queue.dequeue', [1000])).to.equal('PENDING');
    s0.run(SESSION_B, 1, 'queue.enqueue', [encodedValue('x'.repeat(200))]);
    expect(s0.execute(SESSION_A, 2, 'queue.dequeue', [0])).to.equal('WINDOW_FULL');
    expect(s0.execute(SESSION_A, 2, 'lane.void', [])).to.equal('VOID');
    expect(s0.execute(SESSION_A, 3, 'lane.confirm', [[1]])).to.equal(null);
    expect(s0.execute(SESSION_A, 4, 'queue.dequeue', [0])).to.equal(null);
  });

  it('rejects a waiting dequeue with WAIT_LIMIT if its session exceeds its byte limit, and keeps the message', () => {
    const s0 = new TestReplica(
      createShardMachine('s0', new Tables(), { lanes: { ...LANE_LIMITS, session_bytes_max: 100 } }),
    );
    s0.run(SESSION_A, 1, 'queue.dequeue', [1000]);
    s0.run(SESSION_A, 2, 'queue.dequeue', [1000]);
    s0.run(SESSION_B, 1, 'queue.enqueue', [encodedValue('x'.repeat(200))]);
    const { settled } = s0.run(SESSION_B, 2, 'queue.enqueue', [encodedValue('y')]);
    expect(settled.map(({ lane, outcome }) => [lane, responseOf(outcome)])).to.deep.equal([[2, 'WAIT_LIMIT']]);
    expect(s0.query('queue.size', [])).to.equal(1);
  });

  for (const [title, rules, max] of [
    ['limits a session to 8,192 waiting commands with unconfirmed outcomes', NEWEST_ENTRY_VERSION, 8192],
    ['limits a session to 1,024 waiting commands with unconfirmed outcomes under rules 5', RULES_V5, 1024],
  ] as const)
    it(title, () => {
      const s0 = new TestReplica(createShardMachine('s0'), rules);
      const dequeue = (lane: number, wait_ms: number) =>
        s0.execute(SESSION_A, lane, 'queue.dequeue', [wait_ms], { confirmed: lane - 1 });
      for (let lane = 1; lane <= max; lane++) expect(dequeue(lane, 1000)).to.equal('PENDING');
      expect(dequeue(max + 1, 1000)).to.equal('WAIT_LIMIT');
      expect(dequeue(max + 2, 0)).to.equal(null);
      s0.advance(1000);
      expect(s0.execute(SESSION_A, max + 3, 'lane.confirm', [[7]], { confirmed: max + 2 })).to.equal(null);
      expect(dequeue(max + 4, 1000)).to.equal('PENDING');
    });

  it('ignores and counts malformed entries, but still advances time for them', () => {
    const s0 = createShard();
    const malformed = [
      Buffer.alloc(0),
      Buffer.from([255]),
      Buffer.from([ENTRY_KINDS.command]),
      Buffer.from([ENTRY_KINDS.tick, 1]),
    ];
    for (const entry of malformed) {
      expect(s0.apply(entry)).to.deep.equal({
        session: 0,
        lane: 0,
        outcome: undefined,
        settled: [],
        ended: [],
        notices: [],
      });
    }
    expect(s0.machine.ignoredEntries).to.equal(4);
    s0.apply(encodeTickEntry());
    s0.run(SESSION_A, 1, 'queue.dequeue', [10]);
    expect(s0.machine.ignoredEntries).to.equal(4);
    s0.time += 10;
    expect(s0.apply(Buffer.from([255])).settled).to.have.length(1);
  });

  it("ignores a service's attempt to settle a command that is not pending", () => {
    const declaration = {
      home: 'shard',
      operations: { 'queue.dequeue': QUEUE_SERVICE.operations['queue.dequeue'] },
      limits: {},
      metrics: {},
    } as const;
    const misbehavingService: GroupService<typeof declaration> = {
      declaration,
      handlers: {
        'queue.dequeue': (_, command, _at, effects) => {
          effects.settle(command.session, command.lane + 1, PENDING);
          return PENDING;
        },
      },
    };
    const s0 = new TestReplica(new GroupMachine('s0', new Tables(), [misbehavingService], undefined));
    expect(s0.run(SESSION_A, 1, 'queue.dequeue', [0])).to.deep.include({ outcome: PENDING, settled: [] });
  });

  it('restores lanes, waiters and message IDs from stored rows', () => {
    const tables = new Tables();
    const before = new TestReplica(createShardMachine('s0', tables));
    before.run(SESSION_A, 1, 'queue.enqueue', [encodedValue('x')]);
    before.run(SESSION_A, 2, 'queue.dequeue', [0]);
    before.run(SESSION_A, 3, 'queue.dequeue', [1000]);
    before.apply(encodeSweepEntry(5, []));
    const afterTables = new Tables();
    const after = new TestReplica(createShardMachine('s0', afterTables));
    after.index = before.index;
    loadRows(rowsOf(tables), after.machine);
    after.machine.onRestored(before.time);
    expect(after.machine.fingerprint()).to.equal(before.machine.fingerprint());
    expect(after.machine.sessionSweepIndex).to.equal(5);
    expect(after.execute(SESSION_A, 2, 'queue.dequeue', [0])).to.deep.equal([1, encodedValue('x')]);
    expect(after.run(SESSION_B, 1, 'queue.enqueue', [encodedValue('y')]).settled).to.have.length(1);
    expect(after.execute(SESSION_B, 2, 'queue.enqueue', [encodedValue('z')])).to.equal(3);
    const later = new TestReplica(createShardMachine('s0'));
    loadRows(rowsOf(afterTables), later.machine);
    later.machine.onRestored(after.time);
    expect(later.execute(SESSION_B, 3, 'queue.enqueue', [encodedValue('z')])).to.equal(4);
  });
});

describe('per-session sequence numbers (lanes) in a shard', () => {
  const enqueue = (lane: number) => commandEnvelope('s0', SESSION_A, lane, 'queue.enqueue', [encodedValue(lane)]);

  it('rejects a session without a lane with SESSION_EXPIRED, unless the entry is marked as its first command', () => {
    const s0 = createShard();
    expect(responseOf(s0.apply(encodeCommandEntry(enqueue(1))).outcome)).to.equal('SESSION_EXPIRED');
    expect(responseOf(s0.apply(encodeFirstCommandEntry(20, enqueue(1))).outcome)).to.equal(1);
    expect(responseOf(s0.apply(encodeCommandEntry(enqueue(2))).outcome)).to.equal(2);
  });

  it('creates a lane only for sequence number 1', () => {
    const s0 = createShard();
    expect(responseOf(s0.apply(encodeFirstCommandEntry(20, enqueue(2))).outcome)).to.equal('LANE_GAP');
    expect(s0.machine.hasLane(SESSION_A)).to.equal(false);
  });

  it('responds with RETRY if a new session was last seen alive before the latest sweep of ended sessions', () => {
    const s0 = createShard();
    s0.apply(encodeSweepEntry(50, []));
    expect(responseOf(s0.apply(encodeFirstCommandEntry(49, enqueue(1))).outcome)).to.equal('RETRY');
    expect(s0.machine.hasLane(SESSION_A)).to.equal(false);
    expect(responseOf(s0.apply(encodeFirstCommandEntry(50, enqueue(1))).outcome)).to.equal(1);
  });

  it('accepts commands of a session that already has a lane, even if it was last seen alive before the latest sweep', () => {
    const s0 = createShard();
    s0.apply(encodeFirstCommandEntry(20, enqueue(1)));
    s0.apply(encodeSweepEntry(50, []));
    expect(responseOf(s0.apply(encodeFirstCommandEntry(20, enqueue(2))).outcome)).to.equal(2);
    expect(responseOf(s0.apply(encodeCommandEntry(enqueue(3))).outcome)).to.equal(3);
  });

  it('never recreates the lane of an ended session from late duplicates of its commands', () => {
    const s0 = createShard();
    const lateDuplicates = [1, 2, 3].flatMap((lane) => [
      encodeCommandEntry(enqueue(lane)),
      encodeFirstCommandEntry(20, enqueue(lane)),
    ]);
    s0.apply(encodeFirstCommandEntry(20, enqueue(1)));
    s0.apply(encodeCommandEntry(enqueue(2)));
    expect(s0.apply(encodeSweepEntry(50, [SESSION_A])).ended).to.deep.equal([SESSION_A]);
    for (const entry of lateDuplicates)
      expect(responseOf(s0.apply(entry).outcome)).to.be.oneOf(['SESSION_EXPIRED', 'RETRY']);
    expect(s0.query('queue.size', [])).to.equal(2);
    expect([...s0.machine.sessions()]).to.deep.equal([]);
  });

  it('delivers no message to a waiting dequeue whose session has ended', () => {
    const s0 = createShard();
    s0.run(SESSION_A, 1, 'queue.dequeue', [1000]);
    s0.run(SESSION_B, 1, 'queue.dequeue', [1000]);
    s0.apply(encodeSweepEntry(50, [SESSION_A]));
    const { settled } = s0.run(SESSION_B, 2, 'queue.enqueue', [encodedValue('x')]);
    expect(settled.map(({ session, lane }) => [session, lane])).to.deep.equal([[SESSION_B, 1]]);
    expect(s0.machine.deadline()).to.equal(Number.POSITIVE_INFINITY);
  });

  it('removes a session once even if a sweep entry lists it twice, and skips unknown sessions and those newer than the sweep', () => {
    const s0 = createShard();
    s0.run(SESSION_A, 1, 'queue.dequeue', [0]);
    s0.run(50, 1, 'queue.dequeue', [0]);
    expect(s0.apply(encodeSweepEntry(50, [SESSION_A, SESSION_A, SESSION_B, 50])).ended).to.deep.equal([SESSION_A]);
    expect([...s0.machine.sessions()]).to.deep.equal([50]);
    expect(s0.apply(encodeSweepEntry(49, [])).ended).to.deep.equal([]);
    expect(s0.machine.sessionSweepIndex, 'the sweep horizon never decreases').to.equal(50);
  });

  it('rejects new sessions with RETRY while it is at its lane limit', () => {
    const s0 = new TestReplica(createShardMachine('s0', new Tables(), { lanes: { ...LANE_LIMITS, lanes_max: 1 } }));
    s0.run(SESSION_A, 1, 'queue.dequeue', [0]);
    expect(s0.execute(SESSION_B, 1, 'queue.dequeue', [0])).to.equal('RETRY');
    expect(s0.execute(SESSION_A, 2, 'queue.dequeue', [0])).to.equal(null);
    s0.apply(encodeSweepEntry(50, [SESSION_A]));
    expect(s0.execute(SESSION_B, 1, 'queue.dequeue', [0])).to.equal(null);
  });

  it('ignores session expiry entries, which apply only to the coordination group', () => {
    const s0 = createShard();
    s0.run(SESSION_A, 1, 'queue.dequeue', [0]);
    expect(s0.apply(encodeExpireEntry([SESSION_A])).ended).to.deep.equal([]);
    expect(s0.machine.ignoredEntries).to.equal(1);
    expect(s0.machine.hasLane(SESSION_A)).to.equal(true);
  });
});
