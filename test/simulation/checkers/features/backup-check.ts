/**
 * Checks that a restored shard contains a prefix of its writes, including all that were acknowledged before the backup.
 */
import { InvariantViolation } from '../invariant-violation.js';

/**
 * Checks one restored shard. `logged` lists the shard's writes in log order, `acknowledged` the writes to any shard
 * that were acknowledged before the backup began, and `restored` the writes in the restored shard.
 * @throws InvariantViolation
 */
export function checkRestoredPrefix(
  group: string,
  logged: readonly number[],
  acknowledged: ReadonlySet<number>,
  restored: readonly number[],
): void {
  const present = new Set(restored);
  const lost = logged.find((write) => acknowledged.has(write) && !present.has(write));
  if (lost !== undefined)
    throw new InvariantViolation(
      `Backup: write ${lost} to ${group} was acknowledged before the backup, but is not restored`,
    );
  if (restored.length > logged.length || !logged.slice(0, restored.length).every((write) => present.has(write)))
    throw new InvariantViolation(
      `Backup: the ${restored.length} restored writes to ${group} are not a prefix of its log`,
    );
}
