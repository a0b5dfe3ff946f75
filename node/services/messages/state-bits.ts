/**
 * The 32 state bits of a message, from the lowest: state (3 bits), failure count (8), delivery count (16), whether the
 * message has an expiry (1), whether its delivery is still unconfirmed (1), whether it has a partition (1), and
 * whether it has a generation (1), which then takes the 10 high bits of the delivery count. The remaining bit is 0.
 */

import { GENERATION_COUNT } from '../../../protocol/schema/services/queues/queue-model.js';

export const REMOVED_BITS = 0;
/** The state bits of a message that is ready and has never been delivered. */
export const NEW_MESSAGE_BITS = 1;

/**
 * The states of a message. `reserved`: delivered, and deleted once the consumer confirms its arrival. `taken`: in
 * flight until the worker reports the outcome. `delayed`: waits for its due time. `dead`: a dead letter.
 */
export const STATES = { removed: 0, ready: 1, reserved: 2, taken: 3, delayed: 4, dead: 5 } as const;
const STATE_MAX = STATES.dead;

/** The due time of a delayed message that waits for its message group instead of a point in time. */
export const BLOCKED_DUE_TIME = Number.MAX_SAFE_INTEGER;
/** The pseudo-state in counts and scans of a message that waits for its message group. It is never stored. */
export const BLOCKED_STATE = STATE_MAX + 1;

const STATE_WIDTH = 3;
const FAILURES_WIDTH = 8;
const DELIVERIES_WIDTH = 16;
const DELIVERIES_SHIFT = STATE_WIDTH + FAILURES_WIDTH;
const STATE_MASK = 2 ** STATE_WIDTH - 1;
/** The highest failure count that fits in the state bits, and so the upper bound of `max_deliver`. */
export const FAILURES_MAX = 2 ** FAILURES_WIDTH - 1;
export const DELIVERIES_MAX = 2 ** DELIVERIES_WIDTH - 1;
const EXPIRY_FLAG = 2 ** (DELIVERIES_SHIFT + DELIVERIES_WIDTH);
const UNCONFIRMED_FLAG = 2 * EXPIRY_FLAG;
const PARTITIONED_FLAG = 2 * UNCONFIRMED_FLAG;
const GENERATION_FLAG = 2 * PARTITIONED_FLAG;
const STATE_BITS_LIMIT = 2 * GENERATION_FLAG;
const SHORT_DELIVERIES_WIDTH = DELIVERIES_WIDTH - Math.log2(GENERATION_COUNT);
const SHORT_DELIVERIES_MAX = 2 ** SHORT_DELIVERIES_WIDTH - 1;
const GENERATION_SHIFT = DELIVERIES_SHIFT + SHORT_DELIVERIES_WIDTH;

export function stateOf(bits: number): number {
  return bits & STATE_MASK;
}

/** The delivery count in a message's state bits. Saturates at `deliveriesMaxOf`. */
export function deliveriesOf(bits: number): number {
  return (bits >>> DELIVERIES_SHIFT) & deliveriesMaxOf(bits);
}

export function deliveriesMaxOf(bits: number): number {
  return (bits & GENERATION_FLAG) === 0 ? DELIVERIES_MAX : SHORT_DELIVERIES_MAX;
}

/** The generation of a restored message's delivery numbers. */
export function generationOf(bits: number): number | undefined {
  return (bits & GENERATION_FLAG) === 0 ? undefined : (bits >>> GENERATION_SHIFT) % GENERATION_COUNT;
}

/** Also sets the delivery count to 0. */
export function withGeneration(bits: number, generation: number): number {
  return (bits & ~(DELIVERIES_MAX << DELIVERIES_SHIFT)) | GENERATION_FLAG | (generation << GENERATION_SHIFT);
}

/** The failure count in a message's state bits. Saturates at `FAILURES_MAX`. */
export function failuresOf(bits: number): number {
  return (bits >>> STATE_WIDTH) & FAILURES_MAX;
}

/** Returns the state bits with the new state and an incremented delivery count. */
export function markDelivered(bits: number, state: typeof STATES.reserved | typeof STATES.taken): number {
  const increment = deliveriesOf(bits) < deliveriesMaxOf(bits) ? 1 << DELIVERIES_SHIFT : 0;
  return withState(bits, state) + increment;
}

export function withDeliveries(bits: number, count: number): number {
  return bits + ((count - deliveriesOf(bits)) << DELIVERIES_SHIFT);
}

export function markUnconfirmed(bits: number): number {
  return bits | UNCONFIRMED_FLAG;
}

/** True while the worker has not confirmed that the message arrived. */
export function isUnconfirmed(bits: number): boolean {
  return (bits & UNCONFIRMED_FLAG) !== 0;
}

/** True if the message is in flight, and its worker has confirmed the delivery. */
export function isRunning(bits: number): boolean {
  return (bits & (STATE_MASK | UNCONFIRMED_FLAG)) === STATES.taken;
}

export function markPartitioned(bits: number): number {
  return bits | PARTITIONED_FLAG;
}

/** True if the message is ready and has no partition. Its position alone then decides when it is delivered. */
export function isInLine(bits: number): boolean {
  return (bits & (STATE_MASK | PARTITIONED_FLAG)) === STATES.ready;
}

export function incrementFailures(bits: number): number {
  return failuresOf(bits) < FAILURES_MAX ? bits + (1 << STATE_WIDTH) : bits;
}

export function withFailures(bits: number, count: number): number {
  return resetFailures(bits) + (Math.min(count, FAILURES_MAX) << STATE_WIDTH);
}

export function resetFailures(bits: number): number {
  return bits - (failuresOf(bits) << STATE_WIDTH);
}

export function withExpiryFlag(bits: number, expires: boolean): number {
  return (bits & ~(EXPIRY_FLAG | UNCONFIRMED_FLAG)) + (expires ? EXPIRY_FLAG : 0);
}

export function hasExpiry(bits: number): boolean {
  return (bits & EXPIRY_FLAG) !== 0;
}

/** True if the expiry period of a message has ended at the wall-clock time `date`. */
export function hasExpired(
  { bits, expiry }: { readonly bits: number; readonly expiry: number },
  date: number,
): boolean {
  return hasExpiry(bits) && expiry <= date;
}

/** Returns the state bits with a new state. Also clears the flag for an unconfirmed delivery. */
export function withState(bits: number, state: number): number {
  return (bits & ~(STATE_MASK | UNCONFIRMED_FLAG)) | state;
}

export function isValidStateBits(bits: number): boolean {
  return (
    bits === REMOVED_BITS || (bits < STATE_BITS_LIMIT && stateOf(bits) !== STATES.removed && stateOf(bits) <= STATE_MAX)
  );
}
