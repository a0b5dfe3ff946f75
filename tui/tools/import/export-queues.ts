/** Finds the two ends of an export. */
import type { Cluster } from '../../../protocol/client/types.js';
import { tagOf } from './concord-queue.js';
import { findConcordQueues } from './concord-source.js';
import type { CopyReport } from './copy-queues.js';
import { checkSources, copyQueues, createFindings } from './copy-queues.js';
import { ImportError } from './import-error.js';
import type { CopyOptions } from './options.js';
import type { RedisServer } from './redis-queues.js';
import { scanKeys } from './redis-queues.js';
import { RedisTarget } from './redis-target.js';
import { TargetQueue } from './target-queue.js';

export async function exportQueues(
  redis: RedisServer,
  cluster: Cluster,
  options: CopyOptions,
  onProgress: (text: string) => void,
): Promise<CopyReport> {
  const { prefix = 'bull', prepare = false } = options;
  if (redis.encodedNames === undefined)
    throw new ImportError('USAGE', 'the export needs BullMQ 6', "Run it in the application's directory.");
  const { queues: sources, otherTags } = await findConcordQueues(
    cluster,
    tagOf(prefix, redis.db),
    prefix,
    options.queue,
  );
  const findings = createFindings();
  await checkSources('export', sources, options, findings.notes);
  if (otherTags)
    findings.notes.push(
      `Concord has queues with other tags, and each BullMQ prefix needs its own export: ${otherTags}`,
    );
  const { keysByQueue } = await scanKeys(redis, prefix);
  const queues: TargetQueue[] = [];
  for (const source of sources) {
    const target = new RedisTarget(redis, prefix, source.name, keysByQueue.get(source.name) ?? new Set());
    queues.push(await TargetQueue.load(source, target, 'export', prepare));
  }
  const others = [...keysByQueue].filter(
    ([name, keys]) => keys.has('meta') && !sources.some((source) => source.name === name),
  );
  if (others.length > 0 && options.queue === undefined)
    findings.notes.push(
      `these queues exist only on Redis, and stay as they are: ${others.map(([name]) => name).join(', ')}`,
    );
  return await copyQueues('export', queues, options, findings, onProgress);
}
