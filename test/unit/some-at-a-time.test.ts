/** Work that waits for others, some of it at a time. */
import { expect } from 'chai';
import { forEachLimited } from '../../node/world/done.js';

describe('iteration with a concurrency limit', () => {
  const items = Array.from({ length: 100_000 }, (_, i) => i);

  it('does not overflow the stack if every task completes synchronously', () => {
    let sum = 0;
    let ended = 0;
    const add = (item: number, over: (error: null) => void) => {
      sum += item;
      over(null);
    };
    forEachLimited(items, 2, add, () => ended++);
    expect([sum, ended]).to.deep.equal([4_999_950_000, 1]);
  });

  it('respects the limit, and starts no task after an error', () => {
    const under: ((error: string | null) => void)[] = [];
    const told: (string | null)[] = [];
    forEachLimited(
      items,
      3,
      (_, over: (error: string | null) => void) => under.push(over),
      (error) => told.push(error),
    );
    expect(under.length).to.equal(3);
    under[1]?.(null);
    expect(under.length).to.equal(4);
    under[0]?.('broken');
    under[2]?.(null);
    expect([under.length, told]).to.deep.equal([4, []]);
    under[3]?.(null);
    expect(told).to.deep.equal(['broken']);
  });
});
