/** Tests a queue whose setting `quarantine` is off. */
import { expect } from 'chai';
import { createQueueShard, PRODUCER, WORKER_A, WORKER_B } from '../../../../support/services/queue-shard-fixture.js';

function createShard() {
  const shard = createQueueShard();
  shard.ask(PRODUCER, 'queue.configure', [[['quarantine', false]]]);
  for (const body of ['a', 'b', 'c']) shard.produce(body);
  return shard;
}

describe('the jobs of a dead worker in a queue without quarantine', () => {
  it('each count a failure, and go to a busy worker at once', () => {
    const { consume, end } = createShard();
    consume(WORKER_B);
    consume(WORKER_A, 2);
    end(WORKER_A);
    expect(consume(WORKER_B, 5)).to.deep.equal([
      [2, 'b', 2, 1],
      [3, 'c', 2, 1],
    ]);
  });

  it('count no failure if they had not reached the worker', () => {
    const { consume, consumeUnconfirmed, end } = createShard();
    consumeUnconfirmed(WORKER_A);
    end(WORKER_A);
    expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 0]]);
  });
});
