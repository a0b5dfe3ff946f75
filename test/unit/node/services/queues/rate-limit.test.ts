/** Tests the rate limiter that caps a queue's deliveries per second. */

import { expect } from 'chai';
import { RULES_V3 } from '../../../../../node/engine/rules.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { RateLimiter } from '../../../../../node/services/queues/throttling/rate-limiter.js';
import { WINDOW_SLOTS_MAX, withDelivery } from '../../../../../node/services/queues/throttling/rate-window.js';
import { stub } from '../../../../support/stub.js';

/** The rate limiter of one queue, with the times of the deliveries that it allowed. */
class LimiterFixture {
  readonly rateLimiter = new RateLimiter(new Tables());
  readonly deliveryTimes: number[] = [];
  time = 5003;
  readonly #rulesVersion: number;

  constructor(rate: number, rules = NEWEST_ENTRY_VERSION) {
    this.#rulesVersion = rules;
    this.setRate(rate);
  }

  setRate(rate: number): void {
    this.rateLimiter.set('q', rate, this.time, this.#rulesVersion);
  }

  /**
   * Takes every delivery that the limiter allows for `ms`, and returns the count. The simulated worker polls again
   * `pause_ms` after a delivery.
   */
  deliverFor(ms: number, pause_ms = 1): number {
    const [before, end] = [this.deliveryTimes.length, this.time + ms];
    while (this.time < end) {
      this.rateLimiter.advance(stub({ time: this.time }), stub(), () => {});
      const free = this.rateLimiter.allowedDeliveries('q', this.time);
      for (let i = 0; i < free; i++) {
        this.rateLimiter.recordDelivery('q', this.time, this.#rulesVersion);
        this.deliveryTimes.push(this.time);
      }
      // A throttled worker is woken only at the rate limiter's deadline.
      this.time = free > 0 ? this.time + pause_ms : this.rateLimiter.deadline();
      if (this.time === Number.POSITIVE_INFINITY) throw new Error('a waiting worker is never served');
    }
    return this.deliveryTimes.length - before;
  }

  /** Returns the most deliveries in any one-second window that ends at or after the delivery with index `from`. */
  peakPerSecond(from = 0): number {
    let [first, peak] = [0, 0];
    for (const [last, time] of this.deliveryTimes.entries()) {
      while ((this.deliveryTimes[first] as number) < time - 1000) first++;
      if (last >= from) peak = Math.max(peak, last - first + 1);
    }
    return peak;
  }
}

describe('queue rate limit', () => {
  for (const rate of [1, 2, 3, 7, 10, 100, 1001])
    it(`never exceeds ${rate} per sliding second, and nearly sustains that rate`, () => {
      for (const pause_ms of [1, 7, 80]) {
        const limiter = new LimiterFixture(rate);
        // Delivering `rate` messages takes one second, plus at most one slot of the sliding window and one poll of the
        // worker.
        expect(limiter.deliverFor(5 * (1056 + pause_ms), pause_ms)).to.be.at.least(5 * rate);
        for (const idle_ms of [130, 990, 5000]) {
          limiter.time += idle_ms;
          limiter.deliverFor(1100, pause_ms);
        }
        expect(limiter.peakPerSecond()).to.be.at.most(rate);
      }
    });

  it('reaches a high rate whose interval in microseconds is not an integer', () => {
    const limiter = new LimiterFixture(99_999);
    limiter.deliverFor(950);
    expect(limiter.peakPerSecond()).to.equal(99_999);
  });

  it('still counts earlier deliveries after the rate is lowered', () => {
    const limiter = new LimiterFixture(100);
    const before = limiter.deliverFor(500);
    limiter.setRate(10);
    expect(limiter.deliverFor(3000)).to.be.above(15);
    expect(limiter.peakPerSecond(before)).to.equal(10);
  });

  it('applies a raised rate immediately', () => {
    const limiter = new LimiterFixture(1);
    limiter.deliverFor(1);
    limiter.setRate(100);
    expect(limiter.deliverFor(500)).to.be.within(45, 55);
  });

  it('allows no extra deliveries if the same rate is set repeatedly', () => {
    const limiter = new LimiterFixture(20);
    for (let i = 0; i < 300; i++) {
      limiter.setRate(20);
      limiter.deliverFor(10);
    }
    expect(limiter.peakPerSecond()).to.equal(20);
  });

  it('keeps a bounded number of slots in its sliding window', () => {
    let window = withDelivery([], 0);
    for (let time = 1; time < 3000; time++) {
      window = withDelivery(window, time);
      if (window.length > WINDOW_SLOTS_MAX) expect.fail(`${window.length} slots at ${time} ms`);
    }
  });

  it('allows a burst of 10% above the rate after idle time under the v3 rules, as release 0.2.0 did', () => {
    expect(new LimiterFixture(100, RULES_V3).deliverFor(1000)).to.equal(110);
  });
});
