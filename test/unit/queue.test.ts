/** The queue: first in, first out; nothing lost, nothing doubled, with commands that wait, give up, run out of time or end. */
import { expect } from 'chai';
import { keyPrefixOf } from '../../node/services/cut.js';
import { encodeFirstCommandEntry } from '../../node/services/entry.js';
import { type Outcome, PENDING } from '../../node/services/machine.js';
import { createShardMachine } from '../../node/services/machines.js';
import { MESSAGES_TABLE, MessageStore } from '../../node/services/messages/messages.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../node/services/queues/limits.js';
import { Tables } from '../../node/services/tables.js';
import { decode, encode } from '../../protocol/codec.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { answer, envelopeOf, Replica, valueBytes } from './replica.js';
import { feedRows, type StoreRows, StrictTables } from './strict-tables.js';

const A = 11;
const B = 12;

/** A shard with two sessions that number their commands by themselves. */
function shard(limits: Partial<QueueLimits> = {}) {
  const tables = new Tables();
  const messages = new MessageStore();
  const replica = new Replica(createShardMachine('s0', tables, { queue: { ...QUEUE_LIMITS, ...limits } }, messages));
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
    size: (name = '') => replica.look('queue.size', [], name),
  };
}

/** A dequeue's answer with its body decoded: [id, value], or null. */
function message(outcome: Outcome | undefined): unknown {
  const value = answer(outcome);
  return Array.isArray(value) ? [value[0], decode(value[1] as Buffer)] : value;
}

/** What was settled, readable: [session, lane, answer]. */
function settled(applied: { settled: readonly { session: number; lane: number; outcome: Outcome }[] }): unknown[] {
  return applied.settled.map(({ session, lane, outcome }) => [session, lane, message(outcome)]);
}

describe('queue state machine', () => {
  it('delivers messages in FIFO order, each with a unique ID', () => {
    const { enqueue, dequeue } = shard();
    expect(['a', 'b', 'c'].map((value) => answer(enqueue(A, value).outcome))).to.deep.equal([1, 2, 3]);
    expect(message(dequeue(B).outcome)).to.deep.equal([1, 'a']);
    expect(answer(enqueue(B, 'd').outcome)).to.equal(4);
    expect([1, 2, 3].map(() => message(dequeue(A).outcome))).to.deep.equal([
      [2, 'b'],
      [3, 'c'],
      [4, 'd'],
    ]);
  });

  it('returns null if the queue is empty, and never reuses an ID', () => {
    const { enqueue, dequeue, size } = shard();
    expect(message(dequeue(A).outcome)).to.equal(null);
    enqueue(A, 'a');
    expect(size()).to.equal(1);
    dequeue(A);
    expect(size()).to.equal(0);
    expect(message(dequeue(A).outcome)).to.equal(null);
    expect(answer(enqueue(A, 'b').outcome)).to.equal(2);
  });

  it("copies the body of a message instead of referencing the log entry's buffer", () => {
    const { replica } = shard();
    for (const [i, length] of [0, 1, 255, 5000, 5001].entries()) {
      const value = valueBytes('x'.repeat(length));
      const entry = encodeFirstCommandEntry(0, envelopeOf('s0', A, i + 1, 'queue.enqueue', [value]));
      expect(answer(replica.apply(entry).outcome)).to.equal(i + 1);
      entry.fill(0);
      expect(replica.ask(B, i + 1, 'queue.dequeue', [0])).to.deep.equal([i + 1, value]);
    }
  });

  it('continues with the same messages and IDs after a restore from its rows', () => {
    const { tables, enqueue, replica } = shard();
    enqueue(A, 'a');
    const copies = new Tables();
    const again = new Replica(createShardMachine('s0', copies));
    for (const [key, value] of tables.rows()) copies.loadRow(key, value);
    again.machine.onRestored(replica.time);
    again.index = replica.index;
    expect(again.ask(B, 1, 'queue.enqueue', [valueBytes('b')])).to.equal(2);
    expect(again.ask(B, 2, 'queue.dequeue', [0])).to.deep.equal([1, valueBytes('a')]);
  });

  it('delivers the same messages if their bodies are only in the state store, and after a restart', () => {
    const open = (store: () => StoreRows, tables: StrictTables) => {
      const read = (key: Buffer): Buffer | undefined => {
        const value = store().get(Buffer.concat([keyPrefixOf(MESSAGES_TABLE), key]).toString('hex'));
        return value === undefined ? undefined : Buffer.from(value, 'hex');
      };
      const messages = new MessageStore(read);
      return { messages, replica: new Replica(createShardMachine('s0', tables, {}, messages)) };
    };
    const body = (i: number) => valueBytes(`${i}:${'x'.repeat(i)}`);
    const tables = new StrictTables();
    const { messages, replica } = open(() => tables.store, tables);
    for (let i = 1; i <= 400; i++) replica.run(A, i, 'queue.enqueue', [body(i)], { confirmed: i - 1 });
    const cut = replica.machine.beginCheckpoint();
    while (cut.next(1000) !== null);
    cut.onFlushed();
    messages.evictBodies(0);
    expect(messages.resident).to.equal(0);
    const copies = new StrictTables();
    const again = open(() => tables.store, copies);
    feedRows(tables.store, again.replica.machine);
    again.replica.machine.onRestored(replica.time);
    again.replica.index = replica.index;
    expect(again.messages.resident).to.equal(0);
    expect(again.replica.machine.fingerprint()).to.equal(replica.machine.fingerprint());
    for (const one of [replica, again.replica]) {
      for (let i = 1; i <= 400; i++) {
        expect(one.ask(B, i, 'queue.dequeue', [0], { confirmed: i - 1 })).to.deep.equal([i, body(i)]);
        if (i % 50 === 0) for (const store of [messages, again.messages]) store.prefetch(5000);
      }
      expect(one.ask(B, 401, 'queue.dequeue', [0], { confirmed: 400 })).to.equal(null);
    }
    expect(again.replica.machine.fingerprint()).to.equal(replica.machine.fingerprint());
  });

  it('delivers a new message directly to the dequeue that has waited longest', () => {
    const { enqueue, dequeue, size } = shard();
    expect(dequeue(B, 1000).outcome).to.equal(PENDING);
    expect(dequeue(A, 500).outcome).to.equal(PENDING);
    const first = enqueue(A, 'a');
    expect(answer(first.outcome)).to.equal(1);
    expect(settled(first)).to.deep.equal([[B, 1, [1, 'a']]]);
    expect(size()).to.equal(0);
    expect(settled(enqueue(A, 'b'))).to.deep.equal([[A, 1, [2, 'b']]]);
    expect(settled(enqueue(A, 'c'))).to.deep.equal([]);
    expect(size()).to.equal(1);
  });

  it('does not make a dequeue wait if a message is available', () => {
    const { enqueue, dequeue } = shard();
    enqueue(A, 'a');
    expect(message(dequeue(A, 1000).outcome)).to.deep.equal([1, 'a']);
  });

  it('returns null to waiting dequeues when they time out, earliest deadline first', () => {
    const { replica, dequeue, enqueue } = shard();
    replica.time = 10_000;
    dequeue(A, 300);
    dequeue(B, 100);
    dequeue(A, 100);
    expect(replica.machine.deadline()).to.equal(10_100);
    expect(settled(replica.wait(99))).to.deep.equal([]);
    expect(settled(replica.wait(1))).to.deep.equal([
      [B, 1, null],
      [A, 2, null],
    ]);
    expect(replica.machine.deadline()).to.equal(10_300);
    replica.time += 1000;
    const late = enqueue(B, 'a');
    expect(settled(late), 'timeouts are processed before the command').to.deep.equal([[A, 1, null]]);
    expect(replica.machine.deadline()).to.equal(Number.POSITIVE_INFINITY);
    expect(message(dequeue(A).outcome), 'the message stays').to.deep.equal([1, 'a']);
  });

  it('caches the response of a waiting dequeue until the client confirms it', () => {
    const { replica, dequeue, enqueue, confirm } = shard();
    dequeue(B, 1000);
    enqueue(A, 'a');
    const repeat = () => message(replica.run(B, 1, 'queue.dequeue', [1000]).outcome);
    expect(repeat()).to.deep.equal([1, 'a']);
    expect(message(replica.machine.cachedResponse(B, 1))).to.deep.equal([1, 'a']);
    expect(answer(confirm(B, [1]).outcome)).to.equal(null);
    expect(repeat()).to.equal('LANE_FORGOTTEN');
  });

  it('keeps a dequeue waiting if its command is resent', () => {
    const { replica, dequeue, enqueue } = shard();
    dequeue(B, 1000);
    expect(replica.ask(B, 1, 'queue.dequeue', [1000])).to.equal('PENDING');
    expect(settled(enqueue(A, 'a'))).to.deep.equal([[B, 1, [1, 'a']]]);
  });

  it('removes a cancelled dequeue, and delivers the next message to the next waiter', () => {
    const { replica, dequeue, enqueue } = shard();
    dequeue(A, 1000);
    dequeue(B, 1000);
    const voided = replica.run(A, 1, 'lane.void', []);
    expect(answer(voided.outcome)).to.equal('VOID');
    expect(settled(voided), 'the response already reports the cancellation').to.deep.equal([]);
    expect(settled(enqueue(A, 'a'))).to.deep.equal([[B, 1, [1, 'a']]]);
    expect(answer(replica.run(A, 1, 'lane.void', []).outcome), 'repeated').to.equal('VOID');
    expect(answer(replica.run(A, 1, 'queue.dequeue', [1000]).outcome), 'a delayed duplicate').to.equal('VOID');
  });

  it('returns the message if the cancellation arrives after the delivery', () => {
    const { replica, dequeue, enqueue } = shard();
    dequeue(B, 1000);
    enqueue(A, 'a');
    expect(message(replica.run(B, 1, 'lane.void', []).outcome)).to.deep.equal([1, 'a']);
  });

  it('rejects an enqueue above the message, byte or body size limit, without changing state', () => {
    const { enqueue, dequeue, size } = shard({ messages_max: 3, bytes_max: 100, body_bytes_max: 60 });
    expect(answer(enqueue(A, 'x'.repeat(59)).outcome)).to.equal('TOO_BIG');
    expect(answer(enqueue(A, 'x'.repeat(50)).outcome)).to.equal(1);
    expect(answer(enqueue(A, 'x'.repeat(50)).outcome)).to.equal('QUEUE_FULL');
    expect(answer(enqueue(A, 1).outcome)).to.equal(2);
    expect(answer(enqueue(A, 2).outcome)).to.equal(3);
    expect(answer(enqueue(A, 3).outcome)).to.equal('QUEUE_FULL');
    expect(size()).to.equal(3);
    dequeue(A);
    expect(answer(enqueue(A, 'x'.repeat(50)).outcome)).to.equal(4);
  });

  it('rejects a waiting dequeue above the waiter limit', () => {
    const { dequeue, size } = shard({ waiters_max: 2 });
    expect(answer(dequeue(A, 1000).outcome)).to.equal('PENDING');
    expect(answer(dequeue(A, 1000).outcome)).to.equal('PENDING');
    expect(answer(dequeue(B, 1000).outcome)).to.equal('WAIT_LIMIT');
    expect(size()).to.equal(0);
  });

  it('marks only enqueue as an operation that needs storage space', () => {
    const names = ['queue.enqueue', 'queue.dequeue', 'queue.size', 'lane.void', 'lane.confirm'] as const;
    expect(names.filter((name) => OPERATIONS[name].grows(Buffer.alloc(0)))).to.deep.equal(['queue.enqueue']);
  });
});

describe('multiple queues in a shard', () => {
  const refused = (outcome: Outcome | undefined) => (outcome?.form === 'refusal' ? outcome.message : outcome?.form);

  it('separates messages and waiters by queue name, and treats an empty name as the default queue', () => {
    const { enqueue, dequeue, size } = shard();
    expect(answer(enqueue(A, 'a', 'jobs').outcome)).to.equal(1);
    expect(answer(enqueue(A, 'b').outcome)).to.equal(1);
    expect([size('jobs'), size('default'), size(), size('mail')]).to.deep.equal([1, 1, 1, 0]);
    expect(message(dequeue(B, 0, 'default').outcome)).to.deep.equal([1, 'b']);
    expect(dequeue(B, 1000).outcome).to.equal(PENDING);
    expect(dequeue(B, 1000, 'mail').outcome).to.equal(PENDING);
    expect(settled(enqueue(A, 'c', 'jobs'))).to.deep.equal([]);
    expect(settled(enqueue(A, 'd', 'mail'))).to.deep.equal([[B, 3, [1, 'd']]]);
    expect(message(dequeue(B, 0, 'jobs').outcome)).to.deep.equal([1, 'a']);
  });

  it('never reuses an ID, although it stores no per-queue state for an empty queue', () => {
    const { tables, messages, replica } = shard();
    const names = Array.from({ length: 1000 }, (_, i) => `reply-${i}`);
    const given = new Map(names.map((name) => [name, 0]));
    let lane = 0;
    const use = (name: string) => {
      const id = Number(replica.ask(A, ++lane, 'queue.enqueue', [valueBytes(1)], { name, confirmed: lane - 1 }));
      expect(id, name).to.be.greaterThan(given.get(name) ?? 0);
      given.set(name, id);
      replica.run(A, ++lane, 'queue.dequeue', [0], { name, confirmed: lane - 1 });
    };
    for (const name of [...names, ...names]) use(name);
    expect(messages.resident + messages.indexed, 'memory reserved for the next messages').to.be.at.most(1 << 20);
    expect(replica.machine.resourceUsage().queues?.held).to.equal(0);
    const kept = [...tables.rows()].map(([key]) => key.toString('latin1').split('\0')[0]);
    expect(
      kept.filter((table) => table === 'queues.ids').length,
      'bounded regardless of the number of queue names',
    ).to.be.at.most(4096);
    expect(new Set(kept)).to.deep.equal(new Set(['lanes', 'queues.ids']));
    for (const name of names) use(name);
  });

  it("numbers each queue's messages from 1 if there are few queues", () => {
    const { enqueue } = shard();
    const names = ['default', 'a', 'b', 'c', ...Array.from({ length: 16 }, (_, i) => `q${i}`)];
    for (const id of [1, 2, 3]) for (const name of names) expect(answer(enqueue(A, 1, name).outcome)).to.equal(id);
  });

  it('limits the number of queues, not counting empty queues', () => {
    const { enqueue, dequeue, size } = shard({ queues_max: 2 });
    enqueue(A, 1, 'a');
    expect(dequeue(B, 1000, 'b').outcome).to.equal(PENDING);
    expect(answer(enqueue(A, 1, 'c').outcome)).to.equal('QUEUE_LIMIT');
    expect(answer(dequeue(B, 1000, 'c').outcome)).to.equal('QUEUE_LIMIT');
    expect(message(dequeue(B, 0, 'c').outcome), 'a non-waiting dequeue creates no queue').to.equal(null);
    expect(size('c')).to.equal(0);
    expect(answer(enqueue(A, 2, 'a').outcome), 'queue a already exists').to.equal(2);
    expect(settled(enqueue(A, 1, 'b')), 'queue b already exists').to.deep.equal([[B, 1, [1, 1]]]);
    expect(answer(enqueue(A, 1, 'c').outcome)).to.equal(1);
    expect(answer(enqueue(A, 2, 'b').outcome)).to.equal('QUEUE_LIMIT');
    dequeue(A, 0, 'c');
    expect(answer(enqueue(A, 2, 'b').outcome)).to.equal(2);
  });

  it('enforces per-queue limits and a combined limit for the shard', () => {
    const { enqueue, dequeue } = shard({ messages_max: 2, bytes_max: 100, waiters_max: 2, full_queues_max: 2 });
    for (const name of ['a', 'a', 'b']) expect(answer(enqueue(A, 1, name).outcome)).to.be.a('number');
    expect(refused(enqueue(A, 1, 'a').outcome)).to.equal('queue a is full (maximum: 2 messages)');
    enqueue(A, 1, 'c');
    expect(refused(enqueue(A, 1, 'b').outcome)).to.equal(
      'the queues of this shard have reached their combined limit of messages or bytes',
    );
    dequeue(A, 0, 'a');
    expect(answer(enqueue(A, 'x'.repeat(80), 'd').outcome)).to.equal(1);
    for (const name of ['a', 'b']) dequeue(A, 0, name);
    expect(answer(enqueue(A, 'x'.repeat(80), 'e').outcome)).to.equal(1);
    expect(refused(enqueue(A, 'x'.repeat(50), 'b').outcome)).to.contain('combined limit');
    for (const name of ['f', 'f', 'g', 'g']) expect(dequeue(B, 1000, name).outcome, name).to.equal(PENDING);
    expect(answer(dequeue(B, 1000, 'h').outcome)).to.equal('WAIT_LIMIT');
  });

  it('rejects queue names with control characters', () => {
    const { enqueue, dequeue, size } = shard();
    for (const name of ['a\n', '\u202e', '\0']) {
      expect([enqueue(A, 1, name), dequeue(A, 0, name)].map(({ outcome }) => answer(outcome))).to.deep.equal([
        'INVALID',
        'INVALID',
      ]);
      expect(size(name)).to.equal('INVALID');
    }
    expect(answer(enqueue(A, 1, 'Grüße {1}/ß').outcome)).to.equal(1);
  });
});
