/** The changes that a BullMQ client makes to its queue when it starts. They leave an operator's limits as they are. */
import { bullMQKeyOf, EVENT_RETENTION_MS } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { rejectMalformed } from '../../../engine/operation-dispatcher.js';
import type { Instant, Position, Rejection } from '../../../engine/service.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { META_BYTES_MAX, type StoredJobs, tryEncode } from './stored-jobs.js';

/** Stores the metadata that each new `Queue` sets, and keeps all other fields. */
export function openQueue(
  jobs: StoredJobs,
  queue: string,
  library: readonly [version: string, maxLenEvents: string] | undefined,
  at: Position,
): Rejection | BlockedKey | undefined {
  if (library === undefined) return rejectMalformed('bullmq.manage');
  const key = bullMQKeyOf(queue, 'meta');
  const refused = jobs.keys.checkCreation(queue, key, at.rulesVersion) ?? jobs.keys.findBlock(key);
  if (refused !== undefined) return refused;
  const metadata = jobs.readKey(queue, 'meta', '', at);
  // A value that is too large to read must not be replaced.
  if (metadata === undefined && jobs.keys.encodedValueOf(key) !== null) return undefined;
  const [version, maxLenEvents] = library;
  const fields = { ...Object(metadata?.['fields']), 'opts.maxLenEvents': maxLenEvents, version };
  // A larger value would hide the rate limit from the workers' commands.
  const value = tryEncode({ ...metadata, fields }, META_BYTES_MAX);
  if ('form' in value) return value;
  jobs.keys.write(key, value, null, at);
  return undefined;
}

export function recordEvents(
  { settings, events }: MessageLifecycle,
  queue: string,
  at: Instant,
): Rejection | undefined {
  const keep_ms = events.retentionOf(queue) || EVENT_RETENTION_MS;
  return settings.update(queue, { keep_ms, lifecycle_events: true, reposition: true }, at);
}
