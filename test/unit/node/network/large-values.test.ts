/** Tests the queues of responses with large values, with a clock that only the production of a response advances. */
import { expect } from 'chai';
import { type ClientConnection, ClientRegistry } from '../../../../node/network/clients.js';
import { AMPLE_BUFFER_LIMITS } from '../../../../protocol/config/buffer-limits.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { Scheduler } from '../../../../protocol/platform/env.js';
import type { Connection } from '../../../../protocol/wire/connection.js';
import { stub } from '../../../support/stub.js';

const VALUE = Buffer.alloc(1 << 20);

describe('responses with large values', () => {
  let now: number;
  let deferred: (() => void)[];
  let clients: ClientRegistry;
  /** The name of the client of each response that was produced. */
  let produced: string[];

  beforeEach(() => {
    now = 0;
    deferred = [];
    produced = [];
    clients = new ClientRegistry(stub<Scheduler>({ now: () => now, defer: (task) => deferred.push(task) }));
  });

  const connect = (name: string, pendingBytes = 0) =>
    clients.add(stub<Connection>({ pendingBytes, shareCounters() {} }), name);

  function send(client: ClientConnection, count: number, cost_ms: number, value = () => VALUE): void {
    for (let i = 0; i < count; i++)
      client.queueLargeValue(value(), () => {
        now += cost_ms;
        produced.push(client.name);
      });
  }

  it('are produced for a limited time per loop iteration, and the connections take turns', () => {
    for (const name of ['a', 'b']) send(connect(name), 5, 2.5);
    const iterations = [produced.splice(0).join('')];
    while (deferred.length > 0) {
      for (const task of deferred.splice(0)) task();
      iterations.push(produced.splice(0).join(''));
    }
    expect(iterations).to.deep.equal(['aa', 'aa', 'bb', 'ab', 'bb', '']);
  });

  it('wait for a slow reader without delaying other connections, and are finished when the reader disconnects', () => {
    const slow = connect('slow', LIMITS.outgoing_bytes_pause);
    send(slow, 100, 0);
    send(connect('fast'), 1, 0);
    expect(produced).to.deep.equal(['fast']);
    clients.remove(slow);
    expect(produced.length).to.equal(101);
  });

  it('do not wait for the file chunks that their connection is reading', () => {
    const client = connect('a');
    for (let i = 0; i < 100; i++) client.queueLargeResponse(() => {});
    send(client, 1, 0);
    expect(produced).to.deep.equal(['a']);
  });

  it('are produced immediately if their values would exceed the memory limit, until queued values are released', () => {
    const fitting = AMPLE_BUFFER_LIMITS.retained_bytes_max / VALUE.length;
    const distinctValue = () => VALUE.subarray();
    const first = connect('first', LIMITS.outgoing_bytes_pause);
    send(first, fitting + 1, 0, distinctValue);
    expect(produced.length).to.equal(1);
    clients.remove(first);
    produced = [];
    send(connect('second', LIMITS.outgoing_bytes_pause), fitting, 0, distinctValue);
    expect(produced).to.deep.equal([]);
  });
});
