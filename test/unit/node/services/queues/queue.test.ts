/** Tests the FIFO queue: no message is lost or duplicated, even if a dequeue waits, is cancelled or times out. */
import { expect } from 'chai';
import { encodeFirstCommandEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V5 } from '../../../../../node/engine/rules.js';
import { type Outcome, PENDING } from '../../../../../node/engine/service.js';
import { keyPrefixOf } from '../../../../../node/engine/tables/checkpoint-view.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { MESSAGES_TABLE, MessageStore } from '../../../../../node/services/messages/message-store.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { loadRows, type StoreRows, StrictTables } from '../../../../support/services/strict-tables.js';
import { commandEnvelope, encodedValue, responseOf, TestReplica } from '../../../../support/services/test-replica.js';

const SESSION_A = 11;
const SESSION_B = 12;

/** Creates a shard with helpers that assign each session's sequence numbers automatically. */
function createShard(limits: Partial<QueueLimits> = {}) {
  const tables = new Tables();
  const messages = new MessageStore();
  const replica = new TestReplica(
    createShardMachine('s0', tables, { queue: { ...QUEUE_LIMITS, ...limits } }, messages),
  );
  const lanes = new Map<number, number>();
  const next = (session: number): number => {
    const lane = (lanes.get(session) ?? 0) + 1;
    lanes.set(session, lane);
    return lane;
  };
  return {
    tables,
    messages,
    replica,
    enqueue: (session: number, value: unknown, name = '') =>
      replica.run(session, next(session), 'queue.enqueue', [encode(value)], { name }),
    dequeue: (session: number, wait_ms = 0, name = '') =>
      replica.run(session, next(session), 'queue.dequeue', [wait_ms], { name }),
    confirm: (session: number, lanes: number[]) => replica.run(session, next(session), 'lane.confirm', [lanes]),
    size: (name = '') => replica.query('queue.size', [], name),
  };
}

/** Returns the response of a dequeue with its body decoded: [id, value], or null. */
function decodeDequeued(outcome: Outcome | undefined): unknown {
  const value = responseOf(outcome);
  return Array.isArray(value) ? [value[0], decode(value[1] as Buffer)] : value;
}

/** Returns the waiting commands that an entry completed, as [session, sequence number, response]. */
function settledResponses(applied: {
  settled: readonly { session: number; lane: number; outcome: Outcome }[];
}): unknown[] {
  return applied.settled.map(({ session, lane, outcome }) => [session, lane, decodeDequeued(outcome)]);
}

describe('queue state machine', () => {
  it('delivers messages in FIFO order, each with a unique ID', () => {
    const { enqueue, dequeue } = createShard();
    expect(['a', 'b', 'c'].map((value) => responseOf(enqueue(SESSION_A, value).outcome))).to.deep.equal([1, 2, 3]);
    expect(decodeDequeued(dequeue(SESSION_B).outcome)).to.deep.equal([1, 'a']);
    expect(responseOf(enqueue(SESSION_B, 'd').outcome)).to.equal(4);
    expect([1, 2, 3].map(() => decodeDequeued(dequeue(SESSION_A).outcome))).to.deep.equal([
      [2, 'b'],
      [3, 'c'],
      [4, 'd'],
    ]);
  });

  it('returns null if the queue is empty, and never reuses an ID', () => {
    const { enqueue, dequeue, size } = createShard();
    expect(decodeDequeued(dequeue(SESSION_A).outcome)).to.equal(null);
    enqueue(SESSION_A, 'a');
    expect(size()).to.equal(1);
    dequeue(SESSION_A);
    expect(size()).to.equal(0);
    expect(decodeDequeued(dequeue(SESSION_A).outcome)).to.equal(null);
    expect(responseOf(enqueue(SESSION_A, 'b').outcome)).to.equal(2);
  });

  it("copies the body of a message instead of referencing the log entry's buffer", () => {
    const { replica } = createShard();
    for (const [i, length] of [0, 1, 255, 5000, 5001].entries()) {
      const value = encodedValue('x'.repeat(length));
      const entry = encodeFirstCommandEntry(0, commandEnvelope('s0', SESSION_A, i + 1, 'queue.enqueue', [value]));
      expect(responseOf(replica.apply(entry).outcome)).to.equal(i + 1);
      entry.fill(0);
      expect(replica.execute(SESSION_B, i + 1, 'queue.dequeue', [0])).to.deep.equal([i + 1, value]);
    }
  });

  it('continues with the same messages and IDs after a restore from its rows', () => {
    const { tables, enqueue, replica } = createShard();
    enqueue(SESSION_A, 'a');
    const copies = new Tables();
    const restored = new TestReplica(createShardMachine('s0', copies));
    for (const [key, value] of tables.rows()) copies.loadRow(key, value);
    restored.machine.onRestored(replica.time);
    restored.index = replica.index;
    expect(restored.execute(SESSION_B, 1, 'queue.enqueue', [encodedValue('b')])).to.equal(2);
    expect(restored.execute(SESSION_B, 2, 'queue.dequeue', [0])).to.deep.equal([1, encodedValue('a')]);
  });

  it('delivers the same messages if their bodies are only in the state store, and after a restart', () => {
    const open = (store: () => StoreRows, tables: StrictTables) => {
      const read = (key: Buffer): Buffer | undefined => {
        const value = store().get(Buffer.concat([keyPrefixOf(MESSAGES_TABLE), key]).toString('hex'));
        return value === undefined ? undefined : Buffer.from(value, 'hex');
      };
      const messages = new MessageStore(read);
      return { messages, replica: new TestReplica(createShardMachine('s0', tables, {}, messages)) };
    };
    const body = (i: number) => encodedValue(`${i}:${'x'.repeat(i)}`);
    const tables = new StrictTables();
    const { messages, replica } = open(() => tables.store, tables);
    for (let i = 1; i <= 400; i++) replica.run(SESSION_A, i, 'queue.enqueue', [body(i)], { confirmed: i - 1 });
    const cut = replica.machine.beginCheckpoint();
    while (cut.next(1000) !== null);
    cut.onFlushed();
    messages.evictBodies(0);
    expect(messages.resident).to.equal(0);
    const copies = new StrictTables();
    const restored = open(() => tables.store, copies);
    loadRows(tables.store, restored.replica.machine);
    restored.replica.machine.onRestored(replica.time);
    restored.replica.index = replica.index;
    expect(restored.messages.resident).to.equal(0);
    expect(restored.replica.machine.fingerprint()).to.equal(replica.machine.fingerprint());
    for (const current of [replica, restored.replica]) {
      for (let i = 1; i <= 400; i++) {
        expect(current.execute(SESSION_B, i, 'queue.dequeue', [0], { confirmed: i - 1 })).to.deep.equal([i, body(i)]);
        if (i % 50 === 0) for (const store of [messages, restored.messages]) store.prefetch(5000);
      }
      expect(current.execute(SESSION_B, 401, 'queue.dequeue', [0], { confirmed: 400 })).to.equal(null);
    }
    expect(restored.replica.machine.fingerprint()).to.equal(replica.machine.fingerprint());
  });

  it('delivers a new message directly to the dequeue that has waited longest', () => {
    const { enqueue, dequeue, size } = createShard();
    expect(dequeue(SESSION_B, 1000).outcome).to.equal(PENDING);
    expect(dequeue(SESSION_A, 500).outcome).to.equal(PENDING);
    const first = enqueue(SESSION_A, 'a');
    expect(responseOf(first.outcome)).to.equal(1);
    expect(settledResponses(first)).to.deep.equal([[SESSION_B, 1, [1, 'a']]]);
    expect(size()).to.equal(0);
    expect(settledResponses(enqueue(SESSION_A, 'b'))).to.deep.equal([[SESSION_A, 1, [2, 'b']]]);
    expect(settledResponses(enqueue(SESSION_A, 'c'))).to.deep.equal([]);
    expect(size()).to.equal(1);
  });

  it('does not make a dequeue wait if a message is available', () => {
    const { enqueue, dequeue } = createShard();
    enqueue(SESSION_A, 'a');
    expect(decodeDequeued(dequeue(SESSION_A, 1000).outcome)).to.deep.equal([1, 'a']);
  });

  it('returns null to waiting dequeues when they time out, earliest deadline first', () => {
    const { replica, dequeue, enqueue } = createShard();
    replica.time = 10_000;
    dequeue(SESSION_A, 300);
    dequeue(SESSION_B, 100);
    dequeue(SESSION_A, 100);
    expect(replica.machine.deadline()).to.equal(10_100);
    expect(settledResponses(replica.advance(99))).to.deep.equal([]);
    expect(settledResponses(replica.advance(1))).to.deep.equal([
      [SESSION_B, 1, null],
      [SESSION_A, 2, null],
    ]);
    expect(replica.machine.deadline()).to.equal(10_300);
    replica.time += 1000;
    const late = enqueue(SESSION_B, 'a');
    expect(settledResponses(late), 'timeouts are processed before the command').to.deep.equal([[SESSION_A, 1, null]]);
    expect(replica.machine.deadline()).to.equal(Number.POSITIVE_INFINITY);
    expect(decodeDequeued(dequeue(SESSION_A).outcome), 'the message stays').to.deep.equal([1, 'a']);
  });

  it('caches the response of a waiting dequeue until the client confirms it', () => {
    const { replica, dequeue, enqueue, confirm } = createShard();
    dequeue(SESSION_B, 1000);
    enqueue(SESSION_A, 'a');
    const repeat = () => decodeDequeued(replica.run(SESSION_B, 1, 'queue.dequeue', [1000]).outcome);
    expect(repeat()).to.deep.equal([1, 'a']);
    expect(decodeDequeued(replica.machine.cachedResponse(SESSION_B, 1))).to.deep.equal([1, 'a']);
    expect(responseOf(confirm(SESSION_B, [1]).outcome)).to.equal(null);
    expect(repeat()).to.equal('LANE_FORGOTTEN');
  });

  it('keeps a dequeue waiting if its command is resent', () => {
    const { replica, dequeue, enqueue } = createShard();
    dequeue(SESSION_B, 1000);
    expect(replica.execute(SESSION_B, 1, 'queue.dequeue', [1000])).to.equal('PENDING');
    expect(settledResponses(enqueue(SESSION_A, 'a'))).to.deep.equal([[SESSION_B, 1, [1, 'a']]]);
  });

  it('removes a cancelled dequeue, and delivers the next message to the next waiter', () => {
    const { replica, dequeue, enqueue } = createShard();
    dequeue(SESSION_A, 1000);
    dequeue(SESSION_B, 1000);
    const cancelled = replica.run(SESSION_A, 1, 'lane.void', []);
    expect(responseOf(cancelled.outcome)).to.equal('VOID');
    expect(settledResponses(cancelled), 'the response already reports the cancellation').to.deep.equal([]);
    expect(settledResponses(enqueue(SESSION_A, 'a'))).to.deep.equal([[SESSION_B, 1, [1, 'a']]]);
    expect(responseOf(replica.run(SESSION_A, 1, 'lane.void', []).outcome), 'repeated').to.equal('VOID');
    expect(responseOf(replica.run(SESSION_A, 1, 'queue.dequeue', [1000]).outcome), 'a delayed duplicate').to.equal(
      'VOID',
    );
  });

  it('returns the message if the cancellation arrives after the delivery', () => {
    const { replica, dequeue, enqueue } = createShard();
    dequeue(SESSION_B, 1000);
    enqueue(SESSION_A, 'a');
    expect(decodeDequeued(replica.run(SESSION_B, 1, 'lane.void', []).outcome)).to.deep.equal([1, 'a']);
  });

  it('rejects an enqueue above the message, byte or body size limit, without changing state', () => {
    const { enqueue, dequeue, size } = createShard({ messages_max: 3, bytes_max: 100, body_bytes_max: 60 });
    expect(responseOf(enqueue(SESSION_A, 'x'.repeat(59)).outcome)).to.equal('TOO_BIG');
    expect(responseOf(enqueue(SESSION_A, 'x'.repeat(50)).outcome)).to.equal(1);
    expect(responseOf(enqueue(SESSION_A, 'x'.repeat(50)).outcome)).to.equal('QUEUE_FULL');
    expect(responseOf(enqueue(SESSION_A, 1).outcome)).to.equal(2);
    expect(responseOf(enqueue(SESSION_A, 2).outcome)).to.equal(3);
    expect(responseOf(enqueue(SESSION_A, 3).outcome)).to.equal('QUEUE_FULL');
    expect(size()).to.equal(3);
    dequeue(SESSION_A);
    expect(responseOf(enqueue(SESSION_A, 'x'.repeat(50)).outcome)).to.equal(4);
  });

  it('rejects a waiting dequeue above the waiter limit', () => {
    const { dequeue, size } = createShard({ waiters_max: 2 });
    expect(responseOf(dequeue(SESSION_A, 1000).outcome)).to.equal('PENDING');
    expect(responseOf(dequeue(SESSION_A, 1000).outcome)).to.equal('PENDING');
    expect(responseOf(dequeue(SESSION_B, 1000).outcome)).to.equal('WAIT_LIMIT');
    expect(size()).to.equal(0);
  });

  it('marks only enqueue as an operation that needs storage space', () => {
    const names = ['queue.enqueue', 'queue.dequeue', 'queue.size', 'lane.void', 'lane.confirm'] as const;
    expect(names.filter((name) => OPERATIONS[name].grows(Buffer.alloc(0)))).to.deep.equal(['queue.enqueue']);
  });
});

describe('multiple queues in a shard', () => {
  const errorMessage = (outcome: Outcome | undefined) =>
    outcome?.form === 'rejection' ? outcome.message : outcome?.form;

  it('separates messages and waiters by queue name, and treats an empty name as the default queue', () => {
    const { enqueue, dequeue, size } = createShard();
    expect(responseOf(enqueue(SESSION_A, 'a', 'jobs').outcome)).to.equal(1);
    expect(responseOf(enqueue(SESSION_A, 'b').outcome)).to.equal(1);
    expect([size('jobs'), size('default'), size(), size('mail')]).to.deep.equal([1, 1, 1, 0]);
    expect(decodeDequeued(dequeue(SESSION_B, 0, 'default').outcome)).to.deep.equal([1, 'b']);
    expect(dequeue(SESSION_B, 1000).outcome).to.equal(PENDING);
    expect(dequeue(SESSION_B, 1000, 'mail').outcome).to.equal(PENDING);
    expect(settledResponses(enqueue(SESSION_A, 'c', 'jobs'))).to.deep.equal([]);
    expect(settledResponses(enqueue(SESSION_A, 'd', 'mail'))).to.deep.equal([[SESSION_B, 3, [1, 'd']]]);
    expect(decodeDequeued(dequeue(SESSION_B, 0, 'jobs').outcome)).to.deep.equal([1, 'a']);
  });

  it('never reuses an ID, although it stores no per-queue state for an empty queue', () => {
    const { tables, messages, replica } = createShard();
    const names = Array.from({ length: 1000 }, (_, i) => `reply-${i}`);
    const lastIds = new Map(names.map((name) => [name, 0]));
    let lane = 0;
    const use = (name: string) => {
      const id = Number(
        replica.execute(SESSION_A, ++lane, 'queue.enqueue', [encodedValue(1)], { name, confirmed: lane - 1 }),
      );
      expect(id, name).to.be.greaterThan(lastIds.get(name) ?? 0);
      lastIds.set(name, id);
      replica.run(SESSION_A, ++lane, 'queue.dequeue', [0], { name, confirmed: lane - 1 });
    };
    for (const name of [...names, ...names]) use(name);
    expect(messages.resident + messages.indexed, 'memory reserved for the next messages').to.be.at.most(1 << 20);
    expect(replica.machine.resourceUsage().queues?.held).to.equal(0);
    const tableNames = [...tables.rows()].map(([key]) => key.toString('latin1').split('\0')[0]);
    expect(
      tableNames.filter((table) => table === 'queues.ids').length,
      'bounded regardless of the number of queue names',
    ).to.be.at.most(4096);
    expect(new Set(tableNames)).to.deep.equal(new Set(['dates', 'lanes', 'queues.ids', 'rules']));
    for (const name of names) use(name);
  });

  it("numbers each queue's messages from 1 if there are few queues", () => {
    const { enqueue } = createShard();
    const names = ['default', 'a', 'b', 'c', ...Array.from({ length: 16 }, (_, i) => `q${i}`)];
    for (const id of [1, 2, 3])
      for (const name of names) expect(responseOf(enqueue(SESSION_A, 1, name).outcome)).to.equal(id);
  });

  it('limits the number of queues, not counting empty queues', () => {
    const { enqueue, dequeue, size } = createShard({ queues_max: 2 });
    enqueue(SESSION_A, 1, 'a');
    expect(dequeue(SESSION_B, 1000, 'b').outcome).to.equal(PENDING);
    expect(responseOf(enqueue(SESSION_A, 1, 'c').outcome)).to.equal('QUEUE_LIMIT');
    expect(responseOf(dequeue(SESSION_B, 1000, 'c').outcome)).to.equal('QUEUE_LIMIT');
    expect(decodeDequeued(dequeue(SESSION_B, 0, 'c').outcome), 'a non-waiting dequeue creates no queue').to.equal(null);
    expect(size('c')).to.equal(0);
    expect(responseOf(enqueue(SESSION_A, 2, 'a').outcome), 'queue a already exists').to.equal(2);
    expect(settledResponses(enqueue(SESSION_A, 1, 'b')), 'queue b already exists').to.deep.equal([
      [SESSION_B, 1, [1, 1]],
    ]);
    expect(responseOf(enqueue(SESSION_A, 1, 'c').outcome)).to.equal(1);
    expect(responseOf(enqueue(SESSION_A, 2, 'b').outcome)).to.equal('QUEUE_LIMIT');
    dequeue(SESSION_A, 0, 'c');
    expect(responseOf(enqueue(SESSION_A, 2, 'b').outcome)).to.equal(2);
  });

  it('enforces per-queue limits and a combined limit for the shard', () => {
    const { enqueue, dequeue } = createShard({ messages_max: 2, bytes_max: 100, waiters_max: 2, full_queues_max: 2 });
    for (const name of ['a', 'a', 'b']) expect(responseOf(enqueue(SESSION_A, 1, name).outcome)).to.be.a('number');
    expect(errorMessage(enqueue(SESSION_A, 1, 'a').outcome)).to.equal(
      'queue a is full (maximum: 2 messages): process or purge jobs, or raise its setting max_messages',
    );
    enqueue(SESSION_A, 1, 'c');
    expect(errorMessage(enqueue(SESSION_A, 1, 'b').outcome)).to.equal(
      'the shard of queue b is full (maximum: 4 messages): process or purge jobs',
    );
    dequeue(SESSION_A, 0, 'a');
    expect(responseOf(enqueue(SESSION_A, 'x'.repeat(80), 'd').outcome)).to.equal(1);
    for (const name of ['a', 'b']) dequeue(SESSION_A, 0, name);
    expect(responseOf(enqueue(SESSION_A, 'x'.repeat(80), 'e').outcome)).to.equal(1);
    expect(errorMessage(enqueue(SESSION_A, 'x'.repeat(50), 'b').outcome)).to.contain(
      'the shard of queue b is full (maximum: 200 bytes)',
    );
    for (const name of ['f', 'f', 'g', 'g']) expect(dequeue(SESSION_B, 1000, name).outcome, name).to.equal(PENDING);
    expect(responseOf(dequeue(SESSION_B, 1000, 'h').outcome)).to.equal('WAIT_LIMIT');
  });

  it('enforces both limits with the messages of release 0.4.0 under its rules', () => {
    const { enqueue, replica } = createShard({ messages_max: 2, full_queues_max: 2 });
    replica.version = RULES_V5;
    for (const name of ['a', 'a', 'b', 'c']) enqueue(SESSION_A, 1, name);
    expect(['a', 'b'].map((name) => errorMessage(enqueue(SESSION_A, 1, name).outcome))).to.deep.equal([
      'queue a is full (maximum: 2 messages)',
      'the queues of this shard have reached their combined limit of messages or bytes',
    ]);
  });

  it('rejects queue names with control characters', () => {
    const { enqueue, dequeue, size } = createShard();
    for (const name of ['a\n', '\u202e', '\0']) {
      expect(
        [enqueue(SESSION_A, 1, name), dequeue(SESSION_A, 0, name)].map(({ outcome }) => responseOf(outcome)),
      ).to.deep.equal(['INVALID', 'INVALID']);
      expect(size(name)).to.equal('INVALID');
    }
    expect(responseOf(enqueue(SESSION_A, 1, 'Grüße {1}/ß').outcome)).to.equal(1);
  });
});
