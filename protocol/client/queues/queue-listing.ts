/** Lists a cluster's queues with their counts, by reading the paged listings of all shards. */

import { LIMITS } from '../../limits.js';
import { allGroupNames, COORDINATION_GROUP } from '../../schema/routing.js';
import { LISTED_QUEUE } from '../../schema/services/queues/queue-core.js';
import { fromPositional } from '../../schema/services/queues/queue-settings.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';
import { checkOptions, describeValue, throwInvalid } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import type { QueuesOptions } from './job-types.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import { type StoredBytesReader, withStoredBytes } from './stored-bytes.js';
import type { QueueSummary } from './types.js';

const QUEUES_PER_PAGE = QUEUE_SERVICE.limits.messages_per_command_max.value;

export async function listQueues(
  cluster: StoredBytesReader,
  connection: ClusterConnection,
  rawOptions?: QueuesOptions,
): Promise<QueueSummary[]> {
  const { match, ...options } = checkOptions(QUEUE_OPTION_NAMES.queues.check(rawOptions));
  const glob = match ?? '*';
  if (typeof glob !== 'string' || glob === '' || glob.length > LIMITS.name_length_max)
    throwInvalid(
      `\`match\` must be a glob of 1 to ${LIMITS.name_length_max} characters, such as 'mail*', got ${describeValue(match)}`,
    );
  connection.checkCall(options);
  const shards = allGroupNames(connection.links.shards).filter((group) => group !== COORDINATION_GROUP);
  const lists = await Promise.all(shards.map((group) => listShardQueues(cluster, connection, group, glob, options)));
  return lists.flat().sort((a, b) => (a.name < b.name ? -1 : 1));
}

async function listShardQueues(
  cluster: StoredBytesReader,
  connection: ClusterConnection,
  group: string,
  glob: string,
  options: CallOptions,
): Promise<QueueSummary[]> {
  const queues: QueueSummary[] = [];
  for (;;) {
    const page = await connection.request(
      { group, name: '' },
      'queue.list',
      [glob, queues.at(-1)?.name ?? '', QUEUES_PER_PAGE],
      options,
    );
    const rows = await withStoredBytes(cluster, group, page.map(LISTED_QUEUE.toFields), options);
    for (const { name, ready, delayed, blocked, taken, dead, oldest_ms, workers, settings, bytes } of rows) {
      const { paused = false } = fromPositional(settings);
      queues.push({ name, ready, delayed: delayed - blocked, blocked, taken, dead, oldest_ms, workers, paused, bytes });
    }
    if (page.length < QUEUES_PER_PAGE) return queues;
  }
}
