/** What becomes of messages whose workers die: nobody is blamed for what he never had, and of several only the one that kills its workers. */
import { expect } from 'chai';
import { ANN, BEN, P, served, shard, values } from './work-shard.js';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

describe('message redelivery', () => {
  describe('worker that dies before receiving the message', () => {
    it('counts no failure, even after several such deliveries', () => {
      const { replica, produce, ask, end, consume } = shard();
      const dead = [21, 22, 23, 24, 25, 26, 27];
      for (const session of dead) ask(session, 'queue.consume', [1, MINUTE, 0, false]);
      produce('a');
      for (const session of dead) {
        end(session);
        replica.wait(500);
      }
      expect(consume(BEN)).to.deep.equal([[1, 'a', 8, 0]]);
    });

    it('dead-letters the message if this happens too often, because some workers confirm only after inspecting a message', () => {
      const { replica, produce, given, end, states } = shard();
      produce('a');
      for (let session = 100; session < 125; session++) {
        expect(given(session), `session ${session}`).to.have.length(1);
        end(session);
        replica.wait(1000);
      }
      expect(states()).to.deep.equal([0, 0, 0, 1]);
    });
  });

  describe('live worker that does not confirm receipt', () => {
    it('redelivers the message after at most 30 s without counting a failure', () => {
      const { replica, produce, given, consume } = shard();
      produce('a');
      given(ANN, 1, 10 * MINUTE);
      replica.wait(29_999);
      expect(consume(BEN)).to.deep.equal([]);
      replica.wait(1);
      expect(consume(BEN)).to.deep.equal([[1, 'a', 2, 0]]);
    });

    it('starts the requested visibility timeout when the worker confirms', () => {
      const { replica, produce, given, confirm, consume } = shard();
      produce('a');
      given(ANN, 1, 10 * MINUTE);
      replica.wait(20_000);
      confirm(ANN);
      replica.wait(10 * MINUTE - 1);
      expect(consume(BEN)).to.deep.equal([]);
      replica.wait(1);
      expect(consume(BEN), 'the timeout now counts as a failure').to.deep.equal([[1, 'a', 2, 1]]);
    });

    it('accepts a late confirmation unless another worker has the message', () => {
      const { replica, produce, given, confirm, consume, ack } = shard();
      for (const value of ['a', 'b']) produce(value);
      given(ANN, 2);
      replica.wait(30_000);
      expect(consume(BEN)).to.deep.equal([[1, 'a', 2, 0]]);
      confirm(ANN);
      expect(consume(BEN), 'Ann has the other message').to.deep.equal([]);
      expect([ack(ANN, 1, 1), ack(ANN, 2, 1)]).to.deep.equal([[[2, 2]], [[0, 1]]]);
    });

    it('repeats to a retrying worker only the messages that no other worker has received', () => {
      const { replica, produce, consume } = shard();
      for (const value of ['a', 'b']) produce(value);
      const ask = () => values(replica.run(ANN, 1, 'queue.consume', [2, 0, 0, false], { name: 'jobs' }).outcome);
      expect(ask()).to.have.length(2);
      replica.wait(30_000);
      consume(BEN);
      expect(ask(), 'the response was lost, so Ann retries').to.deep.equal([[2, 'b', 1, 0]]);
      replica.run(ANN, 2, 'queue.size', [], { confirmed: 1 });
      expect(consume(P)).to.deep.equal([]);
    });

    it("ignores a confirmation that arrives after the worker's nack", () => {
      const { produce, ask, nack, confirm, consume } = shard();
      ask(ANN, 'queue.consume', [1, MINUTE, 0, false]);
      produce('a');
      expect(nack(ANN, 1, 1, null, true)).to.deep.equal(['ready', 0]);
      confirm(ANN, 1);
      expect(consume(BEN)).to.deep.equal([[1, 'a', 2, 0]]);
    });
  });

  describe('worker that dies with several messages in flight', () => {
    /** Workers that are started again and again: one of the messages kills whoever has it. All that were done. */
    function work({ replica, consume, ack, end }: ReturnType<typeof shard>, killer: string, times: number): unknown[] {
      const done: unknown[] = [];
      for (let session = 100; session < 100 + times; session++) {
        for (;;) {
          const hand = consume(session, 5) as [number, string, number, number][];
          if (hand.some(([, value]) => value === killer)) break;
          if (hand.length === 0 && replica.machine.deadline() === Number.POSITIVE_INFINITY) return done;
          if (hand.length === 0) replica.wait(100);
          for (const [id, value, delivery] of hand) {
            ack(session, id, delivery);
            done.push(value);
          }
        }
        end(session);
      }
      return done;
    }

    it('dead-letters only the poison message and completes the others', () => {
      const jobs = shard();
      for (const value of ['a', 'b', 'poison', 'c', 'd']) jobs.produce(value);
      expect(work(jobs, 'poison', 20)).to.have.members(['a', 'b', 'c', 'd']);
      expect(jobs.states()).to.deep.equal([0, 0, 0, 1]);
      expect(jobs.replica.look('queue.look', ['dead', 9, 0, 9], 'jobs')).to.have.nested.property('[0][4]', 5);
    });

    it('redelivers each message alone, and gives its worker no other message for a minute', () => {
      const { replica, produce, consume, end, states } = shard();
      for (let i = 1; i <= 4; i++) produce(i);
      consume(ANN, 2);
      end(ANN);
      replica.wait(1000);
      expect(states(), 'the two quarantined messages count as delayed').to.deep.equal([2, 2, 0, 0]);
      expect(consume(BEN, 9, HOUR)).to.deep.equal([[1, 1, 2, 0]]);
      expect(consume(BEN, 9)).to.deep.equal([]);
      replica.wait(MINUTE);
      expect(consume(BEN, 9)).to.deep.equal([
        [2, 2, 2, 0],
        [3, 3, 1, 0],
        [4, 4, 1, 0],
      ]);
    });

    it('redelivers a quarantined message in priority order', () => {
      const { replica, produce, consume, end } = shard();
      for (const value of ['a', 'b']) produce(value);
      consume(ANN, 9);
      end(ANN);
      replica.wait(1000);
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
      const { replica, run, produce, ask, consume, end } = shard();
      for (let i = 1; i <= 3; i++) produce(i);
      consume(ANN);
      consume(BEN);
      consume(P);
      end(ANN);
      for (const session of [BEN, P]) ask(session, 'queue.consume', [1, MINUTE, 0, false]);
      replica.wait(1000);
      expect(served(run(21, 'queue.enqueue', [Buffer.from([4])])), 'Ben is the first waiter').to.deep.equal([
        [P, [[4, 4, 1, 0]]],
      ]);
      expect(served(run(BEN, 'queue.ack', [[[2, 1]], []]))).to.deep.equal([[BEN, [[1, 1, 2, 1]]]]);
    });

    it('lengthens the quarantine each time, because a poison message may take long to crash its worker', () => {
      const { replica, produce, consume, end, states } = shard();
      for (const value of ['slow poison', 'b']) produce(value);
      const live = (session: number) => {
        expect(consume(session, 9, HOUR)).to.have.length(1);
        replica.wait(2 * MINUTE);
        const more = consume(session, 9, HOUR);
        end(session);
        replica.wait(1000);
        return more;
      };
      consume(ANN, 9);
      end(ANN);
      replica.wait(1000);
      expect(live(21), 'the first quarantine ended after a minute').to.deep.equal([[2, 'b', 2, 0]]);
      for (const session of [22, 23, 24, 25, 26])
        expect(live(session), 'the next quarantine lasts four minutes').to.deep.equal([]);
      expect(states(), 'b has waited long enough to be ready for any worker').to.deep.equal([1, 0, 0, 1]);
    });

    it("ends a message's quarantine once a worker reports its outcome", () => {
      const { replica, produce, consume, nack, end } = shard();
      for (const value of ['a', 'b']) produce(value);
      consume(ANN, 9);
      end(ANN);
      replica.wait(1000);
      consume(BEN, 9);
      nack(BEN, 1, 2, 5000);
      expect(consume(BEN, 9)).to.deep.equal([[2, 'b', 2, 0]]);
      nack(BEN, 2, 2, 0);
      replica.wait(5000);
      expect(consume(BEN, 9)).to.have.length(2);
    });

    it('counts a failure for every message while a member may run an earlier release', () => {
      const { produce, consume, end } = shard({}, true);
      for (const value of ['a', 'b']) produce(value);
      consume(ANN, 2);
      end(ANN);
      expect(consume(BEN, 9)).to.deep.equal([
        [1, 'a', 2, 1],
        [2, 'b', 2, 1],
      ]);
    });
  });
});
