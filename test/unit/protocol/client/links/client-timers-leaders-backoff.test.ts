/**
 * Tests three client utilities: timers fire in order and on time, leaders are tracked by term, and backoff grows with
 * jitter.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { describe, it } from 'mocha';
import { LeaderTable } from '../../../../../protocol/client/links/leaders.js';
import { Backoff } from '../../../../../protocol/platform/backoff.js';
import { CallbackTimer, TimerHeap, UNSET_SLOT } from '../../../../../protocol/platform/timer-heap.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

/** Returns a function that counts the scheduler timers set after this call. */
function countTimers({ scheduler }: FakeEnv): () => number {
  let count = 0;
  const { after: setTimer } = scheduler;
  scheduler.after = (delay_ms, task) => {
    count++;
    return setTimer(delay_ms, task);
  };
  return () => count;
}

describe('the client timer queue', () => {
  it('fires timers in deadline order after any sequence of set, reschedule and clear', async () => {
    const step = fc.record({ alarm: fc.nat(19), delay_ms: fc.nat(500), clear: fc.boolean() });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 120, size: 'max' }), async (steps) => {
        const env = new FakeEnv();
        const timerQueue = new TimerHeap(env.scheduler);
        const expected = new Map<number, number>();
        const fired: [number, number][] = [];
        const allTimers = Array.from(
          { length: 20 },
          (_, i) => new CallbackTimer(() => fired.push([i, allTimers[i]?.at_ms ?? 0])),
        );
        for (const { alarm, delay_ms, clear } of steps) {
          const timer = allTimers[alarm] as CallbackTimer;
          if (clear) {
            timerQueue.clear(timer);
            expected.delete(alarm);
          } else {
            timerQueue.set(timer, delay_ms);
            expected.set(alarm, timer.at_ms);
          }
        }
        await env.pass(1000);
        const times = fired.map(([, at_ms]) => at_ms);
        expect(times).to.deep.equal([...times].sort((a, b) => a - b));
        expect(new Map(fired)).to.deep.equal(expected);
        expect(fired).to.have.length(expected.size);
        expect(allTimers.every(({ slot }) => slot === UNSET_SLOT)).to.equal(true);
      }),
      { numRuns: 60 },
    );
  });

  it('never fires early, and uses one scheduler timer for many timers', async () => {
    const env = new FakeEnv();
    const timers = countTimers(env);
    const timerQueue = new TimerHeap(env.scheduler);
    const start = env.scheduler.now();
    let fired = 0;
    for (let i = 0; i < 1000; i++)
      timerQueue.set(
        new CallbackTimer(() => {
          fired++;
          expect(env.scheduler.now() - start).to.be.at.least(100);
        }),
        100 + i / 1000,
      );
    expect(timers()).to.equal(1);
    await env.pass(200);
    expect(fired).to.equal(1000);
  });

  it('fires no timer after it is stopped', async () => {
    const env = new FakeEnv();
    const timerQueue = new TimerHeap(env.scheduler);
    let fired = 0;
    const timer = new CallbackTimer(() => fired++);
    timerQueue.set(timer, 10);
    timerQueue.stop();
    timerQueue.set(timer, 10);
    await env.pass(100);
    expect(fired).to.equal(0);
  });

  it('sets only one scheduler timer when several timers reschedule themselves together', async () => {
    const env = new FakeEnv();
    const timerQueue = new TimerHeap(env.scheduler);
    for (const delay_ms of [900, 800, 700]) {
      const timer = new CallbackTimer(() => timerQueue.set(timer, delay_ms));
      timerQueue.set(timer, 10);
    }
    const timers = countTimers(env);
    await env.pass(100);
    expect(timers()).to.equal(1);
  });

  it('allows a timer to be rescheduled from its own callback', async () => {
    const env = new FakeEnv();
    const timerQueue = new TimerHeap(env.scheduler);
    let fired = 0;
    const timer = new CallbackTimer(() => {
      if (++fired < 5) timerQueue.set(timer, 0);
    });
    timerQueue.set(timer, 0);
    await env.pass(100);
    expect(fired).to.equal(5);
  });
});

describe('client leader tracking', () => {
  it('follows the highest term, regardless of which node reports it', () => {
    const leaders = new LeaderTable();
    expect(leaders.recordLeader('s0', 5, 'n1', 'n1')).to.equal(true);
    expect(leaders.recordLeader('s0', 4, 'n2', 'n2')).to.equal(false);
    expect(leaders.leaderOf('s0')).to.equal('n1');
    expect(leaders.recordLeader('s0', 6, 'n3', 'n2')).to.equal(true);
    expect(leaders.leaderOf('s0')).to.equal('n3');
    expect(leaders.leaderOf('c')).to.equal('');
  });

  it('accepts a report that there is no leader only from the leader itself', () => {
    const leaders = new LeaderTable();
    leaders.recordLeader('s0', 5, 'n1', 'n1');
    expect(leaders.recordLeader('s0', 6, '', 'n2')).to.equal(false);
    expect(leaders.leaderOf('s0')).to.equal('n1');
    expect(leaders.recordLeader('s0', 6, '', 'n1')).to.equal(true);
    expect(leaders.leaderOf('s0')).to.equal('');
  });

  it("starts an epoch if the report of a hinted leader's re-election overtakes that of its step-down", () => {
    const leaders = new LeaderTable();
    leaders.recordRedirect('s0', 'n1', 'n2');
    const first = leaders.epoch('s0');
    leaders.recordLeader('s0', 7, 'n2', 'n3');
    leaders.recordLeader('s0', 6, '', 'n2');
    leaders.recordLeader('s0', 7, 'n2', 'n2');
    expect(leaders.epoch('s0')).to.equal(first + 1);
  });

  it('follows a redirect hint only from the node that it considers the leader', () => {
    const leaders = new LeaderTable();
    leaders.recordLeader('s0', 5, 'n1', 'n1');
    leaders.recordRedirect('s0', 'n2', 'n3');
    expect(leaders.leaderOf('s0')).to.equal('n1');
    leaders.recordRedirect('s0', 'n1', 'n3');
    expect(leaders.leaderOf('s0')).to.equal('n3');
    leaders.recordRedirect('s0', 'n3', 'n3');
    expect(leaders.leaderOf('s0')).to.equal('');
  });

  it('increments its change counter (epoch) for a new leader or term, but not when a report confirms a redirect', () => {
    const leaders = new LeaderTable();
    leaders.recordLeader('s0', 5, 'n1', 'n1');
    const first = leaders.epoch('s0');
    expect(leaders.recordLeader('s0', 6, 'n1', 'n2')).to.equal(true);
    expect(leaders.epoch('s0')).to.equal(first + 1);
    leaders.recordRedirect('s0', 'n1', 'n2');
    expect(leaders.epoch('s0')).to.equal(first + 2);
    expect(leaders.recordLeader('s0', 7, 'n2', 'n3')).to.equal(true);
    expect(leaders.epoch('s0')).to.equal(first + 2);
    expect(leaders.recordLeader('s0', 7, 'n2', 'n1')).to.equal(false);
  });
});

describe('client retry backoff', () => {
  it('doubles up to the maximum with jitter, and restarts after a reset', () => {
    const backoff = new Backoff(50, 2000, new FakeEnv(3).random);
    for (const max_ms of [50, 100, 200, 400, 800, 1600, 2000, 2000])
      expect(backoff.nextDelayMs()).to.be.within(max_ms / 2, max_ms);
    backoff.reset();
    expect(backoff.nextDelayMs()).to.be.within(25, 50);
  });

  it('has exact delays without a source of random numbers', () => {
    const backoff = new Backoff(50, 150);
    expect([1, 2, 3, 4].map(() => backoff.nextDelayMs())).to.deep.equal([50, 100, 150, 150]);
  });
});
