/** Tests rate limits per period and per message group, and timed pauses, in a shard's state machine. */
import { expect } from 'chai';
import type { QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import {
  WINDOW_SLOTS_MAX,
  windowShapeOf,
  withDelivery,
} from '../../../../../node/services/queues/throttling/rate-window.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { QueueSettingsChange } from '../../../../../protocol/schema/services/queues/queue-settings.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
/** A window is this much longer than a period of one second or more. */
const MARGIN_MS = 40;
const ONE_PER_MINUTE = { group_rate: 1, group_rate_period_ms: MINUTE_MS };

type Delivered = [id: number, group: string, delivery: number, failures: number];

function setUpQueue(settings: QueueSettingsChange = {}, limits: Partial<QueueLimits> = {}) {
  const shard = createQueueShard(limits);
  const { ask, replica, tables } = shard;
  const configure = (change: QueueSettingsChange) =>
    ask(PRODUCER, 'queue.configure', [Object.entries(change)] as never);
  const take = (count = 1, visibility_ms = 0) => shard.consume(WORKER_A, count, visibility_ms) as Delivered[];
  configure(settings);
  return {
    ...shard,
    configure,
    take,
    /** Adds jobs whose body is their message group ('' for none). */
    add(group: string, count = 1) {
      const jobs = Array.from({ length: count }, () => [encode(group), 0, 4, '', 0] as const);
      return group === '' ? ask(PRODUCER, 'queue.produce', [jobs, 0]) : ask(PRODUCER, 'queue.line', [group, jobs]);
    },
    /** Completes every job that the limits allow now, and returns their message groups. */
    workAll() {
      const groups: string[] = [];
      for (let jobs = take(1000); jobs.length > 0; jobs = take(1000)) {
        ask(WORKER_A, 'queue.ack', [jobs.map(([id, , delivery]) => [id, delivery] as const), []]);
        groups.push(...jobs.map(([, group]) => group));
      }
      return groups;
    },
    /** Applies the entries that a leader would propose for due timers, and returns their number. */
    runTimers() {
      let entries = 0;
      for (; replica.machine.deadline() <= replica.time; entries++) replica.advance(0);
      return entries;
    },
    throttling: (group = '') => replica.query('queue.throttling', [group], 'jobs'),
    throttleRowCount: () => [...tables.rows()].filter(([key]) => key.includes('throttles')).length,
  };
}

describe('queue rate limit per period', () => {
  it('delivers the whole allowance of an idle queue at once, and serves a waiting worker when the period ends', () => {
    const { add, workAll, run, replica, throttling } = setUpQueue({ rate: 30, rate_period_ms: MINUTE_MS });
    add('', 31);
    expect(workAll()).to.have.length(30);
    expect(throttling()).to.deep.equal([0, MINUTE_MS + MARGIN_MS]);
    run(WORKER_B, 'queue.consume', [5, DAY_MS, 0, false]);
    expect(servedWaiters(replica.advance(MINUTE_MS + MARGIN_MS - 1))).to.deep.equal([]);
    expect(replica.machine.deadline()).to.equal(replica.time + 1);
    expect(servedWaiters(replica.advance(1))).to.deep.equal([[WORKER_B, [[31, '', 1, 0]]]]);
  });

  for (const period_ms of [100, 10_000, DAY_MS])
    it(`never exceeds the rate in any ${period_ms} ms, and nearly sustains it, if jobs arrive unevenly`, () => {
      const rate = 40;
      const { add, workAll, replica } = setUpQueue({ rate, rate_period_ms: period_ms });
      const times: number[] = [];
      for (let step = 0; step < 600; step++) {
        add('', step % 7 === 0 ? 5 : 0);
        times.push(...workAll().map(() => replica.time));
        replica.advance(period_ms / 100);
      }
      for (const [i, time] of times.slice(rate).entries()) expect(time - (times[i] as number)).to.be.above(period_ms);
      expect(times.length).to.be.at.least(0.94 * 6 * rate);
    });

  it('counts cluster downtime towards the period, but does not forget deliveries', () => {
    const { add, workAll, stop } = setUpQueue({ rate: 2, rate_period_ms: DAY_MS });
    add('', 5);
    workAll();
    stop(DAY_MS - MINUTE_MS);
    expect(workAll()).to.have.length(0);
    stop(2 * MINUTE_MS);
    expect(workAll()).to.have.length(2);
  });

  it('counts earlier deliveries against a changed rate or period', () => {
    const { add, workAll, configure, replica } = setUpQueue({ rate: 2, rate_period_ms: MINUTE_MS });
    add('', 20);
    workAll();
    configure({ rate: 5 });
    expect(workAll()).to.have.length(3);
    configure({ rate_period_ms: DAY_MS });
    replica.advance(2 * MINUTE_MS);
    expect(workAll()).to.have.length(0);
    configure({ rate_period_ms: MINUTE_MS });
    expect(workAll()).to.have.length(5);
  });

  it('keeps a bounded window that loses no delivery if the period grows', () => {
    let window = withDelivery([], 0);
    let count = 1;
    for (let time = 1; time < 1000; time++, count++) window = withDelivery(window, time);
    for (let time = 1000; time < MINUTE_MS; time += 500, count++)
      window = withDelivery(window, time, windowShapeOf(MINUTE_MS));
    expect(window).to.have.length(WINDOW_SLOTS_MAX);
    expect(window.reduce((total, [, deliveries]) => total + deliveries, 0)).to.equal(count);
  });
});

describe('rate limit per message group', () => {
  it("delivers other groups' jobs and jobs without a group while a group is at its limit", () => {
    const { add, workAll, replica, states, throttling } = setUpQueue({ ...ONE_PER_MINUTE, group_rate: 2 });
    add('a', 5);
    add('b', 1);
    add('', 3);
    expect(workAll().sort()).to.deep.equal(['', '', '', 'a', 'a', 'b']);
    expect(states()).to.deep.equal([0, 3, 0, 0]);
    expect([throttling('a'), throttling('b')]).to.deep.equal([
      [0, MINUTE_MS + MARGIN_MS],
      [0, 0],
    ]);
    replica.advance(MINUTE_MS + MARGIN_MS - 1);
    expect(workAll()).to.deep.equal([]);
    replica.advance(1);
    expect(workAll()).to.deep.equal(['a', 'a']);
  });

  it("lets one worker reach a new tenant's job after group_rate jobs of a tenant with 100,000 jobs", () => {
    const { add, take, ack } = setUpQueue({ ...ONE_PER_MINUTE, group_rate: 3 });
    for (let i = 0; i < 100; i++) add('big', 1000);
    add('small');
    const order = Array.from({ length: 4 }, () => {
      const [[id, group, delivery]] = take() as [Delivered];
      ack(WORKER_A, id, delivery);
      return group;
    });
    expect(order).to.deep.equal(['big', 'big', 'big', 'small']);
  });

  const NEXT_JOB_CASES: Record<string, (queue: ReturnType<typeof setUpQueue>) => unknown> = {
    'a retry': ({ nack }) => nack(WORKER_A, 1, 1, 10),
    'a released job': ({ nack }) => nack(WORKER_A, 1, 1, null, true),
    'a job whose visibility timeout has expired': ({ replica }) => replica.advance(1000),
    'a job whose worker has died': ({ end }) => end(WORKER_A),
    'a new job of a group that had become empty': ({ ack, add }) => [ack(WORKER_A, 1, 1), add('a')],
    'a redriven job': ({ ask }) => [
      ask(WORKER_A, 'queue.reject', [1, 1, '']),
      ask(PRODUCER, 'queue.redrive_page', [0, null]),
    ],
    'the successor of a removed job': ({ ack, add, ask }) => [
      add('a', 2),
      ack(WORKER_A, 1, 1),
      ask(PRODUCER, 'queue.discard', [2]),
    ],
  };
  for (const [description, act] of Object.entries(NEXT_JOB_CASES))
    it(`delays ${description} until the group's period has passed`, () => {
      const queue = setUpQueue(ONE_PER_MINUTE);
      const { replica, consume } = queue;
      queue.add('a');
      queue.take(1, 1000);
      const allowedAt = replica.time + MINUTE_MS + MARGIN_MS;
      act(queue);
      replica.advance(allowedAt - 1 - replica.time);
      expect(consume(WORKER_B)).to.have.length(0);
      replica.advance(1);
      expect(consume(WORKER_B)).to.have.length(1);
    });

  it('counts a dequeue without acknowledgement', () => {
    const { add, ask, states } = setUpQueue(ONE_PER_MINUTE);
    add('a', 2);
    add('b', 2);
    ask(WORKER_A, 'queue.dequeue', [0]);
    expect(ask(WORKER_A, 'queue.consume', [5, 0, 0, true])).to.have.length(1);
    expect(states()).to.deep.equal([0, 2, 1, 0]);
  });

  it("deletes a group's state once its period has passed", () => {
    const { add, workAll, replica, throttleRowCount } = setUpQueue({ ...ONE_PER_MINUTE, group_rate: 2 });
    add('a', 2);
    add('b', 1);
    workAll();
    replica.advance(MINUTE_MS);
    expect(throttleRowCount()).to.be.above(0);
    replica.advance(MARGIN_MS);
    expect(throttleRowCount()).to.equal(0);
  });

  it('releases waiting jobs if the limit is removed, in several entries if there are many groups', () => {
    const { add, workAll, configure, runTimers, throttleRowCount } = setUpQueue(ONE_PER_MINUTE);
    for (let i = 0; i < 1100; i++) add(`g${i}`, 2);
    expect(workAll()).to.have.length(1100);
    configure({ group_rate: 0 });
    expect(throttleRowCount()).to.be.above(0);
    runTimers();
    expect(throttleRowCount()).to.equal(0);
    expect(workAll()).to.have.length(1100);
  });

  it("keeps a retry's backoff if the limit is removed", () => {
    const { add, take, nack, configure, replica } = setUpQueue(ONE_PER_MINUTE);
    add('a');
    take();
    nack(WORKER_A, 1, 1, 5000);
    configure({ group_rate: 0 });
    replica.advance(4999);
    expect(take()).to.have.length(0);
    replica.advance(1);
    expect(take()).to.have.length(1);
  });

  it('delays a ready job if the limit is lowered', () => {
    const { add, take, ack, configure, workAll } = setUpQueue({ ...ONE_PER_MINUTE, group_rate: 5 });
    add('a', 2);
    take();
    ack(WORKER_A, 1, 1);
    configure({ group_rate: 1 });
    expect(workAll()).to.deep.equal([]);
  });

  it('neither limits nor pauses further groups if the shard tracks the maximum number', () => {
    const { add, workAll, ask } = setUpQueue(ONE_PER_MINUTE, { throttled_groups_max: 1 });
    add('a', 2);
    add('b', 2);
    expect(workAll()).to.deep.equal(['a', 'b', 'b']);
    expect(ask(PRODUCER, 'queue.pause', ['b', 1000])).to.equal('QUEUE_LIMIT');
    expect(ask(PRODUCER, 'queue.pause', ['a', 1000])).to.equal(1000);
  });
});

describe('timed pause', () => {
  it('requeues a throttled job at its position without a failure, and gives waiting workers nothing meanwhile', () => {
    const { add, take, ask, run, replica, throttling } = setUpQueue({ max_deliver: 1 });
    add('');
    take();
    run(WORKER_B, 'queue.consume', [1, DAY_MS, 0, false]);
    const throttled = run(WORKER_A, 'queue.throttle', [1, 1, 5000, false]);
    expect(servedWaiters(throttled)).to.deep.equal([]);
    add('');
    expect(ask(PRODUCER, 'queue.dequeue', [0])).to.equal(null);
    expect(servedWaiters(replica.advance(4999))).to.deep.equal([]);
    expect(throttling()).to.deep.equal([1, 0]);
    expect(servedWaiters(replica.advance(1))).to.deep.equal([[WORKER_B, [[1, '', 2, 0]]]]);
  });

  it("pauses only the job's message group on request, or delays only the job if it has no group", () => {
    const { add, take, ask, workAll, replica } = setUpQueue();
    add('a', 2);
    add('');
    take(2);
    add('b');
    add('');
    for (const id of [1, 3])
      expect(ask(WORKER_A, 'queue.throttle', [id, 1, 5000, true])).to.deep.equal(['delayed', 5000]);
    expect(workAll()).to.deep.equal(['b', '']);
    replica.advance(5000);
    expect(workAll()).to.deep.equal(['a', '', 'a']);
  });

  it('changes nothing if the receipt is stale', () => {
    const { add, take, ask, nack, throttling, states } = setUpQueue();
    add('');
    take();
    nack(WORKER_A, 1, 1, 0);
    take();
    expect(ask(WORKER_A, 'queue.throttle', [1, 1, 5000, false])).to.equal('STALE_RECEIPT');
    expect([throttling(), states()]).to.deep.equal([
      [0, 0],
      [0, 0, 1, 0],
    ]);
  });

  it('leaves the job in flight if the shard has the maximum number of paused queues', () => {
    const { add, take, ask, states } = setUpQueue({}, { queues_max: 1 });
    add('');
    take();
    ask(PRODUCER, 'queue.pause', ['', 1000], 'other');
    expect(ask(WORKER_A, 'queue.throttle', [1, 1, 5000, false])).to.equal('QUEUE_LIMIT');
    expect(states()).to.deep.equal([0, 0, 1, 0]);
  });

  it('is never shortened by a later pause, and leaves no state when it ends', () => {
    const { ask, replica, throttleRowCount } = setUpQueue();
    for (const group of ['', 'a'])
      expect([5000, 10, 6000].map((ms) => ask(PRODUCER, 'queue.pause', [group, ms]))).to.deep.equal([5000, 5000, 6000]);
    replica.advance(6000);
    expect(throttleRowCount()).to.equal(0);
  });

  it('does not end a manual pause', () => {
    const { add, ask, replica, workAll } = setUpQueue({ paused: true });
    add('');
    ask(PRODUCER, 'queue.pause', ['', 1000]);
    replica.advance(2000);
    expect(workAll()).to.deep.equal([]);
  });

  it('ends for one message group or for all of them on a resume, which keeps the rate limit', () => {
    const { add, ask, configure, workAll } = setUpQueue(ONE_PER_MINUTE);
    for (const group of ['a', 'b']) {
      add(group, 2);
      ask(PRODUCER, 'queue.pause', [group, DAY_MS]);
    }
    expect(workAll()).to.deep.equal([]);
    ask(PRODUCER, 'queue.resume_group', ['b']);
    expect(workAll()).to.deep.equal(['b']);
    ask(PRODUCER, 'queue.pause', ['', DAY_MS]);
    configure({ paused: false });
    expect(workAll()).to.deep.equal(['a']);
  });

  it('survives the rest of a resume that takes several entries, if it is requested after the resume', () => {
    const { ask, configure, runTimers, throttling } = setUpQueue();
    for (let i = 0; i < 2100; i++) ask(PRODUCER, 'queue.pause', [`g${i}`, 1000]);
    configure({ paused: false });
    ask(PRODUCER, 'queue.pause', ['z', 1000]);
    runTimers();
    expect([throttling('g999'), throttling('z')]).to.deep.equal([
      [0, 0],
      [1000, 0],
    ]);
  });

  it('is listed with the rate limits of its queue, even if the queue is empty', () => {
    const { ask, replica, configure } = setUpQueue();
    const listedLimits = () => (replica.query('queue.list', ['', '', 10]) as unknown[][]).map((row) => row.at(-1));
    ask(PRODUCER, 'queue.pause', ['', 700]);
    expect(listedLimits()).to.deep.equal([[0, 1000, 0, 1000, 700]]);
    configure({ rate: 30, rate_period_ms: DAY_MS, ...ONE_PER_MINUTE, paused: false });
    expect(listedLimits()).to.deep.equal([[30, DAY_MS, 1, MINUTE_MS, 0]]);
  });
});
