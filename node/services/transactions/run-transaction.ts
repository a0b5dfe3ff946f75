/** Runs a transaction whose keys no cache blocks. Every check precedes the first change. */
import { isConditionMet } from '../../../protocol/coherence/cache-write.js';
import { bullMQKeyOf } from '../../../protocol/schema/services/queues/bullmq-format.js';
import {
  type KeySnapshot,
  TRANSACTION_SERVICE,
  type Transaction,
} from '../../../protocol/schema/services/transactions.js';
import { RULES_V6 } from '../../engine/rules.js';
import { type Effects, encodeResult, type OutcomeOf, type Position, type Rejection } from '../../engine/service.js';
import { type LineArbiter, TOO_MANY_KEYS } from '../cache/line-arbiter.js';
import type { JobService } from '../queues/extensions/jobs.js';

const SNAPSHOT_BYTES_MAX = TRANSACTION_SERVICE.limits.transaction_snapshot_bytes_max.value;

export type KeyAccess = ReadonlyMap<string, 'check' | 'write'>;

/** Returns each key of the transaction once, with the strongest access that the transaction needs. */
export function keyAccessOf({ checks, writes }: Transaction): KeyAccess {
  return new Map([
    ...checks.map(([key]) => [key, 'check'] as const),
    ...writes.map(([key]) => [key, 'write'] as const),
  ]);
}

/** True if a transaction adds the next job of an existing BullMQ scheduler. A worker does so before it runs the last one. */
export function advancesScheduler({ checks, jobs }: Transaction): boolean {
  const [queue] = jobs[0] ?? [];
  if (jobs.length !== 1) return false;
  const prefix = queue + bullMQKeyOf('', 'scheduler');
  return checks.some(([key, [kind, expected]]) => (kind === 'value' || expected > 0) && key.startsWith(prefix));
}

export function runTransaction(
  arbiter: LineArbiter,
  jobService: JobService,
  transaction: Transaction,
  at: Position,
  effects: Effects,
): OutcomeOf<'transaction.commit'> {
  const { checks, writes, acks, jobs } = transaction;
  const { keys } = arbiter.directory;
  for (const key of keyAccessOf(transaction).keys()) arbiter.prepareKey(key, at, effects);
  const hasValue = (key: string) => (keys.find(key)?.position ?? 0) > 0;
  for (const [key, condition] of checks) {
    // Loading the values for version checks could read 128 large values from disk in one entry.
    const isMet =
      condition[0] === 'version'
        ? condition[1] === (hasValue(key) ? keys.versionOf(key) : 0)
        : isConditionMet(condition, keys.stateOf(key));
    if (isMet) continue;
    const conflict = arbiter.conflictOf(key, true);
    return at.rulesVersion >= RULES_V6 ? withSnapshot(conflict, arbiter, transaction) : conflict;
  }
  const newKeys = writes.filter(([key, value]) => value !== null && keys.find(key) === undefined);
  if (newKeys.length > 0 && !arbiter.hasRoomFor(newKeys, at)) return TOO_MANY_KEYS;
  // The queues come first, because their checks can still reject the transaction, and a write cannot.
  const added = jobService.commitAcrossQueues(acks, jobs, at, effects, advancesScheduler(transaction));
  if ('form' in added) return added;
  const versions = writes.map(([key, value, expire_ms, evictable = false]) => {
    const isUnchanged = value === null && !hasValue(key);
    if (isUnchanged) arbiter.directory.loads.end(key);
    return isUnchanged ? keys.versionOf(key) : arbiter.applyChange(key, { value, expire_ms, evictable }, at);
  });
  return encodeResult([versions, added]);
}

/** Adds the checked keys to the conflict of a read-only transaction, so that frequent writers cannot starve it. */
function withSnapshot(
  conflict: Rejection,
  arbiter: LineArbiter,
  { checks, writes, acks, jobs }: Transaction,
): Rejection {
  const hasChanges = writes.length + acks.length + jobs.length > 0;
  if (checks.length === 1 || hasChanges) return conflict;
  const snapshot: KeySnapshot = [];
  let bytes = 0;
  for (const [key] of checks) {
    const { value, version } = arbiter.directory.keys.stateOf(key);
    bytes += Buffer.byteLength(key) + (value?.length ?? 0);
    if (bytes > SNAPSHOT_BYTES_MAX) return conflict;
    snapshot.push([key, value, value === null ? 0 : version]);
  }
  return { ...conflict, details: { ...conflict.details, snapshot } };
}
