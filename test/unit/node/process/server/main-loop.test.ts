/**
 * Tests the main loop: input that arrives together shares one iteration, and pending input is read before a timeout is
 * handled.
 */
import { expect } from 'chai';
import { MainLoop } from '../../../../../node/process/server/main-loop.js';
import type { Scheduler } from '../../../../../protocol/platform/env.js';
import { VirtualTime } from '../../../../support/virtual-time.js';

/** A manually stepped event loop. A task that is deferred in one phase runs in the next phase. */
class ManualEventLoop implements Scheduler {
  #timers: (() => void)[] = [];
  #deferred: (() => void)[] = [];

  time = 0;

  now(): number {
    return this.time;
  }
  after(_delay_ms: number, task: () => void): { cancel(): void } {
    this.#timers.push(task);
    return {
      cancel: () => {
        this.#timers = this.#timers.filter((timer) => timer !== task);
      },
    };
  }
  defer(task: () => void): void {
    this.#deferred.push(task);
  }
  runTimers(): void {
    for (const task of this.#timers.splice(0)) task();
  }
  runDeferred(): void {
    for (const task of this.#deferred.splice(0)) task();
  }
}

describe('main loop', () => {
  let time: VirtualTime;
  let mainLoop: MainLoop;
  let events: string[];
  /**
   * The deadline that the fake node returns at the end of each loop iteration. Each tick replaces it with
   * `nextDeadline`.
   */
  let deadline: number;
  let nextDeadline: number;
  let onEnd: () => void;
  let finishInput: () => void;

  beforeEach(() => {
    time = new VirtualTime();
    events = [];
    deadline = Number.POSITIVE_INFINITY;
    nextDeadline = Number.POSITIVE_INFINITY;
    onEnd = () => {};
    finishInput = () => {};
    mainLoop = new MainLoop(time, {
      finishInput: () => finishInput(),
      tick: (now) => {
        events.push(`tick ${now}`);
        deadline = nextDeadline;
        nextDeadline = Number.POSITIVE_INFINITY;
      },
      endIteration: (now, scope) => {
        events.push(`${{ responses: 'answers', replication: 'replicate', all: 'end' }[scope]} ${now}`);
        onEnd();
        return deadline;
      },
    });
  });

  it('ends an iteration with the widest scope that any of its inputs needs', () => {
    const iterations = [
      ['wakeForReplication', 'wakeForResponses'],
      ['wake', 'wakeForReplication'],
      ['wakeForResponses'],
    ] as const;
    for (const wakes of iterations) {
      for (const wake of wakes) mainLoop[wake]();
      time.advance(0);
    }
    expect(events).to.deep.equal(['replicate 0', 'end 0', 'answers 0']);
  });

  it('runs one asynchronous iteration for all input that has arrived', () => {
    for (let i = 0; i < 5; i++) mainLoop.wake();
    expect(events).to.deep.equal([]);
    time.runAllDeferred();
    expect(events).to.deep.equal(['end 0']);
  });

  it('flags an iteration as responses-only if it was woken only to send responses', () => {
    mainLoop.wakeForResponses();
    time.runAllDeferred();
    mainLoop.wakeForResponses();
    mainLoop.wake();
    mainLoop.wakeForResponses();
    time.runAllDeferred();
    mainLoop.wakeForResponses();
    time.runAllDeferred();
    expect(events).to.deep.equal(['answers 0', 'end 0', 'answers 0']);
  });

  it('widens the current iteration if its collected input wakes it', () => {
    finishInput = () => mainLoop.wakeForReplication();
    mainLoop.wakeForResponses();
    time.runAllDeferred();
    expect(events).to.deep.equal(['replicate 0']);
  });

  it('runs another iteration if it is woken at the end of the current one', () => {
    onEnd = () => {
      onEnd = () => {};
      mainLoop.wake();
    };
    mainLoop.wake();
    time.runAllDeferred();
    expect(events).to.deep.equal(['end 0', 'end 0']);
  });

  it('ticks at the deadline, and then waits for the next deadline', () => {
    deadline = 100;
    mainLoop.wake();
    time.runAllDeferred();
    nextDeadline = 250;
    time.advance(99);
    expect(events).to.deep.equal(['end 0']);
    time.advance(1);
    expect(events).to.deep.equal(['end 0', 'tick 100', 'end 100']);
    time.advance(1000);
    expect(events.slice(3)).to.deep.equal(['tick 250', 'end 250']);
  });

  it('reschedules its timer if an iteration returns an earlier deadline', () => {
    deadline = 1000;
    mainLoop.wake();
    time.runAllDeferred();
    deadline = 200;
    mainLoop.wake();
    time.advance(200);
    expect(events).to.include('tick 200');
  });

  it('does not tick early if the deadline has moved later', () => {
    deadline = 100;
    mainLoop.wake();
    time.runAllDeferred();
    for (let at = 10; at <= 90; at += 10) {
      time.advance(10);
      deadline = at + 100;
      mainLoop.wake();
      time.runAllDeferred();
    }
    events = [];
    time.advance(99);
    expect(events).to.deep.equal([]);
    time.advance(1);
    expect(events).to.deep.equal(['tick 190', 'end 190']);
  });

  it('ticks immediately if the deadline has already passed', () => {
    time.advance(50);
    deadline = 20;
    mainLoop.wake();
    time.runAllDeferred();
    time.advance(1);
    expect(events).to.deep.equal(['end 50', 'tick 50', 'end 50']);
  });

  describe('after an event loop stall', () => {
    let loop: ManualEventLoop;

    beforeEach(() => {
      loop = new ManualEventLoop();
      const endIteration = () => {
        events.push('end');
        return 100;
      };
      mainLoop = new MainLoop(loop, { tick: () => events.push('tick'), finishInput, endIteration });
      mainLoop.wake();
      loop.runDeferred();
      events = [];
      // The timer is overdue, and a heartbeat is waiting in a socket.
      loop.time = 500;
      loop.runTimers();
    });

    it('reads pending input before it handles the timeout', () => {
      expect(events).to.deep.equal([]);
      events.push('heartbeat');
      loop.runDeferred();
      loop.runDeferred();
      expect(events.slice(0, 2)).to.deep.equal(['heartbeat', 'tick']);
    });

    it('defers the tick by two event loop phases, so that input that arrives one phase late is read first', () => {
      loop.runDeferred();
      events.push('heartbeat');
      loop.runDeferred();
      loop.runDeferred();
      expect(events).to.deep.equal(['heartbeat', 'tick', 'end']);
    });

    it('does nothing if it is stopped between the timer and the deadline check', () => {
      mainLoop.stop();
      loop.runDeferred();
      loop.runDeferred();
      expect(events).to.deep.equal([]);
    });
  });

  it('does nothing after it is stopped', () => {
    deadline = 100;
    mainLoop.wake();
    time.runAllDeferred();
    mainLoop.wake();
    mainLoop.stop();
    mainLoop.wake();
    time.advance(1000);
    expect(events).to.deep.equal(['end 0']);
  });
});
