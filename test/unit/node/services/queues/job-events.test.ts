/** Tests job events: queues with a retention period store them, and listeners receive each event once. */
import { expect } from 'chai';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../../../node/state-machine/group-machine.js';
import { JobEventSubscription } from '../../../../../protocol/client/queues/job-events.js';
import type { JobNews } from '../../../../../protocol/client/types.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { TimerHeap } from '../../../../../protocol/platform/timer-heap.js';
import type { ArgumentOf, OperationName } from '../../../../../protocol/schema/operations.js';
import type { RequestDestination } from '../../../../../protocol/schema/routing.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { createQueueShard, PRODUCER, WORKER_A, WORKER_B } from '../../../../support/services/queue-shard-fixture.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { responseOf, TestReplica } from '../../../../support/services/test-replica.js';

const HOUR_MS = 3_600_000;
const LISTENER_SESSION = 14;

describe('job events and results', () => {
  function shardWithRetention(limits = {}) {
    const jobs = createQueueShard(limits);
    jobs.ask(PRODUCER, 'queue.keep', [HOUR_MS]);
    const listenedEvents = (after: number, limit = 10) => {
      const [last, missed, received] = jobs.ask(LISTENER_SESSION, 'queue.listen', [after, limit, 0]) as [
        number,
        number,
        unknown[][],
      ];
      return {
        last,
        missed,
        received: received.map(([id, event, , value]) => [id, event, value && decode(value as Buffer)]),
      };
    };
    return { ...jobs, listenedEvents };
  }

  it('reports progress, results and failure reasons in order', () => {
    const { produce, consume, ask, ack, nack, listenedEvents } = shardWithRetention();
    for (const value of ['a', 'b', 'c']) produce(value);
    consume(WORKER_A, 3);
    expect(ask(WORKER_A, 'queue.progress', [1, 1, encode(40)])).to.equal(true);
    expect(ask(WORKER_B, 'queue.progress', [1, 2, encode(50)]), 'the job had no second delivery').to.equal('NOT_FOUND');
    expect(ask(WORKER_A, 'queue.finish', [1, 1, encode({ bytes: 7 })])).to.deep.equal([0, 1]);
    ask(WORKER_A, 'queue.fail', [2, 1, null, 'no file', '']);
    ask(WORKER_A, 'queue.reject', [3, 1, 'no picture']);
    expect(listenedEvents(0)).to.deep.equal({
      last: 4,
      missed: 0,
      received: [
        [1, 'progress', 40],
        [1, 'completed', { bytes: 7 }],
        [2, 'failed', 'no file'],
        [3, 'dead', 'no picture'],
      ],
    });
    expect(listenedEvents(2, 1)).to.deep.equal({ last: 3, missed: 0, received: [[2, 'failed', 'no file']] });
    expect([ack(WORKER_A, 2, 1), nack(WORKER_A, 3, 1)]).to.have.length(2);
  });

  it('retains events only if the queue has a retention period, and only for that period', () => {
    const { produce, consume, ask, ack, replica, stop, listenedEvents } = shardWithRetention();
    ask(PRODUCER, 'queue.enqueue', [encode(1)], 'other');
    expect(ask(LISTENER_SESSION, 'queue.listen', [0, 1, 0], 'other')).to.equal('INVALID');
    produce('a');
    consume(WORKER_A);
    ack(WORKER_A, 1, 1);
    expect(replica.query('queue.recall', [1], 'jobs')).to.deep.equal(['completed', 0, null]);
    stop(HOUR_MS);
    expect(replica.query('queue.recall', [1], 'jobs')).to.equal(null);
    expect(listenedEvents(0), 'a late listener learns that it missed one event').to.deep.equal({
      last: 1,
      missed: 1,
      received: [],
    });
    ask(PRODUCER, 'queue.keep', [0]);
    expect(ask(LISTENER_SESSION, 'queue.listen', [0, 1, 0])).to.equal('INVALID');
  });

  it('includes the numeric progress of in-flight jobs in the queue status', () => {
    const { produce, consume, ask, ack, replica } = shardWithRetention();
    const statusProgress = () => replica.machine.service(ShardQueueService)?.recentQueues()[0]?.progress;
    for (const value of ['a', 'b', 'c']) produce(value);
    consume(WORKER_A, 3);
    expect(statusProgress()).to.equal(undefined);
    for (const [id, progress] of [
      [1, 10],
      [2, 20],
      [1, 30],
      [3, 'half'],
    ] as const)
      ask(WORKER_A, 'queue.progress', [id, 1, encode(progress)]);
    expect(statusProgress()).to.deep.equal([30, 20]);
    ack(WORKER_A, 1, 1);
    expect(statusProgress()).to.deep.equal([20]);
  });

  it('restores events and waiting listeners after a restart', () => {
    const { produce, consume, ask, replica, tables } = shardWithRetention();
    for (const value of ['a', 'b']) produce(value);
    consume(WORKER_A, 2);
    ask(WORKER_A, 'queue.finish', [1, 1, encode('done')]);
    expect(ask(LISTENER_SESSION, 'queue.listen', [1, 10, 5000])).to.equal('PENDING');
    const copies = new Tables();
    const copy = new TestReplica(createShardMachine('s0', copies));
    loadRows(rowsOf(tables), copies);
    copy.machine.onRestored(replica.time);
    Object.assign(copy, { time: replica.time, index: replica.index });
    expect(copy.query('queue.recall', [1], 'jobs')).to.deep.equal(replica.query('queue.recall', [1], 'jobs'));
    expect([copy.machine.deadline(), copy.machine.fingerprint()]).to.deep.equal([
      replica.machine.deadline(),
      replica.machine.fingerprint(),
    ]);
    const [received] = copy.run(WORKER_A, 4, 'queue.ack', [[[2, 1]], []], { name: 'jobs' }).settled;
    expect(received).to.include({ session: LISTENER_SESSION });
    expect(responseOf(received?.outcome)).to.deep.equal([2, 0, [[2, 'completed', 0, null]]]);
  });

  it('evicts the oldest events at the limit, and reports how many a listener missed', () => {
    const { produce, consume, ack, listenedEvents } = shardWithRetention({ job_events_max: 3 });
    for (let id = 1; id <= 5; id++) {
      produce(id);
      consume(WORKER_A);
      ack(WORKER_A, id, 1);
    }
    expect(listenedEvents(1)).to.deep.equal({
      last: 5,
      missed: 1,
      received: [3, 4, 5].map((id) => [id, 'completed', null]),
    });
  });

  describe('in the client library', () => {
    /**
     * Connects a client directly to a shard's state machine. `lose(n)` drops the next `n` responses to the listener.
     */
    function createClient() {
      const jobs = shardWithRetention();
      const waiting = new Map<number, { resolve(value: unknown): void }>();
      const env = new FakeEnv(5);
      let lane = 0;
      let responsesToDrop = 0;
      const settle = ({ settled }: ApplyResult) => {
        for (const { lane: of, outcome } of settled) {
          waiting.get(of)?.resolve(responseOf(outcome));
          waiting.delete(of);
        }
      };
      const connection = {
        timers: new TimerHeap(env.scheduler),
        random: env.random,
        settings: { timeout_ms: 5000 },
        checkCall: () => ({ signal: undefined }),
        async runAt(
          _: RequestDestination,
          name: OperationName,
          argument: ArgumentOf<'queue.listen'>,
          __: unknown,
          take: (receipt: object) => unknown,
        ) {
          const sequence = ++lane;
          const applied = jobs.run(LISTENER_SESSION, name, argument);
          settle(applied);
          let value = responseOf(applied.outcome);
          if (value === 'PENDING') value = await new Promise((resolve) => waiting.set(sequence, { resolve }));
          if (responsesToDrop > 0 && responsesToDrop--) throw new Error('the connection was lost');
          return take({ value });
        },
        readAt: async (
          _: RequestDestination,
          name: OperationName,
          argument: never,
          __: unknown,
          take: (receipt: object) => unknown,
        ) => take({ value: jobs.replica.query(name, argument, 'jobs') }),
      };
      return {
        ...jobs,
        env,
        events: new JobEventSubscription(connection as never, { group: 's0', name: 'jobs' }, () => {}),
        lose: (count: number) => {
          responsesToDrop = count;
        },
        /** Runs one job to completion and delivers its event to the listeners. */
        async work(id: number, result: unknown) {
          jobs.produce(id);
          jobs.consume(WORKER_A);
          settle(jobs.run(WORKER_A, 'queue.finish', [id, 1, encode(result)]));
          await env.pass(1);
        },
      };
    }

    it("delivers each job's event exactly once, even if responses are lost", async () => {
      const { events, work, lose, env } = createClient();
      const listenedEvents: JobNews[] = [];
      const stop = await events.listen((event) => listenedEvents.push(event));
      for (let id = 1; id <= 30; id++) {
        if (id % 10 === 0) lose(2);
        await work(id, id);
      }
      await env.pass(10_000);
      expect(listenedEvents.map((event) => event.kind === 'completed' && [event.id, event.value])).to.deep.equal(
        Array.from({ length: 30 }, (_, i) => [i + 1, i + 1]),
      );
      stop();
      await work(31, 31);
      expect(listenedEvents.length).to.equal(30);
    });

    it('returns the result of a finished job, and waits for the result of an unfinished job', async () => {
      const { events, work, env } = createClient();
      await work(1, 'done');
      expect(await events.result(1, undefined)).to.include({ kind: 'completed', value: 'done' });
      expect(await events.result(2, undefined)).to.equal(undefined);
      const second = events.result(2, { wait_ms: 5000 });
      const third = events.result(3, { wait_ms: 5000 });
      await env.pass(10);
      await work(2, 'soon');
      expect(await second).to.include({ id: 2, value: 'soon' });
      await env.pass(5000);
      expect(await third).to.equal(undefined);
    });
  });
});
