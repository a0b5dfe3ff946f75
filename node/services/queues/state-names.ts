/** Maps the stored states of messages to the state names that clients see. */
import type { BasicState, MessageState } from '../../../protocol/services/queues.js';
import type { MessageLocation } from '../messages/backlog.js';
import { BLOCKED, STATES, stateOf } from '../messages/states.js';

/** The bit mask of the stored states that each name covers. */
export const SHOWN = {
  ready: 1 << STATES.ready,
  delayed: 1 << STATES.delayed,
  taken: (1 << STATES.taken) | (1 << STATES.reserved),
  dead: 1 << STATES.dead,
  blocked: 1 << BLOCKED,
} as const;

/** The bit masks for the operations of release 0.2.0, in which `delayed` includes blocked messages. */
export const BASIC = { ...SHOWN, delayed: SHOWN.delayed | SHOWN.blocked } as const;

export function stateAt({ page, slot }: MessageLocation): MessageState {
  return page.effectiveStateAt(slot) === BLOCKED ? 'blocked' : shownState(page.stateAt(slot));
}

/** The state name for a message's state bits. A blocked message is `delayed`. */
export function shownState(word: number): BasicState {
  const state = stateOf(word);
  if (state === STATES.ready) return 'ready';
  if (state === STATES.delayed) return 'delayed';
  return state === STATES.dead ? 'dead' : 'taken';
}
