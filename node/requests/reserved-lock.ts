/**
 * Refuses the lock of `ORDER_FENCE`, whose real tokens would all be stale. Only the leader checks this, so that the
 * log entries of earlier releases keep their results.
 */
import { ConcordError } from '../../protocol/errors.js';
import { findOperation } from '../../protocol/schema/operations.js';
import { LOCK_SERVICE } from '../../protocol/schema/services/locks.js';
import { ORDER_LOCK } from '../../protocol/schema/services/queues/bullmq-format.js';
import type { Envelope } from '../../protocol/wire/envelope.js';

const NAME_BYTES = Buffer.from(ORDER_LOCK);

/** The command's argument must be valid. */
export function checkReservedLock({ operation, body, name }: Envelope): ConcordError | undefined {
  const declared = findOperation(operation);
  // The search of the bytes saves decoding the argument of every other acquisition.
  if (declared?.service !== LOCK_SERVICE || !declared.operation.lasting?.includes('hold') || !body.includes(NAME_BYTES))
    return undefined;
  return declared.operation.needs(body, name).some((need) => 'name' in need && need.name === ORDER_LOCK)
    ? new ConcordError('INVALID', `cannot acquire lock ${ORDER_LOCK}: the name is reserved; choose another name`)
    : undefined;
}
