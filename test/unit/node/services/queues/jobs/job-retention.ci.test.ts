/** Tests the retention of completed jobs and dead letters. */
import { expect } from 'chai';
import { RULES_V4, RULES_V9 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import { decode, encode } from '../../../../../../protocol/encoding/codec.js';
import { fromPairs, toPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import { createKeyedShard } from '../../../../../support/services/keyed-shard.js';
import { PRODUCER, WORKER_A } from '../../../../../support/services/queue-shard-fixture.js';

type Shard = ReturnType<typeof createKeyedShard>;

const repeat = (count: number, run: () => number) => Array.from({ length: count }, run);
const completedIds = (shard: Shard) => shard.list({ state: 'completed', reverse: true });
const deadIds = (shard: Shard) => shard.list({ state: 'dead', by_finish: true, reverse: true });
const finishDueWork = ({ replica }: Shard) => {
  while (replica.machine.deadline(replica.time) <= replica.time) replica.advance(0);
};

describe('the retention of completed jobs', () => {
  it('keeps the newest `keep_completed` jobs', () => {
    const shard = createKeyedShard({ keep_completed: 2 });
    const ids = repeat(5, () => shard.complete());
    expect(completedIds(shard)).to.deep.equal(ids.slice(3));
    expect(shard.counts()).to.include({ completed: 2 });
  });

  for (const setting of ['keep_completed_ms', 'keep_ms'])
    it(`drops a job after \`${setting}\`, also in an idle queue`, () => {
      const shard = createKeyedShard({ [setting]: 1000 });
      shard.complete();
      shard.replica.advance(600);
      const second = shard.complete();
      expect(shard.replica.machine.deadline()).to.equal(shard.replica.time + 400);
      shard.replica.advance(400);
      expect(completedIds(shard)).to.deep.equal([second]);
    });

  it('keeps jobs by count beyond the `keep_ms` of their events', () => {
    const shard = createKeyedShard({ keep_ms: 1000, keep_completed: 5 });
    const id = shard.complete();
    shard.replica.advance(5000);
    expect(shard.read('queue.report', [id])).to.deep.equal([true, ['completed', 5000, encode('job')]]);
  });

  it('applies a changed setting to the retained jobs', () => {
    const shard = createKeyedShard({ keep_completed: 5 });
    const ids = repeat(5, () => shard.complete());
    shard.configure({ keep_completed: 1 });
    expect(completedIds(shard)).to.deep.equal(ids.slice(4));
  });

  it("applies a job's options only to the jobs with the same options", () => {
    const shard = createKeyedShard({ keep_completed: 2 });
    const plain = repeat(2, () => shard.complete());
    const long = shard.complete({ keep_completed_ms: 60_000 });
    const own = repeat(3, () => shard.complete({ keep_completed: 1 }));
    shard.complete({ keep_completed: 0 });
    expect(completedIds(shard)).to.deep.equal([...plain, long, own[2]]);
  });

  const shardLimits = { completed_jobs_max: 2, completed_bytes_max: 250, job_data_bytes_max: 800 };
  for (const [name, limit] of Object.entries(shardLimits))
    it(`drops the oldest jobs at the shard's \`${name}\`, and accepts each acknowledgement`, () => {
      const shard = createKeyedShard({ keep_completed: 100 }, { [name]: limit });
      const ids = [1, 2, 3, 4, 5].map((i) => shard.complete({ key: `${i}`.repeat(100) }, 'x'.repeat(100)));
      expect(completedIds(shard)).to.deep.equal(ids.slice(3));
    });

  it('drops only as many jobs with a large saved state as the limit of job data requires', () => {
    const shard = createKeyedShard({ keep_completed: 100 }, { job_data_bytes_max: 120_000 });
    const ids = repeat(9, () => {
      const [id] = shard.add();
      shard.send('queue.update', toPairs({ id, state: [['a', encode('x'.repeat(10_000))]] }));
      shard.ack(WORKER_A, ...shard.take());
      return id;
    });
    finishDueWork(shard);
    expect(completedIds(shard)).to.deep.equal(ids.slice(1));
  });

  it('retains a dead letter that its worker acknowledges late as a completed job only', () => {
    const shard = createKeyedShard({ keep_completed: 2, max_deliver: 1, visibility_ms: 1000 });
    const [dead, completed] = [shard.kill(), shard.complete()];
    shard.add({ key: 'k' });
    const [id, delivery] = shard.take();
    shard.replica.advance(1000);
    expect(deadIds(shard)).to.deep.equal([dead, id]);
    shard.ack(WORKER_A, id, delivery);
    expect([deadIds(shard), completedIds(shard), shard.idOfKey('k')]).to.deep.equal([[dead], [completed, id], id]);
  });

  for (const [details, rules, state] of [
    ['without its state under rules 9', RULES_V9, {}],
    ['with its state', NEWEST_ENTRY_VERSION, { state: 'completed' }],
  ] as const)
    it(`refuses to cancel a completed job, ${details}`, () => {
      const shard = createKeyedShard({ keep_completed: 1 }, {}, rules);
      const id = shard.complete();
      expect(shard.run(PRODUCER, 'queue.discard', [id]).outcome).to.deep.include({
        code: 'NOT_FOUND',
        details: { queue: 'jobs', id, ...state },
      });
    });

  it('retains a body of the maximum size', () => {
    const shard = createKeyedShard({ keep_completed: 1 });
    const id = shard.complete({}, 'x'.repeat(999_000));
    const { body } = fromPairs(
      shard.read('queue.lookup', [
        ['id', id],
        ['with_body', true],
      ]),
    );
    expect(decode(body as Buffer)).to.have.length(999_000);
  });

  it("keeps the results of a retained parent's children", () => {
    const shard = createKeyedShard();
    shard.send('queue.commit', [
      [],
      [
        ['jobs', encode(0), [['keep_completed', 1]]],
        ['jobs', encode(1), [['parent', [0, 'fail']]]],
      ],
    ]);
    for (let i = 0; i < 2; i++) shard.ask(WORKER_A, 'queue.finish', [...shard.take(), encode('part')]);
    expect(shard.read('queue.children', [1, 0, 10])).to.deep.equal([1, [['jobs', 2, 'completed', encode('part'), '']]]);
    shard.clean({ id: 1 });
    expect(shard.tableNames().filter((name) => /flows|retained/.test(name))).to.deep.equal([]);
  });
});

describe('a retry of a completed job', () => {
  it('returns the job to its position with its key, and invalidates no later receipt', () => {
    const shard = createKeyedShard({ keep_completed: 5 });
    const id = shard.complete({ key: 'k' });
    shard.add();
    expect(shard.send('queue.retry', [id]), 'without the opt-in').to.equal('WRONG_STATE');
    expect(shard.send('queue.rerun', [['id', id]])).to.deep.equal([['state', 'ready']]);
    expect([shard.take(), shard.idOfKey('k'), shard.counts().completed]).to.deep.equal([[id, 2], id, 0]);
  });

  it('runs with an updated body, its saved state and its log, but without its steps', () => {
    const shard = createKeyedShard({ keep_completed: 5 });
    shard.add();
    const [id, delivery] = shard.take();
    const entry = [['a', encode(1)]] as const;
    shard.send('queue.update', [
      ['id', id],
      ['state', [...entry]],
      ['steps', [...entry]],
      ['log', ['first run']],
    ]);
    shard.ack(WORKER_A, id, delivery);
    expect(
      shard.send('queue.update', [
        ['id', id],
        ['delivery', delivery],
        ['log', ['late']],
      ]),
    ).to.equal('STALE_RECEIPT');
    shard.send('queue.update', [
      ['id', id],
      ['body', encode('new')],
    ]);
    shard.send('queue.rerun', [['id', id]]);
    expect(shard.consume(WORKER_A)).to.deep.equal([[id, 'new', 2, 0]]);
    expect(shard.read('queue.state', [['id', id]])).to.deep.equal([['state', entry]]);
    expect(fromPairs(shard.read('queue.logs', [['id', id]])).lines).to.deep.equal(['first run']);
  });

  it('joins the back of its message group', () => {
    const shard = createKeyedShard({ keep_completed: 5 });
    const id = shard.complete({ group: 'g' });
    shard.add({ group: 'g' });
    expect(shard.send('queue.rerun', [['id', id]])).to.deep.equal([['state', 'blocked']]);
    shard.ack(WORKER_A, ...shard.take());
    expect(shard.take()[0]).to.equal(id);
  });

  it('waits for the concurrency limit of its partition', () => {
    const shard = createKeyedShard({ keep_completed: 5, partition_concurrency: 1 });
    const id = shard.complete({ partition: 'p' });
    shard.add({ partition: 'p' });
    const running = shard.take();
    shard.send('queue.rerun', [['id', id]]);
    expect([shard.consume(WORKER_A), shard.list({ state: 'ready' })]).to.deep.equal([[], [id]]);
    shard.ack(WORKER_A, ...running);
    expect(shard.take()).to.deep.equal([id, 2]);
  });

  it('changes nothing if the queue is full', () => {
    const shard = createKeyedShard({ keep_completed: 5 }, { messages_max: 1 });
    const id = shard.complete();
    shard.add();
    expect([shard.send('queue.rerun', [['id', id]]), shard.stateOf(id)]).to.deep.equal(['QUEUE_FULL', 'completed']);
  });
});

describe('the retention of dead letters', () => {
  it('keeps all by default', () => {
    const shard = createKeyedShard({ keep_completed: 1, keep_ms: 10 });
    const ids = repeat(3, () => shard.kill());
    shard.replica.advance(1e10);
    expect(deadIds(shard)).to.deep.equal(ids);
  });

  it('drops the job that died first, whatever its ID', () => {
    const shard = createKeyedShard({ keep_dead: 2 });
    const [first = 0, second] = repeat(2, () => shard.kill());
    shard.send('queue.retry', [first]);
    shard.ask(WORKER_A, 'queue.reject', [...shard.take(), '']);
    const third = shard.kill();
    expect([deadIds(shard), shard.stateOf(second as number)]).to.deep.equal([[first, third], undefined]);
  });

  it('keeps the position of a dead letter whose priority has changed', () => {
    const shard = createKeyedShard({ keep_dead: 2 });
    const [id, second] = repeat(2, () => shard.kill());
    shard.send('queue.update', toPairs({ id, priority: 9 }));
    expect([shard.list({ state: 'dead', by_finish: true, priority: 9 }), shard.counts(9).dead]).to.deep.equal([
      [id],
      1,
    ]);
    const third = shard.kill();
    expect([deadIds(shard), shard.counts(9).dead]).to.deep.equal([[second, third], 0]);
  });

  it('drops a job after its own `keep_dead_ms`, and no other job', () => {
    const shard = createKeyedShard();
    const [kept] = [shard.kill(), shard.kill({ keep_dead_ms: 1000 })];
    shard.replica.advance(1000);
    expect(deadIds(shard)).to.deep.equal([kept]);
  });

  it('reports the death of a job with `keep_dead: 0` to its worker and its listeners', () => {
    const shard = createKeyedShard({ keep_ms: 1000 });
    const [id] = shard.add({ keep_dead: 0, max_deliver: 1, key: 'k' });
    expect(shard.ask(WORKER_A, 'queue.fail', [...shard.take(), null, 'boom', ''])).to.deep.equal(['dead', 0]);
    expect([shard.idOfKey('k'), shard.read('queue.report', [id])]).to.deep.equal([
      undefined,
      [true, ['dead', 0, encode('boom')]],
    ]);
  });
});

describe('a purge by age', () => {
  it('counts from the end of completed and dead jobs, and from the creation of others', () => {
    const shard = createKeyedShard({ keep_completed: 10 });
    const addAll = () => [shard.complete(), shard.kill(), shard.add({ delay_ms: 1e6 })[0]];
    const old = addAll();
    shard.replica.advance(1000);
    const young = addAll();
    expect(shard.clean({ older_than_ms: 1000 }).count).to.equal(2);
    expect(shard.clean({ older_than_ms: 1000, state: 'completed' }).count).to.equal(1);
    expect([...old, ...young].map(shard.stateOf)).to.deep.equal([
      ...Array(3).fill(undefined),
      'completed',
      'dead',
      'delayed',
    ]);
  });

  it('keeps and reports a job whose creation time was not recorded', () => {
    const shard = createKeyedShard();
    shard.add();
    shard.replica.advance(1000);
    expect(shard.clean({ older_than_ms: 1 })).to.deep.equal({ count: 0, undated: 1 });
    expect(shard.clean({ older_than_ms: 1, ids: [1] })).to.deep.equal({ count: 0, undated: 1 });
  });

  it('skips the jobs that complete between its pages', () => {
    const shard = createKeyedShard({ keep_completed: 10 }, { moves_per_command_max: 2 });
    repeat(3, () => shard.complete());
    const { cursor } = shard.clean({ state: 'completed' });
    shard.replica.advance(1);
    const later = shard.complete();
    expect(shard.clean({ state: 'completed', cursor }).cursor).to.equal(undefined);
    expect(completedIds(shard)).to.deep.equal([later]);
  });
});

describe('the deletion of a queue', () => {
  it('removes completed jobs that have their own retention', () => {
    const shard = createKeyedShard();
    shard.complete({ keep_completed: 1, key: 'k' });
    shard.send('queue.empty', [0]);
    expect(shard.idOfKey('k')).to.equal(undefined);
  });
});

describe('the switch from the rules of 0.3.0', () => {
  it('makes the existing completed jobs and dead letters subject to retention, in their order', () => {
    const shard = createKeyedShard({ keep_ms: 60_000 }, {}, RULES_V4);
    const completed = [shard.complete({}, 'x'.repeat(2000)), ...repeat(1100, () => shard.complete())];
    const dead = repeat(1100, () => shard.kill());
    shard.switchRules();
    dead.push(shard.kill());
    finishDueWork(shard);
    expect([completedIds(shard), deadIds(shard)]).to.deep.equal([completed, dead]);
    expect(shard.ask(PRODUCER, 'queue.rerun', [['id', completed[0] as number]])).to.deep.equal([['state', 'ready']]);
    shard.configure({ keep_dead: 1 });
    finishDueWork(shard);
    expect(deadIds(shard)).to.deep.equal(dead.slice(-1));
  });
});
