/** Virtual time for a whole cluster: one queue of events, and for every process a clock of its own. A process can be killed, paused or slowed down. */
import type { Random, Scheduler, Timer } from '../../protocol/env.js';

/** What wakes a process: one of its timers, or something from outside. */
type EventKind = 'timer' | 'input';

/** A process's clock compared with true time: it begins at `offset` ms, and advances by `rate` ms each millisecond. */
export interface ProcessClock {
  readonly rate: number;
  readonly offset: number;
}

/** Faster than any clock of a process, with a little reserve: clocks may be wrong by 5 %. */
export const FASTEST_CLOCK_RATE = 1.06;

const TRUE_CLOCK: ProcessClock = { rate: 1, offset: 0 };

interface ScheduledEvent {
  readonly due: number;
  readonly sequence: number;
  task: (() => void) | null;
  readonly process: SimulatedProcess | null;
  readonly kind: EventKind;
}

/** A process. When it is killed, its events vanish; when it is paused, they wait. While it computes, only the events of its other threads happen. */
export class SimulatedProcess implements Scheduler {
  readonly name: string;
  /** True when the process uses promises: their reactions have to run before time goes on. */
  usesPromises: boolean;
  readonly #time: SimulatedTime;
  /** The rate and the first time of its clock. No two clocks need agree. */
  readonly #clock: ProcessClock;
  alive = true;
  /** True when its event loop does not run, because the process computes or is stopped. */
  paused = false;
  /** True when the whole process is stopped. */
  stopped = false;
  /** How often its event loop was paused. */
  pauseCount = 0;
  /** True time at which it last went on after a pause. */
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

  /** Adds a thread beside the event loop, with the same clock. */
  addThread(): SimulatedProcess {
    const thread = new SimulatedProcess(this.#time, this.name, false, this.#clock);
    this.#threads.push(thread);
    return thread;
  }

  /** The process and its threads. */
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
    this.stopped = true;
    for (const thread of this.#threads) thread.pause();
  }

  /** Keeps its event loop busy. */
  blockEventLoop(): void {
    this.paused = true;
    this.pauseCount++;
  }

  /** Goes on. What became due meanwhile happens now: expired timers before waiting input, as in a real event loop after a stall. */
  resume(): void {
    if (!this.paused) return;
    this.paused = false;
    this.stopped = false;
    for (const thread of this.#threads) thread.resume();
    this.resumedAt = this.#time.now();
    const waiting = this.#queuedTasks.splice(0);
    // Sockets are read one after the other, in an order that nobody can rely on.
    const sources: (object | null)[] = [...new Set(waiting.map(({ source }) => source))];
    if (this.pauseCount % 2 === 0) sources.reverse();
    for (const { task, kind } of waiting) if (kind === 'timer') this.defer(task);
    for (const socket of sources)
      for (const { task, kind, source } of waiting) if (kind === 'input' && source === socket) this.defer(task);
  }

  /** Runs a task now, keeps it for later, or drops it. Tasks of one `source` stay in order. */
  run(task: () => void, kind: EventKind = 'input', source: object | null = null): void {
    if (!this.alive) return;
    if (this.paused) {
      this.#queuedTasks.push({ task, kind, source });
      return;
    }
    this.#time.hasPendingPromises ||= this.usesPromises;
    if (!this.#time.activeProcesses.includes(this)) this.#time.activeProcesses.push(this);
    task();
  }
}

/** The queue of all future events. The same seed gives the same order. */
export class SimulatedTime {
  #now = 0;
  #sequence = 0;
  readonly #heap: ScheduledEvent[] = [];
  /** Events that have happened. */
  events = 0;
  /** True when something has run that may have settled promises. */
  hasPendingPromises = false;
  /** Processes that have run since this list was last emptied. */
  readonly activeProcesses: SimulatedProcess[] = [];

  now(): number {
    return this.#now;
  }

  /** When the next event is due, or Infinity. */
  get nextDue(): number {
    return this.#heap[0]?.due ?? Number.POSITIVE_INFINITY;
  }

  createProcess(name: string, usesPromises = false, clock = TRUE_CLOCK): SimulatedProcess {
    return new SimulatedProcess(this, name, usesPromises, clock);
  }

  /** Adds an event. `process` null: it concerns the world, whichever processes are alive. */
  schedule(delay_ms: number, task: () => void, process: SimulatedProcess | null, kind: EventKind = 'input'): Timer {
    const event: ScheduledEvent = {
      due: this.#now + Math.max(0, delay_ms),
      sequence: this.#sequence++,
      task,
      process,
      kind,
    };
    this.#push(event);
    return {
      cancel() {
        event.task = null;
      },
    };
  }

  /** Runs the next event; false when there is none until `until`. */
  step(until: number): boolean {
    for (let first = this.#heap[0]; first !== undefined && first.due <= until; first = this.#heap[0]) {
      this.#pop();
      const { task, process, kind } = first;
      if (task === null) continue;
      this.#now = Math.max(this.#now, first.due);
      this.events++;
      if (process === null) task();
      else process.run(task, kind);
      return true;
    }
    this.#now = Math.max(this.#now, until);
    return false;
  }

  #push(event: ScheduledEvent): void {
    const heap = this.#heap;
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

  #pop(): void {
    const heap = this.#heap;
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

/** A reproducible source of random numbers (splitmix32). */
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
