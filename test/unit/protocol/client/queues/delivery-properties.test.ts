/** Tests the properties of a delivered job, and the types of the methods that end its delivery. */
import { expect } from 'chai';
import { Delivery, type QueueContext } from '../../../../../protocol/client/queues/workers/delivery.js';
import type { InFlightMessages } from '../../../../../protocol/client/queues/workers/in-flight-messages.js';
import type { Handler, NackResult, Task } from '../../../../../protocol/client/types.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { stub } from '../../../../support/stub.js';

const context = stub<QueueContext>({
  inFlight: stub<InFlightMessages>({ add() {} }),
  target: { group: 's0', name: 'mail' },
});

function propertiesOf(properties: Record<string, unknown>) {
  const { queue, name, key, created_at, max_deliver } = new Delivery(context, [
    1,
    encode(0),
    1,
    0,
    Object.entries(properties),
  ]);
  return [queue, name, key, created_at, max_deliver];
}

describe('a delivered job', () => {
  it('has the name, key, creation time and attempt limit that were delivered, or their defaults', () => {
    const delivered = { name: 'welcome', key: 'ada', created: 7, max_deliver: 0 };
    expect(propertiesOf(delivered)).to.deep.equal(['mail', 'welcome', 'ada', new Date(7), 0]);
    expect(propertiesOf({})).to.deep.equal(['mail', null, null, null, 5]);
  });

  it('can be ended by the return statement of a handler that has a result type', async () => {
    type Sent = { readonly state: 'sent' };
    const handlers: Handler<string, Sent>[] = [
      (_, task) => task.reject('empty'),
      async (text, task) => (text === '' ? task.nack() : { state: 'sent' }),
      async (_, task) => {
        const { again_ms } = await task.throttle({ pause_ms: 5 });
        if (again_ms > 0) return await task.throttle({ pause_ms: again_ms });
        return { state: 'sent' };
      },
      // @ts-expect-error: any other value must still have the result type.
      async () => 5,
    ];
    const outcome: NackResult = { state: 'ready', again_ms: 0 };
    const task = stub<Task<string, Sent>>({
      reject: async () => {},
      nack: async () => outcome,
      throttle: async () => outcome,
    });
    const untyped: Task = task;
    const results = await Promise.all([...handlers.map((handler) => handler('', task)), untyped.nack()]);
    expect(results).to.deep.equal([undefined, outcome, { state: 'sent' }, 5, outcome]);
  });
});
