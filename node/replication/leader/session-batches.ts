/** Divides ended sessions among log entries, because an entry ends all sessions that it lists. */
import type { GroupMachine } from '../../state-machine/group-machine.js';

/** The rows that a session's end changes before its waits and holds are removed. */
const ROWS_PER_SESSION = 4;

export function batchSessions(sessions: readonly number[], machine: GroupMachine): number[][] {
  const size = Math.ceil(machine.work.rows_max / ROWS_PER_SESSION);
  const batches: number[][] = [];
  for (let start = 0; start < sessions.length; start += size) batches.push(sessions.slice(start, start + size));
  return batches;
}
