/**
 * Tests the model of a queue with unconfirmed deliveries: each message goes to one caller, unless that caller's session
 * ends before it confirms.
 */
import { expect } from 'chai';
import { checkLinearizable } from '../../simulation/checkers/history/check.js';
import { HistoryRecorder } from '../../simulation/checkers/history/history.js';
import { redeliveringQueueModel } from '../../simulation/checkers/history/queue.js';
import type { QueueInput, QueueOutput } from '../../simulation/checkers/history/queue-facts.js';

describe('linearizability of a queue with unconfirmed deliveries', () => {
  let recorder: HistoryRecorder<QueueInput, QueueOutput>;
  let now: number;

  beforeEach(() => {
    recorder = new HistoryRecorder();
    now = 0;
    for (const [i, body] of ['a', 'b'].entries()) recordOk('p', { op: 'enqueue', body }, i + 1);
  });

  const recordOk = (client: string, input: QueueInput, output: QueueOutput) =>
    recorder.ok(recorder.call(client, 'q', input, ++now), output, ++now);
  const recordDelivery = (client: string, id: number, body: string, ended?: true) =>
    recordOk(client, { op: 'dequeue' }, { id, body, ...(ended && { ended }) });
  const startDequeue = (client: string) => recorder.call(client, 'q', { op: 'dequeue' }, ++now);
  const verdict = () => checkLinearizable(redeliveringQueueModel, recorder.history()).verdict;

  it('rejects a delivery that violates FIFO order', () => {
    recordDelivery('x', 2, 'b');
    expect(verdict()).to.equal('violation');
  });

  for (const outcome of ['unknown', 'refused'] as const)
    it(`accepts the redelivery of a message reserved by a dequeue whose outcome was ${outcome}`, () => {
      const handle = startDequeue('x');
      recordDelivery('y', 2, 'b');
      recordOk('y', { op: 'dequeue' }, null);
      if (outcome === 'refused') recorder.rejected(handle, ++now);
      else recorder.unknown(handle);
      recordDelivery('y', 1, 'a');
      expect(verdict()).to.equal('ok');
    });

  it('rejects a history with more missing messages than unfinished dequeues', () => {
    recorder.unknown(startDequeue('x'));
    recordOk('y', { op: 'dequeue' }, null);
    expect(verdict()).to.equal('violation');
  });

  it("rejects a second delivery while the first receiver's session is alive", () => {
    recordDelivery('x', 1, 'a');
    recordDelivery('y', 1, 'a');
    expect(verdict()).to.equal('violation');
  });

  it("accepts a redelivery after the first receiver's session ends, but no further delivery", () => {
    recordDelivery('x', 1, 'a', true);
    recordDelivery('y', 2, 'b');
    recordDelivery('y', 1, 'a');
    expect(verdict()).to.equal('ok');
    recordDelivery('z', 1, 'a');
    expect(verdict()).to.equal('violation');
  });

  it('stays fast with hundreds of dequeues whose outcome is unknown', () => {
    for (let i = 0; i < 300; i++) {
      recorder.unknown(startDequeue(`lost ${i}`));
      recordOk('p', { op: 'enqueue', body: `${i}` }, i + 3);
    }
    // Every third message is reserved when it reaches the front of the queue, and is redelivered at the end.
    const bodyOf = (id: number) => ['a', 'b'][id - 1] ?? `${id - 3}`;
    const isReserved = (id: number) => id % 3 === 0;
    const ids = Array.from({ length: 302 }, (_, i) => i + 1);
    for (const id of ids.filter((candidate) => !isReserved(candidate))) recordDelivery('y', id, bodyOf(id));
    for (const id of ids.filter(isReserved)) recordDelivery('y', id, bodyOf(id));
    const result = checkLinearizable(redeliveringQueueModel, recorder.history());
    expect(result.verdict).to.equal('ok');
    expect(result.steps).to.be.below(100_000);
  });

  it('stays fast with slow dequeues that a later size query proves to have taken effect late', () => {
    const ids = Array.from({ length: 40 }, (_, i) => i + 1);
    for (const id of ids.slice(2)) recordOk('p', { op: 'enqueue', body: `${id}` }, id);
    const slow = ids.map((id) => startDequeue(`slow ${id}`));
    for (const id of ids) recorder.unknown(startDequeue(`lost ${id}`));
    recordOk('p', { op: 'size' }, 10);
    recordOk('p', { op: 'size' }, 40);
    ids.forEach((id, i) => {
      recorder.ok(slow[i] ?? 0, { id, body: ['a', 'b'][i] ?? `${id}` }, ++now);
    });
    const result = checkLinearizable(redeliveringQueueModel, recorder.history());
    expect(result.verdict).to.equal('ok');
    expect(result.steps).to.be.below(10_000);
  });
});
