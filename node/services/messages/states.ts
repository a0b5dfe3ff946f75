/**
 * The state word of a message, 32 bits. From the lowest bit on: its state (3 bits), how often it has failed (8), how often it was given out (16), whether it
 * expires by itself (1), and whether its worker has yet to confirm that it received it (1). The other bits are 0.
 */

/** The whole word of a message that was removed. */
export const GONE = 0;
/** The whole word of a message that nobody has had yet. */
export const NEW = 1;

/**
 * The states of a message, the lowest bits of its word. Ready: a consumer gets the first ready message. Lent: a consumer has it and has not confirmed it.
 * Taken: a worker has it until it reports the outcome. Delayed: waits for its time. Dead: is not given out any more.
 */
export const STATES = { gone: 0, ready: 1, lent: 2, taken: 3, delayed: 4, dead: 5 } as const;
const STATE_MAX = STATES.dead;

/** The due date of a delayed message that waits for its message group instead of a date. */
export const ITS_TURN = Number.MAX_SAFE_INTEGER;
/** Counts and scans treat a message that is delayed until ITS_TURN as having this state. It is never stored. */
export const BLOCKED = STATE_MAX + 1;

const STATE_BITS = 3;
const FAILURE_BITS = 8;
const DELIVERY_BITS = 16;
const DELIVERIES_AT = STATE_BITS + FAILURE_BITS;
const STATE_MASK = 2 ** STATE_BITS - 1;
/** Failures that a word can count: so a message may fail at most this often before it is dead. */
export const FAILURES_MAX = 2 ** FAILURE_BITS - 1;
/** Deliveries that a word can count. */
export const DELIVERIES_MAX = 2 ** DELIVERY_BITS - 1;
const MORTAL = 2 ** (DELIVERIES_AT + DELIVERY_BITS);
const UNCONFIRMED = 2 * MORTAL;
const WORDS = 2 * UNCONFIRMED;

/** The state in a word. */
export function stateOf(word: number): number {
  return word & STATE_MASK;
}

/** How often the message was given out; the maximum stands for all greater numbers. */
export function deliveriesOf(word: number): number {
  return (word >>> DELIVERIES_AT) & DELIVERIES_MAX;
}

/** How often the message has failed; the maximum stands for all greater numbers. */
export function failuresOf(word: number): number {
  return (word >>> STATE_BITS) & FAILURES_MAX;
}

/** The word of a ready message that is being given out as lent or taken. */
export function given(word: number, state: typeof STATES.lent | typeof STATES.taken): number {
  const more = deliveriesOf(word) < DELIVERIES_MAX ? 1 << DELIVERIES_AT : 0;
  return withState(word, state) + more;
}

/** The word of a message whose deliveries are counted from 0 again. */
export function recounted(word: number): number {
  return word - (deliveriesOf(word) << DELIVERIES_AT);
}

/** The word of a message that was given to a worker which has yet to confirm it. */
export function unconfirmed(word: number): number {
  return word | UNCONFIRMED;
}

/** True while it is unknown whether the worker has received the message. */
export function isUnconfirmed(word: number): boolean {
  return (word & UNCONFIRMED) !== 0;
}

/** The word of a message that has failed once more. */
export function failed(word: number): number {
  return failuresOf(word) < FAILURES_MAX ? word + (1 << STATE_BITS) : word;
}

/** The word of a message whose failures are counted from 0 again. */
export function pardoned(word: number): number {
  return word - (failuresOf(word) << STATE_BITS);
}

/** The word of a message that expires by itself, or does not. */
export function mortal(word: number, isMortal: boolean): number {
  return (word & (MORTAL - 1)) + (isMortal ? MORTAL : 0);
}

/** True for a message that expires by itself. */
export function isMortal(word: number): boolean {
  return (word & MORTAL) !== 0;
}

/** The word of a message in another state. It no longer waits for a confirmation. */
export function withState(word: number, state: number): number {
  return (word & ~(STATE_MASK | UNCONFIRMED)) | state;
}

/** True for a word that this version writes. */
export function isWord(word: number): boolean {
  return word === GONE || (word < WORDS && stateOf(word) !== STATES.gone && stateOf(word) <= STATE_MAX);
}
