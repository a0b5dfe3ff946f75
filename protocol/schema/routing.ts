/** Names the Raft groups of a cluster, and routes commands and reads to them. */
import { DEFAULT_QUEUE, findOperation, OPERATIONS, type OperationName } from './operations.js';
import { shardGroupName, shardGroupNames, shardOf } from './shards.js';

/** The Raft group that stores sessions, locks and semaphores. */
export const COORDINATION_GROUP = 'c';

export function allGroupNames(shardCount: number): string[] {
  return [COORDINATION_GROUP, ...shardGroupNames(shardCount)];
}

export interface RequestDestination {
  readonly group: string;
  /** The queue or key that the request's envelope names, or ''. */
  readonly name: string;
}

/** The destination of every operation that targets neither a queue nor a key. */
export const COORDINATION_DESTINATION: RequestDestination = { group: COORDINATION_GROUP, name: '' };

export function routeOperation(operation: OperationName, name: string, shardCount: number): RequestDestination {
  const service = findOperation(OPERATIONS[operation].number)?.service;
  return service?.home === 'shard' ? routeQueue(name, shardCount) : COORDINATION_DESTINATION;
}

/** Returns the shard that stores a queue. The name '' means the default queue. */
export function routeQueue(queue: string, shardCount: number): RequestDestination {
  const name = queue || DEFAULT_QUEUE;
  return { group: shardGroupName(shardOf(name, shardCount)), name };
}
