import { expect } from 'chai';
import { ResponseBudget } from '../../../../../protocol/client/session/lanes/response-budget.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';

/** Keeps a lane busy, and returns the number of commands in flight before and after each round of responses. */
function countInFlight(name: OperationName, responseBytesByRound: readonly number[]): number[] {
  const operation = OPERATIONS[name].number;
  const window = { first: 1, next: 1 };
  const budget = new ResponseBudget(window);
  const fill = () => {
    while (
      window.next - window.first < LIMITS.window_max &&
      budget.hasRoomFor({ operation, sequence: 0, stage: 'waiting' })
    )
      budget.onSent({ operation, sequence: window.next++, stage: 'numbered' });
    return window.next - window.first;
  };
  const counts = [fill()];
  for (const bytes of responseBytesByRound) {
    for (const end = window.next; window.first < end; fill()) {
      budget.onReply(operation, bytes);
      window.first++;
    }
    counts.push(fill());
  }
  return counts;
}

describe('the response budget of a lane', () => {
  it('starts with as many reads as fit at the largest size, and then follows their real size', () => {
    expect(countInFlight('bullmq.job', [1_000_000, 1_000_000])).to.deep.equal([13, 13, 13]);
    expect(countInFlight('line.read', Array(6).fill(500_000)).at(-1)).to.equal(26);
  });

  it('opens the whole send window for reads with small responses', () => {
    expect(countInFlight('bullmq.job', Array(15).fill(100)).at(-1)).to.equal(LIMITS.window_max);
  });

  it('limits a command only after a large response', () => {
    expect(countInFlight('line.take', [100, 500_000])).to.deep.equal([LIMITS.window_max, LIMITS.window_max, 26]);
  });
});
