/** Distinguishes the cache keys of BullMQ's queues from an application's keys, which can have names of the same form. */
import { bullMQKeyOf, parseBullMQKey } from '../../protocol/schema/services/bullmq-format.js';
import { BullMQService } from '../services/queues/bullmq/bullmq-service.js';
import { hasBullMQSettings } from '../services/queues/retention/requested-retentions.js';
import type { GroupMachine } from '../state-machine/group-machine.js';

/** A backend declares a queue by the metadata that it writes on opening it, or by the settings of an add or fetch. */
export function isDeclaredQueue(machine: GroupMachine, queue: string): boolean {
  const jobs = machine.service(BullMQService)?.jobs;
  if (jobs === undefined) return false;
  return (
    hasBullMQSettings(jobs.lifecycle.settings.get(queue)) ||
    jobs.keys.encodedValueOf(bullMQKeyOf(queue, 'meta')) !== null
  );
}

/**
 * True for the key of a scheduler or of a deduplication id. No cache gets a copy of these keys, so that the commands
 * that write them do not wait, and later commands cannot overtake them.
 */
export function isUncachedKey(machine: GroupMachine, name: string): boolean {
  const key = parseBullMQKey(name);
  return (key?.kind === 'scheduler' || key?.kind === 'deduplication') && isDeclaredQueue(machine, key.queue);
}
