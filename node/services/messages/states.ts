/**
 * The state word of a message, 32 bits. From the lowest bit on: its state (3 bits), how often it has failed (8), how often it was given out (16), whether it
 * expires by itself (1), and whether its worker has yet to confirm that it received it (1). The other bits are 0.
 */

/** The whole word of a message that was removed. */
export const REMOVED_BITS = 0;
/** The whole word of a message that nobody has had yet. */
export const NEW_BITS = 1;

/**
 * The states of a message, the lowest bits of its word. Ready: a consumer gets the first ready message. Lent: a consumer has it and has not confirmed it.
 * Taken: a worker has it until it reports the outcome. Delayed: waits for its time. Dead: is not given out any more.
 */
export const STATES = { removed: 0, ready: 1, reserved: 2, taken: 3, delayed: 4, dead: 5 } as const;
const STATE_MAX = STATES.dead;

/** The due date of a delayed message that waits for its message group instead of a date. */
export const BLOCKED_DUE_TIME = Number.MAX_SAFE_INTEGER;
/** Counts and scans treat a message that is delayed until ITS_TURN as having this state. It is never stored. */
export const BLOCKED = STATE_MAX + 1;

const STATE_WIDTH = 3;
const FAILURES_WIDTH = 8;
const DELIVERIES_WIDTH = 16;
const DELIVERIES_SHIFT = STATE_WIDTH + FAILURES_WIDTH;
const STATE_MASK = 2 ** STATE_WIDTH - 1;
/** Failures that a word can count: so a message may fail at most this often before it is dead. */
export const FAILURES_MAX = 2 ** FAILURES_WIDTH - 1;
/** Deliveries that a word can count. */
export const DELIVERIES_MAX = 2 ** DELIVERIES_WIDTH - 1;
const EXPIRY_FLAG = 2 ** (DELIVERIES_SHIFT + DELIVERIES_WIDTH);
const UNCONFIRMED_FLAG = 2 * EXPIRY_FLAG;
const BITS_LIMIT = 2 * UNCONFIRMED_FLAG;

/** The state in a word. */
export function stateOf(bits: number): number {
  return bits & STATE_MASK;
}

/** How often the message was given out; the maximum stands for all greater numbers. */
export function deliveriesOf(bits: number): number {
  return (bits >>> DELIVERIES_SHIFT) & DELIVERIES_MAX;
}

/** How often the message has failed; the maximum stands for all greater numbers. */
export function failuresOf(bits: number): number {
  return (bits >>> STATE_WIDTH) & FAILURES_MAX;
}

/** The word of a ready message that is being given out as lent or taken. */
export function markDelivered(bits: number, state: typeof STATES.reserved | typeof STATES.taken): number {
  const increment = deliveriesOf(bits) < DELIVERIES_MAX ? 1 << DELIVERIES_SHIFT : 0;
  return withState(bits, state) + increment;
}

/** The word of a message whose deliveries are counted from 0 again. */
export function resetDeliveries(bits: number): number {
  return bits - (deliveriesOf(bits) << DELIVERIES_SHIFT);
}

/** The word of a message that was given to a worker which has yet to confirm it. */
export function markUnconfirmed(bits: number): number {
  return bits | UNCONFIRMED_FLAG;
}

/** True while it is unknown whether the worker has received the message. */
export function isUnconfirmed(bits: number): boolean {
  return (bits & UNCONFIRMED_FLAG) !== 0;
}

/** The word of a message that has failed once more. */
export function incrementFailures(bits: number): number {
  return failuresOf(bits) < FAILURES_MAX ? bits + (1 << STATE_WIDTH) : bits;
}

/** The word of a message whose failures are counted from 0 again. */
export function resetFailures(bits: number): number {
  return bits - (failuresOf(bits) << STATE_WIDTH);
}

/** The word of a message that expires by itself, or does not. */
export function withExpiryFlag(bits: number, expires: boolean): number {
  return (bits & (EXPIRY_FLAG - 1)) + (expires ? EXPIRY_FLAG : 0);
}

/** True for a message that expires by itself. */
export function hasExpiry(bits: number): boolean {
  return (bits & EXPIRY_FLAG) !== 0;
}

/** The word of a message in another state. It no longer waits for a confirmation. */
export function withState(bits: number, state: number): number {
  return (bits & ~(STATE_MASK | UNCONFIRMED_FLAG)) | state;
}

/** True for a word that this version writes. */
export function isValidStateBits(bits: number): boolean {
  return bits === REMOVED_BITS || (bits < BITS_LIMIT && stateOf(bits) !== STATES.removed && stateOf(bits) <= STATE_MAX);
}
