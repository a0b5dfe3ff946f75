/** Describes a deadlock cycle, for the victim's error and for the TUI's event log. */
import type { Deadlock, DeadlockWait } from './node-state.js';
import { LOCK_MODE_WORDS } from './services/locks.js';

export type DeadlockSummary = Pick<Deadlock, 'cycle' | 'length'>;

/** Returns `ben waits for a (shared) held by ann; ann waits for b (exclusive) held by ben`. */
export function describeCycle({ cycle, length }: DeadlockSummary, nameOf: (owner: DeadlockWait) => string): string {
  const isWhole = cycle.length === length;
  const waits = cycle.flatMap((wait, i) => {
    const blocker = cycle[isWhole ? (i + 1) % length : i + 1];
    if (blocker === undefined) return `and so on (${length} waits in total)`;
    const name = nameOf(wait);
    const lock = `${wait.lock} (${LOCK_MODE_WORDS[wait.mode]})`;
    return `${name} ${name === 'you' ? 'wait' : 'waits'} for ${lock} ${wait.held ? 'held by' : 'behind'} ${nameOf(blocker)}`;
  });
  return waits.join('; ');
}
