/** Decides whether a command would take the disk space that keys and files must leave to queues. */
import { ConcordError } from '../../protocol/errors.js';
import { KEY_BATCH } from '../../protocol/schema/batch-kinds.js';
import { findOperation } from '../../protocol/schema/operations.js';
import { KEY_NAMING } from '../../protocol/schema/services/cache.js';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import { type BatchedCommand, decodeBatch } from '../../protocol/schema/services/queues/queue-batches.js';
import { readArgument } from '../engine/fast-codec.js';
import type { Replica } from '../replication/replicas/replica.js';
import { CoherenceService } from '../services/cache/coherence-service.js';
import { KEY_PRESSURE } from '../storage/disk-reserve.js';
import { spaceUseOf } from './space-use.js';

/** The value is undefined for an increment, and null for a deletion. */
type KeyWrite = readonly [key: string, value: Buffer | null | undefined, ...rest: unknown[]];

/** Returns why a command cannot be proposed at a `pressure` of at least `KEY_PRESSURE.backlog`, or undefined. */
export function checkKeyGrowth(
  command: BatchedCommand,
  replica: Replica,
  pressure: number,
): ConcordError | 'backlog' | undefined {
  if (command.operation === KEY_BATCH.operation) {
    const { queues: keys = [], commands = [] } = decodeBatch(command.body) ?? {};
    return commands
      .values()
      .map(([key, operation, body]) => checkKeyGrowth({ operation, name: keys[key] ?? '', body }, replica, pressure))
      .find((refusal) => refusal !== undefined);
  }
  const arbiter = replica.suspended ? undefined : replica.machine.service(CoherenceService)?.arbiter;
  const isRefused = ([key, value]: KeyWrite) => {
    if (value === null || arbiter?.isQueueKey(key, value ?? null)) return false;
    const storedBytes = pressure < KEY_PRESSURE.noWrites ? arbiter?.directory.keys.valueBytesOf(key) : undefined;
    return storedBytes === undefined || (value?.length ?? 0) > storedBytes;
  };
  const isFile = findOperation(command.operation)?.service === FILE_SERVICE;
  if (!isFile && !keyWritesOf(command).some(isRefused)) return undefined;
  // A transaction that ends a job stores that job's result.
  if (spaceUseOf(command, replica) !== 'new') return undefined;
  if (pressure === KEY_PRESSURE.backlog) return 'backlog';
  return new ConcordError(
    'NO_SPACE',
    `the ${isFile ? 'file' : 'key'} was not written: the remaining disk space of Raft group ${replica.raft.id} is kept for queues${isFile ? '' : '; write cached data as `evictable` to prevent this'}`,
  );
}

function keyWritesOf({ operation, name, body }: BatchedCommand): readonly KeyWrite[] {
  const declared = findOperation(operation);
  if (declared?.operation.nameRule !== KEY_NAMING) return [];
  if (declared.name === 'transaction.commit') return readArgument(declared.name, body)?.writes ?? [];
  return [[name, Object(readArgument(declared.name, body)).value]];
}
