/** Tests that stubs and patches cannot hide a renamed member. */
import { expect } from 'chai';
import { patch, stub } from '../../support/stub.js';

interface Counter {
  readonly count: number;
  readonly isPaused: boolean;
}

describe('a stub', () => {
  it('returns the members that it was given, also after `await`', async () => {
    expect((await stub<Counter>({ count: 1 })).count).to.equal(1);
  });

  it('throws if the code under test reads a member that the stub lacks', () => {
    // @ts-expect-error: the type has no such member
    const counter = stub<Counter>({ paused: true });
    expect(() => counter.isPaused).to.throw('the stub has no member isPaused, only: paused');
  });
});

describe('a patch', () => {
  it('replaces a read-only member, and accepts no unknown member at compile time', () => {
    const counter: Counter = { count: 1, isPaused: false };
    expect(patch(counter, { count: 2 })).to.deep.equal({ count: 2, isPaused: false });
    // @ts-expect-error: the type has no such member
    patch(counter, { paused: true });
  });
});
