import { expect } from 'chai';
import { ByteBudget } from '../../../../node/network/byte-budget.js';
import { ConnectionBudget } from '../../../../node/network/connection-budget.js';
import type { Scheduler } from '../../../../protocol/platform/env.js';
import { stub } from '../../../support/stub.js';

const FRAME_BYTES = 1_000_000;

describe('byte budgets of client connections', () => {
  let node: ByteBudget;
  let timers: Set<() => void>;
  let connections: ConnectionBudget[];

  beforeEach(() => {
    node = new ByteBudget(2 * FRAME_BYTES);
    timers = new Set();
    const after = (_: number, task: () => void) => {
      timers.add(task);
      return { cancel: () => void timers.delete(task) };
    };
    connections = Array.from({ length: 5 }, () => new ConnectionBudget([node], stub<Scheduler>({ after }), () => {}));
  });

  const at = (i: number) => connections[i] as ConnectionBudget;
  const reading = () => connections.flatMap(({ isExhausted }, i) => (isExhausted ? [] : [i]));

  function fireTimers(): void {
    for (const task of [...timers]) if (timers.delete(task)) task();
  }

  function finishFrame(i: number): void {
    at(i).charge(1, FRAME_BYTES);
    at(i).onFrameEnd();
  }

  it('reads only as many large frames as fit into the budget, in the order of their arrival', () => {
    for (const connection of connections) connection.onPartialFrame(FRAME_BYTES);
    expect([reading(), node.used]).to.deep.equal([[0, 1], 2 * FRAME_BYTES]);
    finishFrame(0);
    at(0).release(1);
    at(0).onPartialFrame(FRAME_BYTES);
    expect([reading(), node.used]).to.deep.equal([[1, 2], 2 * FRAME_BYTES]);
  });

  it('keeps reading from a connection that has little in flight while others exhaust the budget', () => {
    at(0).charge(1, 2 * FRAME_BYTES);
    at(1).onPartialFrame(20_000);
    at(1).charge(1, 20_000);
    expect(reading()).to.deep.equal([1, 2, 3, 4]);
  });

  it('frees the reservation of a frame that has stopped arriving, but not of a slow one', () => {
    for (const i of [0, 1, 2, 3]) at(i).onPartialFrame(FRAME_BYTES);
    at(1).onPartialFrame(FRAME_BYTES);
    fireTimers();
    expect([reading(), node.used]).to.deep.equal([[0, 1, 2, 4], 2 * FRAME_BYTES]);
  });

  it('frees the requests and the partial frame of a closed connection', () => {
    at(0).charge(1, 5000);
    at(0).onPartialFrame(FRAME_BYTES);
    at(0).close();
    expect([node.used, timers.size]).to.deep.equal([0, 0]);
  });
});
