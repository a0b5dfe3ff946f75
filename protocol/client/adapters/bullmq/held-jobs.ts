/**
 * Gives up the jobs that a client's workers still hold when the client closes. A job otherwise outlasts its session until
 * its lock expires, which is also what happens if the announcement fails.
 */
import { getOrInsert } from '../../../util/maps.js';
import type { Client } from '../../cluster.js';
import type { NativeQueue } from './native-queue.js';

interface HeldJobs {
  /** Too high after a lost lock or a settlement in another process, which only costs a command. */
  count: number;
  /** Routes the announcement to the shard. */
  queue: string;
}

/** By prefix tag. */
const heldByClient = new WeakMap<Client, Map<string, HeldJobs>>();

/** `change` is the number of jobs that a worker has received, or minus the number that it has settled. */
export function countHeldJobs({ shared, tag, name }: NativeQueue, change: number): void {
  const client = shared.client.cluster as Client | undefined;
  if (change === 0 || client === undefined) return;
  const byTag = heldByClient.get(client) ?? watchClose(client);
  const held = getOrInsert(byTag, tag, () => ({ count: 0, queue: name }));
  held.count += change;
  held.queue = name;
  if (held.count <= 0) byTag.delete(tag);
}

function watchClose(client: Client): Map<string, HeldJobs> {
  const byTag = new Map<string, HeldJobs>();
  heldByClient.set(client, byTag);
  client.onDraining(() => {
    // A cluster with nodes of 0.10.0 rejects the command, and requeues the jobs without it.
    for (const { queue } of byTag.values()) client.command('bullmq.close', [], { queue }).catch(() => {});
  });
  return byTag;
}
