/**
 * Recognizes commands that only release what their session holds, which a user can send without permission on the name.
 * The same operations can also affect other sessions or reveal state, so their declarations require the permission, and
 * the leader checks the hold. `lock.release` and `line.give` can do neither, and need no permission.
 */

import { findOperation, traitsOf } from '../../protocol/schema/operations.js';
import { DEFAULT_QUEUE } from '../../protocol/schema/services/queues/queue-model.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import { readArgument } from '../engine/fast-codec.js';
import { ClusterLockService } from '../services/locks/locks.js';
import { ShardQueueService } from '../services/queues/queues.js';
import { SemaphoreService } from '../services/semaphores/semaphores.js';
import type { GroupMachine } from '../state-machine/group-machine.js';

/** A rejection of an operation that can end a hold must consume its sequence number (see `encodeLaneVoid`). */
export function canReleaseHold(operation: number): boolean {
  return traitsOf(operation).releasesHold === true;
}

/** True if the command only releases or downgrades something that its session holds in the state of `machine`. */
export function isReleasingOwnHold(
  machine: GroupMachine,
  { operation, session, name, fence, body }: Envelope,
): boolean {
  // Never exempt a fenced command, because its token would raise the minimum token for all other holders of the lock.
  if (fence !== '') return false;
  const holdsMessage = ([id, delivery]: readonly [number, number]) =>
    machine.service(ShardQueueService)?.isHeldBy(session, name || DEFAULT_QUEUE, id, delivery) === true;
  const operationName = findOperation(operation)?.name;
  switch (operationName) {
    case 'queue.ack': {
      const { receipts = [], follow_ups = [] } = readArgument(operationName, body) ?? {};
      return receipts.length > 0 && follow_ups.length === 0 && receipts.every(holdsMessage);
    }
    case 'queue.return': {
      const { receipts = [] } = readArgument(operationName, body) ?? {};
      return receipts.length > 0 && receipts.every(holdsMessage);
    }
    case 'queue.nack':
    case 'queue.fail':
    case 'queue.reject': {
      const argument = readArgument(operationName, body);
      return argument !== undefined && holdsMessage([argument.id, argument.delivery]);
    }
    case 'lock.convert': {
      const argument = readArgument(operationName, body);
      if (argument === undefined) return false;
      const { owner, lock, mode } = argument;
      return mode <= (machine.service(ClusterLockService)?.heldModeOf(session, owner, lock) ?? 0);
    }
    case 'sem.release': {
      const argument = readArgument(operationName, body);
      if (argument === undefined) return false;
      const { owner, name: semaphore } = argument;
      return (machine.service(SemaphoreService)?.permitsOf(session, owner, semaphore) ?? 0) > 0;
    }
    default:
      return false;
  }
}
