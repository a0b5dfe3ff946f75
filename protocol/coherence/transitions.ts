/** The MESI transition table that the cache controller follows. node/docs/design/cache.md also displays it. */
import type { LineEvent, LineState } from '../schema/services/cache.js';

/**
 * What a cache does on an event. `take_s`, `take_x`: request a shared copy or ownership from the shard. `hit`,
 * `change`: read or write in memory. `remember`: store a recall whose grant may still be in flight. `give`: relinquish
 * the cache line, with its value if the shard lacks it. `write_back`: flush the value to the shard.
 */
export type TransitionAction = 'take_s' | 'take_x' | 'hit' | 'change' | 'remember' | 'give' | 'write_back' | 'nothing';

export interface LineTransition {
  readonly does: TransitionAction;
  readonly to: readonly LineState[];
}

const transition = (action: TransitionAction, ...to: readonly LineState[]): LineTransition => ({ does: action, to });

export const TRANSITIONS: Readonly<Record<LineState, Readonly<Record<LineEvent, LineTransition>>>> = {
  I: {
    read: transition('take_s', 'S', 'E'),
    write: transition('take_x', 'E'),
    share: transition('remember', 'I'),
    invalidate: transition('remember', 'I'),
    flush: transition('nothing', 'I'),
    evict: transition('nothing', 'I'),
  },
  S: {
    read: transition('hit', 'S'),
    write: transition('take_x', 'E'),
    share: transition('nothing', 'S'),
    invalidate: transition('give', 'I'),
    flush: transition('nothing', 'S'),
    evict: transition('give', 'I'),
  },
  E: {
    read: transition('hit', 'E'),
    write: transition('change', 'M'),
    share: transition('give', 'S'),
    invalidate: transition('give', 'I'),
    flush: transition('nothing', 'E'),
    evict: transition('give', 'I'),
  },
  M: {
    read: transition('hit', 'M'),
    write: transition('change', 'M'),
    share: transition('give', 'S'),
    invalidate: transition('give', 'I'),
    flush: transition('write_back', 'E'),
    evict: transition('give', 'I'),
  },
};
