/** Tests `queue.enqueue_many`, which enqueues several messages in one command, each with its own outcome. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { createQueueShard, PRODUCER } from '../../../../support/services/queue-shard-fixture.js';

describe('queue.enqueue_many', () => {
  const bodies = (...values: unknown[]): [Buffer[]] => [values.map((value) => encode(value))];

  it('accepts the first messages if the queue has capacity for only some', () => {
    const { ask } = createQueueShard({ messages_max: 3 });
    expect(ask(PRODUCER, 'queue.enqueue_many', bodies('a', 'b'))).to.deep.equal([1, 2]);
    expect(ask(PRODUCER, 'queue.enqueue_many', bodies('c', 'd', 'e'))).to.deep.equal([3, 0, 0]);
    expect(ask(PRODUCER, 'queue.enqueue_many', bodies('f', 'g'))).to.equal('QUEUE_FULL');
  });

  it('accepts a small message after one that exceeds the byte limit', () => {
    const { ask } = createQueueShard({ bytes_max: 10 });
    expect(ask(PRODUCER, 'queue.enqueue_many', bodies('a', 'x'.repeat(20), 'b'))).to.deep.equal([1, 0, 2]);
  });

  it('fails as a whole if the queue cannot be created', () => {
    const { ask } = createQueueShard({ queues_max: 1 });
    ask(PRODUCER, 'queue.enqueue_many', bodies('a'), 'first');
    expect(ask(PRODUCER, 'queue.enqueue_many', bodies('a', 'b'))).to.equal('QUEUE_LIMIT');
  });

  it('delivers to a waiting consumer', () => {
    const { ask, states } = createQueueShard();
    ask(PRODUCER + 1, 'queue.consume', [1, 5000, 0, false]);
    ask(PRODUCER, 'queue.enqueue_many', bodies('a', 'b'));
    expect(states()).to.deep.equal([1, 0, 1, 0]);
  });
});
