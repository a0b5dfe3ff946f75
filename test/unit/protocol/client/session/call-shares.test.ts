import { expect } from 'chai';
import * as fc from 'fast-check';
import { Call, type CallOwner, type CommandOrder } from '../../../../../protocol/client/session/calls/call.js';
import { QUEUED_BYTES_MAX, SendQueue } from '../../../../../protocol/client/session/lanes/send-queue.js';
import { OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { hashedPart } from '../../../../../protocol/schema/shards.js';
import { stub } from '../../../../support/stub.js';

const BYTES = Buffer.alloc(1 << 20);

describe('the send queue of an overloaded lane', () => {
  let queue: SendQueue;

  beforeEach(() => {
    queue = new SendQueue();
  });

  function push(operation: OperationName, name: string, bytes = 100, order?: CommandOrder): Call {
    const { number } = OPERATIONS[operation];
    const spec = { operation: number, name, body: BYTES.subarray(0, bytes), fence: '', toResult() {}, order };
    const call = new Call(stub<CallOwner>({}), spec, 0, { node: '', isInternal: false });
    queue.push(call);
    return call;
  }

  function send(count: number): Call[] {
    return Array.from({ length: count }, () => {
      const call = queue.peekFairly() as Call;
      call.assignSequence(1);
      queue.remove(call);
      return call;
    });
  }

  it('sends as many bytes of adds as of acks', () => {
    for (let i = 0; i < 100; i++) push('queue.finish', 'pages', 5000);
    for (let i = 0; i < 100; i++) push('queue.produce', 'mail', 1000);
    expect(send(60).filter(({ name }) => name === 'mail')).to.have.length(50);
  });

  it("lets an add overtake the calls of a BullMQ worker, but not a native ack of the add's own queue", () => {
    for (const order of ['independent', undefined] as const) {
      for (let i = 0; i < 10; i++) push('queue.finish', 'mail', 5000, order);
      const add = push('queue.produce', 'mail');
      expect(send(11).indexOf(add)).to.equal(order ? 1 : 10);
    }
  });

  it('accepts other kinds of call after one kind has filled it', () => {
    while (queue.bytes < QUEUED_BYTES_MAX) push('queue.finish', 'pages', BYTES.length);
    expect([queue.isFull('handling', 100), queue.isFull('add', 100)]).to.deep.equal([true, false]);
  });

  it('lets only urgent calls overtake related ones, in any sequence of calls and cancellations', async () => {
    const operations = fc.constantFrom('queue.ack', 'queue.consume', 'queue.produce', 'queue.purge');
    const names = fc.constantFrom('a', 'b', 'x{a}', '');
    const steps = fc.tuple(
      operations,
      names,
      fc.integer({ min: 1, max: 9000 }),
      fc.constantFrom('send', 'drop', '', ''),
    );
    await fc.assert(
      fc.property(fc.array(steps, { minLength: 20 }), (list) => {
        queue = new SendQueue();
        const sendAndCheck = () => {
          const waiting = queue.toArray();
          const [call] = send(1) as [Call];
          for (const { kind, name, isUrgent } of waiting.slice(0, waiting.indexOf(call))) {
            const isRelated = name === '' || call.name === '' || hashedPart(name) === hashedPart(call.name);
            expect(kind !== call.kind && (!isRelated || (call.isUrgent && !isUrgent))).to.equal(true);
          }
        };
        for (const [operation, name, bytes, action] of list) {
          push(operation, name || (operation === 'queue.purge' ? '' : 'c'), bytes);
          if (action === 'send') sendAndCheck();
          if (action === 'drop') queue.drop(queue.toArray()[bytes % queue.size] as Call);
        }
        while (queue.size > 0) sendAndCheck();
      }),
    );
  });
});
