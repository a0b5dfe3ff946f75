/** Tests the ring buffers that replace high-churn maps: a link's pending requests, and the waiters by log index. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { IndexQueue } from '../../../../../node/replication/replicas/index-queue.js';
import { RequestTable } from '../../../../../protocol/client/links/request-table.js';

describe('pending requests by correlation ID', () => {
  it('returns a request for its correlation ID only once', () => {
    const requests = new RequestTable<string>();
    const ids = ['a', 'b', 'c'].map((request) => requests.add(request));
    expect(new Set(ids).size).to.equal(3);
    expect(requests.take(ids[1] ?? 0)).to.equal('b');
    expect(requests.take(ids[1] ?? 0)).to.equal(undefined);
    expect(requests.size).to.equal(2);
    expect(requests.clear()).to.deep.equal(['a', 'c']);
    expect([requests.size, requests.take(ids[0] ?? 0), requests.clear()]).to.deep.equal([0, undefined, []]);
  });

  it('does not match the late response of a removed request to the next request', () => {
    const requests = new RequestTable<string>();
    const cancelled = requests.add('cancelled');
    requests.take(cancelled);
    requests.add('next');
    expect(requests.get(cancelled)).to.equal(undefined);
  });

  it('behaves like a Map under random additions and removals', async () => {
    const steps = fc.array(fc.oneof(fc.constant('add' as const), fc.nat()), { maxLength: 600 });
    await fc.assert(
      fc.property(steps, (operations) => {
        const requests = new RequestTable<number>();
        const model = new Map<number, number>();
        operations.forEach((step, i) => {
          if (step === 'add') {
            const id = requests.add(i);
            expect(id).to.be.within(1, 2 ** 30 - 1);
            expect(model.has(id)).to.equal(false);
            model.set(id, i);
          } else {
            const id = [...model.keys()][step % Math.max(1, model.size)] ?? step;
            expect(requests.take(id)).to.equal(model.get(id));
            model.delete(id);
          }
          expect(requests.size).to.equal(model.size);
        });
        expect(requests.clear()).to.deep.equal([...model.values()]);
      }),
    );
  });

  it('grows to hold 1,000 requests', () => {
    const requests = new RequestTable<number>();
    const ids = Array.from({ length: 1000 }, (_, i) => requests.add(i));
    expect(ids.filter((_, i) => i % 3 === 0).map((id) => requests.take(id))).to.deep.equal(
      Array.from({ length: 334 }, (_, i) => 3 * i),
    );
    expect(requests.size).to.equal(666);
    expect(requests.clear().slice(0, 4)).to.deep.equal([1, 2, 4, 5]);
  });

  it('keeps an old request while 100,000 others are added and removed', () => {
    const requests = new RequestTable<string>();
    const old = requests.add('old');
    for (let i = 0; i < 100_000; i++) {
      const id = requests.add('new');
      expect(id).to.not.equal(old);
      requests.take(id);
    }
    expect(requests.take(old)).to.equal('old');
  });

  it('does not match a stale ID to a newer request', () => {
    const requests = new RequestTable<string>();
    const staleId = requests.add('gone');
    requests.take(staleId);
    for (let i = 0; i < 1000; i++) {
      const id = requests.add('new');
      expect(requests.take(staleId)).to.equal(undefined);
      requests.take(id);
    }
  });
});

describe('queue of values ordered by log index', () => {
  it('behaves like a Map under random additions and removals', async () => {
    const steps = fc.array(fc.record({ add: fc.nat(3), take: fc.nat(3) }), { maxLength: 300 });
    await fc.assert(
      fc.property(steps, (operations) => {
        const values = new IndexQueue<number>();
        let model: [number, number][] = [];
        let added = 0;
        let taken = 0;
        for (const { add, take } of operations) {
          for (let i = 0; i < add; i++) {
            // Skip some indexes, because not every log entry has a waiter.
            added += 1 + (added % 2);
            values.add(added, -added);
            model.push([added, -added]);
          }
          for (let i = 0; i < take && taken < added; i++) {
            taken++;
            expect(values.take(taken)).to.equal(model.find(([index]) => index === taken)?.[1]);
            model = model.filter(([index]) => index > taken);
          }
          expect(values.size).to.equal(model.length);
        }
        expect(values.clear()).to.deep.equal(model.map(([, value]) => value));
      }),
    );
  });

  it('keeps all values in order as it grows', () => {
    const values = new IndexQueue<number>();
    let added = 0;
    let taken = 0;
    for (const count of [50, 60, 300, 1000]) {
      for (let i = 0; i < count; i++) values.add(++added, added);
      for (let i = 0; i < count / 2; i++) expect(values.take(++taken)).to.equal(taken);
    }
    const remaining = Array.from({ length: added - taken }, (_, i) => taken + 1 + i);
    expect(values.clear()).to.deep.equal(remaining);
  });

  it('accepts a lower index after it is cleared', () => {
    const values = new IndexQueue<string>();
    values.add(9, 'nine');
    expect(values.clear()).to.deep.equal(['nine']);
    values.add(3, 'three');
    expect([values.take(9), values.size]).to.deep.equal([undefined, 0]);
  });

  it('throws if an index is not higher than the previous index', () => {
    const values = new IndexQueue<string>();
    values.add(9, 'nine');
    expect(() => values.add(9, 'again')).to.throw('9 came after 9');
    values.take(9);
    expect(() => values.add(8, 'eight')).to.throw('8 came after 9');
  });
});
