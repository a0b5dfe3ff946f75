/** Tests the deliveries that belong to their receipt, as the HTTP gateway requests them. */
import { expect } from 'chai';
import { encodeTickEntry } from '../../../../../node/engine/log-entries.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../../protocol/schema/primitives/named-values.js';
import {
  createQueueShard,
  decodeDeliveries,
  PRODUCER,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';

const [GATEWAY, OTHER_GATEWAY] = [21, 22];
const [CONFIRMATION_MS, CHOSEN_MS] = [3000, 600_000];

const JOB_DATA_BYTES_MAX = 10_000;

function createShard(...bodies: string[]) {
  const shard = createQueueShard({ job_data_bytes_max: JOB_DATA_BYTES_MAX });
  for (const body of bodies) shard.produce(body);
  const fetch = (n = 1) =>
    decodeDeliveries(shard.run(GATEWAY, 'queue.work', [[], n, 0, CONFIRMATION_MS, true, true]).outcome) as [
      id: number,
      body: string,
      delivery: number,
      failures: number,
    ][];
  const extend = (visibility_ms = 0, session = OTHER_GATEWAY, id = 1, delivery = 1) =>
    shard.ask(session, 'queue.extend', [id, delivery, visibility_ms, true]);
  return {
    ...shard,
    fetch,
    extend,
    take() {
      const jobs = fetch();
      for (const [id, , delivery] of jobs) extend(CHOSEN_MS, GATEWAY, id, delivery);
      return jobs;
    },
    pass(ms: number) {
      shard.replica.time += ms;
      shard.replica.apply(encodeTickEntry());
    },
    read: (...args: Parameters<typeof shard.replica.query>) => shard.replica.query(args[0], args[1], 'jobs'),
  };
}

describe('a sessionless delivery', () => {
  it('outlives the sessions that took and extended it, and ends at its visibility timeout', () => {
    const { take, extend, end, pass, states, consume } = createShard('a');
    take();
    extend();
    end(GATEWAY, OTHER_GATEWAY);
    pass(CHOSEN_MS - 100);
    expect(states()).to.deep.equal([0, 0, 1, 0]);
    pass(100);
    expect(consume(WORKER_A)).to.deep.equal([[1, 'a', 2, 1]]);
  });

  it('does not end with the session of a BullMQ client that has extended its lock', () => {
    const { take, ask, end, pass, states } = createShard('a');
    take();
    const verdict = ask(WORKER_A, 'bullmq.change', ['1', 'extend', [['value', CHOSEN_MS]]]);
    expect(verdict).to.deep.equal([1, []]);
    end(WORKER_A);
    pass(CHOSEN_MS / 2);
    expect(states()).to.deep.equal([0, 0, 1, 0]);
  });

  it('is requeued without a failure if only its response is confirmed', () => {
    const { fetch, confirm, pass, consume } = createShard('a');
    fetch();
    confirm(GATEWAY);
    pass(CONFIRMATION_MS);
    expect(consume(WORKER_A)).to.deep.equal([[1, 'a', 2, 0]]);
  });

  it('is requeued without a failure or a quarantine if its session ends before the confirmation', () => {
    const { fetch, end, consume } = createShard('a', 'b');
    fetch(2);
    end(GATEWAY);
    expect(consume(WORKER_A, 2)).to.deep.equal([
      [1, 'a', 2, 0],
      [2, 'b', 2, 0],
    ]);
  });

  it('can be confirmed late if no other worker has received the job', () => {
    const { fetch, pass, extend } = createShard('a');
    fetch();
    pass(CONFIRMATION_MS);
    expect(extend()).to.equal(30_000);
  });

  it('restarts the timeout that was chosen last', () => {
    const { take, extend } = createShard('a');
    take();
    expect([extend(), extend(5000), extend()]).to.deep.equal([CHOSEN_MS, 5000, 5000]);
  });

  it("does not pass its timeout on to the job's next delivery", () => {
    const { take, fetch, pass, extend } = createShard('a');
    take();
    pass(CHOSEN_MS);
    fetch();
    expect(extend(0, GATEWAY, 1, 2)).to.equal(30_000);
  });

  it('stays sessionless if a library client extends its receipt', () => {
    const { take, ask, end, states } = createShard('a');
    take();
    expect(ask(WORKER_A, 'queue.extend', [1, 1, 0])).to.equal(CHOSEN_MS);
    end(WORKER_A);
    expect(states()).to.deep.equal([0, 0, 1, 0]);
  });

  it('takes over a delivery to a session, without shortening its timeout', () => {
    const { consume, extend, end, pass, states } = createShard('a');
    consume(WORKER_A, 1, CHOSEN_MS);
    pass(1000);
    expect(extend()).to.equal(CHOSEN_MS - 1000);
    end(WORKER_A);
    expect(states()).to.deep.equal([0, 0, 1, 0]);
  });

  it('is regained by an extension after its timeout', () => {
    const { take, pass, extend, states } = createShard('a');
    take();
    pass(CHOSEN_MS);
    expect([extend(), states()]).to.deep.equal([CHOSEN_MS, [0, 0, 1, 0]]);
  });

  const settlements: Record<string, (shard: ReturnType<typeof createShard>) => unknown> = {
    'a nack': ({ nack }) => nack(GATEWAY, 1, 1),
    'a failure': ({ ask }) => ask(GATEWAY, 'queue.fail', [1, 1, 0, 'why', '']),
    'a release': ({ nack }) => nack(GATEWAY, 1, 1, 0, true),
    'a return': ({ ask }) => ask(GATEWAY, 'queue.return', [[[1, 1]]]),
    'a nack that followed its timeout': ({ pass, nack }) => [pass(CHOSEN_MS), nack(GATEWAY, 1, 1)],
    'a rejection and a redrive': ({ ask }) => [
      ask(GATEWAY, 'queue.reject', [1, 1, '']),
      ask(PRODUCER, 'queue.retry', [1]),
    ],
  };
  for (const [name, settle] of Object.entries(settlements))
    it(`is not regained by an extension after ${name}`, () => {
      const shard = createShard('a');
      shard.take();
      settle(shard);
      expect(shard.extend(1000)).to.equal('STALE_RECEIPT');
    });

  it("stores progress only within the shard's limit on job data", () => {
    const { take, ask, ack } = createShard('a', 'b');
    take();
    take();
    const report = (id: number, share: number) =>
      ask(GATEWAY, 'queue.progress', [id, 1, encode('x'.repeat(share * JOB_DATA_BYTES_MAX))]);
    expect([report(1, 0.6), report(1, 0.7), report(2, 0.6), report(2, 0.1)]).to.deep.equal([true, true, false, true]);
    ack(GATEWAY, 1, 1);
    expect(report(2, 0.6)).to.equal(true);
  });

  it('leaves no row after the ack of a retained job', () => {
    const { take, ack, ask, tableNames } = createShard('a');
    ask(PRODUCER, 'queue.configure', [[['keep_completed', 9]]]);
    take();
    ack(OTHER_GATEWAY, 1, 1);
    expect(tableNames().filter((name) => name.includes('sessionless'))).to.deep.equal([]);
  });

  it('gets quarantined jobs through a busy session, which it does not isolate', () => {
    const { consume, end, pass, fetch } = createShard('a', 'b', 'c');
    consume(WORKER_A, 2);
    end(WORKER_A);
    pass(1000);
    expect([fetch(3), fetch(3), fetch(3)]).to.deep.equal([[[1, 'a', 2, 0]], [[2, 'b', 2, 0]], [[3, 'c', 1, 0]]]);
  });

  it('ends the isolation of the session whose quarantined job it takes over', () => {
    const { consume, end, pass, extend, produce } = createShard('a');
    consume(WORKER_A);
    end(WORKER_A);
    pass(1000);
    consume(WORKER_B);
    produce('b');
    extend(0, GATEWAY, 1, 2);
    expect(consume(WORKER_B)).to.deep.equal([[2, 'b', 1, 0]]);
  });

  it('blocks the message group of a removed job until it is settled, without a session to watch', () => {
    const { ask, take, end, ack, replica } = createShard();
    for (const body of ['a', 'b']) ask(PRODUCER, 'queue.add', [[[encode(body), [['group', 'g']]]]]);
    take();
    ask(PRODUCER, 'queue.discard', [1]);
    expect([...(replica.machine.service(ShardQueueService)?.watchedSessions() ?? [])]).to.deep.equal([]);
    end(GATEWAY);
    expect(ask(WORKER_A, 'queue.consume', [1, 0, 0, false])).to.deep.equal([]);
    ack(OTHER_GATEWAY, 1, 1);
    expect(ask(WORKER_A, 'queue.consume', [1, 0, 0, false])).to.have.length(1);
  });

  it('counts as a worker of its queue, and names no session', () => {
    const { take, read } = createShard('a');
    take();
    expect(fromPairs(read('queue.counts', []) as [])).to.include({ taken: 1, workers: 1 });
    expect(read('queue.workers', [0, 9])).to.deep.equal([]);
    expect(fromPairs(read('queue.why', [['id', 1]]) as []))
      .to.include({ state: 'taken' })
      .and.not.to.have.property('session');
  });
});

describe('queue.deliverable', () => {
  it('is true only while a job is ready or quarantined, and the queue is not paused', () => {
    const { read, produce, ask, consume, end, pass } = createShard();
    const results: unknown[] = [];
    for (const step of [
      () => {},
      () => produce('a'),
      () => consume(WORKER_A),
      () => [end(WORKER_A), pass(1000)],
      () => ask(PRODUCER, 'queue.configure', [[['paused', true]]]),
    ]) {
      step();
      results.push(read('queue.deliverable', []));
    }
    expect(results).to.deep.equal([false, true, false, true, false]);
  });
});
