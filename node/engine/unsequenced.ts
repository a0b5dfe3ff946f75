/** An unsequenced command is idempotent, so it needs neither a sequence number nor a cached response. */
import { findOperation } from '../../protocol/schema/operations.js';
import type { Envelope } from '../../protocol/wire/envelope.js';

/** The log entry version that introduced unsequenced commands. */
export const UNSEQUENCED_SINCE = 4;

/** A fenced command is never unsequenced, because its token must be checked in the session's order. */
export function isUnsequenced({ session, lane, fence, operation }: Envelope): boolean {
  return lane === 0 && session !== 0 && fence === '' && findOperation(operation)?.operation.unsequenced === true;
}
