/** Confirms in batches that the outcomes of pending commands have arrived, so that the Raft group can drop them. */

import { encode } from '../../../encoding/codec.js';
import { LIMITS } from '../../../limits.js';
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { OPERATIONS } from '../../../schema/operations.js';
import type { CommandSpec } from '../calls/call.js';

const CONFIRM_DELAY_MS = 20;

/** The client confirms no outcomes beyond this backlog, so the Raft group keeps them until the session ends. */
const UNCONFIRMED_OUTCOMES_MAX = 65_536;

/** Whether a later command has implicitly confirmed a response. `soon`: a command in flight may confirm it. */
export type ImplicitConfirmation = 'yes' | 'soon' | 'no';

export interface ConfirmingLane {
  submit(task: CommandSpec, onDone: (executed: boolean) => void): void;
  confirmationOf(sequence: number): ImplicitConfirmation;
}

export class UnconfirmedOutcomes {
  readonly #timers: TimerHeap;
  readonly #lane: ConfirmingLane;
  readonly #outcomeSequences = new Set<number>();
  /** Sequence numbers of commands that got messages without waiting. The next command confirms them implicitly. */
  readonly #deliverySequences = new Set<number>();
  readonly #confirmTimer = new CallbackTimer(() => this.#onConfirmTimer());
  /** The sequence numbers in the `lane.confirm` command in flight. At most one such command is in flight at a time. */
  #sequencesInFlight: readonly number[] | undefined;

  constructor(timers: TimerHeap, lane: ConfirmingLane) {
    this.#timers = timers;
    this.#lane = lane;
  }

  get size(): number {
    return this.#outcomeSequences.size + (this.#sequencesInFlight?.length ?? 0);
  }

  /** Records a received outcome, which needs an explicit `lane.confirm`. */
  add(sequence: number): void {
    if (this.#outcomeSequences.size < UNCONFIRMED_OUTCOMES_MAX) this.#outcomeSequences.add(sequence);
    this.#scheduleConfirm();
  }

  /** Records a delivery or a large response. The next command confirms it implicitly, or `lane.confirm` if none follows. */
  addDelivery(sequence: number): void {
    this.#deliverySequences.add(sequence);
    this.#scheduleConfirm();
  }

  /** Sends a confirmation immediately. A failure is ignored, because it means that the session has ended. */
  confirmNow(sequences: readonly number[]): void {
    this.#submit(sequences, () => {});
  }

  clear(): void {
    this.#outcomeSequences.clear();
    this.#deliverySequences.clear();
    this.#sequencesInFlight = undefined;
    this.#timers.clear(this.#confirmTimer);
  }

  /**
   * Confirms all outcomes now. Calls `done` after these confirmations and all earlier commands have completed. If
   * `force` is true, sends a command even if there is nothing to confirm.
   */
  flush(force: boolean, done: () => void): void {
    const sequences = [
      ...new Set([...(this.#sequencesInFlight ?? []), ...this.#outcomeSequences, ...this.#deliverySequences]),
    ];
    this.clear();
    const submitFrom = (offset: number): void => {
      const isDone = offset >= sequences.length && !(force && offset === 0);
      if (isDone) done();
      else {
        const confirmation = buildConfirmation(sequences.slice(offset, offset + LIMITS.window_max));
        this.#lane.submit({ ...confirmation, order: 'ordinary' }, () => submitFrom(offset + LIMITS.window_max));
      }
    };
    submitFrom(0);
  }

  #scheduleConfirm(): void {
    if (this.#sequencesInFlight === undefined && this.#confirmTimer.slot === UNSET_SLOT)
      this.#timers.set(this.#confirmTimer, CONFIRM_DELAY_MS);
  }

  #onConfirmTimer(): void {
    for (const sequence of this.#deliverySequences) {
      const confirmation = this.#lane.confirmationOf(sequence);
      if (confirmation === 'no') this.#outcomeSequences.add(sequence);
      if (confirmation !== 'soon') this.#deliverySequences.delete(sequence);
    }
    if (this.#outcomeSequences.size > 0) this.#confirmBatch();
    else if (this.#deliverySequences.size > 0) this.#scheduleConfirm();
  }

  #confirmBatch(): void {
    const sequences = [...this.#outcomeSequences].slice(0, LIMITS.window_max);
    for (const sequence of sequences) this.#outcomeSequences.delete(sequence);
    this.#sequencesInFlight = sequences;
    this.#submit(sequences, (executed) => {
      if (this.#sequencesInFlight !== sequences) return;
      this.#sequencesInFlight = undefined;
      if (!executed) for (const sequence of sequences) this.#outcomeSequences.add(sequence);
      if (this.#outcomeSequences.size + this.#deliverySequences.size > 0) this.#scheduleConfirm();
    });
  }

  #submit(sequences: readonly number[], onDone: (executed: boolean) => void): void {
    this.#lane.submit(buildConfirmation(sequences), onDone);
  }
}

/** Builds the `lane.confirm` command for the responses to `sequences`. */
export function buildConfirmation(sequences: readonly number[]): CommandSpec {
  const body = encode([sequences]);
  return { operation: OPERATIONS['lane.confirm'].number, name: '', body, fence: '', toResult: () => null };
}
