/** Tests how a node schedules requests fairly among its users. */
import { expect } from 'chai';
import { FairScheduler, UserShare } from '../../../../node/network/fair-scheduler.js';

/** Maximum requests in flight for one user while other users are active. */
const IN_FLIGHT_MAX = 64;

describe('fair scheduling of requests among users', () => {
  let now: number;
  let heavyUser: UserShare;
  let lightUser: UserShare;
  let startedCount: number;
  let timers: { readonly at: number; readonly task: () => void }[];

  beforeEach(() => {
    now = 1000;
    timers = [];
    const after = (delay_ms: number, task: () => void) => {
      timers.push({ at: now + delay_ms, task });
      return { cancel() {} };
    };
    const scheduler = new FairScheduler({ now: () => now, after, defer: (task) => task() });
    heavyUser = new UserShare(scheduler);
    lightUser = new UserShare(scheduler);
    startedCount = 0;
  });

  function submit(count: number, bytes = 0): void {
    for (let i = 0; i < count; i++)
      if (heavyUser.tryAcquire(bytes)) startedCount++;
      else heavyUser.enqueue(bytes, () => ++startedCount > 0);
  }

  function advance(ms: number): void {
    for (const end = now + ms; now < end;) {
      now++;
      for (const timer of timers.splice(0))
        if (timer.at <= now) timer.task();
        else timers.push(timer);
    }
  }

  it('does not limit the only active user', () => {
    submit(5000, 10_000);
    expect(startedCount).to.equal(5000);
  });

  it('applies the in-flight limit to a user while another user has a request in flight, however long it takes', () => {
    expect(lightUser.tryAcquire(0)).to.equal(true);
    now += 60_000;
    submit(5000);
    expect(startedCount).to.equal(IN_FLIGHT_MAX);
    heavyUser.release(10, 0);
    expect(startedCount).to.equal(IN_FLIGHT_MAX + 10);
  });

  it('applies the in-flight limit to a user while another user was recently active', () => {
    lightUser.tryAcquire(0);
    lightUser.release(1, 0);
    now += 50;
    submit(100);
    expect(startedCount).to.equal(IN_FLIGHT_MAX);
    now += 100;
    heavyUser.release(1, 0);
    expect(startedCount, 'alone again').to.equal(100);
  });

  it('limits the bytes in flight, and runs an oversized request on its own', () => {
    lightUser.tryAcquire(0);
    submit(3, 300_000);
    expect(startedCount).to.equal(1);
    heavyUser.release(1, 300_000);
    expect(startedCount).to.equal(2);
  });

  it("starts a user's requests in FIFO order, even if a later request would fit", () => {
    lightUser.tryAcquire(0);
    submit(IN_FLIGHT_MAX);
    const order: string[] = [];
    heavyUser.enqueue(0, () => order.push('first') > 0);
    heavyUser.release(1, 0);
    heavyUser.enqueue(0, () => order.push('second') > 0);
    expect(heavyUser.tryAcquire(0), 'a new request does not overtake the second request').to.equal(false);
    heavyUser.release(1, 0);
    expect(order).to.deep.equal(['first', 'second']);
  });

  it('reserves no capacity for cancelled requests', () => {
    lightUser.tryAcquire(0);
    submit(IN_FLIGHT_MAX);
    for (let i = 0; i < 10; i++) heavyUser.enqueue(0, () => false);
    submit(1);
    heavyUser.release(1, 0);
    expect(startedCount).to.equal(IN_FLIGHT_MAX + 1);
  });

  it("starts a request after a short delay even if the user's large request in flight never ends", () => {
    lightUser.tryAcquire(0);
    submit(1, 1_000_000);
    submit(1);
    expect(startedCount).to.equal(1);
    advance(60);
    expect(startedCount).to.equal(2);
  });

  it('does not delay a user with a light load because of their own stalled requests', () => {
    lightUser.tryAcquire(0);
    for (let i = 1; i <= 1000; i++) {
      advance(1);
      submit(1);
      expect(startedCount).to.equal(i);
    }
  });

  it("starts one in-flight limit's worth of a user's requests every 10 ms while none of them completes", () => {
    lightUser.tryAcquire(0);
    submit(5000);
    advance(100);
    expect(startedCount).to.equal(11 * IN_FLIGHT_MAX);
  });

  it("keeps a user within the in-flight limit while the user's requests complete quickly", () => {
    lightUser.tryAcquire(0);
    submit(50_000);
    for (let i = 0; i < 100; i++) {
      advance(1);
      heavyUser.release(IN_FLIGHT_MAX / 2, 0);
    }
    expect(startedCount).to.equal(IN_FLIGHT_MAX + (100 * IN_FLIGHT_MAX) / 2);
  });
});
