/** The groups of a cluster, and where in them commands and reads go. */
import { DEFAULT_QUEUE, findOperation, OPERATIONS, type OperationName } from './operations.js';
import { shardGroupName, shardGroupNames, shardOf } from './shards.js';

/** The coordination group: sessions, locks, semaphores. */
export const COORDINATION_GROUP = 'c';

/** All groups of a cluster that has so many shards. */
export function allGroupNames(shardCount: number): string[] {
  return [COORDINATION_GROUP, ...shardGroupNames(shardCount)];
}

/** Where a command or a read goes. */
export interface Destination {
  /** The group that serves it. */
  readonly group: string;
  /** The name in its envelope: what it is about. */
  readonly name: string;
}

/** Where all goes that is about no queue and no key. */
export const COORDINATION_DESTINATION: Destination = { group: COORDINATION_GROUP, name: '' };

/** Where an operation goes that is about the queue or the key `name`, in a cluster of so many shards. */
export function routeOperation(operation: OperationName, name: string, shardCount: number): Destination {
  const service = findOperation(OPERATIONS[operation].number)?.service;
  return service?.home === 'shard' ? routeQueue(name, shardCount) : COORDINATION_DESTINATION;
}

/** Where all goes that is about this queue, in a cluster of so many shards. '' is the default one, as in an envelope. */
export function routeQueue(queue: string, shardCount: number): Destination {
  const name = queue || DEFAULT_QUEUE;
  return { group: shardGroupName(shardOf(name, shardCount)), name };
}
