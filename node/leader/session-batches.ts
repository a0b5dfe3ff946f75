/** Divides ended sessions among log entries, because an entry ends all sessions that it lists. */
import { RULES_V6 } from '../engine/rules.js';
import type { GroupMachine } from '../state-machine/group-machine.js';

/** The rows that a session's end changes before its waits and holds are removed. */
const ROWS_PER_SESSION = 4;

export function batchSessions(sessions: readonly number[], machine: GroupMachine): number[][] {
  const batches: number[][] = [];
  let rows = Number.POSITIVE_INFINITY;
  for (const session of sessions) {
    if (rows >= machine.work.rows_max) {
      batches.push([]);
      rows = 0;
    }
    batches.at(-1)?.push(session);
    // Under earlier rules, the same entry removes all waiting commands of the session.
    rows += machine.rules.version >= RULES_V6 ? ROWS_PER_SESSION : 1 + machine.waitCount(session);
  }
  return batches;
}
