/** Outcomes of pending commands that have arrived. The group keeps each until it is confirmed, and many are confirmed by one command. */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../alarms.js';
import { encode } from '../../codec.js';
import { LIMITS } from '../../limits.js';
import { OPERATIONS } from '../../operations.js';
import type { Task } from './call.js';

/** Delay between the first outcome and the command that confirms it and all that came since, ms. */
const CONFIRM_MS = 20;

/** Lane numbers to be confirmed at most. The group keeps other outcomes until the session ends. */
const ARRIVALS_MAX = 65_536;

/** Each command confirms all answers before it. Whether that has happened to a number: soon means that a command is under way which may do it. */
export type Covered = 'yes' | 'soon' | 'no';

/** The lane whose numbers are confirmed. */
export interface ArrivalsOwner {
  /** Runs a command of the library itself in the lane. `ended` hears whether it was executed. */
  submit(task: Task, ended: (executed: boolean) => void): void;
  covered(number: number): Covered;
}

/** The lane numbers to be confirmed. */
export class Arrivals {
  readonly #alarms: TimerHeap;
  readonly #owner: ArrivalsOwner;
  readonly #numbers = new Set<number>();
  /** Numbers of commands that were lent messages at once: the next command confirms them. */
  readonly #lent = new Set<number>();
  readonly #reminder = new CallbackTimer(() => this.#look());
  /** Numbers that a command is confirming. There is one such command at a time: while the lane stands still, further numbers wait in `#numbers`. */
  #underWay: readonly number[] | undefined;

  constructor(alarms: TimerHeap, owner: ArrivalsOwner) {
    this.#alarms = alarms;
    this.#owner = owner;
  }

  /** The outcome of this number has arrived, and has to be confirmed by name. */
  add(number: number): void {
    if (this.#numbers.size < ARRIVALS_MAX) this.#numbers.add(number);
    this.#remind();
  }

  /** The answer to this number has arrived. The next command confirms it with all before it; if none follows it is confirmed by name. */
  addLent(number: number): void {
    this.#lent.add(number);
    this.#remind();
  }

  /** Confirms this number now. `isCovered`: any command does that by itself. Nothing follows a failure: then the session has ended. */
  confirmNow(number: number, isCovered: boolean): void {
    this.#submit(isCovered ? [] : [number], () => {});
  }

  /** The session has ended, and all its outcomes with it. */
  clear(): void {
    this.#numbers.clear();
    this.#lent.clear();
    this.#underWay = undefined;
    this.#alarms.clear(this.#reminder);
  }

  /** Confirms all numbers now. `done` is called after that and after all earlier commands. `always`: sends a command even if there is nothing to confirm. */
  flush(always: boolean, done: () => void): void {
    const numbers = [...new Set([...(this.#underWay ?? []), ...this.#numbers, ...this.#lent])];
    this.clear();
    const next = (from: number): void => {
      const isOver = from >= numbers.length && !(always && from === 0);
      if (isOver) done();
      else this.#submit(numbers.slice(from, from + LIMITS.window_max), () => next(from + LIMITS.window_max));
    };
    next(0);
  }

  #remind(): void {
    if (this.#underWay === undefined && this.#reminder.slot === UNSET_SLOT)
      this.#alarms.set(this.#reminder, CONFIRM_MS);
  }

  #look(): void {
    for (const number of this.#lent) {
      const covered = this.#owner.covered(number);
      if (covered === 'no') this.#numbers.add(number);
      if (covered !== 'soon') this.#lent.delete(number);
    }
    if (this.#numbers.size > 0) this.#confirm();
    else if (this.#lent.size > 0) this.#remind();
  }

  #confirm(): void {
    const numbers = [...this.#numbers].slice(0, LIMITS.window_max);
    for (const number of numbers) this.#numbers.delete(number);
    this.#underWay = numbers;
    this.#submit(numbers, (executed) => {
      if (this.#underWay !== numbers) return;
      this.#underWay = undefined;
      if (!executed) for (const number of numbers) this.#numbers.add(number);
      if (this.#numbers.size + this.#lent.size > 0) this.#remind();
    });
  }

  #submit(numbers: readonly number[], ended: (executed: boolean) => void): void {
    const body = encode([numbers]);
    this.#owner.submit(
      { operation: OPERATIONS['lane.confirm'].number, name: '', body, fence: '', take: () => null },
      ended,
    );
  }
}
