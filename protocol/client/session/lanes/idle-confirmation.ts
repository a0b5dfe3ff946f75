/**
 * Confirms a lane's last responses if no command follows them. The Raft group must cache a response until it is
 * confirmed, and a response can contain data that has been deleted since. A busy lane confirms with its next command.
 */
import type { Field } from '../../../encoding/fields.js';
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { OPERATIONS } from '../../../schema/operations.js';

/** Shorter than the 4 s that `compact --purge` waits before it writes its first checkpoint (`PURGE_DELAY_MS`). */
export const IDLE_CONFIRM_MS = 2000;

const OPERATIONS_WITH_TEXT: ReadonlySet<number> = new Set(
  Object.values(OPERATIONS).flatMap(({ number, result }) => (canHoldText(result) ? number : [])),
);

/** False if the operation's result has only numbers, flags and fixed words, which are not worth a log entry. */
export function canReturnUserData(operation: number): boolean {
  return OPERATIONS_WITH_TEXT.has(operation);
}

function canHoldText({ shape }: Field<unknown>): boolean {
  switch (shape?.kind) {
    case 'integer':
    case 'flag':
    case 'oneOf':
      return false;
    case 'orNull':
      return canHoldText(shape.field);
    case 'list':
      return canHoldText(shape.item);
    case 'tuple':
    case 'either':
      return shape.items.some(canHoldText);
    default:
      return true;
  }
}

export interface IdleLane {
  /** True if the lane has sent a confirmation of the responses up to this sequence number. */
  hasConfirmed(sequence: number): boolean;
  /** True if a numbered command has no response yet. It can hold back the confirmation of later ones. */
  isBusy(): boolean;
  confirm(): void;
}

export class IdleConfirmation {
  readonly #timers: TimerHeap;
  readonly #lane: IdleLane;
  readonly #timer = new CallbackTimer(() => this.#onTimer());
  #highestSequence = 0;
  #repliedAt_ms = 0;

  constructor(timers: TimerHeap, lane: IdleLane) {
    this.#timers = timers;
    this.#lane = lane;
  }

  /** The timer is moved only when it fires, which keeps that work away from each command. */
  onReply(sequence: number, now_ms: number): void {
    this.#highestSequence = Math.max(this.#highestSequence, sequence);
    this.#repliedAt_ms = now_ms;
    if (this.#timer.slot === UNSET_SLOT) this.#timers.set(this.#timer, IDLE_CONFIRM_MS, now_ms);
  }

  clear(): void {
    this.#highestSequence = 0;
    this.#timers.clear(this.#timer);
  }

  #onTimer(): void {
    if (this.#lane.hasConfirmed(this.#highestSequence)) return;
    const remaining_ms = this.#repliedAt_ms + IDLE_CONFIRM_MS - this.#timers.now();
    if (remaining_ms > 0) this.#timers.set(this.#timer, remaining_ms);
    else if (this.#lane.isBusy()) this.#timers.set(this.#timer, IDLE_CONFIRM_MS);
    else this.#lane.confirm();
  }
}
