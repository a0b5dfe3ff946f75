/** Tests that the limits of queues and shards reject new jobs, and never stop an accepted job from ending. */
import { expect } from 'chai';
import { RULES_V5 } from '../../../../../node/engine/rules.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { fromPairs, toPairs } from '../../../../../protocol/schema/primitives/named-values.js';
import type { JobUpdate, JobUpdateField } from '../../../../../protocol/schema/services/queues/job-updates.js';
import { FINISHED_JOBS_MAX } from '../../../../../protocol/schema/services/queues/queue-settings.js';
import { createKeyedShard } from '../../../../support/services/keyed-shard.js';
import { PRODUCER, WORKER_A } from '../../../../support/services/queue-shard-fixture.js';

type Shard = ReturnType<typeof createKeyedShard>;

const BODY = encode('job');
const update = (shard: Shard, change: JobUpdate) => shard.send('queue.update', toPairs<JobUpdateField>(change));

/** Adds a job without options. Returns the error message, or '' if the job was accepted. */
function enqueue(shard: Shard, queue = 'jobs'): string {
  const { outcome } = shard.run(PRODUCER, 'queue.enqueue', [BODY], queue);
  return outcome?.form === 'rejection' ? `${outcome.code}: ${outcome.message}` : '';
}

describe('queue capacity', () => {
  const failures: Record<string, (shard: Shard, id: number, delivery: number) => unknown> = {
    'a nack': (shard, id, delivery) => shard.nack(WORKER_A, id, delivery),
    'a rejection': (shard, id, delivery) => shard.send('queue.reject', [id, delivery, '']),
    'an update': (shard, id, delivery) => update(shard, { id, delivery, reject: ['', ''] }),
    'a timeout': (shard) => shard.replica.advance(30_000),
  };
  for (const [setting, value] of Object.entries({ max_messages: 1, max_bytes: BODY.length })) {
    for (const [cause, fail] of Object.entries(failures))
      it(`makes a job a dead letter after ${cause}, although the dead letters have reached ${setting}`, () => {
        const shard = createKeyedShard({ [setting]: value, max_deliver: 1 });
        shard.kill();
        shard.add();
        fail(shard, ...shard.take());
        expect(shard.counts()).to.include({ taken: 0, dead: 2 });
      });

    it(`rejects new jobs but not redrives if the dead letters have reached twice ${setting}`, () => {
      const shard = createKeyedShard({ [setting]: value });
      shard.kill();
      shard.kill();
      expect(enqueue(shard)).to.contain(`redrive or purge dead letters, or raise its setting ${setting}`);
      shard.send('queue.redrive_page', [0, null]);
      expect(shard.counts()).to.include({ ready: 1, dead: 1 });
    });
  }

  it('fails the parent of a dead child, although the dead letters have reached the limit', () => {
    const shard = createKeyedShard({ max_messages: 2 });
    shard.kill();
    shard.kill();
    shard.send('queue.add', [
      [
        [BODY, []],
        [BODY, [['parent', [0, 'fail']]]],
      ],
    ]);
    shard.send('queue.reject', [...shard.take(), '']);
    expect(shard.counts()).to.include({ blocked: 0, dead: 4 });
  });

  it('rejects the jobs of other queues if dead letters fill the shard', () => {
    const shard = createKeyedShard({}, { messages_max: 1, full_queues_max: 1 });
    shard.kill();
    shard.kill();
    expect(enqueue(shard, 'other')).to.match(/^QUEUE_FULL: the shard of queue other .* purge dead letters$/);
  });

  it('drops no dead letter by default if a queue has more than the highest `keep_dead`', () => {
    const shard = createKeyedShard();
    const { lists } = (shard.replica.machine.service(ShardQueueService) as ShardQueueService).lifecycle.retention;
    shard.kill();
    const summaryOf = lists.summaryOf.bind(lists);
    lists.summaryOf = (key) => ({ ...summaryOf(key), size: FINISHED_JOBS_MAX + 1 });
    shard.kill();
    expect(shard.states()).to.deep.equal([0, 0, 0, 2]);
  });

  it('lets one follow-up job take the place of each acknowledged job in a full queue', () => {
    const shard = createKeyedShard({ max_messages: 1 });
    shard.add();
    const [id, delivery] = shard.take();
    const next: [string, Buffer, number, number] = ['jobs', BODY, 0, 4];
    expect(
      shard.send('queue.ack', [
        [
          [id, delivery],
          [id, delivery],
        ],
        [next, next],
      ]),
    ).to.equal('QUEUE_FULL');
    shard.send('queue.ack', [[[id, delivery]], [next]]);
    shard.send('queue.commit', [[[...shard.take(), null]], [['jobs', BODY, []]]]);
    expect(shard.list({ state: 'ready' })).to.deep.equal([id + 2]);
  });

  it('lets only a running job grow its body in a full queue', () => {
    const shard = createKeyedShard({ max_bytes: BODY.length });
    const change = { id: shard.add()[0], body: encode('second step') };
    expect(update(shard, change)).to.equal('QUEUE_FULL');
    shard.take();
    expect(update(shard, change)).to.deep.equal([]);
  });

  it("raises a queue's limit up to that of its shard", () => {
    const shard = createKeyedShard({ max_messages: 3 }, { messages_max: 1, bytes_max: 100 });
    expect([1, 2, 3, 4].map(() => enqueue(shard) === '')).to.deep.equal([true, true, true, false]);
    expect(shard.configure({ max_messages: 5 })).to.equal('INVALID');
    expect(shard.configure({ max_bytes: 401 })).to.equal('INVALID');
  });

  it('keeps the limits of release 0.4.0 until the rules switch', () => {
    const shard = createKeyedShard({}, { messages_max: 1 }, RULES_V5);
    expect(shard.configure({ max_messages: 2 })).to.equal('INVALID');
    shard.kill();
    expect(shard.stateOf(shard.kill())).to.equal('taken');
  });
});

describe('a shard at its limit of job data', () => {
  const VALUE = encode('x'.repeat(1000));

  function createFullShard() {
    const shard = createKeyedShard({}, { job_data_bytes_max: 1000 });
    update(shard, { id: shard.add()[0], log: ['one', 'two'] });
    for (let i = 0; i < 30; i++) shard.add({ name: 'job' });
    const [id, delivery] = shard.take();
    expect(update(shard, { id, state: [['progress', VALUE]] })).to.deep.equal([]);
    return { shard, id, delivery };
  }

  it('lets a running job save steps, fail with data, and be redriven', () => {
    const { shard, id, delivery } = createFullShard();
    expect(update(shard, { id, delivery, steps: [['first', VALUE]] })).to.deep.equal([]);
    update(shard, { id, delivery, state: [['failure', VALUE]], reject: ['', ''] });
    expect(shard.stateOf(id)).to.equal('dead');
    expect(update(shard, { id, state: [['retries', encode(1)]] })).to.deep.equal([]);
    shard.send('queue.redrive_page', [0, null]);
    expect(shard.stateOf(id)).to.equal('ready');
  });

  it('drops the oldest lines of a log for new ones', () => {
    const { shard, id } = createFullShard();
    const log = (line: string) => {
      update(shard, { id, log: [line] });
      return fromPairs(shard.read('queue.logs', [['id', id]])).lines;
    };
    expect([log('new'), log('a longer line')]).to.deep.equal([['two', 'new'], ['a longer line']]);
  });

  it('rejects state for waiting jobs, and new jobs only in the queues that have job data', () => {
    const { shard, id } = createFullShard();
    expect(update(shard, { id: id + 1, state: [['a', VALUE]] })).to.equal('QUEUE_FULL');
    expect(enqueue(shard)).to.contain('limit of per-job data');
    expect(enqueue(shard, 'other')).to.equal('');
  });
});
