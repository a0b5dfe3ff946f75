/** Outcomes of pending commands that have arrived. The group keeps each until it is confirmed, and many are confirmed by one command. */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../alarms.js';
import { encode } from '../../codec.js';
import { LIMITS } from '../../limits.js';
import { OPERATIONS } from '../../operations.js';
import type { CommandSpec } from './call.js';

/** Delay between the first outcome and the command that confirms it and all that came since, ms. */
const CONFIRM_DELAY_MS = 20;

/** Lane numbers to be confirmed at most. The group keeps other outcomes until the session ends. */
const UNCONFIRMED_MAX = 65_536;

/** Each command confirms all answers before it. Whether that has happened to a number: soon means that a command is under way which may do it. */
export type ImplicitConfirmation = 'yes' | 'soon' | 'no';

/** The lane whose numbers are confirmed. */
export interface ConfirmingLane {
  /** Runs a command of the library itself in the lane. `ended` hears whether it was executed. */
  submit(task: CommandSpec, onDone: (executed: boolean) => void): void;
  confirmationOf(sequence: number): ImplicitConfirmation;
}

/** The lane numbers to be confirmed. */
export class UnconfirmedOutcomes {
  readonly #timers: TimerHeap;
  readonly #lane: ConfirmingLane;
  readonly #sequences = new Set<number>();
  /** Numbers of commands that were lent messages at once: the next command confirms them. */
  readonly #deliveries = new Set<number>();
  readonly #confirmTimer = new CallbackTimer(() => this.#onConfirmTimer());
  /** Numbers that a command is confirming. There is one such command at a time: while the lane stands still, further numbers wait in `#numbers`. */
  #inFlight: readonly number[] | undefined;

  constructor(timers: TimerHeap, lane: ConfirmingLane) {
    this.#timers = timers;
    this.#lane = lane;
  }

  /** The outcome of this number has arrived, and has to be confirmed by name. */
  add(sequence: number): void {
    if (this.#sequences.size < UNCONFIRMED_MAX) this.#sequences.add(sequence);
    this.#scheduleConfirm();
  }

  /** The answer to this number has arrived. The next command confirms it with all before it; if none follows it is confirmed by name. */
  addDelivery(sequence: number): void {
    this.#deliveries.add(sequence);
    this.#scheduleConfirm();
  }

  /** Confirms this number now. `isCovered`: any command does that by itself. Nothing follows a failure: then the session has ended. */
  confirmNow(sequence: number, isImplicit: boolean): void {
    this.#submit(isImplicit ? [] : [sequence], () => {});
  }

  /** The session has ended, and all its outcomes with it. */
  clear(): void {
    this.#sequences.clear();
    this.#deliveries.clear();
    this.#inFlight = undefined;
    this.#timers.clear(this.#confirmTimer);
  }

  /** Confirms all numbers now. `done` is called after that and after all earlier commands. `always`: sends a command even if there is nothing to confirm. */
  flush(force: boolean, done: () => void): void {
    const sequences = [...new Set([...(this.#inFlight ?? []), ...this.#sequences, ...this.#deliveries])];
    this.clear();
    const submitFrom = (offset: number): void => {
      const isDone = offset >= sequences.length && !(force && offset === 0);
      if (isDone) done();
      else
        this.#submit(sequences.slice(offset, offset + LIMITS.window_max), () => submitFrom(offset + LIMITS.window_max));
    };
    submitFrom(0);
  }

  #scheduleConfirm(): void {
    if (this.#inFlight === undefined && this.#confirmTimer.slot === UNSET_SLOT)
      this.#timers.set(this.#confirmTimer, CONFIRM_DELAY_MS);
  }

  #onConfirmTimer(): void {
    for (const sequence of this.#deliveries) {
      const confirmation = this.#lane.confirmationOf(sequence);
      if (confirmation === 'no') this.#sequences.add(sequence);
      if (confirmation !== 'soon') this.#deliveries.delete(sequence);
    }
    if (this.#sequences.size > 0) this.#confirmBatch();
    else if (this.#deliveries.size > 0) this.#scheduleConfirm();
  }

  #confirmBatch(): void {
    const sequences = [...this.#sequences].slice(0, LIMITS.window_max);
    for (const sequence of sequences) this.#sequences.delete(sequence);
    this.#inFlight = sequences;
    this.#submit(sequences, (executed) => {
      if (this.#inFlight !== sequences) return;
      this.#inFlight = undefined;
      if (!executed) for (const sequence of sequences) this.#sequences.add(sequence);
      if (this.#sequences.size + this.#deliveries.size > 0) this.#scheduleConfirm();
    });
  }

  #submit(sequences: readonly number[], onDone: (executed: boolean) => void): void {
    const body = encode([sequences]);
    this.#lane.submit(
      { operation: OPERATIONS['lane.confirm'].number, name: '', body, fence: '', toResult: () => null },
      onDone,
    );
  }
}
