/** Tests the cases in which two job features meet, under the rules of 0.4.0. */
import { expect } from 'chai';
import { RULES_V4, RULES_V5 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import type { QueueLimits } from '../../../../../../node/services/queues/core/limits.js';
import { decode, encode } from '../../../../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../../../../protocol/schema/operations.js';
import type { DeadChildPolicy } from '../../../../../../protocol/schema/services/queues/flows.js';
import type { JobOptionEntry, JobOptionValues } from '../../../../../../protocol/schema/services/queues/job-options.js';
import type { AddressedJob } from '../../../../../../protocol/schema/services/queues/jobs.js';
import {
  createQueueShard,
  PRODUCER,
  readEvents,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../../support/services/queue-shard-fixture.js';

const job = (body: string, options: JobOptionValues = {}): AddressedJob => [
  'jobs',
  encode(body),
  Object.entries(options) as JobOptionEntry[],
];
const child = (body: string, onDead: DeadChildPolicy = 'fail', parent = 0) => job(body, { parent: [parent, onDead] });

function createShard(limits: Partial<QueueLimits> = {}, rules = NEWEST_ENTRY_VERSION) {
  const shard = createQueueShard(limits, rules);
  const { ask, replica } = shard;
  const peek = () => replica.query('queue.peek', ['', 9, 0, 1000], 'jobs') as ResultOf<'queue.peek'>;
  const rowOf = (body: string) => peek().find(([, , stored]) => decode(stored) === body);
  /** Delivers the next job, and returns its receipt. */
  const take = (session = WORKER_A): [number, number] => {
    const [[id, , delivery]] = shard.consume(session) as [[number, unknown, number]];
    return [id, delivery];
  };
  return {
    ...shard,
    take,
    add: (...jobs: AddressedJob[]) => ask(PRODUCER, 'queue.commit', [[], jobs]),
    kill: () => ask(WORKER_A, 'queue.reject', [...take(), 'declined']),
    retry: (body: string) => ask(PRODUCER, 'queue.retry', [rowOf(body)?.[0] ?? 0]),
    cancel: (body: string) => ask(PRODUCER, 'queue.discard', [rowOf(body)?.[0] ?? 0]),
    wait: () => ask(WORKER_B, 'queue.consume', [10, 60_000, 0, false]),
    list: () => peek().map(([, state, body]) => `${decode(body)} ${state}`),
    delayOf: (body: string) => rowOf(body)?.[5],
    reasonOf: (body: string) => rowOf(body)?.[6],
  };
}

describe('a job that expires', () => {
  for (const options of [{ group: 'g' }, { unique: 'k', on_duplicate: 'replace' }] as const)
    it(`is not delivered if it expired while its ${Object.keys(options)[0]} option blocked it`, () => {
      const shard = createShard();
      shard.add(job('slow', options));
      const receipt = shard.take();
      shard.add(job('stale', { ...options, expire_ms: 100 }));
      shard.wait();
      shard.replica.advance(200);
      expect(servedWaiters(shard.run(WORKER_A, 'queue.ack', [[receipt], []]))).to.deep.equal([]);
      expect(shard.list()).to.deep.equal([]);
    });

  for (const [title, rules, entries_max] of [
    ['is not delivered if more jobs expire than one log entry removes', NEWEST_ENTRY_VERSION, 50],
    ['is not delivered if more jobs expire than one log entry removes under rules 5', RULES_V5, 3],
  ] as const)
    it(title, () => {
      const shard = createShard({}, rules);
      for (let i = 0; i < 3; i++) shard.add(...Array<AddressedJob>(1000).fill(job('stale', { expire_ms: 100 })));
      shard.add(job('fresh'));
      shard.replica.time += 200;
      expect(shard.wait()).to.equal('PENDING');
      const served = Array.from({ length: entries_max }, () => servedWaiters(shard.replica.advance(0))).flat();
      expect(served).to.deep.equal([[WORKER_B, [[3001, 'fresh', 1, 0]]]]);
    });

  it('still expires after its worker has returned it unstarted, but not after a release by its handler', () => {
    const shard = createShard();
    shard.add(...['returned', 'started', 'prefetched'].map((body) => job(body, { expire_ms: 100 })));
    const [returned, started] = [shard.take(), shard.take()];
    shard.ask(WORKER_A, 'queue.work', [[], 1, 0, 0, true]);
    shard.replica.advance(200);
    shard.ask(WORKER_A, 'queue.return', [[returned]]);
    shard.nack(WORKER_A, ...started, null, true);
    shard.nack(WORKER_A, 3, 1, null, true);
    expect(shard.list()).to.deep.equal(['started ready']);
  });
});

describe('a redriven parent', () => {
  it('waits for the dead child that failed it', () => {
    const shard = createShard();
    shard.add(job('root'), child('a'));
    shard.kill();
    expect([shard.retry('root'), shard.retry('a')]).to.deep.equal(['blocked', 'ready']);
    shard.ack(WORKER_A, ...shard.take());
    expect(shard.list()).to.deep.equal(['root ready']);
  });

  it('is dead again if that child was redriven and is dead again', () => {
    const shard = createShard();
    shard.add(job('root'), child('a'));
    shard.kill();
    shard.retry('a');
    shard.kill();
    expect([shard.retry('root'), shard.reasonOf('root')]).to.deep.equal([
      'dead',
      'child 2 of queue jobs is dead: declined',
    ]);
  });

  it('is dead again if another child is dead, unless the same command redrives that child', () => {
    const shard = createShard();
    shard.add(job('root'), child('a'), child('b'));
    shard.kill();
    shard.kill();
    expect([shard.retry('root'), shard.reasonOf('root')]).to.deep.equal([
      'dead',
      'child 3 of queue jobs is dead: declined',
    ]);
    shard.ask(PRODUCER, 'queue.redrive_page', [0, null]);
    expect(shard.list()).to.deep.equal(['root blocked', 'a ready', 'b ready']);
  });

  it('is dead again if a child that it needs was removed', () => {
    const shard = createShard();
    shard.add(job('root'), child('a', 'wait'), child('b', 'ignore'));
    shard.cancel('a');
    expect([shard.retry('root'), shard.reasonOf('root')]).to.deep.equal([
      'dead',
      'child 2 of queue jobs was removed, was purged or expired',
    ]);
    shard.cancel('b');
    expect([shard.retry('root'), shard.reasonOf('root')]).to.deep.equal([
      'dead',
      'a child was removed, was purged or expired',
    ]);
  });

  it('ignores a removed child that it does not need, and waits for a dead child with `wait`', () => {
    const shard = createShard();
    shard.add(job('root'), child('a', 'wait'), child('b'), child('c', 'ignore'));
    shard.cancel('c');
    shard.kill();
    shard.kill();
    expect(shard.retry('root')).to.equal('blocked');
  });

  it('waits for its first dead child if it failed under the rules of 0.3.0', () => {
    const shard = createShard({}, RULES_V4);
    shard.add(job('root'), child('a'));
    shard.kill();
    shard.switchRules();
    expect(shard.retry('root')).to.equal('blocked');
  });
});

describe('a whole flow', () => {
  const idsOf = (...ids: number[]) => [ids.map((id) => ['jobs', id] as const)] as const;

  it('is retried atomically, or not at all if its queue is full', () => {
    const shard = createShard({ messages_max: 4 });
    shard.add(job('root'), child('middle'), child('a', 'fail', 1), child('b', 'fail', 1));
    shard.kill();
    shard.kill();
    shard.add(job('other'));
    expect(shard.ask(PRODUCER, 'queue.retry_many', idsOf(4, 3, 2, 1))).to.equal('QUEUE_FULL');
    shard.cancel('other');
    expect(shard.ask(PRODUCER, 'queue.retry_many', idsOf(4, 4, 3, 2, 1, 9))).to.equal(4);
    expect(shard.list()).to.deep.equal(['root blocked', 'middle blocked', 'a ready', 'b ready']);
  });

  it('is cancelled without running a parent that ignores its children', () => {
    const shard = createShard();
    shard.add(job('root'), child('a', 'ignore'));
    shard.take();
    shard.wait();
    expect(servedWaiters(shard.run(PRODUCER, 'queue.discard_many', idsOf(1, 2)))).to.deep.equal([]);
    expect(shard.list()).to.deep.equal([]);
  });
});

describe('the newest value of a unique job', () => {
  const REPLACE = { unique: 'k', on_duplicate: 'replace' } as const;
  const DEBOUNCE = { unique: 'k', on_duplicate: 'debounce', delay_ms: 100, max_wait_ms: 250 } as const;

  it('replaces the running job when that job fails', () => {
    const shard = createShard();
    shard.ask(PRODUCER, 'queue.configure', [[['keep_ms', 1000]]]);
    shard.add(job('old', REPLACE));
    const receipt = shard.take();
    shard.add(job('new', REPLACE));
    shard.nack(WORKER_A, ...receipt, 5000);
    expect(shard.list()).to.deep.equal(['new ready']);
    const [, , events] = readEvents(shard.replica, 0);
    expect(events.map(([id, event]) => `${id} ${event}`)).to.deep.equal(['1 failed', '1 replaced']);
  });

  it('inherits the delay of a job that was never delivered, but no backoff and no quarantine', () => {
    const shard = createShard();
    shard.add(job('first', { ...REPLACE, delay_ms: 500 }), job('second', REPLACE));
    expect(shard.delayOf('second')).to.equal(500);
    shard.replica.advance(500);
    shard.nack(WORKER_A, ...shard.take(), 5000);
    shard.add(job('third', REPLACE));
    shard.take(WORKER_B);
    shard.end(WORKER_B);
    shard.replica.advance(5000);
    expect(shard.list()).to.deep.equal(['third delayed']);
    shard.add(job('fourth', REPLACE));
    expect(shard.list()).to.deep.equal(['fourth ready']);
  });

  it('is not dropped for a redriven older value', () => {
    const shard = createShard();
    shard.add(job('old', REPLACE));
    shard.kill();
    shard.add(job('new', REPLACE));
    const receipt = shard.take();
    shard.retry('old');
    shard.nack(WORKER_A, ...receipt, 5000);
    expect(shard.list()).to.deep.equal(['old blocked', 'new delayed']);
    shard.add(job('newest', REPLACE));
    expect(shard.list()).to.deep.equal(['newest ready']);
  });

  it('is debounced for at most max_wait_ms after the first value, and then starts a new wait', () => {
    const shard = createShard();
    const debounce = () => {
      shard.add(job('value', DEBOUNCE));
      const delay_ms = shard.delayOf('value');
      shard.replica.advance(90);
      return delay_ms;
    };
    expect([debounce(), debounce(), debounce()]).to.deep.equal([100, 100, 70]);
    shard.take();
    shard.ack(WORKER_A, 3, 1);
    expect(debounce()).to.equal(100);
  });

  it('rejects a max_wait_ms without debouncing, or below the delay', () => {
    const shard = createShard();
    expect(shard.add(job('a', { ...REPLACE, max_wait_ms: 10 }))).to.equal('INVALID');
    expect(shard.add(job('a', { ...DEBOUNCE, max_wait_ms: 99 }))).to.equal('INVALID');
  });
});

describe('a bulk operation of several commands', () => {
  it('redrives each dead letter once, although the first ones fail again', () => {
    const shard = createShard({ moves_per_command_max: 2 });
    shard.add(job('a'), job('b', { priority: 9 }), job('c'));
    for (let i = 0; i < 3; i++) shard.kill();
    const [, cursor] = shard.ask(PRODUCER, 'queue.redrive_page', [0, null]) as ResultOf<'queue.redrive_page'>;
    shard.add(job('new'));
    for (let i = 0; i < 3; i++) shard.kill();
    expect(shard.ask(PRODUCER, 'queue.redrive_page', [0, cursor])).to.deep.equal([1, null]);
    expect(shard.list()).to.deep.equal(['b dead', 'a dead', 'c ready', 'new dead']);
  });

  for (const state of ['', 'blocked'] as const)
    it(`runs no parent while it purges ${state || 'all'} jobs`, () => {
      const shard = createShard({ moves_per_command_max: 1 });
      shard.add(job('root'), child('middle', 'ignore'), job('leaf', { parent: [1, 'ignore'], delay_ms: 9000 }));
      shard.wait();
      for (let cursor = 0, isDone = false; !isDone; isDone = cursor === 0)
        [, cursor] = shard.ask(PRODUCER, 'queue.clear', [state, cursor]) as ResultOf<'queue.clear'>;
      expect(shard.list()).to.deep.equal(state === '' ? [] : ['leaf delayed']);
    });

  it('empties a queue of the jobs that change their state meanwhile, and keeps new jobs', () => {
    const shard = createShard({ moves_per_command_max: 1 });
    shard.add(job('a'), job('b'));
    const receipt = shard.take();
    const [, cursor] = shard.ask(PRODUCER, 'queue.empty', [0]) as ResultOf<'queue.empty'>;
    shard.nack(WORKER_A, ...receipt, 5000);
    shard.add(job('new'));
    shard.ask(PRODUCER, 'queue.empty', [cursor]);
    expect(shard.list()).to.deep.equal(['new ready']);
  });
});

describe('the limit on queues that retain job events', () => {
  it('counts no queue whose keep_ms is back at 0, and such a queue never reuses an event number', () => {
    const shard = createShard({ queues_max: 1 });
    const retain = (queue: string, keep_ms: number) =>
      shard.ask(PRODUCER, 'queue.configure', [[['keep_ms', keep_ms]]], queue);
    retain('jobs', 1000);
    shard.add(job('a'), job('b'));
    shard.cancel('a');
    expect(retain('other', 1000)).to.equal('QUEUE_LIMIT');
    retain('jobs', 0);
    expect(retain('other', 1000)).to.be.an('array');
    shard.cancel('b');
    expect(shard.tableNames()).to.not.include('queues.times');
    retain('other', 0);
    retain('jobs', 1000);
    expect(readEvents(shard.replica)).to.deep.equal([1, 0, []]);
  });
});

describe('the key of a job that was cancelled in flight', () => {
  const ACKS = {
    'queue.ack': ({ ask }, receipt) => ask(WORKER_A, 'queue.ack', [[receipt], [['jobs', encode('x'), 0, 4]]]),
    'queue.commit': ({ ask }, receipt) => ask(WORKER_A, 'queue.commit', [[[...receipt, null]], [job('x')]]),
    'transaction.commit': ({ ask }, receipt) =>
      ask(WORKER_A, 'transaction.commit', [[], [], [['jobs', ...receipt, null]], []]),
  } satisfies Record<string, (shard: ReturnType<typeof createShard>, receipt: [number, number]) => unknown>;

  for (const [operation, ack] of Object.entries(ACKS))
    it(`is free once the worker's ${operation} has failed`, () => {
      const shard = createShard();
      shard.add(job('cancelled', { unique: 'k' }));
      const receipt = shard.take();
      shard.cancel('cancelled');
      shard.add(job('next', { unique: 'k' }));
      expect(shard.list()).to.deep.equal(['next blocked']);
      expect(ack(shard, receipt)).to.equal('NOT_FOUND');
      expect(shard.list()).to.deep.equal(['next ready']);
    });
});

describe('the state of a Raft group under the rules of 0.4.0', () => {
  it('has a row format version that 0.3.0 refuses', () => {
    expect([createShard({}, RULES_V4).tables.version, createShard({}, RULES_V5).tables.version]).to.deep.equal([5, 6]);
  });
});
