/** Tests the field `detach` of `queue.update` in a shard's state machine. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../../../protocol/schema/operations.js';
import type { DeadChildPolicy } from '../../../../../protocol/schema/services/queues/flows.js';
import type { AddressedJob } from '../../../../../protocol/schema/services/queues/jobs.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../../../../support/services/queue-shard-fixture.js';

const PARENT = 1;

/** The children have the IDs from 2 on. */
function createFlow(...policies: DeadChildPolicy[]) {
  const shard = createQueueShard();
  const children = policies.map((policy): AddressedJob => ['jobs', encode('child'), [['parent', [0, policy]]]]);
  shard.ask(PRODUCER, 'queue.commit', [[], [['jobs', encode('parent'), []], ...children]]);
  return {
    ...shard,
    detach: (id: number) =>
      shard.ask(PRODUCER, 'queue.update', [
        ['id', id],
        ['detach', true],
      ]),
    stateOf: (id: number) => (shard.replica.query('queue.get', [id], 'jobs') as ResultOf<'queue.get'>)?.[1],
    rejectNext(): void {
      const [[id]] = shard.consume(WORKER_A) as [[number]];
      shard.ask(WORKER_A, 'queue.reject', [id, 1, 'broken']);
    },
  };
}

describe('detaching a child from its flow', () => {
  it('lets the parent wait only for its other children, even if the child is then removed', () => {
    const { ask, detach, stateOf } = createFlow('fail', 'fail');
    detach(2);
    detach(2);
    ask(PRODUCER, 'queue.discard', [2]);
    expect(stateOf(PARENT)).to.equal('blocked');
    detach(3);
    expect([stateOf(PARENT), stateOf(3)]).to.deep.equal(['ready', 'ready']);
  });

  it('ends the wait for a dead child', () => {
    const { detach, rejectNext, stateOf } = createFlow('wait');
    rejectNext();
    detach(2);
    expect([stateOf(PARENT), stateOf(2)]).to.deep.equal(['ready', 'dead']);
  });

  it('does not count a dead child with the policy `ignore` twice', () => {
    const { detach, rejectNext, stateOf } = createFlow('ignore', 'fail');
    rejectNext();
    detach(2);
    expect(stateOf(PARENT)).to.equal('blocked');
  });

  it('leaves a parent dead that the child has failed, but lets a retry of the parent run', () => {
    const { ask, detach, rejectNext, stateOf } = createFlow('fail');
    rejectNext();
    detach(2);
    expect(stateOf(PARENT)).to.equal('dead');
    expect(ask(PRODUCER, 'queue.retry', [PARENT])).to.equal('ready');
  });

  it('leaves no row of the flow once its jobs are gone', () => {
    const { ask, detach, tableNames } = createFlow('fail');
    detach(2);
    for (const id of [PARENT, 2]) ask(PRODUCER, 'queue.discard', [id]);
    expect(tableNames().filter((name) => name.startsWith('queues.flows'))).to.deep.equal([]);
  });
});
