/** What becomes of jobs: kept by queues that are told to, and told to those who listen, each event once. */
import { expect } from 'chai';
import type { ApplyResult } from '../../node/services/group-machine.js';
import { createShardMachine } from '../../node/services/machines.js';
import { QueueService } from '../../node/services/queues/queues.js';
import { Tables } from '../../node/services/tables.js';
import { TimerHeap } from '../../protocol/alarms.js';
import { JobEventSubscription } from '../../protocol/client/queues/events.js';
import type { JobNews } from '../../protocol/client/types.js';
import { decode, encode } from '../../protocol/codec.js';
import type { Destination } from '../../protocol/groups.js';
import type { ArgumentOf, OperationName } from '../../protocol/operations.js';
import { FakeWorld } from './fake-world.js';
import { answer, Replica } from './replica.js';
import { feedRows, rowsOf } from './strict-tables.js';
import { ANN, BEN, P, shard } from './work-shard.js';

const HOUR = 3_600_000;
/** The session of whoever listens. */
const EAR = 14;

describe('job events and results', () => {
  function keeping(limits = {}) {
    const jobs = shard(limits);
    jobs.ask(P, 'queue.keep', [HOUR]);
    const heard = (after: number, most = 10) => {
      const [last, missed, told] = jobs.ask(EAR, 'queue.listen', [after, most, 0]) as [number, number, unknown[][]];
      return { last, missed, told: told.map(([id, event, , value]) => [id, event, value && decode(value as Buffer)]) };
    };
    return { ...jobs, heard };
  }

  it('reports progress, results and failure reasons in order', () => {
    const { produce, consume, ask, ack, nack, heard } = keeping();
    for (const value of ['a', 'b', 'c']) produce(value);
    consume(ANN, 3);
    expect(ask(ANN, 'queue.progress', [1, 1, encode(40)])).to.equal(true);
    expect(ask(BEN, 'queue.progress', [1, 2, encode(50)]), 'the job had no second delivery').to.equal('NOT_FOUND');
    expect(ask(ANN, 'queue.finish', [1, 1, encode({ bytes: 7 })])).to.deep.equal([0, 1]);
    ask(ANN, 'queue.fail', [2, 1, null, 'no file', '']);
    ask(ANN, 'queue.reject', [3, 1, 'no picture']);
    expect(heard(0)).to.deep.equal({
      last: 4,
      missed: 0,
      told: [
        [1, 'progress', 40],
        [1, 'completed', { bytes: 7 }],
        [2, 'failed', 'no file'],
        [3, 'dead', 'no picture'],
      ],
    });
    expect(heard(2, 1)).to.deep.equal({ last: 3, missed: 0, told: [[2, 'failed', 'no file']] });
    expect([ack(ANN, 2, 1), nack(ANN, 3, 1)]).to.have.length(2);
  });

  it('retains events only if the queue has a retention period, and only for that period', () => {
    const { produce, consume, ask, ack, replica, stop, heard } = keeping();
    ask(P, 'queue.enqueue', [encode(1)], 'other');
    expect(ask(EAR, 'queue.listen', [0, 1, 0], 'other')).to.equal('INVALID');
    produce('a');
    consume(ANN);
    ack(ANN, 1, 1);
    expect(replica.look('queue.recall', [1], 'jobs')).to.deep.equal(['completed', 0, null]);
    stop(HOUR);
    expect(replica.look('queue.recall', [1], 'jobs')).to.equal(null);
    expect(heard(0), 'a late listener learns that it missed one event').to.deep.equal({
      last: 1,
      missed: 1,
      told: [],
    });
    ask(P, 'queue.keep', [0]);
    expect(ask(EAR, 'queue.listen', [0, 1, 0])).to.equal('INVALID');
  });

  it('includes the numeric progress of in-flight jobs in the queue status', () => {
    const { produce, consume, ask, ack, replica } = keeping();
    const shown = () => replica.machine.service(QueueService)?.recentQueues()[0]?.progress;
    for (const value of ['a', 'b', 'c']) produce(value);
    consume(ANN, 3);
    expect(shown()).to.equal(undefined);
    for (const [id, far] of [
      [1, 10],
      [2, 20],
      [1, 30],
      [3, 'half'],
    ] as const)
      ask(ANN, 'queue.progress', [id, 1, encode(far)]);
    expect(shown()).to.deep.equal([30, 20]);
    ack(ANN, 1, 1);
    expect(shown()).to.deep.equal([20]);
  });

  it('restores events and waiting listeners after a restart', () => {
    const { produce, consume, ask, replica, tables } = keeping();
    for (const value of ['a', 'b']) produce(value);
    consume(ANN, 2);
    ask(ANN, 'queue.finish', [1, 1, encode('done')]);
    expect(ask(EAR, 'queue.listen', [1, 10, 5000])).to.equal('PENDING');
    const copies = new Tables();
    const copy = new Replica(createShardMachine('s0', copies));
    feedRows(rowsOf(tables), copies);
    copy.machine.onRestored(replica.time);
    Object.assign(copy, { time: replica.time, index: replica.index });
    expect(copy.look('queue.recall', [1], 'jobs')).to.deep.equal(replica.look('queue.recall', [1], 'jobs'));
    expect([copy.machine.deadline(), copy.machine.fingerprint()]).to.deep.equal([
      replica.machine.deadline(),
      replica.machine.fingerprint(),
    ]);
    const [told] = copy.run(ANN, 4, 'queue.ack', [[[2, 1]], []], { name: 'jobs' }).settled;
    expect(told).to.include({ session: EAR });
    expect(answer(told?.outcome)).to.deep.equal([2, 0, [[2, 'completed', 0, null]]]);
  });

  it('evicts the oldest events at the limit, and reports how many a listener missed', () => {
    const { produce, consume, ack, heard } = keeping({ job_events_max: 3 });
    for (let id = 1; id <= 5; id++) {
      produce(id);
      consume(ANN);
      ack(ANN, id, 1);
    }
    expect(heard(1)).to.deep.equal({ last: 5, missed: 1, told: [3, 4, 5].map((id) => [id, 'completed', null]) });
  });

  describe('in the client library', () => {
    /** A client over that shard: its commands wait there. `lose`: the next answers to those who listen are lost. */
    function client() {
      const jobs = keeping();
      const waiting = new Map<number, { resolve(value: unknown): void }>();
      const world = new FakeWorld(5);
      let lane = 0;
      let lost = 0;
      const settle = ({ settled }: ApplyResult) => {
        for (const { lane: of, outcome } of settled) {
          waiting.get(of)?.resolve(answer(outcome));
          waiting.delete(of);
        }
      };
      const connection = {
        timers: new TimerHeap(world.scheduler),
        random: world.random,
        settings: { timeout_ms: 5000 },
        checkCall: () => ({ signal: undefined }),
        async runAt(
          _: Destination,
          name: OperationName,
          argument: ArgumentOf<'queue.listen'>,
          __: unknown,
          take: (receipt: object) => unknown,
        ) {
          const own = ++lane;
          const applied = jobs.run(EAR, name, argument);
          settle(applied);
          let value = answer(applied.outcome);
          if (value === 'PENDING') value = await new Promise((resolve) => waiting.set(own, { resolve }));
          if (lost > 0 && lost--) throw new Error('the connection was lost');
          return take({ value });
        },
        readAt: async (
          _: Destination,
          name: OperationName,
          argument: never,
          __: unknown,
          take: (receipt: object) => unknown,
        ) => take({ value: jobs.replica.look(name, argument, 'jobs') }),
      };
      return {
        ...jobs,
        world,
        events: new JobEventSubscription(connection as never, { group: 's0', name: 'jobs' }, () => {}),
        lose: (answers: number) => {
          lost = answers;
        },
        /** Does a job, and lets those who listen hear of it. */
        async work(id: number, result: unknown) {
          jobs.produce(id);
          jobs.consume(ANN);
          settle(jobs.run(ANN, 'queue.finish', [id, 1, encode(result)]));
          await world.pass(1);
        },
      };
    }

    it("delivers each job's event exactly once, even if responses are lost", async () => {
      const { events, work, lose, world } = client();
      const heard: JobNews[] = [];
      const stop = await events.listen((news) => heard.push(news));
      for (let id = 1; id <= 30; id++) {
        if (id % 10 === 0) lose(2);
        await work(id, id);
      }
      await world.pass(10_000);
      expect(heard.map((news) => news.kind === 'completed' && [news.id, news.value])).to.deep.equal(
        Array.from({ length: 30 }, (_, i) => [i + 1, i + 1]),
      );
      stop();
      await work(31, 31);
      expect(heard.length).to.equal(30);
    });

    it('returns the result of a finished job, and waits for the result of an unfinished job', async () => {
      const { events, work, world } = client();
      await work(1, 'done');
      expect(await events.result(1, undefined)).to.include({ kind: 'completed', value: 'done' });
      expect(await events.result(2, undefined)).to.equal(undefined);
      const second = events.result(2, { wait_ms: 5000 });
      const third = events.result(3, { wait_ms: 5000 });
      await world.pass(10);
      await work(2, 'soon');
      expect(await second).to.include({ id: 2, value: 'soon' });
      await world.pass(5000);
      expect(await third).to.equal(undefined);
    });
  });
});
