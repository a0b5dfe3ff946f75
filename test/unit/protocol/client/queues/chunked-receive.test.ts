/** Tests the limit on the chunked bodies that one `consume()` downloads. */
import { expect } from 'chai';
import { loadBodies } from '../../../../../protocol/client/queues/chunked/receive.js';
import { Delivery, type QueueContext } from '../../../../../protocol/client/queues/workers/delivery.js';
import { encodeValue } from '../../../../../protocol/encoding/user-value.js';
import { encodeReference } from '../../../../../protocol/schema/chunked-values.js';
import { stubConnection } from '../../../../support/protocol/stub-connection.js';
import { stub } from '../../../../support/stub.js';

type Connection = QueueContext['connection'];

describe('consume() with chunked bodies', () => {
  it('returns the messages beyond 64 MiB to their queue', async () => {
    const requests: unknown[] = [];
    const connection = stubConnection(
      (_, name, argument) => {
        requests.push(name, argument);
        return { value: null, node: 'n1', group: 's0', term: 1, index: 1, ms: 0 };
      },
      {
        downloads: stub<Connection['downloads']>({ load: async () => encodeValue('body') }),
        timers: stub<Connection['timers']>({ set() {}, clear() {} }),
      },
    );
    const inFlight = stub<QueueContext['inFlight']>({ add() {}, delete() {} });
    const context = stub<QueueContext>({ connection, inFlight, target: { group: 's0', name: 'jobs' } });
    const reference = encodeReference({ id: '0'.repeat(32), size: 16 << 20 });
    const received = [1, 2, 3, 4, 5].map((id) => new Delivery(context, [id, reference, 1, 0]));
    expect((await loadBodies(context, received, 0, () => ({}))).map(({ id }) => id)).to.eql([1, 2, 3, 4]);
    expect(requests).to.eql(['queue.return', [[[5, 1]]]]);
  });
});
