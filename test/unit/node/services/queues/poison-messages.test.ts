/**
 * Tests redelivery after a worker dies. A delivery counts as failed only if the worker received it. If a worker dies
 * with several messages, only the poison message is dead-lettered.
 */
import { expect } from 'chai';
import {
  createQueueShard,
  decodeDeliveries,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';
import { VERSION_OF_0_1_0 } from '../../../../support/services/test-replica.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

describe('message redelivery', () => {
  describe('worker that dies before receiving the message', () => {
    it('counts no failure, even after several such deliveries', () => {
      const { replica, produce, ask, end, consume } = createQueueShard();
      const deadSessions = [21, 22, 23, 24, 25, 26, 27];
      for (const session of deadSessions) ask(session, 'queue.consume', [1, MINUTE_MS, 0, false]);
      produce('a');
      for (const session of deadSessions) {
        end(session);
        replica.advance(500);
      }
      expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 8, 0]]);
    });

    it('dead-letters the message after many such deaths, because some workers confirm receipt only after inspecting a message', () => {
      const { replica, produce, consumeUnconfirmed, end, states } = createQueueShard();
      produce('a');
      for (let session = 100; session < 125; session++) {
        expect(consumeUnconfirmed(session), `session ${session}`).to.have.length(1);
        end(session);
        replica.advance(1000);
      }
      expect(states()).to.deep.equal([0, 0, 0, 1]);
    });
  });

  describe('live worker that does not confirm receipt', () => {
    it('redelivers the message after at most 30 s without counting a failure', () => {
      const { replica, produce, consumeUnconfirmed, consume } = createQueueShard();
      produce('a');
      consumeUnconfirmed(WORKER_A, 1, 10 * MINUTE_MS);
      replica.advance(29_999);
      expect(consume(WORKER_B)).to.deep.equal([]);
      replica.advance(1);
      expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 0]]);
    });

    it('starts the requested visibility timeout when the worker confirms', () => {
      const { replica, produce, consumeUnconfirmed, confirm, consume } = createQueueShard();
      produce('a');
      consumeUnconfirmed(WORKER_A, 1, 10 * MINUTE_MS);
      replica.advance(20_000);
      confirm(WORKER_A);
      replica.advance(10 * MINUTE_MS - 1);
      expect(consume(WORKER_B)).to.deep.equal([]);
      replica.advance(1);
      expect(consume(WORKER_B), 'the timeout now counts as a failure').to.deep.equal([[1, 'a', 2, 1]]);
    });

    it('accepts a late confirmation unless another worker has the message', () => {
      const { replica, produce, consumeUnconfirmed, confirm, consume, ack } = createQueueShard();
      for (const value of ['a', 'b']) produce(value);
      consumeUnconfirmed(WORKER_A, 2);
      replica.advance(30_000);
      expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 0]]);
      confirm(WORKER_A);
      expect(consume(WORKER_B), 'Ann has the other message').to.deep.equal([]);
      expect([ack(WORKER_A, 1, 1), ack(WORKER_A, 2, 1)]).to.deep.equal([[[2, 2]], [[0, 1]]]);
    });

    it('responds to a retried consume command with only the messages that no other worker has received since', () => {
      const { replica, produce, consume } = createQueueShard();
      for (const value of ['a', 'b']) produce(value);
      const ask = () =>
        decodeDeliveries(replica.run(WORKER_A, 1, 'queue.consume', [2, 0, 0, false], { name: 'jobs' }).outcome);
      expect(ask()).to.have.length(2);
      replica.advance(30_000);
      consume(WORKER_B);
      expect(ask(), 'the response was lost, so Ann retries').to.deep.equal([[2, 'b', 1, 0]]);
      replica.run(WORKER_A, 2, 'queue.size', [], { confirmed: 1 });
      expect(consume(PRODUCER)).to.deep.equal([]);
    });

    it("ignores a confirmation that arrives after the worker's nack", () => {
      const { produce, ask, nack, confirm, consume } = createQueueShard();
      ask(WORKER_A, 'queue.consume', [1, MINUTE_MS, 0, false]);
      produce('a');
      expect(nack(WORKER_A, 1, 1, null, true)).to.deep.equal(['ready', 0]);
      confirm(WORKER_A, 1);
      expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 0]]);
    });
  });

  describe('worker that dies with several messages in flight', () => {
    /**
     * Runs up to `times` successive workers, each of which dies on receiving `poison`. Returns the values of the
     * completed messages.
     */
    function runWorkers(
      { replica, consume, ack, end }: ReturnType<typeof createQueueShard>,
      poison: string,
      times: number,
    ): unknown[] {
      const done: unknown[] = [];
      for (let session = 100; session < 100 + times; session++) {
        for (;;) {
          const deliveries = consume(session, 5) as [number, string, number, number][];
          if (deliveries.some(([, value]) => value === poison)) break;
          if (deliveries.length === 0 && replica.machine.deadline() === Number.POSITIVE_INFINITY) return done;
          if (deliveries.length === 0) replica.advance(100);
          for (const [id, value, delivery] of deliveries) {
            ack(session, id, delivery);
            done.push(value);
          }
        }
        end(session);
      }
      return done;
    }

    it('dead-letters only the poison message and completes the others', () => {
      const jobs = createQueueShard();
      for (const value of ['a', 'b', 'poison', 'c', 'd']) jobs.produce(value);
      expect(runWorkers(jobs, 'poison', 20)).to.have.members(['a', 'b', 'c', 'd']);
      expect(jobs.states()).to.deep.equal([0, 0, 0, 1]);
      expect(jobs.replica.query('queue.peek', ['dead', 9, 0, 9], 'jobs')).to.have.nested.property('[0][4]', 5);
    });

    it('redelivers each message alone, and gives its worker no other message for a minute', () => {
      const { replica, produce, consume, end, states } = createQueueShard();
      for (let i = 1; i <= 4; i++) produce(i);
      consume(WORKER_A, 2);
      end(WORKER_A);
      replica.advance(1000);
      expect(states(), 'the two quarantined messages count as delayed').to.deep.equal([2, 2, 0, 0]);
      expect(consume(WORKER_B, 9, HOUR_MS)).to.deep.equal([[1, 1, 2, 0]]);
      expect(consume(WORKER_B, 9)).to.deep.equal([]);
      replica.advance(MINUTE_MS);
      expect(consume(WORKER_B, 9)).to.deep.equal([
        [2, 2, 2, 0],
        [3, 3, 1, 0],
        [4, 4, 1, 0],
      ]);
    });

    it('redelivers a quarantined message in priority order', () => {
      const { replica, produce, consume, end } = createQueueShard();
      for (const value of ['a', 'b']) produce(value);
      consume(WORKER_A, 9);
      end(WORKER_A);
      replica.advance(1000);
      produce('urgent', { priority: 9 });
      produce('c');
      expect([consume(21), consume(22), consume(23), consume(24)]).to.deep.equal([
        [[3, 'urgent', 1, 0]],
        [[1, 'a', 2, 0]],
        [[2, 'b', 2, 0]],
        [[4, 'c', 1, 0]],
      ]);
    });

    it('withholds new messages from one busy worker until it can take the quarantined message, while other workers continue', () => {
      const { replica, run, produce, ask, consume, end } = createQueueShard();
      for (let i = 1; i <= 3; i++) produce(i);
      consume(WORKER_A);
      consume(WORKER_B);
      consume(PRODUCER);
      end(WORKER_A);
      for (const session of [WORKER_B, PRODUCER]) ask(session, 'queue.consume', [1, MINUTE_MS, 0, false]);
      replica.advance(1000);
      expect(servedWaiters(run(21, 'queue.enqueue', [Buffer.from([4])])), 'Ben is the first waiter').to.deep.equal([
        [PRODUCER, [[4, 4, 1, 0]]],
      ]);
      expect(servedWaiters(run(WORKER_B, 'queue.ack', [[[2, 1]], []]))).to.deep.equal([[WORKER_B, [[1, 1, 2, 1]]]]);
    });

    it('lengthens the quarantine each time, because a poison message may take long to crash its worker', () => {
      const { replica, produce, consume, end, states } = createQueueShard();
      for (const value of ['slow poison', 'b']) produce(value);
      const runWorkerUntilCrash = (session: number) => {
        expect(consume(session, 9, HOUR_MS)).to.have.length(1);
        replica.advance(2 * MINUTE_MS);
        const extra = consume(session, 9, HOUR_MS);
        end(session);
        replica.advance(1000);
        return extra;
      };
      consume(WORKER_A, 9);
      end(WORKER_A);
      replica.advance(1000);
      expect(runWorkerUntilCrash(21), 'the first quarantine ended after a minute').to.deep.equal([[2, 'b', 2, 0]]);
      for (const session of [22, 23, 24, 25, 26])
        expect(runWorkerUntilCrash(session), 'the next quarantine lasts four minutes').to.deep.equal([]);
      expect(states(), 'b has waited long enough to be ready for any worker').to.deep.equal([1, 0, 0, 1]);
    });

    it("ends a message's quarantine once a worker reports its outcome", () => {
      const { replica, produce, consume, nack, end } = createQueueShard();
      for (const value of ['a', 'b']) produce(value);
      consume(WORKER_A, 9);
      end(WORKER_A);
      replica.advance(1000);
      consume(WORKER_B, 9);
      nack(WORKER_B, 1, 2, 5000);
      expect(consume(WORKER_B, 9)).to.deep.equal([[2, 'b', 2, 0]]);
      nack(WORKER_B, 2, 2, 0);
      replica.advance(5000);
      expect(consume(WORKER_B, 9)).to.have.length(2);
    });

    it('counts a failure for every message under the rules of release 0.1.0', () => {
      const { produce, consume, end } = createQueueShard({}, VERSION_OF_0_1_0);
      for (const value of ['a', 'b']) produce(value);
      consume(WORKER_A, 2);
      end(WORKER_A);
      expect(consume(WORKER_B, 9)).to.deep.equal([
        [1, 'a', 2, 1],
        [2, 'b', 2, 1],
      ]);
    });
  });
});
