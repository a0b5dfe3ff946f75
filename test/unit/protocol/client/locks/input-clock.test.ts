/** Tests the estimate of when a grant arrived, from which the client counts `hold_ms`. */
import { expect } from 'chai';
import { InputClock } from '../../../../../protocol/client/locks/input-clock.js';
import type { TimerHeap } from '../../../../../protocol/platform/timer-heap.js';
import { stub } from '../../../../support/stub.js';

describe('InputClock', () => {
  it('counts a stall after the request was written, but not one before', () => {
    let now_ms = 0;
    const deferred: (() => void)[] = [];
    const timers = stub<TimerHeap>({ now: () => now_ms, set: () => {}, defer: (task) => void deferred.push(task) });
    const clock = new InputClock(timers, 200);
    now_ms = 250;
    for (const task of deferred) task();
    expect(clock.arrival_ms).to.equal(250);
    now_ms = 1000;
    expect(clock.arrival_ms).to.equal(260);
  });
});
