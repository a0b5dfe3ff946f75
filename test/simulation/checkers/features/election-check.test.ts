import { expect } from 'chai';
import { checkLeaderWrites, KnownLeaders } from './election-check.js';

describe('election checkers', () => {
  const check = (...writes: [token: number, candidate: number][]) =>
    checkLeaderWrites(
      'e',
      writes.map(([token, candidate]) => ({ token, candidate })),
    );

  it('accept writes with rising tokens, and reject a shared or a falling token', () => {
    expect(check([5, 1], [5, 1], [7, 2], [9, 1])).to.equal(2);
    expect(() => check([5, 1], [5, 2])).to.throw('token 5 after');
    expect(() => check([7, 1], [5, 1])).to.throw('token 5 after');
  });

  it('reject a stale leader, and two leaders with one token', () => {
    const leaders = new KnownLeaders('e');
    leaders.record({ token: 5, value: 1, clientId: 'a' }, 5);
    expect(() => leaders.record({ token: 5, value: 2, clientId: 'a' }, 0)).to.throw('token 5 of e');
    expect(() => leaders.record({ token: 4, value: 1, clientId: 'a' }, 5)).to.throw('at least token 5');
  });
});
