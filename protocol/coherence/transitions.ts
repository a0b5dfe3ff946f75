/** The MESI transition table that the cache controller follows. node/docs/design/cache.md also displays it. */
import type { LineEvent, LineState } from '../schema/services/cache.js';

/**
 * What a cache does on an event. `take_s`, `take_x`: request a shared copy or ownership from the shard. `hit`,
 * `change`: read or write in memory. `remember`: store a recall whose grant may still be in flight. `give`: relinquish
 * the cache line, with its value if the shard lacks it. `write_back`: flush the value to the shard.
 */
export type TransitionAction = 'take_s' | 'take_x' | 'hit' | 'change' | 'remember' | 'give' | 'write_back' | 'nothing';

/** The action for an event, and the states that the cache line can have afterwards. */
export interface LineTransition {
  readonly does: TransitionAction;
  readonly to: readonly LineState[];
}

const step = (action: TransitionAction, ...to: readonly LineState[]): LineTransition => ({ does: action, to });

export const TRANSITIONS: Readonly<Record<LineState, Readonly<Record<LineEvent, LineTransition>>>> = {
  I: {
    read: step('take_s', 'S', 'E'),
    write: step('take_x', 'E'),
    share: step('remember', 'I'),
    invalidate: step('remember', 'I'),
    flush: step('nothing', 'I'),
    evict: step('nothing', 'I'),
  },
  S: {
    read: step('hit', 'S'),
    write: step('take_x', 'E'),
    share: step('nothing', 'S'),
    invalidate: step('give', 'I'),
    flush: step('nothing', 'S'),
    evict: step('give', 'I'),
  },
  E: {
    read: step('hit', 'E'),
    write: step('change', 'M'),
    share: step('give', 'S'),
    invalidate: step('give', 'I'),
    flush: step('nothing', 'E'),
    evict: step('give', 'I'),
  },
  M: {
    read: step('hit', 'M'),
    write: step('change', 'M'),
    share: step('give', 'S'),
    invalidate: step('give', 'I'),
    flush: step('write_back', 'E'),
    evict: step('give', 'I'),
  },
};
