/** The leader's checks on the cache keys of BullMQ's queues. */
import { parseBullMQKey } from '../../protocol/schema/services/queues/bullmq-format.js';
import { BullMQService } from '../services/queues/bullmq/bullmq-service.js';
import { isDeclared } from '../services/queues/bullmq/queue-keys.js';
import type { GroupMachine } from '../state-machine/group-machine.js';

export function isDeclaredQueue(machine: GroupMachine, queue: string): boolean {
  const jobs = machine.service(BullMQService)?.jobs;
  return jobs !== undefined && isDeclared(jobs, queue);
}

/**
 * True for the key of a scheduler or of a deduplication id. No cache gets a copy of these keys, so that the commands
 * that write them do not wait, and later commands cannot overtake them.
 */
export function isUncachedKey(machine: GroupMachine, name: string): boolean {
  const key = parseBullMQKey(name);
  return (key?.kind === 'scheduler' || key?.kind === 'deduplication') && isDeclaredQueue(machine, key.queue);
}
