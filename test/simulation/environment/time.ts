/**
 * Virtual time for a simulated cluster: one event queue, and a separate clock for each process. A process can be
 * killed, paused or blocked.
 */
import type { Random, Scheduler, Timer } from '../../../protocol/platform/env.js';

/** What wakes a process: one of its own timers, or external input. */
type EventKind = 'timer' | 'input';

/**
 * A process's clock relative to true time: it starts at `offset` ms, and advances by `rate` ms per true millisecond.
 */
export interface ProcessClock {
  readonly rate: number;
  readonly offset: number;
}

/** An upper bound on the rate of any process's clock: the maximum drift of 5 %, plus a margin. */
export const FASTEST_CLOCK_RATE = 1.06;

const TRUE_CLOCK: ProcessClock = { rate: 1, offset: 0 };

interface ScheduledEvent {
  readonly due: number;
  readonly sequence: number;
  task: (() => void) | null;
  readonly process: SimulatedProcess | null;
  readonly kind: EventKind;
}

/**
 * A simulated process. Its events are dropped once it is killed, and are queued while it is paused. While its event
 * loop is blocked, only its other threads run.
 */
export class SimulatedProcess implements Scheduler {
  readonly name: string;
  /** True if the process uses promises, whose callbacks must run before simulated time advances. */
  usesPromises: boolean;
  readonly #time: SimulatedTime;
  /** The rate and offset of this process's clock, which can differ from every other clock. */
  readonly #clock: ProcessClock;
  alive = true;
  /** True while the event loop does not run, because it is blocked or the whole process is stopped. */
  paused = false;
  allThreadsPaused = false;
  /** Number of times that the event loop was blocked or stopped. */
  pauseCount = 0;
  /** Global simulated time, in ms, at which the process last resumed after a pause. */
  resumedAt = Number.NEGATIVE_INFINITY;
  readonly #threads: SimulatedProcess[] = [];
  #queuedTasks: { readonly task: () => void; readonly kind: EventKind; readonly source: object | null }[] = [];

  constructor(time: SimulatedTime, name: string, usesPromises: boolean, clock: ProcessClock) {
    this.#time = time;
    this.name = name;
    this.usesPromises = usesPromises;
    this.#clock = clock;
  }

  now(): number {
    return this.#clock.offset + this.#time.now() * this.#clock.rate;
  }

  after(delay_ms: number, task: () => void): Timer {
    return this.#time.schedule(delay_ms / this.#clock.rate, task, this, 'timer');
  }

  defer(task: () => void): void {
    this.#time.schedule(0, task, this);
  }

  /** Adds a thread that shares the process's clock, and keeps running while the event loop is blocked. */
  addThread(): SimulatedProcess {
    const thread = new SimulatedProcess(this.#time, this.name, false, this.#clock);
    this.#threads.push(thread);
    return thread;
  }

  /** This process and all its threads. */
  get allThreads(): readonly SimulatedProcess[] {
    return [this, ...this.#threads];
  }

  kill(): void {
    this.alive = false;
    this.#queuedTasks = [];
    for (const thread of this.#threads) thread.kill();
  }

  /** Stops the whole process, like SIGSTOP. */
  pause(): void {
    this.blockEventLoop();
    this.allThreadsPaused = true;
    for (const thread of this.#threads) thread.pause();
  }

  /** Blocks the event loop until `resume`, as CPU-bound code does. Other threads keep running. */
  blockEventLoop(): void {
    this.paused = true;
    this.pauseCount++;
  }

  /**
   * Resumes the process and runs the queued events: expired timers before input, as a real event loop does after a
   * stall.
   */
  resume(): void {
    if (!this.paused) return;
    this.paused = false;
    this.allThreadsPaused = false;
    for (const thread of this.#threads) thread.resume();
    this.resumedAt = this.#time.now();
    const waiting = this.#queuedTasks.splice(0);
    // A real event loop reads sockets in an unspecified order, so reverse the order of the sockets after every second
    // pause.
    const sources: (object | null)[] = [...new Set(waiting.map(({ source }) => source))];
    if (this.pauseCount % 2 === 0) sources.reverse();
    for (const { task, kind } of waiting) if (kind === 'timer') this.defer(task);
    for (const socket of sources)
      for (const { task, kind, source } of waiting) if (kind === 'input' && source === socket) this.defer(task);
  }

  /**
   * Runs a task now, queues it if the process is paused, or drops it if the process is dead. Tasks with the same
   * `source` (socket) stay in order.
   */
  run(task: () => void, kind: EventKind = 'input', source: object | null = null): void {
    if (!this.alive) return;
    if (this.paused) {
      this.#queuedTasks.push({ task, kind, source });
      return;
    }
    this.#time.hasPendingPromises ||= this.usesPromises;
    if (!this.#time.recentlyRunProcesses.includes(this)) this.#time.recentlyRunProcesses.push(this);
    task();
  }
}

/** The virtual clock and the queue of all future events. Events that are due together run in insertion order. */
export class SimulatedTime {
  #now = 0;
  #sequence = 0;
  readonly #eventHeap: ScheduledEvent[] = [];
  /** Number of events that have run. */
  eventCount = 0;
  /** True if a process that uses promises has run, so that promise callbacks may be pending. */
  hasPendingPromises = false;
  /** Processes that have run since this list was last cleared. */
  readonly recentlyRunProcesses: SimulatedProcess[] = [];

  now(): number {
    return this.#now;
  }

  /** The time at which the next event is due, or Infinity if there is none. */
  get nextDue(): number {
    return this.#eventHeap[0]?.due ?? Number.POSITIVE_INFINITY;
  }

  /** Returns the tasks of the timers that live processes have set. */
  pendingTasks(): (() => void)[] {
    return this.#eventHeap.flatMap(({ task, process, kind }) => (kind === 'timer' && process?.alive && task) || []);
  }

  createProcess(name: string, usesPromises = false, clock = TRUE_CLOCK): SimulatedProcess {
    return new SimulatedProcess(this, name, usesPromises, clock);
  }

  /** Schedules a task. If `process` is null, the task belongs to the simulation, and no kill or pause affects it. */
  schedule(delay_ms: number, task: () => void, process: SimulatedProcess | null, kind: EventKind = 'input'): Timer {
    const event: ScheduledEvent = {
      due: this.#now + Math.max(0, delay_ms),
      sequence: this.#sequence++,
      task,
      process,
      kind,
    };
    this.#pushEvent(event);
    return {
      cancel() {
        event.task = null;
      },
    };
  }

  /** Runs the next event. If none is due by `until`, advances the time to `until` and returns false. */
  step(until: number): boolean {
    for (let first = this.#eventHeap[0]; first !== undefined && first.due <= until; first = this.#eventHeap[0]) {
      this.#popEvent();
      const { task, process, kind } = first;
      if (task === null) continue;
      this.#now = Math.max(this.#now, first.due);
      this.eventCount++;
      if (process === null) task();
      else process.run(task, kind);
      return true;
    }
    this.#now = Math.max(this.#now, until);
    return false;
  }

  #pushEvent(event: ScheduledEvent): void {
    const heap = this.#eventHeap;
    let at = heap.push(event) - 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = heap[parent];
      if (above === undefined || !isEarlier(event, above)) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = event;
  }

  #popEvent(): void {
    const heap = this.#eventHeap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      const left = heap[child];
      if (left === undefined) break;
      const right = heap[child + 1];
      if (right !== undefined && isEarlier(right, left)) child++;
      const smaller = heap[child];
      if (smaller === undefined || !isEarlier(smaller, last)) break;
      heap[at] = smaller;
      at = child;
    }
    heap[at] = last;
  }
}

/** Returns a reproducible random number generator (splitmix32). */
export function seededRandom(seed: number): Random {
  let state = seed >>> 0;
  return {
    uint32() {
      state = (state + 0x9e3779b9) >>> 0;
      let mixed = state ^ (state >>> 16);
      mixed = Math.imul(mixed, 0x21f0aaad);
      mixed ^= mixed >>> 15;
      mixed = Math.imul(mixed, 0x735a2d97);
      return (mixed ^ (mixed >>> 15)) >>> 0;
    },
  };
}

function isEarlier(a: ScheduledEvent, b: ScheduledEvent): boolean {
  return a.due < b.due || (a.due === b.due && a.sequence < b.sequence);
}
