/** Tests the estimate of how much each queue stores. */
import { mock } from 'node:test';
import { expect } from 'chai';
import { compareSizes } from '../../../../../node/services/queues/commands/stored-bytes.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../../../../support/services/queue-shard-fixture.js';

const KB = 1000;
const text = (kilobytes: number) => 'x'.repeat(kilobytes * KB);

function setUpShard() {
  const shard = createQueueShard();
  const { storedBytes } = shard.replica.machine.service(ShardQueueService) as ShardQueueService;
  const read = (...queues: string[]) =>
    OPERATIONS['queue.bytes'].result.check(shard.replica.query('queue.bytes', [queues]));
  return { ...shard, storedBytes, read, kilobytes: () => Math.floor((read('jobs')[0] ?? 0) / KB) };
}

describe('the stored bytes of a queue', () => {
  it('count dead, in-flight, ready and delayed jobs until they are gone', () => {
    const shard = setUpShard();
    for (const kilobytes of [1, 2, 4]) shard.produce(text(kilobytes));
    shard.produce(text(8), { delay_ms: 60_000 });
    shard.ask(PRODUCER, 'queue.configure', [[['max_deliver', 1]]]);
    shard.consume(WORKER_A, 2);
    shard.nack(WORKER_A, 1, 1);
    expect([shard.states(), shard.kilobytes(), shard.read('other')]).to.deep.equal([[1, 1, 1, 1], 15, [0]]);
    shard.ack(WORKER_A, 2, 1);
    expect(shard.kilobytes()).to.equal(13);
    shard.purge();
    expect(shard.read('jobs')).to.deep.equal([0]);
  });

  it('count the body and the result of a retained completed job, and its events', () => {
    const measure = (...settings: ['keep_completed' | 'keep_ms', number][]) => {
      const shard = setUpShard();
      shard.ask(PRODUCER, 'queue.configure', [settings]);
      shard.produce(text(10));
      shard.consume(WORKER_A);
      shard.ask(WORKER_A, 'queue.finish', [1, 1, encode(text(20))]);
      expect(shard.read('jobs')).to.deep.equal([shard.storedBytes.total]);
      return shard.kilobytes();
    };
    expect([measure(['keep_completed', 0]), measure(['keep_completed', 5])]).to.deep.equal([0, 30]);
    expect(measure(['keep_completed', 5], ['keep_ms', 60_000])).to.equal(50);
  });

  it('count the deduplication ID of a job that is gone', () => {
    const shard = setUpShard();
    shard.produce(1, { dedup: 'order-1' });
    shard.consume(WORKER_A);
    shard.ack(WORKER_A, 1, 1);
    expect(shard.read('jobs')[0]).to.be.above(0).and.equal(shard.storedBytes.total);
  });

  it('select the largest queues by both their backlogs and their completed jobs', () => {
    const shard = setUpShard();
    for (let i = 1; i <= 20; i++)
      shard.ask(PRODUCER, 'queue.enqueue', [encode(text((i * 7) % 20))], `q${(i * 7) % 20}`);
    shard.ask(PRODUCER, 'queue.configure', [[['keep_completed', 5]]]);
    shard.produce(text(30));
    shard.consume(WORKER_A);
    shard.ack(WORKER_A, 1, 1);
    const largest = shard.storedBytes.findLargest().sort((a, b) => b.bytes - a.bytes);
    expect(largest.slice(0, 3).map(({ name }) => name)).to.deep.equal(['jobs', 'q19', 'q18']);
  });

  it('follow the largest backlog among many queues, without measuring the unchanged queues again', () => {
    const shard = setUpShard();
    const findLargest = () => shard.storedBytes.findLargest().sort(compareSizes)[0]?.name;
    for (let i = 0; i < 200; i++) shard.ask(PRODUCER, 'queue.enqueue', [encode(text(i === 150 ? 20 : 0))], `q${i}`);
    expect(findLargest()).to.equal('q150');
    shard.produce(text(30));
    const { jobTables } = (shard.replica.machine.service(ShardQueueService) as ShardQueueService).lifecycle;
    const measurements = mock.method(jobTables, 'bytesOf').mock;
    expect([findLargest(), measurements.callCount() < 20]).to.deep.equal(['jobs', true]);
    shard.purge();
    expect(findLargest()).to.equal('q150');
  });
});
