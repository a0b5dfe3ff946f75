/** Checks that a log entry has kept to the work budget. */
import { RULES_V6 } from '../../../node/engine/rules.js';
import type { Outcome } from '../../../node/engine/service.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';

/** Bulk work tests the budget between its steps, such as the removal of a small flow or of a value of 1 MB. */
const STEP_ROWS_MAX = 1500;
/** The jobs, keys and sessions that a command or one response lists are atomic. Their declaration limits them. */
const LISTED = { rowsPerItem: 32, bytesPerItem: 4, items_max: QUEUE_SERVICE.limits.messages_per_command_max.value };

const bytesOf = (outcome: Outcome | undefined) => (outcome?.form === 'result' ? outcome.bytes.length : 0);

/** Describes the excess work of the entry that `machine` has just applied, or returns undefined if there is none. */
export function findExcessWork({ work, rules }: GroupMachine, entry: Buffer, applied: ApplyResult): string | undefined {
  // Due work and the entry's own command have one budget each.
  const bulkRows_max = 2 * work.rows_max + STEP_ROWS_MAX;
  if (work.spent <= bulkRows_max || rules.version < RULES_V6) return undefined;
  const responseBytes = applied.settled.reduce(
    (largest, { outcome }) => Math.max(largest, bytesOf(outcome)),
    bytesOf(applied.outcome),
  );
  const itemCount = Math.min((entry.length + responseBytes) / LISTED.bytesPerItem, LISTED.items_max);
  const rows_max = bulkRows_max + itemCount * LISTED.rowsPerItem;
  return work.spent > rows_max
    ? `Work budget: a log entry changed ${Math.ceil(work.spent)} rows (maximum: ${rows_max})`
    : undefined;
}
