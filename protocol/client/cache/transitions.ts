/** What a cache does with a line in each state: the controller follows this table, and node/docs/design/cache.md shows it. */
import type { LineEvent, LineState } from '../../services/cache.js';

/**
 * take_s, take_x: ask the shard for a copy, or for the only one. hit: answer from memory. change: do it in memory. remember: the grant that is
 * recalled may still be on its way. give: hand it back, with the value if the row lacks it. write_back: tell the row the value.
 */
export type TransitionAction = 'take_s' | 'take_x' | 'hit' | 'change' | 'remember' | 'give' | 'write_back' | 'nothing';

/** What is done, and the states that the line can be in afterwards. */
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
