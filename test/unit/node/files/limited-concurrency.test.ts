/** Tests running asynchronous tasks with a concurrency limit. */
import { expect } from 'chai';
import { forEachLimited } from '../../../../node/environment/callbacks.js';

describe('iteration with a concurrency limit', () => {
  const items = Array.from({ length: 100_000 }, (_, i) => i);

  it('does not overflow the stack if every task completes synchronously', () => {
    let sum = 0;
    let completions = 0;
    const add = (item: number, done: (error: null) => void) => {
      sum += item;
      done(null);
    };
    forEachLimited(items, 2, add, () => completions++);
    expect([sum, completions]).to.deep.equal([4_999_950_000, 1]);
  });

  it('respects the limit, and starts no task after an error', () => {
    const callbacks: ((error: string | null) => void)[] = [];
    const results: (string | null)[] = [];
    forEachLimited(
      items,
      3,
      (_, done: (error: string | null) => void) => callbacks.push(done),
      (error) => results.push(error),
    );
    expect(callbacks.length).to.equal(3);
    callbacks[1]?.(null);
    expect(callbacks.length).to.equal(4);
    callbacks[0]?.('broken');
    callbacks[2]?.(null);
    expect([callbacks.length, results]).to.deep.equal([4, []]);
    callbacks[3]?.(null);
    expect(results).to.deep.equal(['broken']);
  });
});
