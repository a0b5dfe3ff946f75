/** Derives the events of the deadlocks that the coordination group's leader has resolved. Pure. */
import { describeCycle } from '../../../protocol/schema/deadlock-text.js';
import type { Deadlock, DeadlockWait } from '../../../protocol/schema/node-state.js';
import { clientLabel } from './lock-rows.js';
import type { NewEvent, NodeView, ScreenState } from './screen-state.js';

export const DEADLOCK_CAUSE = 'deadlock';

/** Ignores the deadlocks in a node's first report, which can be long past. */
export function deadlockEvents(state: ScreenState, old: NodeView | undefined, { told }: NodeView): NewEvent[] {
  const known = old?.told.deadlocks;
  if (known === undefined) return [];
  const last = known.at(-1);
  const added = (told.deadlocks ?? []).filter(({ index }) => index > (last?.index ?? 0));
  // A report lists only the latest deadlocks.
  const unlisted = last === undefined ? 0 : Math.max(0, (added[0]?.count ?? 0) - last.count - 1);
  return added.map((deadlock, i) => ({
    kind: 'warn',
    text: describeDeadlock(state, deadlock),
    cause: DEADLOCK_CAUSE,
    occurrences: i === 0 ? 1 + unlisted : 1,
  }));
}

function describeDeadlock(state: ScreenState, deadlock: Deadlock): string {
  const nameOf = (wait: DeadlockWait) => {
    const label = clientLabel(state, wait);
    const isAmbiguous = deadlock.cycle.some((other) => other !== wait && clientLabel(state, other) === label);
    return isAmbiguous ? `${label} (${wait.session}/${wait.owner})` : label;
  };
  const [victim] = deadlock.cycle.map(nameOf);
  return `deadlock broken (victim: ${victim}, request rejected): ${describeCycle(deadlock, nameOf)}`;
}
