/**
 * Tests work queues: a message is delivered to one worker at a time, removed once acknowledged, and never lost if a
 * worker fails.
 */
import { expect } from 'chai';
import { writeDeliveries } from '../../../../../node/engine/fast-codec.js';
import { RULES_V3, RULES_V5 } from '../../../../../node/engine/rules.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { backoffDelay } from '../../../../../node/services/queues/delivery/backoff.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { QUEUE_DEFAULTS } from '../../../../../protocol/schema/services/queues/queue-settings.js';
import {
  createQueueShard,
  decodeDeliveries,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { responseOf, TestReplica, VERSION_OF_0_1_0 } from '../../../../support/services/test-replica.js';
import { patch } from '../../../../support/stub.js';

describe('a work queue', () => {
  it('redelivers a message after its visibility timeout until a worker acknowledges it', () => {
    const { replica, produce, consume, ack, states } = createQueueShard();
    expect(produce({ id: 7 })).to.deep.equal([[1, false]]);
    expect(consume(WORKER_A)).to.deep.equal([[1, { id: 7 }, 1, 0]]);
    expect(consume(WORKER_B), 'the message is in flight with Ann').to.deep.equal([]);
    replica.advance(29_999);
    expect(states()).to.deep.equal([0, 0, 1, 0]);
    replica.advance(1);
    expect(consume(WORKER_B), 'the same message, delivery 2, after one failure').to.deep.equal([[1, { id: 7 }, 2, 1]]);
    expect(ack(WORKER_B, 1, 2)).to.deep.equal([[0, 2]]);
    replica.advance(1_000_000);
    expect(consume(WORKER_A)).to.deep.equal([]);
    expect(states()).to.deep.equal([0, 0, 0, 0]);
  });

  describe('acknowledgement', () => {
    it('succeeds within the visibility timeout', () => {
      const { produce, consume, ack } = createQueueShard();
      produce('a');
      consume(WORKER_A);
      expect(ack(WORKER_A, 1, 1)).to.deep.equal([[0, 1]]);
    });

    it('succeeds with the status "late" and removes a message that timed out but was not yet redelivered', () => {
      const { replica, produce, consume, ack, states } = createQueueShard();
      produce('a');
      consume(WORKER_A);
      replica.advance(30_000);
      expect(ack(WORKER_A, 1, 1)).to.deep.equal([[1, 1]]);
      expect(states()).to.deep.equal([0, 0, 0, 0]);
    });

    it('is rejected as stale if the message was redelivered to another worker', () => {
      const { replica, produce, consume, ack, ask, states } = createQueueShard();
      produce('a');
      consume(WORKER_A);
      replica.advance(30_000);
      consume(WORKER_B);
      expect(ack(WORKER_A, 1, 1)).to.deep.equal([[2, 2]]);
      expect(ask(WORKER_A, 'queue.extend', [1, 1, 0])).to.equal('STALE_RECEIPT');
      expect(states()).to.deep.equal([0, 0, 1, 0]);
      expect(ack(WORKER_B, 1, 2)).to.deep.equal([[0, 2]]);
    });

    it('succeeds with the status "late" if the message was already acknowledged', () => {
      const { produce, consume, ack } = createQueueShard();
      produce('a');
      consume(WORKER_A);
      ack(WORKER_A, 1, 1);
      expect(ack(WORKER_A, 1, 1)).to.deep.equal([[1, 1]]);
    });

    it('reports an unknown receipt for a message that was never delivered', () => {
      const { produce, ack, states } = createQueueShard();
      produce('a');
      expect(ack(WORKER_A, 1, 1), 'the message was never delivered').to.deep.equal([[3, 0]]);
      expect(ack(WORKER_A, 99, 1)).to.deep.equal([[3, 1]]);
      expect(states()).to.deep.equal([1, 0, 0, 0]);
    });
  });

  it('retries a failed message with exponential backoff, and dead-letters it after five failures', () => {
    const { replica, produce, consume, nack, ask, states } = createQueueShard();
    produce('poison');
    for (let failures = 1; failures < 5; failures++) {
      expect(consume(WORKER_A)).to.deep.equal([[1, 'poison', failures, failures - 1]]);
      const [state, ms] = nack(WORKER_A, 1, failures) as [string, number];
      expect(state).to.equal('delayed');
      expect(ms).to.equal(backoffDelay(QUEUE_DEFAULTS, 'jobs', 1, failures));
      expect(ms).to.be.within(2 ** (failures - 1) * 500, 2 ** (failures - 1) * 1000);
      replica.advance(ms - 1);
      expect(consume(WORKER_A)).to.deep.equal([]);
      replica.advance(1);
    }
    consume(WORKER_A);
    expect(nack(WORKER_A, 1, 5)).to.deep.equal(['dead', 0]);
    expect(consume(WORKER_A)).to.deep.equal([]);
    expect(states()).to.deep.equal([0, 0, 0, 1]);
    expect(ask(PRODUCER, 'queue.redrive_page', [0, null])).to.deep.equal([1, null]);
    expect(consume(WORKER_A), 'the redrive resets the failure count').to.deep.equal([[1, 'poison', 6, 0]]);
  });

  it('does not count a released message as a failure', () => {
    const { produce, consume, nack } = createQueueShard();
    produce('a');
    for (let delivery = 1; delivery <= 9; delivery++) {
      expect(consume(WORKER_A)).to.deep.equal([[1, 'a', delivery, 0]]);
      expect(nack(WORKER_A, 1, delivery, null, true)).to.deep.equal(['ready', 0]);
    }
    consume(WORKER_A);
    expect(nack(WORKER_A, 1, 10, 500, true)).to.deep.equal(['delayed', 500]);
  });

  it('extends the visibility timeout, even after it expired if the message was not redelivered', () => {
    const { replica, produce, consume, ask, ack } = createQueueShard();
    produce('a');
    consume(WORKER_A, 1, 1000);
    replica.advance(999);
    expect(ask(WORKER_A, 'queue.extend', [1, 1, 5000])).to.equal(5000);
    replica.advance(4999);
    expect(consume(WORKER_B)).to.deep.equal([]);
    replica.advance(1);
    expect(ask(WORKER_A, 'queue.extend', [1, 1, 0])).to.equal(30_000);
    expect(consume(WORKER_B)).to.deep.equal([]);
    expect(ack(WORKER_A, 1, 1)).to.deep.equal([[0, 1]]);
  });

  it('dead-letters a rejected message and stores the reason', () => {
    const { replica, produce, consume, ask, states } = createQueueShard();
    produce('a');
    consume(WORKER_A);
    expect(ask(WORKER_A, 'queue.reject', [1, 1, 'no such customer'])).to.equal('dead');
    expect(states()).to.deep.equal([0, 0, 0, 1]);
    expect(replica.query('queue.peek', ['dead', 9, 0, 10], 'jobs')).to.deep.equal([
      [1, 'dead', encode('a'), 1, 0, 0, 'no such customer', 4],
    ]);
  });

  it("keeps a job's last error and stack trace during its retries and as a dead letter, until it is redriven", () => {
    const { replica, produce, consume, ask } = createQueueShard();
    produce('a');
    const failureDetails = () => [
      (replica.query('queue.peek', ['', 9, 0, 1], 'jobs') as unknown[][]).map(([, state, , , , , reason]) => [
        state,
        reason,
      ]),
      replica.query('queue.stacks', [[1, 99]], 'jobs'),
    ];
    for (let delivery = 1; delivery <= 5; delivery++) {
      consume(WORKER_A);
      ask(WORKER_A, 'queue.fail', [1, delivery, 0, `no file ${delivery}`, `at line ${delivery}`]);
      if (delivery < 5)
        expect(failureDetails()).to.deep.equal([[['ready', `no file ${delivery}`]], [`at line ${delivery}`, '']]);
    }
    expect(failureDetails()).to.deep.equal([[['dead', 'no file 5']], ['at line 5', '']]);
    ask(PRODUCER, 'queue.redrive_page', [0, null]);
    expect(failureDetails()).to.deep.equal([[['ready', '']], ['', '']]);
  });

  it('keeps no error of a job that waits for a retry under the rules of release 0.2.0', () => {
    const { replica, produce, consume, ask } = createQueueShard({}, RULES_V3);
    produce('a');
    consume(WORKER_A);
    ask(WORKER_A, 'queue.fail', [1, 1, 0, 'no file', 'at line 1']);
    expect(replica.query('queue.look', ['', 9, 0, 1], 'jobs')).to.deep.equal([
      [1, 'ready', encode('a'), 1, 1, 0, '', 4],
    ]);
    expect(replica.query('queue.stacks', [[1]], 'jobs')).to.deep.equal(['']);
  });

  it('records a reason for a dead letter that timed out or whose worker died', () => {
    const { replica, produce, consume, ask, end } = createQueueShard();
    ask(PRODUCER, 'queue.configure', [[['max_deliver', 1]]]);
    produce('slow');
    consume(WORKER_A, 1, 1000);
    replica.advance(1000);
    produce('deadly');
    consume(WORKER_A);
    end(WORKER_A);
    const rows = replica.query('queue.peek', ['dead', 9, 0, 9], 'jobs') as unknown[][];
    expect(rows.map(([, , , , , , reason]) => reason)).to.deep.equal([
      'the visibility timeout expired before the worker acknowledged the message',
      "the worker's session ended while this was its only message in flight",
    ]);
  });

  it('records a reason for a dead letter that timed out or whose worker died, in the words of release 0.2.0', () => {
    const { replica, produce, consume, ask, end } = createQueueShard({}, RULES_V3);
    ask(PRODUCER, 'queue.set', [null, 1, null, null, null]);
    produce('slow');
    consume(WORKER_A, 1, 1000);
    replica.advance(1000);
    produce('deadly');
    consume(WORKER_A);
    end(WORKER_A);
    const rows = replica.query('queue.look', ['dead', 9, 0, 9], 'jobs') as unknown[][];
    expect(rows.map(([, , , , , , reason]) => reason)).to.deep.equal([
      'its worker did not say in time what became of it',
      'the session of its worker ended, which had nothing else',
    ]);
  });

  it("redelivers a message soon after its worker's session ends, and counts a failure", () => {
    const { replica, produce, consume, end } = createQueueShard();
    produce('a');
    consume(WORKER_A);
    end(WORKER_A);
    replica.advance(1000);
    expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 1]]);
  });

  it("redelivers a message when its worker's session ends, even if the worker extended it after its timeout", () => {
    const { replica, produce, consume, ask, end } = createQueueShard();
    produce('a');
    consume(WORKER_A, 1, 1000);
    replica.advance(1000);
    expect(ask(WORKER_A, 'queue.extend', [1, 1, 5000])).to.equal(5000);
    end(WORKER_A);
    replica.advance(1000);
    expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 2]]);
  });

  it('requeues a message without a failure if the worker never received it', () => {
    const { replica, produce, consume } = createQueueShard();
    produce('a');
    const deliveries = replica.run(WORKER_A, 1, 'queue.consume', [1, 0, 0, false], { name: 'jobs' });
    expect(decodeDeliveries(deliveries.outcome)).to.deep.equal([[1, 'a', 1, 0]]);
    const retry = replica.run(WORKER_A, 1, 'queue.consume', [1, 0, 0, false], { name: 'jobs' });
    expect(decodeDeliveries(retry.outcome), 'a retry after a lost response').to.deep.equal([[1, 'a', 1, 0]]);
    expect(responseOf(replica.run(WORKER_A, 1, 'lane.void', []).outcome), 'the client cancels the command').to.equal(
      'VOID',
    );
    expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 0]]);
  });

  it("serves waiting workers in FIFO order, up to each worker's requested count", () => {
    const { run, produce, ask } = createQueueShard();
    expect(ask(WORKER_A, 'queue.consume', [5, 1000, 0, false])).to.equal('PENDING');
    expect(ask(WORKER_B, 'queue.consume', [5, 1000, 0, false])).to.equal('PENDING');
    const two = [0, 1].map((i) => [encode(i), 0, 4, '', 0] as [Buffer, number, number, string, number]);
    expect(servedWaiters(run(PRODUCER, 'queue.produce', [two, 0]))).to.deep.equal([
      [
        WORKER_A,
        [
          [1, 0, 1, 0],
          [2, 1, 1, 0],
        ],
      ],
    ]);
    expect(servedWaiters(run(PRODUCER, 'queue.enqueue', [encode(2)]))).to.deep.equal([[WORKER_B, [[3, 2, 1, 0]]]]);
    produce(3);
    expect(ask(WORKER_A, 'queue.size', [])).to.equal('INVALID');
  });

  it('returns no messages when the wait times out', () => {
    const { replica, ask } = createQueueShard();
    ask(WORKER_A, 'queue.consume', [5, 1000, 0, false]);
    expect(servedWaiters(replica.advance(1000))).to.deep.equal([[WORKER_A, []]]);
  });

  it('deletes auto-acknowledged messages once the response is confirmed, and otherwise redelivers them', () => {
    const { produce, run, consume, end, states } = createQueueShard();
    for (const value of ['a', 'b', 'c']) produce(value);
    expect(decodeDeliveries(run(WORKER_A, 'queue.consume', [2, 0, 0, true]).outcome)).to.deep.equal([
      [1, 'a', 1, 0],
      [2, 'b', 1, 0],
    ]);
    run(WORKER_A, 'queue.consume', [1, 0, 0, true]);
    expect(states(), 'the second command has confirmed the first').to.deep.equal([0, 0, 1, 0]);
    end(WORKER_A);
    expect(consume(WORKER_B, 9)).to.deep.equal([[3, 'c', 2, 0]]);
  });

  it('delivers by priority, and in FIFO order within a priority', () => {
    const { produce, consume, replica, ask } = createQueueShard();
    const priorities = [4, 0, 9, 4, 9];
    for (const priority of priorities) produce(priority, { priority });
    ask(PRODUCER, 'queue.enqueue', [encode('plain')]);
    expect((replica.query('queue.peek', ['', 9, 3, 2], 'jobs') as unknown[][]).map(([id]) => id)).to.deep.equal([5, 1]);
    expect((consume(WORKER_A, 9) as unknown[][]).map(([id]) => id)).to.deep.equal([3, 5, 1, 4, 6, 2]);
    expect(produce('x', { priority: 10 })).to.equal('INVALID');
  });

  it('holds back delayed messages, and drops messages that expire before delivery', () => {
    const { replica, produce, consume, states } = createQueueShard();
    produce('later', { delay_ms: 5000 });
    produce('soon', { expire_ms: 1000 });
    produce('kept', { expire_ms: 1000 });
    expect(states()).to.deep.equal([2, 1, 0, 0]);
    expect(consume(WORKER_A)).to.deep.equal([[2, 'soon', 1, 0]]);
    replica.advance(1000);
    expect(states(), 'a message that was delivered in time does not expire').to.deep.equal([0, 1, 1, 0]);
    replica.advance(4000);
    expect(consume(WORKER_B)).to.deep.equal([[1, 'later', 1, 0]]);
  });

  it('produces a recurring message at each interval until it is removed', () => {
    const { replica, produce, consume, ask, states } = createQueueShard();
    expect(produce('tick', { every_ms: 60_000, dedup: 'cron' })).to.deep.equal([[1, false]]);
    expect(states()).to.deep.equal([0, 1, 0, 0]);
    replica.advance(60_000);
    replica.advance(60_000);
    expect(consume(WORKER_A, 9)).to.deep.equal([
      [2, 'tick', 1, 0],
      [3, 'tick', 1, 0],
    ]);
    replica.advance(600_000);
    expect(produce('tick', { every_ms: 60_000, dedup: 'cron' }), 'the recurring message is deduplicated').to.deep.equal(
      [[1, true]],
    );
    expect(ask(PRODUCER, 'queue.discard', [1])).to.equal('delayed');
    ask(PRODUCER, 'queue.clear', ['', 0]);
    replica.advance(60_000);
    expect(states()).to.deep.equal([0, 0, 0, 0]);
    expect(produce('tick', { every_ms: 60_000, dedup: 'cron' })).to.deep.equal([[5, false]]);
  });

  it('enforces the concurrency limit across all workers, and delivers nothing while paused', () => {
    const { run, ask, produce, consume, states } = createQueueShard();
    for (let i = 1; i <= 5; i++) produce(i);
    expect(ask(PRODUCER, 'queue.configure', [[['concurrency', 2]]])).to.deep.include(['concurrency', 2]);
    expect(consume(WORKER_A, 9)).to.have.length(2);
    expect(consume(WORKER_B, 9)).to.deep.equal([]);
    expect(ask(WORKER_B, 'queue.consume', [9, 1000, 0, false])).to.equal('PENDING');
    expect(servedWaiters(run(WORKER_A, 'queue.ack', [[[1, 1]], []])), 'the ack frees one slot').to.deep.equal([
      [WORKER_B, [[3, 3, 1, 0]]],
    ]);
    ask(PRODUCER, 'queue.configure', [[['paused', true]]]);
    ask(WORKER_B, 'queue.consume', [9, 1000, 0, false]);
    expect(servedWaiters(run(WORKER_A, 'queue.ack', [[[2, 1]], []]))).to.deep.equal([]);
    expect(ask(PRODUCER, 'queue.dequeue', [0])).to.equal(null);
    expect(servedWaiters(run(PRODUCER, 'queue.configure', [[['paused', false]]]))).to.deep.equal([
      [WORKER_B, [[4, 4, 1, 0]]],
    ]);
    expect(states()).to.deep.equal([1, 0, 2, 0]);
  });

  for (const [title, rules, perSecond_min, perSecond_max] of [
    [
      'spreads deliveries evenly under a rate limit, and serves waiters as soon as the limit allows',
      NEWEST_ENTRY_VERSION,
      18,
      20,
    ],
    ['can exceed a rate limit by its burst under the rules of release 0.2.0', RULES_V3, 19, 22],
  ] as const)
    it(title, () => {
      const { replica, ask, run, ack, produce } = createQueueShard({}, rules);
      const setRate = (rate: number) =>
        rules === RULES_V3
          ? expect(ask(PRODUCER, 'queue.rate', [rate])).to.equal(rate)
          : expect(ask(PRODUCER, 'queue.configure', [[['rate', rate]]])).to.deep.include(['rate', rate]);
      for (let i = 1; i <= 100; i++) produce(i);
      setRate(20);
      const deliveries: number[] = [];
      const startTime = replica.time;
      const recordDeliveries = (values: unknown) => {
        for (const [id] of values as [number][]) {
          deliveries.push(replica.time - startTime);
          ack(WORKER_A, id, 1);
        }
      };
      for (let isWaiting = false; deliveries.length < 60;) {
        if (!isWaiting) {
          const { outcome } = run(WORKER_A, 'queue.consume', [5, 60_000, 0, false]);
          isWaiting = outcome?.form === 'pending';
          if (!isWaiting) recordDeliveries(decodeDeliveries(outcome));
          continue;
        }
        // The shard's own deadline triggers the next delivery.
        const [settledWaiters] = servedWaiters(replica.advance(replica.machine.deadline() - replica.time)) as [
          number,
          unknown,
        ][];
        if (settledWaiters === undefined) continue;
        isWaiting = false;
        recordDeliveries(settledWaiters[1]);
      }
      for (let from = 0; from < 2000; from += 50)
        expect(
          deliveries.filter((time) => time >= from && time < from + 1000).length,
          `from ${from} ms on`,
        ).to.be.within(perSecond_min, perSecond_max);
      expect(deliveries[2]).to.equal(0);
      setRate(0);
      expect(run(WORKER_A, 'queue.consume', [40, 0, 0, false]).outcome).to.have.property('form', 'result');
    });

  describe('with message groups', () => {
    /** Creates a test queue whose `produce` uses the first letter of each message name (`a1`) as the message group. */
    function createGroupedQueue() {
      const jobs = createQueueShard();
      const produce = (...names: string[]) => {
        for (const name of names) jobs.ask(PRODUCER, 'queue.line', [name[0] ?? '', [[encode(name), 0, 4, '', 0]]]);
      };
      const take = (session = WORKER_A) => (jobs.consume(session, 9) as unknown[][]).map(([, name]) => name);
      return { ...jobs, produce, take };
    }

    it('delivers one message per group at a time, in order', () => {
      const { produce, take, ack, run, ask } = createGroupedQueue();
      produce('a1', 'a2', 'b1', 'a3', 'b2');
      expect(take()).to.deep.equal(['a1', 'b1']);
      expect(take(WORKER_B)).to.deep.equal([]);
      ack(WORKER_A, 3, 1);
      expect(take(WORKER_B)).to.deep.equal(['b2']);
      expect(ask(WORKER_B, 'queue.consume', [1, 1000, 0, false])).to.equal('PENDING');
      expect(
        servedWaiters(run(WORKER_A, 'queue.ack', [[[1, 1]], []])),
        'a waiting worker gets the next message immediately',
      ).to.deep.equal([[WORKER_B, [[2, 'a2', 1, 0]]]]);
    });

    it('blocks a group while its first message is retried, and continues once it is dead-lettered', () => {
      const { produce, take, nack, replica, ask, ack, states } = createGroupedQueue();
      produce('a1', 'a2', 'a3');
      take();
      nack(WORKER_A, 1, 1, 1000);
      expect(take()).to.deep.equal([]);
      replica.advance(1000);
      expect(take()).to.deep.equal(['a1']);
      ask(WORKER_A, 'queue.reject', [1, 2, '']);
      expect(take()).to.deep.equal(['a2']);
      ask(PRODUCER, 'queue.redrive_page', [0, null]);
      expect(states(), 'the redriven message also has to wait').to.deep.equal([0, 2, 1, 0]);
      ack(WORKER_A, 2, 1);
      expect(take()).to.deep.equal(['a1']);
      expect(ask(PRODUCER, 'queue.discard', [1])).to.equal('taken');
      expect(take(), 'the handler of the removed message can still be running').to.deep.equal([]);
      ack(WORKER_A, 1, 3);
      expect(take()).to.deep.equal(['a3']);
      ack(WORKER_A, 3, 1);
      produce('a4');
      expect(take(), 'the emptied group accepts new messages').to.deep.equal(['a4']);
    });

    it('delivers a message group in order to all waiting auto-ack consumers once its in-flight message is acked', () => {
      const { produce, run, ask, ack, take } = createGroupedQueue();
      produce('a1', 'a2', 'a3', 'a4');
      expect(take()).to.deep.equal(['a1']);
      for (const session of [WORKER_B, PRODUCER]) expect(ask(session, 'queue.take', [1000])).to.equal('PENDING');
      const settledWaiters = run(WORKER_A, 'queue.ack', [[[1, 1]], []]).settled;
      expect(settledWaiters.map(({ session, outcome }) => [session, responseOf(outcome)])).to.deep.equal([
        [WORKER_B, [2, encode('a2')]],
        [PRODUCER, [3, encode('a3')]],
      ]);
      expect(decodeDeliveries(run(WORKER_A, 'queue.consume', [9, 0, 0, true]).outcome)).to.deep.equal([
        [4, 'a4', 1, 0],
      ]);
      expect(ack(WORKER_A, 4, 1)).to.have.length(1);
    });

    it('keeps group order after a restart', () => {
      const { produce, take, tables, replica } = createGroupedQueue();
      produce('a1', 'a2');
      take();
      const copies = new Tables();
      const copy = new TestReplica(createShardMachine('s0', copies));
      loadRows(rowsOf(tables), copies);
      copy.machine.onRestored(replica.time);
      patch(copy, { time: replica.time, index: replica.index });
      for (const target of [replica, copy]) target.run(WORKER_A, 3, 'queue.ack', [[[1, 1]], []], { name: 'jobs' });
      expect(copy.query('queue.peek', ['', 9, 0, 9], 'jobs')).to.deep.equal([
        [2, 'ready', encode('a2'), 0, 0, 0, '', 4],
      ]);
      expect(copy.machine.fingerprint()).to.equal(replica.machine.fingerprint());
    });
  });

  it('acknowledges a message and produces its follow-up messages atomically', () => {
    const { ask, produce, consume, states } = createQueueShard({ messages_max: 2 });
    const ack = (id: number, ...to: string[]) =>
      ask(WORKER_A, 'queue.ack', [[[id, 1]], to.map((name) => [name, encode('result'), 0, 4] as const)]);
    produce('a');
    consume(WORKER_A);
    expect(ack(1, 'done', 'done', 'done')).to.equal('QUEUE_FULL');
    expect(ack(1, 'done', '\n')).to.equal('INVALID');
    expect(ack(2, 'done')).to.equal('NOT_FOUND');
    expect([states(), states('done')]).to.deep.equal([
      [0, 0, 1, 0],
      [0, 0, 0, 0],
    ]);
    expect(ack(1, 'done', 'done')).to.deep.equal([[0, 1]]);
    expect([states(), states('done')]).to.deep.equal([
      [0, 0, 0, 0],
      [2, 0, 0, 0],
    ]);
  });

  it('produces no follow-up message for a message that was already acknowledged', () => {
    const { replica, ask, produce, consume, states } = createQueueShard();
    const ack = (session: number, delivery: number) =>
      ask(session, 'queue.ack', [[[1, delivery]], [['done', encode('result'), 0, 4]]]);
    produce('a');
    consume(WORKER_A);
    replica.advance(30_000);
    consume(WORKER_B);
    expect(ack(WORKER_B, 2)).to.deep.equal([[0, 2]]);
    expect([ack(WORKER_A, 1), ack(WORKER_B, 2)]).to.deep.equal(['NOT_FOUND', 'NOT_FOUND']);
    expect(states('done')).to.deep.equal([1, 0, 0, 0]);
  });

  it("measures a delayed message's expiry from the end of its delay", () => {
    const { replica, produce, states } = createQueueShard();
    produce('in an hour, for a minute', { delay_ms: 3_600_000, expire_ms: 60_000 });
    replica.advance(3_600_000);
    expect(states()).to.deep.equal([1, 0, 0, 0]);
    replica.advance(59_999);
    expect(states()).to.deep.equal([1, 0, 0, 0]);
    replica.advance(1);
    expect(states()).to.deep.equal([0, 0, 0, 0]);
  });

  it('never expires a message that was delivered to a worker', () => {
    const { replica, produce, consume, nack, end, states } = createQueueShard();
    for (const value of ['failed', 'released', 'timed out', 'worker died']) produce(value, { expire_ms: 1000 });
    consume(WORKER_A, 2);
    consume(WORKER_A, 1, 1500);
    consume(WORKER_B);
    replica.advance(2000);
    expect(nack(WORKER_A, 1, 1)).to.deep.equal(['delayed', backoffDelay(QUEUE_DEFAULTS, 'jobs', 1, 1)]);
    expect(nack(WORKER_A, 2, 1, null, true)).to.deep.equal(['ready', 0]);
    end(WORKER_B);
    replica.advance(2000);
    replica.advance(60_000);
    expect(states()).to.deep.equal([4, 0, 0, 0]);
  });

  it('expires a message whose delivery never reached the worker', () => {
    const { replica, run, produce, ask, states } = createQueueShard();
    produce('a', { expire_ms: 1000 });
    const { outcome } = run(WORKER_A, 'queue.consume', [1, 0, 0, false]);
    expect(decodeDeliveries(outcome)).to.have.length(1);
    replica.advance(2000);
    replica.run(WORKER_A, 1, 'lane.void', [], { confirmed: 0 });
    expect(states()).to.deep.equal([0, 0, 0, 0]);
    expect(ask(WORKER_B, 'queue.ack', [[[1, 1]], []])).to.deep.equal([[1, 1]]);
  });

  it('rejects extending a timed-out delivery if the queue is at its concurrency limit', () => {
    const { replica, ask, produce, consume, states } = createQueueShard();
    for (const priority of [4, 9]) produce(priority, { priority });
    consume(WORKER_A, 2, 1000);
    ask(PRODUCER, 'queue.configure', [[['concurrency', 1]]]);
    expect(ask(WORKER_A, 'queue.extend', [1, 1, 5000]), 'the worker still has the message').to.equal(5000);
    replica.advance(1000);
    expect(ask(WORKER_A, 'queue.extend', [2, 1, 5000])).to.equal('STALE_RECEIPT');
    expect(states()).to.deep.equal([1, 0, 1, 0]);
  });

  describe('at its message limit', () => {
    const addDeadLetters = (jobs: ReturnType<typeof createQueueShard>, count: number) => {
      for (let i = 0; i < count; i++) {
        jobs.produce(i);
        const [[id, , delivery]] = jobs.consume(WORKER_A) as [[number, unknown, number]];
        expect(jobs.ask(WORKER_A, 'queue.reject', [id, delivery, ''])).to.equal('dead');
      }
    };

    it('does not count dead letters toward the limit, except when they are redriven', () => {
      const jobs = createQueueShard({ messages_max: 2 });
      addDeadLetters(jobs, 2);
      for (const value of ['a', 'b']) expect(jobs.produce(value)).to.be.an('array');
      expect(jobs.produce('c')).to.equal('QUEUE_FULL');
      expect(jobs.ask(PRODUCER, 'queue.redrive_page', [0, null]), 'the redrive would exceed the limit').to.equal(
        'QUEUE_FULL',
      );
      jobs.consume(WORKER_B);
      jobs.ack(WORKER_B, 3, 1);
      expect(jobs.ask(PRODUCER, 'queue.redrive_page', [0, null]), 'one dead letter fits').to.deep.equal([1, [4, 1, 4]]);
      expect(jobs.states()).to.deep.equal([2, 0, 0, 1]);
    });

    it('dead-letters every accepted message, and rejects new ones at twice the limit', () => {
      const jobs = createQueueShard({ messages_max: 1 });
      addDeadLetters(jobs, 2);
      expect([jobs.states(), jobs.produce('a')]).to.deep.equal([[0, 0, 0, 2], 'QUEUE_FULL']);
    });

    it('keeps retrying a failed message if the dead-letter queue is full under rules 5', () => {
      const jobs = createQueueShard({ messages_max: 1 }, RULES_V5);
      addDeadLetters(jobs, 1);
      jobs.produce('a');
      jobs.ask(PRODUCER, 'queue.configure', [[['max_deliver', 1]]]);
      jobs.consume(WORKER_A);
      expect(jobs.ask(WORKER_A, 'queue.reject', [2, 1, ''])).to.equal('QUEUE_FULL');
      expect(jobs.nack(WORKER_A, 2, 1, 500)).to.deep.equal(['delayed', 500]);
    });

    it('counts dead letters toward the limit under the rules of release 0.1.0', () => {
      const jobs = createQueueShard({ messages_max: 1 }, VERSION_OF_0_1_0);
      addDeadLetters(jobs, 1);
      expect(jobs.produce('a')).to.equal('QUEUE_FULL');
    });
  });

  it('counts messages with equal deduplication IDs toward the limit if deduplication is disabled', () => {
    const { ask, states } = createQueueShard({ messages_max: 2 });
    ask(PRODUCER, 'queue.configure', [[['dedup_window_ms', 0]]]);
    const duplicates: ArgumentOf<'queue.produce'> = [[1, 2, 3].map(() => [encode('a'), 0, 4, 'order-7', 0]), 0];
    expect(ask(PRODUCER, 'queue.produce', duplicates)).to.equal('QUEUE_FULL');
    expect(states()).to.deep.equal([0, 0, 0, 0]);
  });

  it("counts as one queue toward the shard's queue limit, even if it has both messages and waiters", () => {
    const { replica, ask, produce, consume } = createQueueShard({ queues_max: 2 });
    produce('a');
    consume(WORKER_A);
    expect(ask(WORKER_B, 'queue.consume', [1, 1000, 0, false])).to.equal('PENDING');
    expect(replica.machine.resourceUsage().queues).to.deep.equal({ held: 1, limit: 2 });
    expect(ask(PRODUCER, 'queue.enqueue', [encode('b')], 'second')).to.equal(1);
    expect(ask(PRODUCER, 'queue.enqueue', [encode('c')], 'third')).to.equal('QUEUE_LIMIT');
  });

  it('records the wait time of each delivery and the processing time of each message', () => {
    const { replica, counts, produce, consume, ack, nack } = createQueueShard();
    produce('a');
    produce('later', { delay_ms: 3000 });
    replica.advance(2000);
    consume(WORKER_A);
    nack(WORKER_A, 1, 1, 0);
    replica.advance(500);
    consume(WORKER_A);
    replica.advance(500);
    replica.advance(6500);
    ack(WORKER_A, 1, 2);
    consume(WORKER_A);
    const { waitTimes, processingTimes } = counts.latencies;
    expect([waitTimes.count, waitTimes.sum], 'waits of 2 s, 0.5 s, and 6.5 s after the delay').to.deep.equal([3, 9]);
    expect([processingTimes.count, processingTimes.sum]).to.deep.equal([1, 7]);
  });

  it('supports peeking, removing a message, and purging by state', () => {
    const { replica, produce, consume, ask, states } = createQueueShard();
    for (let i = 1; i <= 4; i++) produce(i, { delay_ms: i === 4 ? 9000 : 0 });
    consume(WORKER_A);
    replica.advance(2000);
    expect(replica.query('queue.list', ['*', '', 10])).to.deep.equal([
      ['jobs', 2, 1, 1, 0, 2000, 1, [1_000_000, 5, 30_000, 300_000, false], 0],
    ]);
    expect(replica.query('queue.peek', ['', 9, 0, 10], 'jobs')).to.deep.equal([
      [1, 'taken', encode(1), 1, 0, 28_000, '', 4],
      [2, 'ready', encode(2), 0, 0, 0, '', 4],
      [3, 'ready', encode(3), 0, 0, 0, '', 4],
      [4, 'delayed', encode(4), 0, 0, 7000, '', 4],
    ]);
    expect(ask(PRODUCER, 'queue.discard', [2])).to.equal('ready');
    expect(ask(PRODUCER, 'queue.discard', [2])).to.equal('NOT_FOUND');
    expect(ask(PRODUCER, 'queue.clear', ['delayed', 0])).to.deep.equal([1, 0]);
    expect(ask(PRODUCER, 'queue.clear', ['', 0])).to.deep.equal([1, 0]);
    expect(states(), 'the purge keeps in-flight messages').to.deep.equal([0, 0, 1, 0]);
  });

  it('lists a queue without its count of blocked messages under the rules of release 0.2.0', () => {
    const { replica, produce } = createQueueShard({}, RULES_V3);
    produce('a');
    expect(replica.query('queue.list', ['*', '', 10])).to.deep.equal([
      ['jobs', 1, 0, 0, 0, 0, 0, [1_000_000, 5, 30_000, 300_000, false]],
    ]);
  });

  it('rejects invalid arguments and requests that exceed a limit', () => {
    const { ask, produce } = createQueueShard({ dedup_bytes_max: 50, queues_max: 1 });
    expect(ask(WORKER_A, 'queue.consume', [0, 0, 0, false])).to.equal('INVALID');
    expect(ask(WORKER_A, 'queue.consume', [1, 0, 43_200_001, false])).to.equal('INVALID');
    expect(ask(PRODUCER, 'queue.configure', [[['max_deliver', 256]]])).to.equal('INVALID');
    produce(1, { dedup: 'a' });
    expect(produce(2, { dedup: 'b' })).to.equal('QUEUE_FULL');
    expect(ask(PRODUCER, 'queue.configure', [[['concurrency', 1]]])).to.be.an('array');
    expect(ask(PRODUCER, 'queue.configure', [[['concurrency', 1]]], 'other')).to.equal('QUEUE_LIMIT');
    for (const name of Object.keys(OPERATIONS) as OperationName[])
      if (name.startsWith('queue.') && OPERATIONS[name].kind === 'command')
        expect(ask(WORKER_A, name, ['?', '?', '?'] as never), name).to.equal('INVALID');
  });

  it('encodes deliveries on the fast path to the same bytes as the generic codec', () => {
    for (const count of [0, 1, 15, 16, 300]) {
      const list = Array.from({ length: count }, (_, i) => [i * 2 ** 25, Buffer.alloc(i), i, i % 7] as const);
      expect(writeDeliveries(list).equals(encode(list)), `${count} messages`).to.equal(true);
    }
  });
});
