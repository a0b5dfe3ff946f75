/** Maps the stored states of messages to the state names that clients see. */
import type { LegacyMessageState, MessageState } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { BLOCKED_STATE, STATES, stateOf } from '../../messages/state-bits.js';

/** For each state name that clients see, the bit mask of the stored states that it covers. */
export const STATE_MASKS = {
  ready: 1 << STATES.ready,
  delayed: 1 << STATES.delayed,
  taken: (1 << STATES.taken) | (1 << STATES.reserved),
  dead: 1 << STATES.dead,
  blocked: 1 << BLOCKED_STATE,
} as const;

/** The state masks for the operations of release 0.2.0, in which `delayed` includes blocked messages. */
export const LEGACY_STATE_MASKS = { ...STATE_MASKS, delayed: STATE_MASKS.delayed | STATE_MASKS.blocked } as const;

export function stateNameAt({ page, slot }: MessageLocation): MessageState {
  return page.effectiveStateAt(slot) === BLOCKED_STATE ? 'blocked' : legacyStateName(page.stateAt(slot));
}

/** Returns the state name for a message's state bits. A blocked message is reported as `delayed`. */
export function legacyStateName(bits: number): LegacyMessageState {
  const state = stateOf(bits);
  if (state === STATES.ready) return 'ready';
  if (state === STATES.delayed) return 'delayed';
  return state === STATES.dead ? 'dead' : 'taken';
}
