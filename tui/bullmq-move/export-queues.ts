/** Finds the two ends of an export. */
import type { Cluster } from '../../protocol/client/types.js';
import { bullMQTagOf } from '../../protocol/schema/services/queues/bullmq-format.js';
import { findConcordQueues } from './concord-source.js';
import { ConcordTarget } from './concord-target.js';
import { copyQueues } from './copy-queues.js';
import { ImportError } from './import-error.js';
import type { CopyOptions } from './options.js';
import { RedisKeyIndex } from './redis-keys.js';
import type { RedisServer } from './redis-queues.js';
import { RedisTarget } from './redis-target.js';
import type { CopyReport } from './report.js';

export async function exportQueues(
  redis: RedisServer,
  cluster: Cluster,
  options: CopyOptions,
  onProgress: (text: string) => void,
): Promise<CopyReport> {
  const { prefix = 'bull', queue: selected } = options;
  if (redis.encodedNames === undefined)
    throw new ImportError('USAGE', 'the export needs BullMQ 6', "Run it in the application's directory.");
  const tag = bullMQTagOf(prefix, redis.db);
  const { found, otherTags } = await findConcordQueues(cluster, tag);
  const missing = selected?.find((name) => !found.includes(name));
  if (found.length === 0 || missing !== undefined)
    throw new ImportError(
      'INVALID',
      `Concord has no BullMQ queue ${tag}${missing ?? '*'} (queues: ${found.join(', ') || 'none'}; other tags: ${otherTags || 'none'})`,
      'Check the database number in the URL, --prefix and --queue.',
    );
  const names = found.filter((name) => selected?.includes(name) ?? true);
  const server = { cluster, tag };
  const keys = new RedisKeyIndex(redis, prefix);
  await keys.scan();
  const notes: string[] = [];
  if (otherTags)
    notes.push(`Concord has queues with other tags, and each BullMQ prefix needs its own export: ${otherTags}`);
  const others = selected ? [] : keys.queueNames.filter((name) => !found.includes(name));
  if (others.length > 0) notes.push(`these queues exist only on Redis, and stay as they are: ${others.join(', ')}`);
  const ends = names.map((name) => ({
    source: new ConcordTarget(server, prefix, name),
    target: new RedisTarget(redis, prefix, name, keys),
  }));
  return await copyQueues({ verb: 'export', ends, options, notes, onProgress, redis, keys });
}
