/** Histories of a queue that lends: one caller a message, unless that caller's session ended before it confirmed. */
import { expect } from 'chai';
import { checkLinearizable } from '../simulation/history/check.js';
import { HistoryRecorder } from '../simulation/history/history.js';
import { redeliveringQueueModel } from '../simulation/history/queue.js';
import type { QueueInput, QueueOutput } from '../simulation/history/queue-facts.js';

describe('linearizability of a queue with unconfirmed deliveries', () => {
  let recorder: HistoryRecorder<QueueInput, QueueOutput>;
  let now: number;

  beforeEach(() => {
    recorder = new HistoryRecorder();
    now = 0;
    for (const [i, body] of ['a', 'b'].entries()) told('p', { op: 'enqueue', body }, i + 1);
  });

  const told = (client: string, input: QueueInput, output: QueueOutput) =>
    recorder.ok(recorder.call(client, 'q', input, ++now), output, ++now);
  const gets = (client: string, id: number, body: string, ended?: true) =>
    told(client, { op: 'dequeue' }, { id, body, ...(ended && { ended }) });
  const asks = (client: string) => recorder.call(client, 'q', { op: 'dequeue' }, ++now);
  const verdict = () => checkLinearizable(redeliveringQueueModel, recorder.history()).verdict;

  it('rejects a delivery that violates FIFO order', () => {
    gets('x', 2, 'b');
    expect(verdict()).to.equal('violation');
  });

  for (const ending of ['unknown', 'refused'] as const)
    it(`accepts the redelivery of a message reserved by a dequeue whose outcome was ${ending}`, () => {
      const handle = asks('x');
      gets('y', 2, 'b');
      told('y', { op: 'dequeue' }, null);
      if (ending === 'refused') recorder.rejected(handle, ++now);
      else recorder.unknown(handle);
      gets('y', 1, 'a');
      expect(verdict()).to.equal('ok');
    });

  it('rejects a history with more missing messages than unfinished dequeues', () => {
    recorder.unknown(asks('x'));
    told('y', { op: 'dequeue' }, null);
    expect(verdict()).to.equal('violation');
  });

  it("rejects a second delivery while the first receiver's session is alive", () => {
    gets('x', 1, 'a');
    gets('y', 1, 'a');
    expect(verdict()).to.equal('violation');
  });

  it("accepts a redelivery after the first receiver's session ends, but no further delivery", () => {
    gets('x', 1, 'a', true);
    gets('y', 2, 'b');
    gets('y', 1, 'a');
    expect(verdict()).to.equal('ok');
    gets('z', 1, 'a');
    expect(verdict()).to.equal('violation');
  });

  it('stays fast with hundreds of dequeues whose outcome is unknown', () => {
    for (let i = 0; i < 300; i++) {
      recorder.unknown(asks(`lost ${i}`));
      told('p', { op: 'enqueue', body: `${i}` }, i + 3);
    }
    // Every third is away when its turn comes, and returns at the end.
    const bodyOf = (id: number) => ['a', 'b'][id - 1] ?? `${id - 3}`;
    const away = (id: number) => id % 3 === 0;
    const ids = Array.from({ length: 302 }, (_, i) => i + 1);
    for (const id of ids.filter((one) => !away(one))) gets('y', id, bodyOf(id));
    for (const id of ids.filter(away)) gets('y', id, bodyOf(id));
    const found = checkLinearizable(redeliveringQueueModel, recorder.history());
    expect(found.verdict).to.equal('ok');
    expect(found.steps).to.be.below(100_000);
  });

  it('stays fast with slow dequeues that a later size query proves to have taken effect late', () => {
    const ids = Array.from({ length: 40 }, (_, i) => i + 1);
    for (const id of ids.slice(2)) told('p', { op: 'enqueue', body: `${id}` }, id);
    const slow = ids.map((id) => asks(`slow ${id}`));
    for (const id of ids) recorder.unknown(asks(`lost ${id}`));
    told('p', { op: 'size' }, 10);
    told('p', { op: 'size' }, 40);
    ids.forEach((id, i) => {
      recorder.ok(slow[i] ?? 0, { id, body: ['a', 'b'][i] ?? `${id}` }, ++now);
    });
    const found = checkLinearizable(redeliveringQueueModel, recorder.history());
    expect(found.verdict).to.equal('ok');
    expect(found.steps).to.be.below(10_000);
  });
});
