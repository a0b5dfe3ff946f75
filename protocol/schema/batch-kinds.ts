/** Describes the operations that carry several commands, for the code that treats them alike. They share one layout. */
import { findBatchableWrite, KEY_BATCH_SERVICE } from './services/key-batches.js';
import { type FindMember, findBatchable, QUEUE_BATCH_SERVICE } from './services/queues/queue-batches.js';

export interface BatchKind {
  readonly operation: number;
  readonly findMember: FindMember;
  readonly commands_max: number;
  /** Maximum number of queues or keys that a batch names. */
  readonly names_max: number;
}

export const QUEUE_BATCH: BatchKind = {
  operation: QUEUE_BATCH_SERVICE.operations['queue.batch'].number,
  findMember: findBatchable,
  commands_max: QUEUE_BATCH_SERVICE.limits.batch_commands_max.value,
  names_max: QUEUE_BATCH_SERVICE.limits.batch_queues_max.value,
};

export const KEY_BATCH: BatchKind = {
  operation: KEY_BATCH_SERVICE.operations['line.batch'].number,
  findMember: findBatchableWrite,
  commands_max: KEY_BATCH_SERVICE.limits.batch_writes_max.value,
  names_max: KEY_BATCH_SERVICE.limits.batch_writes_max.value,
};

const BATCH_KINDS = [QUEUE_BATCH, KEY_BATCH];

/** Returns undefined if the operation is not a batch. */
export function findBatchKind(operation: number): BatchKind | undefined {
  return BATCH_KINDS.find((kind) => kind.operation === operation);
}

/** Returns the kind of batch that can contain a command, if there is one. */
export function findBatchKindFor(operation: number, body: Buffer): BatchKind | undefined {
  return BATCH_KINDS.find((kind) => kind.findMember(operation, body) !== undefined);
}
