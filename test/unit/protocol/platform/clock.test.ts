/**
 * Tests the clock that keeps advancing while the machine is suspended. It combines three system clocks, none of which
 * is sufficient alone.
 */
import { expect } from 'chai';
import { createMachineClock, createSuspendAwareClock } from '../../../../protocol/platform/clock.js';

/** Simulates the clocks of a Linux machine that can be suspended. */
class FakeMachine {
  #awake_ms = 5000;
  #slept_ms = 700;
  #wallOffset_ms = 1_750_000_000_000;
  /** Number of reads of the uptime clock, which is slow to read. */
  uptimeReads = 0;
  readonly now = createSuspendAwareClock({
    monotonic: () => this.#awake_ms,
    wall: () => Math.floor(this.#wallOffset_ms + this.#awake_ms + this.#slept_ms),
    uptime: () => {
      this.uptimeReads++;
      return Math.floor((this.#awake_ms + this.#slept_ms) / 10) * 10;
    },
  });

  runFor(ms: number): void {
    this.#awake_ms += ms;
  }

  suspendFor(ms: number): void {
    this.#slept_ms += ms;
  }

  shiftWallClock(by_ms: number): void {
    this.#wallOffset_ms += by_ms;
  }
}

describe('the monotonic clock that includes machine sleep', () => {
  let machine: FakeMachine;
  let start: number;

  beforeEach(() => {
    machine = new FakeMachine();
    start = machine.now();
  });

  it('includes the duration of a machine sleep in the first reading afterwards, and never overestimates it', () => {
    let passed = 0;
    for (const slept of [60_000, 200, 8 * 3_600_000]) {
      machine.suspendFor(slept);
      machine.runFor(3.4);
      passed += slept + 3.4;
      expect(machine.now() - start).to.be.within(passed - 20, passed);
    }
  });

  it('ignores changes of the wall-clock time', () => {
    for (const shift_ms of [3_600_000, -7_200_000]) {
      machine.shiftWallClock(shift_ms);
      machine.runFor(10);
    }
    expect(machine.now() - start).to.equal(20);
    machine.suspendFor(5000);
    expect(machine.now() - start).to.be.within(5000, 5020);
  });

  it('reads the slow uptime clock only if the machine may have slept', () => {
    const before = machine.uptimeReads;
    for (let i = 0; i < 1000; i++) {
      machine.runFor(70.3);
      machine.now();
    }
    expect(machine.uptimeReads).to.equal(before);
  });

  it('advances at the rate of the process clock while the machine is awake', () => {
    const now = createMachineClock();
    const [clockStart, referenceStart] = [now(), performance.now()];
    while (performance.now() < referenceStart + 30);
    expect(now() - clockStart).to.be.within(30, performance.now() - referenceStart + 1);
  });
});
