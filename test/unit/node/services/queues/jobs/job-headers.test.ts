/** Tests how a shard stores and delivers the headers of jobs. */
import { expect } from 'chai';
import { ShardQueueService } from '../../../../../../node/services/queues/queues.js';
import { decodeHeaders } from '../../../../../../protocol/client/queues/job-headers.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../../protocol/limits.js';
import type { ResultOf } from '../../../../../../protocol/schema/operations.js';
import type { Header } from '../../../../../../protocol/schema/services/queues/job-headers.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../../../../../support/services/queue-shard-fixture.js';
import { responseOf } from '../../../../../support/services/test-replica.js';

const TENANT: Header[] = [['tenant', 'acme']];
const LARGEST: Header[] = [['k', 'v'.repeat(8191)]];

function createShard(...args: Parameters<typeof createQueueShard>) {
  const shard = createQueueShard(...args);
  const { lifecycle } = shard.replica.machine.service(ShardQueueService) as ShardQueueService;
  return {
    ...shard,
    lifecycle,
    add: (headers: Header[], body = encode(0)) => shard.ask(PRODUCER, 'queue.add', [[[body, [['headers', headers]]]]]),
    work: (count = 1) => shard.ask(WORKER_A, 'queue.work', [[], count, 0, 0, false]) as ResultOf<'queue.work'>,
  };
}

const headersOf = (deliveries: unknown) =>
  (deliveries as ResultOf<'queue.work'>).map(([, , , , properties]) => decodeHeaders(properties));

describe('job headers', () => {
  it('are delivered again after a retry and a redrive, and are deleted with their job', () => {
    const { add, work, nack, ack, ask, lifecycle } = createShard();
    add(TENANT);
    const first = work();
    nack(WORKER_A, 1, 1, 0);
    const retried = work();
    ask(WORKER_A, 'queue.reject', [1, 2, '']);
    expect(lifecycle.features.describe('jobs', 1)).to.deep.include(['headers', TENANT]);
    ask(PRODUCER, 'queue.redrive_page', [0, null]);
    expect(headersOf([...first, ...retried, ...work()])).to.deep.equal(Array(3).fill({ tenant: 'acme' }));
    ack(WORKER_A, 1, 3);
    expect(lifecycle.jobTables.bytes).to.equal(0);
  });

  it('do not change the result of queue.consume, or the delivery of a job without headers', () => {
    const { add, work, produce, consume } = createShard();
    add(TENANT);
    produce(5);
    add(TENANT);
    expect(consume(WORKER_A)).to.deep.equal([[1, 0, 1, 0]]);
    expect(work(2).map(({ length }) => length)).to.deep.equal([4, 5]);
  });

  it('reach a waiting worker, and are in the response that is rebuilt for its retry', () => {
    const { replica, run } = createShard();
    const fetch = () => replica.run(WORKER_A, 1, 'queue.work', [[], 1, 5000, 0, false], { name: 'jobs' });
    fetch();
    const { settled } = run(PRODUCER, 'queue.add', [[[encode(0), [['headers', TENANT]]]]]);
    for (const outcome of [settled[0]?.outcome, fetch().outcome])
      expect(headersOf(responseOf(outcome))).to.deep.equal([{ tenant: 'acme' }]);
  });

  it('count towards the size of a response', () => {
    const { add, work } = createShard();
    add(LARGEST, Buffer.alloc(LIMITS.body_bytes_max - 9000));
    for (let i = 0; i < 200; i++) add(LARGEST);
    const responses = [work(1000), work(1000)];
    expect(responses.map(({ length }) => length)).to.deep.equal([1, 60]);
    expect(encode(responses[0]).length).to.be.below(LIMITS.frame_bytes_max);
  });

  it('can have names that are special in JavaScript objects', () => {
    const { add, work } = createShard();
    const headers = ['__proto__', 'constructor', '_isUint64BE'].map((name): Header => [name, 'x']);
    add(headers);
    expect(Object.entries(headersOf(work())[0] ?? {})).to.deep.equal(headers);
  });

  it('are rejected with their job if they are too large, have an empty name, or exceed the limit of the shard', () => {
    const { add, states } = createShard({ job_data_bytes_max: 1000 });
    expect([add([...LARGEST, ...TENANT]), add([['', 'x']]), add(LARGEST)]).to.deep.equal([
      'INVALID',
      'INVALID',
      'QUEUE_FULL',
    ]);
    expect(states()).to.deep.equal([0, 0, 0, 0]);
  });
});
