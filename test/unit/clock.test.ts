/** A clock that goes on while the machine sleeps, put together from clocks of which none is enough. */
import { expect } from 'chai';
import { createMachineClock, createSuspendAwareClock } from '../../protocol/clock.js';

/** A machine that Linux puts to sleep. */
class Machine {
  #awake_ms = 5000;
  #slept_ms = 700;
  #set_ms = 1_750_000_000_000;
  /** How often the slow clock was asked. */
  asked = 0;
  readonly now = createSuspendAwareClock({
    monotonic: () => this.#awake_ms,
    wall: () => Math.floor(this.#set_ms + this.#awake_ms + this.#slept_ms),
    uptime: () => {
      this.asked++;
      return Math.floor((this.#awake_ms + this.#slept_ms) / 10) * 10;
    },
  });

  work(ms: number): void {
    this.#awake_ms += ms;
  }

  sleep(ms: number): void {
    this.#slept_ms += ms;
  }

  setTime(by_ms: number): void {
    this.#set_ms += by_ms;
  }
}

describe('the monotonic clock that includes machine sleep', () => {
  let machine: Machine;
  let start: number;

  beforeEach(() => {
    machine = new Machine();
    start = machine.now();
  });

  it('includes a sleep from the first reading after it, and never overestimates it', () => {
    let passed = 0;
    for (const slept of [60_000, 200, 8 * 3_600_000]) {
      machine.sleep(slept);
      machine.work(3.4);
      passed += slept + 3.4;
      expect(machine.now() - start).to.be.within(passed - 20, passed);
    }
  });

  it('ignores changes of the wall-clock time', () => {
    for (const by of [3_600_000, -7_200_000]) {
      machine.setTime(by);
      machine.work(10);
    }
    expect(machine.now() - start).to.equal(20);
    machine.sleep(5000);
    expect(machine.now() - start).to.be.within(5000, 5020);
  });

  it('reads the slow uptime clock only if the machine may have slept', () => {
    const before = machine.asked;
    for (let i = 0; i < 1000; i++) {
      machine.work(70.3);
      machine.now();
    }
    expect(machine.asked).to.equal(before);
  });

  it('advances at the rate of the process clock while the machine is awake', () => {
    const now = createMachineClock();
    const [clock, truth] = [now(), performance.now()];
    while (performance.now() < truth + 30);
    expect(now() - clock).to.be.within(30, performance.now() - truth + 1);
  });
});
