/** Measures what fills a node's disk. It reads the node's own replicas, because a full disk can leave no leader. */
import type { NodeState, QueueSize, StoredData } from '../../../protocol/schema/node-state.js';
import type { NodeFiles } from '../../files/node-files.js';
import type { Groups } from '../../replication/groups/groups.js';
import { CoherenceService } from '../../services/cache/coherence-service.js';
import { compareSizes } from '../../services/queues/commands/stored-bytes.js';
import { ShardQueueService } from '../../services/queues/queues.js';

const LISTED_QUEUES_MAX = 3;
/** A measurement visits every queue that has messages, and clients can request the status many times a second. */
const MEASUREMENT_AGE_MS_MAX = 1000;

const measurementByNode = new WeakMap<Groups, { readonly time: number; readonly stored: StoredData }>();

export function storedDataField(groups: Groups, files: NodeFiles, time: number): Pick<NodeState, 'stored'> {
  const last = measurementByNode.get(groups);
  if (last !== undefined && time - last.time < MEASUREMENT_AGE_MS_MAX) return { stored: last.stored };
  try {
    const stored = measureStoredData(groups, files);
    measurementByNode.set(groups, { time, stored });
    return { stored };
  } catch {
    // The status must report the full disk even if the state store cannot be read.
    return {};
  }
}

function measureStoredData(groups: Groups, files: NodeFiles): StoredData {
  let [queue_bytes, key_bytes] = [0, 0];
  const queues: QueueSize[] = [];
  for (const { machine, suspended, stopped } of groups.shards()) {
    // A suspended replica can be loading rows, and a stopped one can have rows that do not decode.
    if (suspended || stopped) continue;
    const { storedBytes } = machine.service(ShardQueueService) ?? {};
    queue_bytes += storedBytes?.total ?? 0;
    queues.push(...(storedBytes?.findLargest() ?? []));
    key_bytes += machine.service(CoherenceService)?.arbiter.directory.keys.storedBytes ?? 0;
  }
  const largest_queues = queues.sort(compareSizes).slice(0, LISTED_QUEUES_MAX);
  return { queue_bytes, key_bytes, file_bytes: files.store.totalBytes, largest_queues };
}
