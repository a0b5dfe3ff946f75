/** Divides ended sessions among log entries, because one entry must remove all waiting commands of its sessions. */
import type { GroupMachine } from '../state-machine/group-machine.js';

/** One entry ends sessions until they and their waits reach this number. A session is never divided. */
const ITEMS_PER_ENTRY_MAX = 2000;

export function batchSessions(sessions: readonly number[], machine: Pick<GroupMachine, 'waitCount'>): number[][] {
  const batches: number[][] = [];
  let items = ITEMS_PER_ENTRY_MAX;
  for (const session of sessions) {
    if (items >= ITEMS_PER_ENTRY_MAX) {
      batches.push([]);
      items = 0;
    }
    batches.at(-1)?.push(session);
    items += 1 + machine.waitCount(session);
  }
  return batches;
}
