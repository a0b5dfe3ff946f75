/** Tests how a shard changes stored jobs, and keeps their saved state and their logs. */
import { expect } from 'chai';
import { RULES_V5, RULES_V6 } from '../../../../../../node/engine/rules.js';
import type { Outcome } from '../../../../../../node/engine/service.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import { ShardQueueService } from '../../../../../../node/services/queues/queues.js';
import { decode, encode } from '../../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../../protocol/limits.js';
import type { ArgumentOf, ResultOf } from '../../../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry } from '../../../../../../protocol/schema/services/queues/job-options.js';
import type { JobUpdate, JobUpdateField } from '../../../../../../protocol/schema/services/queues/job-updates.js';
import {
  createQueueShard,
  decodeDeliveries,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../../support/services/queue-shard-fixture.js';
import { responseOf } from '../../../../../support/services/test-replica.js';

const ONE = encode(1);
const LARGE = Buffer.alloc(60_000);

function createShard(...args: Parameters<typeof createQueueShard>) {
  const shard = createQueueShard(...args);
  const { lifecycle, records } = shard.replica.machine.service(ShardQueueService) as ShardQueueService;
  const send = (update: JobUpdate) =>
    shard.run(PRODUCER, 'queue.update', toPairs<JobUpdateField>({ id: 1, ...update }));
  const read = (operation: 'queue.state' | 'queue.logs', fields: object) =>
    fromPairs(
      shard.replica.query(operation, Object.entries({ id: 1, ...fields }) as [], 'jobs') as [string, unknown][],
    );
  return {
    ...shard,
    ...{ lifecycle, records, send },
    /** Returns the result by name, or the error code. */
    update: (update: JobUpdate) => {
      const outcome = send(update).outcome as Outcome;
      return outcome.form === 'rejection' ? outcome.code : fromPairs(responseOf(outcome) as ResultOf<'queue.update'>);
    },
    add: (...options: JobOptionEntry[]) => shard.ask(PRODUCER, 'queue.add', [[[ONE, options]]]),
    work: () => shard.ask(WORKER_A, 'queue.work', [[], 1, 0, 0, false]) as ResultOf<'queue.work'>,
    get: (id = 1) => shard.replica.query('queue.get', [id], 'jobs') as NonNullable<ResultOf<'queue.get'>>,
    saved: () => read('queue.state', {}),
    logs: (fields: Partial<Record<ArgumentOf<'queue.logs'>[number][0], unknown>> = {}) => read('queue.logs', fields),
  };
}

describe('the stack trace of a dead letter with saved state', () => {
  const STACK = 'Error: "mailbox" is full\n    at send (mail.js:1:1)';
  const SAVED = encode(JSON.stringify(['first attempt', STACK]));

  function failJob(rules: number, stacktrace = SAVED, stack = STACK) {
    const shard = createShard({}, rules);
    shard.add();
    shard.work();
    shard.update({ delivery: 1, reject: ['full', stack], state: [['stacktrace', stacktrace]] });
    const expectStack = () => {
      expect(shard.get()[4]?.slice(0, 2)).to.deep.equal(['full', stack]);
      expect(shard.replica.query('queue.stacks', [[1]], 'jobs')).to.deep.equal([stack]);
    };
    expectStack();
    /** Deletes the state without preserving the stack trace, to reveal where that is stored. */
    const hasOwnCopy = () => {
      shard.records.apply('jobs', 1, { state: null });
      return shard.lifecycle.deadLetterReasons.stackOf('jobs', 1) === stack;
    };
    return { ...shard, expectStack, hasOwnCopy };
  }

  it('is stored only in the state', () => {
    expect(failJob(NEWEST_ENTRY_VERSION).hasOwnCopy()).to.equal(false);
  });

  it('is stored only in the state from rules 6 on, and twice under rules 5', () => {
    expect([RULES_V5, RULES_V6].map((rules) => failJob(rules).hasOwnCopy())).to.deep.equal([true, false]);
  });

  it('is stored only in the state if the BullMQ backend has clipped it', () => {
    const long = STACK.repeat(50);
    expect(failJob(NEWEST_ENTRY_VERSION, encode(JSON.stringify([long])), long.slice(0, 2000)).hasOwnCopy()).to.equal(
      false,
    );
  });

  it('is stored separately if the state has anything else', () => {
    for (const value of [Buffer.from([0xc1]), ONE, ...['[', 'null', '[1]', '["other"]'].map((json) => encode(json))])
      expect(failJob(NEWEST_ENTRY_VERSION, value).hasOwnCopy()).to.equal(true);
  });

  it('survives later changes of the state', () => {
    const changes = [
      ['progress', ONE, false],
      ['progress', LARGE, true],
      ['stacktrace', null, true],
    ] as const;
    for (const [name, value, needsCopy] of changes) {
      const { update, expectStack, hasOwnCopy } = failJob(NEWEST_ENTRY_VERSION);
      update({ state: [[name, value]] });
      expectStack();
      expect(hasOwnCopy()).to.equal(needsCopy);
    }
  });
});

describe('updating a job', () => {
  it('changes its body and priority, and keeps its position among the jobs of the new priority', () => {
    const { produce, update, consume } = createShard();
    for (const priority of [9, 4, 9]) produce('old', { priority });
    update({ id: 2, body: encode('new'), priority: 9 });
    update({ id: 1, priority: 0 });
    expect(consume(WORKER_A, 3)).to.deep.equal([
      [2, 'new', 1, 0],
      [3, 'old', 1, 0],
      [1, 'old', 1, 0],
    ]);
  });

  it('does not let a job overtake its message group, and changes the later copies of a recurring message', () => {
    const { add, produce, update, consume, replica } = createShard();
    for (let i = 0; i < 2; i++) add(['group', 'g']);
    produce('old', { every_ms: 100 });
    update({ id: 2, priority: 9 });
    update({ id: 3, body: encode('new') });
    replica.advance(100);
    expect(consume(WORKER_A, 9)).to.deep.equal([
      [1, 1, 1, 0],
      [4, 'new', 1, 0],
    ]);
  });

  it('accepts a receipt until the job is redelivered, but ends only a delivery that is in flight', () => {
    const { add, update, consume, nack, saved } = createShard();
    add();
    consume(WORKER_A);
    nack(WORKER_A, 1, 1, 0);
    expect(update({ delivery: 1, state: [['late', ONE]] })).to.deep.equal({});
    expect(update({ delivery: 1, sleeps: ['wait'], release_ms: 50 })).to.equal('STALE_RECEIPT');
    consume(WORKER_B);
    expect(update({ delivery: 1, state: [['stale', ONE]] })).to.equal('STALE_RECEIPT');
    expect([update({ delivery: 3 }), update({ delivery: 0 }), update({ id: 2 })]).to.deep.equal(
      Array(3).fill('NOT_FOUND'),
    );
    expect(saved()).to.deep.equal({ state: [['late', ONE]] });
  });

  it('stores the wake time with the release, counts no failure, and ends the expiry', () => {
    const { add, update, work, replica, saved, consume } = createShard();
    add(['expire_ms', 100]);
    work();
    update({ delivery: 1, sleeps: ['wait'], release_ms: 5000 });
    expect(saved()).to.deep.equal({ sleeps: [['wait', 1_700_000_005_000]] });
    replica.advance(4999);
    expect(consume(WORKER_B)).to.deep.equal([]);
    replica.advance(1);
    expect(consume(WORKER_B)).to.deep.equal([[1, 1, 2, 0]]);
  });

  it('delivers a released job to a waiting worker with the changes of the same command', () => {
    const { add, send, consume, run } = createShard();
    add();
    consume(WORKER_A);
    run(WORKER_B, 'queue.work', [[], 1, 1000, 0, false]);
    const served = servedWaiters(send({ delivery: 1, body: encode(2), state: [['a', ONE]], release_ms: 0 }));
    expect(served).to.deep.equal([[WORKER_B, [[1, 2, 2, 0, [['state', encode([['state', [['a', ONE]]]])]]]]]]);
  });

  it('rejects a job with a stack trace, and keeps its steps through a redrive', () => {
    const { add, update, work, get, ask, saved } = createShard();
    add();
    work();
    update({ delivery: 1, steps: [['charge', ONE]], reject: ['declined', 'at charge'] });
    expect([get()[1], get()[4]?.slice(0, 2)]).to.deep.equal(['dead', ['declined', 'at charge']]);
    ask(PRODUCER, 'queue.retry', [1]);
    expect(saved()).to.deep.equal({ steps: [['charge', ONE]] });
  });

  it('unblocks the message group of a removed job only if it ends the delivery', () => {
    const { add, update, consume, ask, states } = createShard();
    for (let i = 0; i < 2; i++) add(['group', 'g']);
    consume(WORKER_A);
    ask(PRODUCER, 'queue.discard', [1]);
    expect([update({ delivery: 1, log: ['running'] }), states()[0]]).to.deep.equal(['NOT_FOUND', 0]);
    expect([update({ delivery: 1, release_ms: 0 }), states()[0]]).to.deep.equal(['NOT_FOUND', 1]);
  });

  it('changes nothing if any part is invalid or exceeds a limit', () => {
    const { add, update, consume, saved, logs, get } = createShard();
    add();
    consume(WORKER_A);
    const entries = (count: number, value: Buffer) =>
      Array.from({ length: count }, (_, i): [string, Buffer] => [`${i}`, value]);
    const cases: [JobUpdate, string][] = [
      [{ id: undefined }, 'INVALID'],
      [{ priority: 10 }, 'INVALID'],
      [{ sleeps: ['wait'] }, 'INVALID'],
      [{ release_ms: 0 }, 'INVALID'],
      [{ delivery: 1, release_ms: 0, reject: ['', ''] }, 'INVALID'],
      [{ steps: entries(5, LARGE) }, 'TOO_BIG'],
    ];
    for (const [change, code] of cases)
      expect(update({ state: [['a', ONE]], log: ['a'], priority: 9, ...change }), Object.keys(change).join()).to.equal(
        code,
      );
    expect([saved(), logs()['total'], get()[1], get()[3][0]]).to.deep.equal([{}, 0, 'taken', 4]);
    update({ steps: entries(1000, ONE) });
    expect(update({ steps: [['one more', ONE]] })).to.equal('TOO_BIG');
  });

  for (const [title, rules, isRunning, isApplied] of [
    ['lets a running job exceed the limits of its queue and shard', NEWEST_ENTRY_VERSION, true, true],
    ['changes nothing if a waiting job would exceed a limit of its queue or shard', NEWEST_ENTRY_VERSION, false, false],
    [
      'changes nothing if a running job would exceed a limit of its queue or shard under rules 5',
      RULES_V5,
      true,
      false,
    ],
  ] as const)
    it(title, () => {
      const body = Buffer.alloc(101);
      const changes: JobUpdate[] = [{ steps: ['a', 'b'].map((name) => [name, LARGE]) }, { body }];
      if (isRunning) changes.push({ delivery: 1, body, reject: ['', ''] });
      for (const change of changes) {
        const { add, update, consume, logs, get } = createShard({ bytes_max: 100, job_data_bytes_max: 100_000 }, rules);
        add();
        if (isRunning) consume(WORKER_A);
        const response = update({ log: ['a'], priority: 9, ...change });
        expect([response === 'QUEUE_FULL', logs()['total'], get()[3][0]], Object.keys(change).join()).to.deep.equal(
          isApplied ? [false, 1, 9] : [true, 0, 4],
        );
      }
    });

  it("counts the body of a dead letter against the dead-letter queue's limit", () => {
    const { add, update, consume } = createShard({ bytes_max: 100 });
    for (let i = 0; i < 2; i++) add();
    consume(WORKER_A);
    update({ delivery: 1, reject: ['', ''] });
    update({ id: 2, body: Buffer.alloc(100) });
    expect([100, 101].map((size) => update({ body: Buffer.alloc(size) }))).to.deep.equal([{}, 'QUEUE_FULL']);
  });

  it('keeps the rebuilt response of an unconfirmed delivery within a frame', () => {
    const { add, update, run, replica } = createShard();
    for (let i = 0; i < 3; i++) add();
    run(WORKER_A, 'queue.work', [[], 3, 0, 0, false]);
    const rebuilt = () => replica.machine.cachedResponse(WORKER_A, 1) as Outcome & { form: 'result' };
    const body = encode('x'.repeat(600_000));
    expect([update({ body }), update({ body: encode(2) })]).to.deep.equal(['WRONG_STATE', {}]);
    expect(decodeDeliveries(rebuilt())).to.have.length(3);
    for (const id of [1, 2]) update({ id, delivery: 1, body });
    expect(rebuilt().bytes.length).to.be.below(LIMITS.frame_bytes_max);
    replica.advance(30_000);
    for (const id of [1, 2]) update({ id, body });
    expect(decodeDeliveries(rebuilt())).to.deep.equal([[3, 1, 1, 0]]);
  });
});

describe('the saved state of a job', () => {
  it('is delivered while it is small, is marked while it is large, and is absent once it is empty', () => {
    const { add, update, work, nack, lifecycle } = createShard();
    add();
    const delivered = [ONE, LARGE, ONE, null].map((value, i) => {
      update({ state: [['a', value]] });
      const [[, , , , properties] = []] = work();
      nack(WORKER_A, 1, i + 1, 0, true);
      const state = properties?.[0]?.[1];
      return state && decode(state as Buffer);
    });
    const small = [['state', [['a', ONE]]]];
    expect([delivered, lifecycle.jobTables.bytes]).to.deep.equal([[small, null, small, undefined], 0]);
  });

  it('keeps its entries when a rerun clears its steps', () => {
    const { add, update, work, records, saved } = createShard();
    add();
    work();
    update({ delivery: 1, state: [['a', ONE]], steps: [['a', LARGE]], sleeps: ['b'], release_ms: 0 });
    records.onRerun('jobs', 1);
    expect(saved()).to.deep.equal({ state: [['a', ONE]] });
  });

  it('is deleted with the log by several log entries after a purge, if it is large', () => {
    const { add, update, purge, replica, lifecycle, tableNames } = createShard();
    for (let id = 1; id <= 200; id++) {
      add();
      update({ id, state: [['a', LARGE]], log: ['x'.repeat(5000)] });
    }
    let entries = purge().length;
    for (; replica.machine.deadline(replica.time) <= replica.time; entries++) replica.advance(0);
    expect(entries).to.be.above(3);
    expect(lifecycle.jobTables.bytes).to.equal(0);
    expect(tableNames().filter((name) => /states|logs/.test(name))).to.deep.equal([]);
  });

  it('is deleted with the log by several log entries after a purge, if it is large, under rules 5', () => {
    const { add, update, ask, replica, lifecycle, tableNames } = createShard({}, RULES_V5);
    for (let id = 1; id <= 200; id++) {
      add();
      update({ id, state: [['a', LARGE]], log: ['x'.repeat(5000)] });
    }
    ask(PRODUCER, 'queue.clear', ['', 0]);
    let entries = 0;
    for (; replica.machine.deadline(replica.time) <= replica.time; entries++) replica.advance(0);
    expect([entries, lifecycle.jobTables.bytes]).to.deep.equal([3, 0]);
    expect(tableNames().filter((name) => /states|logs/.test(name))).to.deep.equal([]);
  });
});

describe('the log of a job', () => {
  it('is read by offset in either order, trimmed to its newest lines, and cleared', () => {
    const { add, update, logs, lifecycle } = createShard();
    add();
    expect(update({ log: ['a', 'b', 'c', 'd'] })).to.deep.equal({ log_lines: 4 });
    expect(logs({ offset: 1, most: 2 })).to.deep.equal({ lines: ['b', 'c'], total: 4 });
    expect(logs({ offset: 2, reverse: true })).to.deep.equal({ lines: ['b', 'a'], total: 4 });
    expect([update({ log: ['e'], keep_lines: 2 }), logs()['lines']]).to.deep.equal([{ log_lines: 2 }, ['d', 'e']]);
    expect([update({ keep_lines: 0 }), lifecycle.jobTables.bytes]).to.deep.equal([{ log_lines: 0 }, 0]);
  });

  it('drops its oldest lines at the limit of lines and at the limit of bytes', () => {
    const { add, update, logs } = createShard();
    add();
    update({ log: Array.from({ length: 1000 }, (_, i) => `${i}`) });
    update({ log: ['last'], keep_lines: 5000 });
    expect(logs({ most: 1 })).to.deep.equal({ lines: ['1'], total: 1000 });
    expect(update({ log: Array(5).fill('é'.repeat(16_384)) })).to.deep.equal({ log_lines: 4 });
  });
});
